//! One run of the user's command, as the supervisor sees it: starts it, renews its deadline, and
//! passes on signals and progress. The supervisor kills the command if the guard is too late.

use std::io;
use std::time::Duration;

use hustings::elector::{Elector, Leadership};
use hustings::internal::{CANCEL_LIMIT, StopReason, WorkEvent};
use hustings::internal::{ElectorInternals, LeadershipInternals};
use hustings::types::Time;
use rustix::process::{Pid, Signal};
use tokio::time::sleep;
use tracing::{error, info, warn};

use super::alive_file::{self, AliveFile};
use super::channel::{Channel, Ending, GuardCommand, GuardReport, Launch, StopPolicy};
use super::deadline::{Deadline, TICK, Timestamp};
use super::guard::LEFTOVER_LIMIT;
use super::guard_handle::GuardHandle;
use super::reaper::{Reaper, SWEEP_LIMIT};
use super::signals::Signals;

const LOG_TARGET: &str = "hustings::run::attempt";

/// The guard's time to report after the drain limit has passed.
pub(super) const REPORT_LIMIT: Duration = Duration::from_secs(1);
/// A scheduled run may use the whole drain limit. It then gets the stop signal, and this time to
/// clean up. With `--schedule`, the elector's drain limit is extended by as much.
pub(super) const RUN_CLEANUP: Duration = Duration::from_secs(1);
/// The longest time that a run has after its stop signal, as at its timeout. Its end must be
/// reported before the scheduler takes it for stuck, and moves leadership.
const RUN_STOP_MAX: Duration = CANCEL_LIMIT.saturating_sub(REPORT_LIMIT);
/// The interval at which the alive file is checked for progress.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(40);

/// Runs the command through the guard, and holds the state that persists between runs.
pub(super) struct Runner {
    pub(super) signals: Signals,
    pub(super) reaper: Reaper,
    /// Started ahead of time, so that a takeover does not wait for it.
    pub(super) guard: Option<GuardHandle>,
    pub(super) alive_file: Option<AliveFile>,
    pub(super) stop: StopPolicy,
    /// The user set `stop_signal`, so it is sent instead of the stop signal that was received.
    pub(super) has_stop_signal: bool,
    /// A signal has asked this member to shut down.
    pub(super) is_shutting_down: bool,
    /// The first signal that asked the member to stop.
    pub(super) stopped_by: Option<Signal>,
}

/// The reason for which the command runs.
#[derive(Clone, Copy)]
pub(super) enum Purpose<'a> {
    /// It is the member's work, and is asked to stop as soon as the leader hands over.
    Work,
    /// It is a scheduled run with this leadership of its own. A handover waits for it.
    Run(&'a Leadership),
}

/// The state of one run of the command.
struct Attempt<'a> {
    lead: &'a Leadership,
    purpose: Purpose<'a>,
    /// The command's process group, once the guard has reported its start.
    group: Option<Pid>,
    /// The end of the lease from which `sent` was computed.
    lease_end: Time,
    /// The newest deadline that was sent to the guard.
    sent: Deadline,
    /// The newest deadline that the guard has confirmed.
    confirmed: Deadline,
    /// The time by which the guard must report the command's end. Set when a stop is requested.
    drain_deadline: Option<Timestamp>,
}

impl Runner {
    /// Runs the command, and returns once its processes are gone.
    pub(super) async fn run(
        &mut self,
        elector: &Elector,
        lead: &Leadership,
        purpose: Purpose<'_>,
        launch: Launch,
    ) -> Ending {
        let is_valid = purpose.leadership(lead).is_valid();
        let (true, Some(lease_end)) = (is_valid, lead.lease_end()) else {
            return Ending::Stopped { is_late: false };
        };
        let Some(mut guard) = self.guard.take() else {
            return Ending::Error("there is no guard process".to_owned());
        };

        let sent = Deadline::of_lease(lease_end);
        let mut attempt = Attempt {
            lead,
            purpose,
            group: None,
            lease_end,
            sent,
            confirmed: sent,
            drain_deadline: None,
        };

        let (ending, survivors) =
            match self.watch(elector, &mut guard.channel, &mut attempt, launch).await {
                Ok(ended) => {
                    self.guard = Some(guard);
                    ended
                }
                Err(error) => {
                    // The guard has failed, so this process kills the command and the guard.
                    if let Some(group) = attempt.group {
                        let _ = rustix::process::kill_process_group(group, Signal::KILL);
                    }
                    drop(guard);

                    let ending = attempt.ending_after_guard_failure(&error);
                    let are_all_gone = self.reaper.sweep(attempt.group).await;
                    (ending, !are_all_gone)
                }
            };

        // A short run may end before the first look at its file.
        self.read_progress(purpose.leadership(lead));
        if matches!(ending, Ending::Lapsed) {
            // The guard acts a moment before the member would notice the lapse.
            lead.report_work(WorkEvent::LeaseRanOut);
        }

        if survivors {
            error!(
                target: LOG_TARGET,
                "processes of the command still exist {SWEEP_LIMIT:?} after SIGKILL: they wait for a \
                 device, or belong to another user. Only the fence protects against their writes"
            );
        }
        ending
    }

    /// Handles a signal to this process. Returns whether it asks the member to stop.
    pub(super) fn receive_stop(&mut self, signal: Signal) -> bool {
        let is_stop = self.stop.is_stop_signal(signal);
        self.stopped_by = self.stopped_by.or(is_stop.then_some(signal));
        is_stop
    }

    /// Returns the signal that asks the command to stop, after this process has `received` one.
    pub(super) fn stop_signal_for(&self, received: Signal) -> i32 {
        if self.has_stop_signal { self.stop.signal } else { received.as_raw() }
    }

    /// Waits for `future`, or for a signal that ends the member.
    pub(super) async fn unless_shutting_down(&mut self, future: impl Future<Output = ()>) {
        let mut future = std::pin::pin!(future);
        while !self.is_shutting_down {
            tokio::select! {
                biased;
                signal = self.signals.next() => self.is_shutting_down = self.receive_stop(signal),
                () = &mut future => return,
            }
        }
    }

    /// Begins the shutdown, which keeps the lease until the command has ended.
    pub(super) fn begin_shutdown(&mut self, elector: &Elector) {
        self.is_shutting_down = true;
        elector.begin_shutdown(self.stop_reason());
    }

    pub(super) fn stop_reason(&self) -> StopReason {
        self.stopped_by.map_or(StopReason::Shutdown, |signal| StopReason::Signal(signal.as_raw()))
    }

    /// Starts the command and renews its deadline until it ends. Returns the ending, and whether
    /// processes survived SIGKILL. Fails if the guard exits or misses a deadline.
    async fn watch(
        &mut self,
        elector: &Elector,
        guard: &mut Channel,
        attempt: &mut Attempt<'_>,
        launch: Launch,
    ) -> io::Result<(Ending, bool)> {
        let Attempt { lead, purpose, .. } = *attempt;
        let mut must_stop = std::pin::pin!(purpose.must_stop(lead, self.stop.drain_limit));
        let mut progress_due = Timestamp::now().after(PROGRESS_INTERVAL);

        if let Some(Err(error)) = self.alive_file.as_mut().map(AliveFile::renew) {
            warn!(
                target: LOG_TARGET,
                "cannot create the file that {} names: {error}. Check TMPDIR",
                alive_file::ENV_VAR
            );
        }
        let stop = purpose.stop_policy(self.stop);
        guard.send(&GuardCommand::Start { launch, stop, deadline: attempt.sent })?;

        loop {
            // Read the clock before the reports, so that a pause of this process is not blamed on
            // the guard. Check again after them, since they may confirm a later deadline.
            let is_overdue = attempt.backstop().has_passed();
            if let Some(ended) = attempt.read_reports(guard)? {
                return Ok(ended);
            }
            if is_overdue && attempt.backstop().has_passed() {
                return Err(io::ErrorKind::TimedOut.into());
            }

            attempt.renew(guard)?;
            if progress_due.has_passed() {
                progress_due = Timestamp::now().after(PROGRESS_INTERVAL);
                self.read_progress(purpose.leadership(lead));
            }

            // Poll faster near the deadline, so that a renewal reaches the guard in time.
            let tick = (attempt.backstop().remaining() / 32).clamp(Duration::from_millis(1), TICK);
            tokio::select! {
                biased;
                signal = self.signals.next() => {
                    self.handle_signal(signal, elector, guard, attempt).await?;
                }
                () = &mut must_stop, if attempt.drain_deadline.is_none() => {
                    guard.send(&attempt.stop(stop.signal, stop))?;
                }
                () = guard.readable() => {}
                () = self.reaper.reap_next() => {}
                () = sleep(tick) => {}
            }
        }
    }

    /// Forwards a signal to the command, or begins the shutdown if it is a stop signal.
    async fn handle_signal(
        &mut self,
        signal: Signal,
        elector: &Elector,
        guard: &Channel,
        attempt: &mut Attempt<'_>,
    ) -> io::Result<()> {
        if !self.receive_stop(signal) {
            return guard.send(&GuardCommand::Forward(signal.as_raw()));
        }

        // A scheduled run may finish first. Wrappers often deliver SIGTERM twice, so only SIGINT
        // cuts that wait short.
        let interrupts_run = self.is_shutting_down && signal == Signal::INT;
        if matches!(attempt.purpose, Purpose::Run(_)) && !interrupts_run {
            info!(target: LOG_TARGET, "the member stops when this run has ended; Ctrl-C interrupts the run");
            self.begin_shutdown(elector);
            return Ok(());
        }

        self.begin_shutdown(elector);
        guard.send(&attempt.stop(self.stop_signal_for(signal), self.stop))
    }

    fn read_progress(&mut self, lead: &Leadership) {
        if self.alive_file.as_mut().is_some_and(AliveFile::was_touched) {
            lead.alive();
        }
    }
}

impl<'a> Purpose<'a> {
    /// The leadership under which the command runs, given that of the member.
    fn leadership(self, member: &'a Leadership) -> &'a Leadership {
        match self {
            Purpose::Work => member,
            Purpose::Run(own) => own,
        }
    }

    fn stop_policy(self, member: StopPolicy) -> StopPolicy {
        match self {
            Purpose::Work => member,
            Purpose::Run(_) => {
                let drain_limit = member.drain_limit.min(RUN_STOP_MAX);
                StopPolicy { drain_limit, is_run: true, ..member }
            }
        }
    }

    /// Completes when the command is to get the stop signal. For `Work` that is as soon as the
    /// member begins to give up leadership. A scheduled run may go on for `drain_limit` after that,
    /// unless its own leadership is lost first.
    async fn must_stop(self, member: &'a Leadership, drain_limit: Duration) {
        let drained = async {
            member.lost().await;
            sleep(drain_limit).await;
        };
        tokio::select! {
            biased;
            _ = self.leadership(member).lost() => {}
            () = drained => warn!(
                target: LOG_TARGET,
                "the run did not end within the drain_limit of {drain_limit:?}, and is stopped. Set drain_limit \
                 above the longest run"
            ),
        }
    }
}

impl Attempt<'_> {
    /// Returns how the command ended, and whether it left survivors, once the guard reports that.
    fn read_reports(&mut self, guard: &mut Channel) -> io::Result<Option<(Ending, bool)>> {
        while let Some(report) = guard.receive()? {
            match report {
                GuardReport::Hello(_) => {}
                GuardReport::Started(pid) => {
                    self.group = Pid::from_raw(pid);
                    info!(target: LOG_TARGET, pid, fence = self.lead.fence().get(), "the command started");
                }
                GuardReport::Renewed(deadline) => self.confirmed = deadline,
                GuardReport::KilledLeftovers => warn_of_leftovers(),
                GuardReport::Ended { ending, survivors } => return Ok(Some((ending, survivors))),
            }
        }
        Ok(None)
    }

    /// Returns the ending of a command whose guard has exited or missed a deadline.
    fn ending_after_guard_failure(&self, error: &io::Error) -> Ending {
        match error.kind() {
            io::ErrorKind::TimedOut if self.sent.terminate.has_passed() => Ending::Lapsed,
            io::ErrorKind::TimedOut => Ending::Unwatched("its guard stalled".to_owned()),
            _ => Ending::Unwatched("its guard process ended".to_owned()),
        }
    }

    /// Sends the guard a new deadline, if the lease has changed.
    fn renew(&mut self, guard: &mut Channel) -> io::Result<()> {
        match (self.lead.lease_end(), self.purpose) {
            (Some(end), _) if end != self.lease_end => {
                self.lease_end = end;
                self.sent = Deadline::of_lease(end);
            }
            // The lease is gone, so have the run killed now. The guard would count a whole drain
            // limit from the stop signal, which a run gets only at the end of that limit.
            (None, Purpose::Run(_))
                if self.drain_deadline.is_some() && !self.sent.kill.has_passed() =>
            {
                self.sent.kill = Timestamp::now();
            }
            _ => return Ok(()),
        }

        guard.send(&GuardCommand::Renew(self.sent))
    }

    /// Starts the drain limit, unless it runs already, and returns the stop request for the guard.
    fn stop(&mut self, signal: i32, policy: StopPolicy) -> GuardCommand {
        self.drain_deadline
            .get_or_insert(Timestamp::now().after(policy.drain_limit).after(REPORT_LIMIT));
        GuardCommand::Stop(signal)
    }

    /// The time at which the supervisor kills the command itself. A renewal postpones it only once
    /// the guard has confirmed it, so that a stalled guard is noticed.
    fn backstop(&self) -> Timestamp {
        let lease = self.sent.backstop.min(self.confirmed.backstop);
        lease.min(self.drain_deadline.unwrap_or(Timestamp::NEVER))
    }
}

pub(super) fn warn_of_leftovers() {
    warn!(
        target: LOG_TARGET,
        "killed the processes that the command left behind, so their work may be incomplete. They get \
         at most {LEFTOVER_LIMIT:?} after its exit: make the command wait for them, or end them"
    );
}
