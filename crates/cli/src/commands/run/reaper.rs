//! Reaps child processes, and kills what the command of `hustings run` leaves behind.
//!
//! Both the supervisor and the guard have a `Reaper`.
//!
//! Descendants that leave the command's process group get no stop signal, and are killed once the
//! group has ended. They survive outside Linux, under QEMU user emulation and older gVisor, and
//! under `hidepid=2` if they are not dumpable.

use std::io;
use std::time::{Duration, Instant};

use rustix::process::{self, Pid, Signal, WaitOptions, WaitStatus};
use tokio::signal::unix::{self, SignalKind};

#[cfg(target_os = "linux")]
const LOG_TARGET: &str = "hustings::run::reaper";

/// The time for which a sweep waits for killed processes to disappear.
pub(super) const SWEEP_LIMIT: Duration = Duration::from_secs(5);
/// The polling interval of a sweep: the exit of a process that is not a child sends no SIGCHLD.
const SWEEP_TICK: Duration = Duration::from_millis(5);

#[derive(Debug)]
pub(super) struct Reaper {
    /// The arrivals of SIGCHLD.
    exits: unix::Signal,
    /// Children that are not the command's: `sidecar & exec hustings run ...` leaves one.
    preexisting: Vec<Pid>,
}

impl Reaper {
    /// On Linux, this process inherits its orphaned descendants from now on, if the kernel lets it.
    pub(super) fn new() -> io::Result<Reaper> {
        #[cfg(target_os = "linux")]
        if let Err(error) = process::set_child_subreaper(Some(process::getpid())) {
            // The guard has no log subscriber, so only the supervisor prints this.
            tracing::warn!(
                target: LOG_TARGET,
                "cannot become a subreaper ({error}), as under QEMU or gVisor: processes that leave the \
                 command's process group will not be killed"
            );
        }

        let mut reaper =
            Reaper { exits: unix::signal(SignalKind::child())?, preexisting: Vec::new() };
        let has_children = reaper.reap(|_, _| {});
        if has_children {
            reaper.preexisting = children();
        }
        Ok(reaper)
    }

    /// Waits until a child may have ended.
    pub(super) async fn exited(&mut self) {
        self.exits.recv().await;
    }

    pub(super) async fn reap_next(&mut self) {
        self.exited().await;
        self.reap(|_, _| {});
    }

    /// Reaps every child that has ended. Returns whether any is left.
    pub(super) fn reap(&mut self, mut ended: impl FnMut(Pid, WaitStatus)) -> bool {
        loop {
            match process::wait(WaitOptions::NOHANG) {
                Ok(Some((pid, status))) => {
                    self.preexisting.retain(|preexisting| *preexisting != pid);
                    ended(pid, status);
                }
                Ok(None) => return true,
                Err(_) => return false,
            }
        }
    }

    /// Kills and reaps the group, and all children but the preexisting ones. It repeats, because
    /// this process inherits the children of each that it kills. Returns whether all were gone
    /// within `SWEEP_LIMIT`.
    pub(super) async fn sweep(&mut self, mut group: Option<Pid>) -> bool {
        let began = Instant::now();
        loop {
            let has_children = self.reap(|_, _| {});
            if let Some(id) = group
                && process::kill_process_group(id, Signal::KILL).is_err()
            {
                // The group has no process left that can be signalled.
                group = None;
            }

            // Listing children is slow, and usually the end of the group leaves none.
            let should_scan = has_children && (group.is_none() || began.elapsed() >= SWEEP_TICK);
            let mut orphans = if should_scan { children() } else { Vec::new() };
            orphans.retain(|child| !self.preexisting.contains(child));
            for orphan in &orphans {
                let _ = process::kill_process(*orphan, Signal::KILL);
            }

            if group.is_none() && orphans.is_empty() {
                return true;
            }
            if began.elapsed() >= SWEEP_LIMIT {
                return false;
            }
            let _ = tokio::time::timeout(SWEEP_TICK, self.exited()).await;
        }
    }
}

#[cfg(target_os = "linux")]
fn children() -> Vec<Pid> {
    use super::process_tree::{ProcId, children_of};

    children_of(ProcId::own().as_slice()).iter().map(|child| child.pid).collect()
}

/// Orphans are not inherited here, so the group is all that can be found.
#[cfg(not(target_os = "linux"))]
fn children() -> Vec<Pid> {
    Vec::new()
}
