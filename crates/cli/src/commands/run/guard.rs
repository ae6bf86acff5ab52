//! The guard process of `hustings run`: the command's parent, which ends it unless the supervisor
//! renews the lease.
//!
//! It logs nothing, since a full pipe must not delay a kill.
//!
//! The supervisor sends a `Deadline` with each renewal. At its `terminate` the guard sends the stop
//! signal, and at its `kill` SIGKILL, so the command ends before the lease even if the supervisor
//! hangs.

mod session;
mod topmost;

use std::ffi::OsString;
use std::future::pending;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use rustix::process::{self, Pid, Signal};
use tokio::net::UnixStream;

use super::channel::{
    Channel, Ending, GuardCommand, GuardReport, Launch, SECRET_VAR, StopPolicy, StopTarget, address,
};
use super::deadline::{Deadline, TICK, Timestamp};
use super::launcher::Listener;
use super::reaper::Reaper;
use super::signals::{Dispositions, SIGNAL_SKEW, Signals};
use super::{alive_file, command, runtime_dir};
use topmost::Topmost;

/// The first argument of the guard. The socket and the command follow.
pub(super) const ROLE: &str = "__guard";
/// The time for *leftovers*, the processes that outlive the command, to end by themselves. A shell
/// does not wait for the `gzip` in `exec > >(gzip > file)`.
pub(super) const LEFTOVER_LIMIT: Duration = Duration::from_secs(2);

/// Runs as the guard, until the supervisor and the command have both ended.
pub(super) async fn run(arguments: &[OsString]) -> io::Result<()> {
    let misused = || io::Error::other(format!("`{ROLE}` is internal: use `hustings run`"));
    let [socket, command @ ..] = arguments else { return Err(misused()) };
    let secret = std::env::var(SECRET_VAR).map_err(|_| misused())?;

    // Signals for the supervisor's process group miss the new session. It also has no controlling
    // terminal, so the command can use one without being stopped by SIGTTIN or SIGTTOU.
    process::setsid()?;
    // Catch signals: systemd sends them to every process of a unit, and the guard must survive.
    let signals = Signals::catch()?;
    // A kill by the name `hustings` must miss the guard.
    #[cfg(target_os = "linux")]
    let _ = std::fs::write("/proc/self/comm", "lease-guard");

    let reaper = Reaper::new()?;
    let alive_file = std::env::var_os(alive_file::ENV_VAR).map(PathBuf::from);
    let directory = alive_file.as_deref().and_then(Path::parent);
    let data = std::env::var_os(runtime_dir::DATA_VAR).map(PathBuf::from);
    let _locks = runtime_dir::lock_as_guard(directory, data.as_deref());

    let socket = UnixStream::connect(address(socket)).await?;
    let channel = Channel::new(socket)?;

    // The secret shows the supervisor that this connection comes from its own guard.
    channel.send(&GuardReport::Hello(secret))?;
    Guard { channel, reaper, signals, is_orphan: false, survivors: Vec::new() }
        .serve(command)
        .await;

    // The supervisor was killed, and could not remove its temporary directory.
    if let Some(directory) = directory {
        runtime_dir::remove(directory);
    }
    Ok(())
}

struct Guard {
    channel: Channel,
    reaper: Reaper,
    signals: Signals,
    /// The supervisor has ended.
    is_orphan: bool,
    /// The processes of earlier runs that could not be killed, as `session` lists them.
    survivors: Vec<i32>,
}

/// One run of the command.
struct Child {
    /// Also the ID of its process group.
    pid: Pid,
    policy: StopPolicy,
    deadline: Deadline,
    /// The end of the drain limit. Set when a stop is requested.
    drain_until: Option<Timestamp>,
    /// Set while the stop signal has reached only a part of the group.
    topmost: Option<Topmost>,
    /// The stop was caused by a lease that was not renewed in time.
    has_lapsed: bool,
    /// Set once the command's own process has been reaped.
    status: Option<ExitStatus>,
    /// When leftovers are killed. Set if the command exits without a stop request.
    leftovers_until: Timestamp,
    /// Read at each tick of a scheduled run, since a signal may end it at once.
    dispositions: Dispositions,
    /// A stop signal that the command does not ignore has reached the guard. Nothing signals the
    /// guard alone, so it has reached the command too.
    was_signalled: bool,
}

impl Guard {
    /// Runs the command once for each `Start`, until the supervisor closes the channel.
    async fn serve(&mut self, command: &[OsString]) {
        while !self.is_orphan {
            let received = tokio::select! {
                biased;
                // Discard signals while no command runs, so that the next run does not see them.
                _ = self.signals.next() => continue,
                received = self.channel.next() => received,
            };
            match received {
                Ok(GuardCommand::Start { launch, stop, deadline }) => {
                    let report = self.start(command, launch, stop, deadline).await;
                    self.report(&report);
                }
                // A late message for a command that has already ended.
                Ok(_) => {}
                Err(_) => self.is_orphan = true,
            }
        }
    }

    /// Runs the command once, and returns the report of its end.
    async fn start(
        &mut self,
        command: &[OsString],
        launch: Launch,
        policy: StopPolicy,
        deadline: Deadline,
    ) -> GuardReport {
        let not_started = |ending| GuardReport::Ended { ending, survivors: false };
        if deadline.terminate.has_passed() {
            return not_started(Ending::Lapsed);
        }

        let spawned = Listener::bind().and_then(|listener| {
            Ok((command::spawn(command, launch, deadline.terminate, &listener)?, listener))
        });
        let (pid, mut launcher) = match spawned {
            Ok(spawned) => spawned,
            Err(error) => {
                return not_started(Ending::Error(format!("cannot start the command: {error}")));
            }
        };
        self.report(&GuardReport::Started(pid.as_raw_pid()));

        let mut child = Child {
            pid,
            policy,
            deadline,
            drain_until: None,
            topmost: None,
            has_lapsed: false,
            status: None,
            leftovers_until: Timestamp::NEVER,
            dispositions: Dispositions::default(),
            was_signalled: false,
        };
        let mut ending = self.watch(&mut child, &mut launcher).await;

        // Kill whatever the command has left behind. `sweep` returns whether all of it is gone.
        let survivors = !self.reaper.sweep(Some(pid)).await;
        let left = if survivors { session::others() } else { Vec::new() };
        self.survivors = left.iter().map(|process| process.id).collect();

        if child.has_lapsed {
            ending = Ending::Lapsed;
        } else if let Some(failure) = launcher.failure.take() {
            ending = Ending::Error(failure);
        } else if policy.is_run
            && child.drain_until.is_none()
            && self.was_signalled(&mut child).await
        {
            ending = Ending::Interrupted { is_late: child.has_succeeded() };
        }
        GuardReport::Ended { ending, survivors }
    }

    /// Whether a signal to all processes has ended the command, which may have got it first.
    async fn was_signalled(&mut self, child: &mut Child) -> bool {
        // A signal can lead to exit status 0 only if the command has a handler. Otherwise wait just
        // long enough for the runtime to deliver a signal that has already arrived.
        let may_be_signalled = !child.has_succeeded() || child.dispositions.catches(Signal::TERM);
        let wait = if may_be_signalled { SIGNAL_SKEW } else { Duration::from_millis(1) };

        let signalled = async {
            while !child.was_signalled {
                child.note_signal(self.signals.next().await);
            }
        };
        tokio::time::timeout(wait, signalled).await.is_ok()
    }

    /// Applies the supervisor's messages and the deadlines until the command has exited or must be
    /// killed. The caller kills the remaining processes.
    async fn watch(&mut self, child: &mut Child, launcher: &mut Listener) -> Ending {
        loop {
            if let Some(ending) = self.reap(child) {
                return ending;
            }

            self.handle_commands(child);
            if child.drain_until.is_none() && child.deadline.terminate.has_passed() {
                child.has_lapsed = true;
                child.stop(child.policy.signal);
            }

            let next = match child.drain_until {
                Some(until) => until.min(child.deadline.kill),
                None => child.deadline.terminate,
            };
            if child.drain_until.is_some() && next.has_passed() {
                return Ending::Killed { is_late: child.has_succeeded() };
            }

            if child.policy.is_run && child.status.is_none() {
                child.dispositions.update(child.pid);
            }

            // A command that has been asked to stop must not start.
            let starts_until = if child.drain_until.is_some() { Timestamp(0) } else { next };

            // Timers do not count a system suspend, so the clock is read at least every `TICK`.
            tokio::select! {
                biased;
                signal = self.signals.next() => child.note_signal(signal),
                () = self.reaper.exited() => child.signal_orphans(),
                () = child.parent_exited() => child.signal_orphans(),
                () = self.channel.readable(), if !self.is_orphan => {}
                () = launcher.answer(starts_until) => {}
                () = tokio::time::sleep(next.remaining().min(TICK)) => {}
            }
        }
    }

    /// Returns how the command has ended, or `None` while it or its leftovers may run on.
    fn reap(&mut self, child: &mut Child) -> Option<Ending> {
        let has_children = self.reaper.reap(|pid, status| {
            if pid == child.pid {
                child.note_exit(ExitStatus::from_raw(status.as_raw()));
            }
        });
        let status = child.status?;
        let has_group = process::test_kill_process_group(child.pid).is_ok();

        let (ending, must_wait) = if child.drain_until.is_some() {
            // A wrapper script often ends before the worker that it started has drained. Processes
            // that were not asked to stop are not waited for.
            let was_asked = child.policy.target != StopTarget::Command;
            (Ending::Stopped { is_late: status.success() }, was_asked && has_group)
        } else {
            let signaled = status.signal().map(Ending::Signaled);
            (status.code().map(Ending::Exited).or(signaled)?, has_children || has_group)
        };

        if must_wait {
            if !child.leftovers_until.has_passed() {
                return None;
            }

            let would_succeed = child.policy.is_run && matches!(ending, Ending::Exited(0));
            if would_succeed && (has_group || self.has_work_in_session()) {
                return Some(Ending::Unfinished);
            }
            self.report(&GuardReport::KilledLeftovers);
        }
        Some(ending)
    }

    /// A process that has left the session is a daemon, such as an agent of ssh, and no work.
    fn has_work_in_session(&self) -> bool {
        session::others().iter().any(|process| !self.survivors.contains(&process.id))
    }

    /// Applies the messages that have arrived. A lapse is final, so a later renewal is ignored.
    fn handle_commands(&mut self, child: &mut Child) {
        while !self.is_orphan {
            match self.channel.receive() {
                Ok(None) => return,
                Ok(Some(GuardCommand::Renew(deadline))) if !child.has_lapsed => {
                    child.deadline = deadline;
                    self.report(&GuardReport::Renewed(deadline));
                }
                Ok(Some(GuardCommand::Stop(signal))) if !child.has_lapsed => child.stop(signal),
                Ok(Some(GuardCommand::Forward(signal))) if child.status.is_none() => {
                    if let Some(signal) = Signal::from_named_raw(signal) {
                        let _ = process::kill_process(child.pid, signal);
                    }
                }
                Ok(Some(_)) => {}
                Err(_) => {
                    self.is_orphan = true;
                    child.stop_as_orphan();
                }
            }
        }
    }

    /// Ignores errors: the next read detects that the supervisor has exited.
    fn report(&self, report: &GuardReport) {
        let _ = self.channel.send(report);
    }
}

impl Child {
    /// Sends the stop signal, and starts the drain limit unless it runs already.
    fn stop(&mut self, signal: i32) {
        let is_first = self.drain_until.is_none();
        self.drain_until.get_or_insert(Timestamp::now().after(self.policy.drain_limit));

        let signal = Signal::from_named_raw(signal).unwrap_or(Signal::TERM);
        // Wrappers leave SIGINT to the terminal, which sends it to the whole group.
        let is_topmost = self.policy.target == StopTarget::Topmost && signal != Signal::INT;
        self.topmost = if is_topmost && is_first { Topmost::begin(self.pid, signal) } else { None };

        match self.policy.target {
            StopTarget::Command if self.status.is_some() => {}
            StopTarget::Command => {
                let _ = process::kill_process(self.pid, signal);
            }
            StopTarget::Topmost if self.topmost.is_some() => {}
            StopTarget::Group | StopTarget::Topmost => {
                let _ = process::kill_process_group(self.pid, signal);
            }
        }

        // A stopped process cannot handle the signal. Do not wake one that has no lease.
        if !self.deadline.terminate.has_passed() {
            let _ = process::kill_process_group(self.pid, Signal::CONT);
        }
    }

    async fn parent_exited(&mut self) {
        match &mut self.topmost {
            Some(topmost) => topmost.parent_exited().await,
            None => pending().await,
        }
    }

    fn signal_orphans(&mut self) {
        if let Some(topmost) = &mut self.topmost {
            topmost.signal_orphans();
        }
    }

    /// Stops the command because the supervisor has ended.
    fn stop_as_orphan(&mut self) {
        // No lease limits the command of a single member, or a standby command.
        if self.deadline.kill == Timestamp::NEVER {
            self.deadline.kill = Timestamp::now().after(self.policy.orphan_limit);
        }
        if self.drain_until.is_none() {
            self.stop(self.policy.signal);
        }
    }

    fn note_exit(&mut self, status: ExitStatus) {
        self.status = Some(status);
        if self.drain_until.is_some() {
            return;
        }

        // The workers of a crashed server must not delay its failover.
        let has_crashed = !self.policy.is_run && !status.success();
        let limit = if has_crashed { Duration::ZERO } else { LEFTOVER_LIMIT };
        self.leftovers_until = Timestamp::now().after(limit);
    }

    fn note_signal(&mut self, signal: Signal) {
        self.was_signalled |=
            self.policy.is_stop_signal(signal) && !self.dispositions.ignores(signal);
    }

    fn has_succeeded(&self) -> bool {
        self.status.is_some_and(|status| status.success())
    }
}
