//! `hustings run --standby`: runs the command on every member, leader or not, and restarts it if it
//! exits. The command asks for leadership on a socket.

use std::future::pending;
use std::io;
use std::pin::pin;
use std::time::Duration;

use hustings::elector::{Elector, WorkFailure, WorkState};
use hustings::event::Role;
use hustings::internal::{ApplicationEvent, ElectorInternals};
use hustings::types::Time;
use rustix::process::{Pid, Signal};
use tokio::time::{Instant, sleep};
use tracing::{error, info, warn};

use super::Restart;
use super::attempt::{REPORT_LIMIT, Runner, warn_of_leftovers};
use super::channel::{Channel, Ending, GuardCommand, GuardReport, Launch, StopPolicy};
use super::deadline::{Deadline, Timestamp};

const LOG_TARGET: &str = "hustings::run::standby";

const BACKOFF_MIN: Duration = Duration::from_millis(100);
/// Short enough for a server to be back within 15 s of its database, however long that was down.
const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// A run of this length resets the backoff.
const STABLE_PERIOD: Duration = Duration::from_secs(15);
/// The command has this long to exit after the drain limit, which its work may have used up.
const EXIT_TIME: Duration = Duration::from_secs(1);

/// The delay before a restart of the command, which doubles with each exit.
#[derive(Debug, Default)]
pub(super) struct RestartBackoff {
    /// The number of exits since the command last ran for [`STABLE_PERIOD`].
    exits: u32,
}

impl RestartBackoff {
    /// Logs an unrequested exit, and reports it to the elector. Returns the delay before
    /// the restart, or `None` for no restart. `final_reason`: see [`why_success_is_final`].
    pub(super) fn record(
        &mut self,
        elector: &Elector,
        ending: Ending,
        began: Instant,
        final_reason: Option<&str>,
    ) -> Option<Duration> {
        self.exits =
            if began.elapsed() >= STABLE_PERIOD { 1 } else { self.exits.saturating_add(1) };

        if let (Ending::Exited(0), Some(reason)) = (&ending, final_reason) {
            warn!(
                target: LOG_TARGET,
                "the command exited with 0: this member only votes now, because {reason}. To run it \
                 again, use --restart always"
            );
            elector.report_application(ApplicationEvent::CommandFinished);
            return None;
        }

        let cause = match ending {
            Ending::Exited(status) => WorkFailure::Exit(status),
            Ending::Signaled(signal) => WorkFailure::Signal(signal),
            Ending::Error(text) | Ending::Unwatched(text) => WorkFailure::Error(text.into()),
            Ending::Stopped { .. }
            | Ending::Interrupted { .. }
            | Ending::Unfinished
            | Ending::Killed { .. }
            | Ending::Lapsed => WorkFailure::Error("it was stopped".into()),
        };

        let wait =
            BACKOFF_MIN.saturating_mul(2_u32.saturating_pow(self.exits - 1)).min(BACKOFF_MAX);
        warn!(target: LOG_TARGET, "the command ended ({cause}), and starts again in {wait:?}");
        elector.report_application(ApplicationEvent::CommandExited(cause));
        Some(wait)
    }
}

/// Returns why the command is not started again if it has exited with 0, or `None` if it is.
pub(super) fn why_success_is_final(restart: Restart, is_complete: bool) -> Option<&'static str> {
    match restart {
        Restart::OnFailure => Some("restart is set to on-failure"),
        Restart::UnlessComplete if is_complete => {
            Some("its work function has returned, or has cancelled itself")
        }
        Restart::UnlessComplete | Restart::Always => None,
    }
}

/// Begins the elector's shutdown, and returns once no socket client here can have work to finish.
///
/// The command is not signalled sooner, because a server that exits ends the work inside it.
async fn hand_over(elector: &Elector, drain_limit: Duration) {
    // A follower's shutdown may wait until the leader's work has ended. Without work of its own it
    // can stop its command at once, so this future completes either immediately or never.
    let follows_without_work = async {
        let has_work = matches!(
            elector.work_state(),
            WorkState::Running | WorkState::Stalled | WorkState::Stopping
        );
        if has_work || elector.view().role != Role::Follower {
            pending::<()>().await;
        }
    };

    tokio::select! {
        biased;
        () = elector.shutdown() => {}
        () = follows_without_work => {}
        () = sleep(drain_limit) => {}
    }
}

impl Runner {
    /// Runs the command once, and returns when its processes are gone. After a stop signal or
    /// `until`, the command is stopped only once this member has handed over, so that the socket
    /// client that leads can finish its work.
    ///
    /// Whoever sends one stop signal also sets the command's deadline. After a second signal or
    /// `until`, the work and the command share one drain limit.
    pub(super) async fn run_standby(
        &mut self,
        elector: &Elector,
        launch: Launch,
        until: impl Future<Output = ()>,
    ) -> Ending {
        let Some(mut guard) = self.guard.take() else {
            return Ending::Error("there is no guard process".to_owned());
        };

        let mut group = None;
        match self.watch_standby(elector, &mut guard.channel, launch, until, &mut group).await {
            Ok(ending) => {
                self.guard = Some(guard);
                ending
            }
            Err(_) => {
                // The guard has failed, so this process kills the command and the guard.
                if let Some(group) = group {
                    let _ = rustix::process::kill_process_group(group, Signal::KILL);
                }
                drop(guard);
                self.reaper.sweep(group).await;
                Ending::Unwatched("its guard process ended or stalled".to_owned())
            }
        }
    }

    /// Starts the command, and passes on signals until it ends. Sets `group` to its process group.
    /// Fails if the guard exits, or does not report the end in time.
    async fn watch_standby(
        &mut self,
        elector: &Elector,
        guard: &mut Channel,
        launch: Launch,
        until: impl Future<Output = ()>,
        group: &mut Option<Pid>,
    ) -> io::Result<Ending> {
        // The command does not depend on a lease, so the guard gets no deadline for killing it.
        guard.send(&GuardCommand::Start {
            launch,
            stop: StopPolicy { drain_limit: Duration::MAX, ..self.stop },
            deadline: Deadline::of_lease(Time::NEVER),
        })?;

        let mut until = pin!(until);
        let mut handed_over = pin!(hand_over(elector, self.stop.drain_limit));
        let mut signal = self.stop.signal;
        // The end of the drain limit, once the shutdown has begun.
        let mut drained_at = Timestamp::NEVER;
        let mut has_deadline = true;
        let mut was_asked = false;
        // Set once the command has been asked to stop with a deadline.
        let mut kill_at: Option<Timestamp> = None;

        loop {
            if let Some(ending) = read_reports(elector, guard, group)? {
                return Ok(ending);
            }

            let overdue = kill_at.map(|at| at.after(REPORT_LIMIT).remaining());
            let mut should_stop = false;
            tokio::select! {
                biased;
                received = self.signals.next() => {
                    if self.receive_stop(received) {
                        signal = self.stop_signal_for(received);
                        // A second signal stops the command without waiting for the elector.
                        should_stop = self.is_shutting_down;
                        has_deadline = self.is_shutting_down;
                        self.begin_shutdown(elector);
                    } else {
                        guard.send(&GuardCommand::Forward(received.as_raw()))?;
                    }
                }
                () = &mut until, if !self.is_shutting_down => self.is_shutting_down = true,
                () = &mut handed_over, if self.is_shutting_down && !was_asked => should_stop = true,
                () = guard.readable() => {}
                () = self.reaper.reap_next() => {}
                () = sleep(overdue.unwrap_or_default()), if overdue.is_some() => {
                    return Err(io::ErrorKind::TimedOut.into());
                }
            }

            let now = Timestamp::now();
            if self.is_shutting_down {
                drained_at = drained_at.min(now.after(self.stop.drain_limit));
            }
            if should_stop && has_deadline {
                // The command gets the rest of the drain limit, and then time to exit.
                let kill = *kill_at.get_or_insert(drained_at.max(now).after(EXIT_TIME));
                guard.send(&GuardCommand::Renew(Deadline {
                    kill,
                    ..Deadline::of_lease(Time::NEVER)
                }))?;
            } else if should_stop {
                info!(
                    target: LOG_TARGET,
                    "waiting for the command to exit. A second stop signal limits that to the drain_limit"
                );
            }
            if should_stop {
                was_asked = true;
                guard.send(&GuardCommand::Stop(signal))?;
            }
        }
    }
}

/// Handles the guard's reports. Returns the command's ending, once that is among them.
fn read_reports(
    elector: &Elector,
    guard: &mut Channel,
    group: &mut Option<Pid>,
) -> io::Result<Option<Ending>> {
    while let Some(report) = guard.receive()? {
        match report {
            GuardReport::Started(pid) => {
                *group = Pid::from_raw(pid);
                info!(target: LOG_TARGET, pid, "the command started");
                elector.report_application(ApplicationEvent::CommandStarted);
            }
            GuardReport::Ended { ending, survivors } => {
                if survivors {
                    error!(target: LOG_TARGET, "processes of the command still exist after SIGKILL");
                }
                return Ok(Some(ending));
            }
            GuardReport::KilledLeftovers => warn_of_leftovers(),
            GuardReport::Hello(_) | GuardReport::Renewed(_) => {}
        }
    }
    Ok(None)
}
