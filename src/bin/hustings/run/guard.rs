//! The guard process of `hustings run`: the command's parent, which ends it unless the *supervisor*
//! (the process that runs the elector) renews the lease. To *drain* is to exit after a stop signal.
//!
//! It logs nothing, since a full pipe must not delay a kill.
//!
//! The supervisor sends a `Deadline` with each renewal. At its `terminate` the guard sends the stop
//! signal, and at its `kill` SIGKILL, so the command ends before the lease even if the supervisor
//! hangs. `Reaper` (`reaper.rs`) collects the exits of the command and its descendants.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;

use rustix::process::{self, Pid, Signal};
use tokio::net::UnixStream;

use super::channel::{
    Channel, Ending, GuardCommand, GuardReport, Launch, SECRET_VAR, StopPolicy, address,
};
use super::deadline::{Deadline, TICK, Timestamp};
use super::reaper::Reaper;
use super::signals::Signals;
use super::{alive_file, command, runtime_dir};

/// The first argument of the guard. The socket and the command follow.
pub(super) const ROLE: &str = "__guard";

/// Runs as the guard, until the supervisor and the command have both ended.
pub(super) async fn run(arguments: &[OsString]) -> io::Result<()> {
    let misused = || io::Error::other(format!("`{ROLE}` is internal: use `hustings run`"));
    let [socket, command @ ..] = arguments else { return Err(misused()) };
    let secret = std::env::var(SECRET_VAR).map_err(|_| misused())?;

    // Signals for the supervisor's process group miss the new session. It also has no controlling
    // terminal, so the command can use one without being stopped by SIGTTIN or SIGTTOU.
    process::setsid()?;
    // Ignore signals: systemd sends them to every process of a unit, and the guard must survive.
    let _ignored = Signals::catch()?;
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
    Guard { channel, reaper, is_orphan: false }.serve(command).await;

    // The supervisor was killed, and could not remove its temporary directory.
    if let Some(directory) = directory {
        runtime_dir::remove(directory);
    }
    Ok(())
}

struct Guard {
    channel: Channel,
    reaper: Reaper,
    /// The supervisor has ended.
    is_orphan: bool,
}

/// One run of the command.
struct Child {
    /// Also the ID of its process group.
    pid: Pid,
    policy: StopPolicy,
    deadline: Deadline,
    /// The end of the drain limit. Set when a stop is requested.
    drain_until: Option<Timestamp>,
    /// The stop was caused by a lease that was not renewed in time.
    has_lapsed: bool,
    /// Set once the command's own process has been reaped.
    status: Option<ExitStatus>,
}

impl Guard {
    /// Runs the command once for each `Start`, until the supervisor closes the channel.
    async fn serve(&mut self, command: &[OsString]) {
        while !self.is_orphan {
            match self.channel.next().await {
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

        let pid = match command::spawn(command, launch, deadline.terminate) {
            Ok(pid) => pid,
            Err(error) => {
                return not_started(Ending::Error(format!("cannot start the command: {error}")));
            }
        };
        self.report(&GuardReport::Started(pid.as_raw_pid()));

        let mut child =
            Child { pid, policy, deadline, drain_until: None, has_lapsed: false, status: None };
        let ending = self.watch(&mut child).await;

        // Kill whatever the command has left behind. `sweep` returns whether all of it is gone.
        let survivors = !self.reaper.sweep(Some(pid)).await;
        GuardReport::Ended {
            ending: if child.has_lapsed { Ending::Lapsed } else { ending },
            survivors,
        }
    }

    /// Applies the supervisor's messages and the deadlines until the command has exited or must be
    /// killed. The caller kills the remaining processes.
    async fn watch(&mut self, child: &mut Child) -> Ending {
        loop {
            self.reaper.reap(|pid, status| {
                if pid == child.pid {
                    child.status = Some(ExitStatus::from_raw(status.as_raw()));
                }
            });
            if let Some(ending) = child.ending() {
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
                return Ending::Killed;
            }

            // Timers do not count a system suspend, so the clock is read at least every `TICK`.
            tokio::select! {
                () = self.reaper.exited() => {}
                () = self.channel.readable(), if !self.is_orphan => {}
                () = tokio::time::sleep(next.remaining().min(TICK)) => {}
            }
        }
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
        self.drain_until.get_or_insert(Timestamp::now().after(self.policy.drain_limit));

        let signal = Signal::from_named_raw(signal).unwrap_or(Signal::TERM);
        if self.policy.to_group {
            let _ = process::kill_process_group(self.pid, signal);
        } else if self.status.is_none() {
            let _ = process::kill_process(self.pid, signal);
        }

        // A stopped process cannot handle the signal. Do not wake one that has no lease.
        if !self.deadline.terminate.has_passed() {
            let _ = process::kill_process_group(self.pid, Signal::CONT);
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

    /// Returns how the command has ended, or `None` while it runs or drains.
    fn ending(&self) -> Option<Ending> {
        let status = self.status?;
        if self.drain_until.is_none() {
            return status.code().map(Ending::Exited).or(status.signal().map(Ending::Signaled));
        }

        // A wrapper script often ends before the worker that it started has drained. Processes
        // that were not asked to stop are not waited for.
        let drains = self.policy.to_group && process::test_kill_process_group(self.pid).is_ok();
        if drains { None } else { Some(Ending::Stopped) }
    }
}
