//! Sends the stop signal of a standby command only where no other process would pass it on.
//!
//! A server stops its own workers, and waits for the programs of its requests. So the signal goes to
//! the main process, and not to its group. But a shell passes no signal on, so its children get it
//! too. So does each *orphan*, a process whose parent has left the group.

use std::collections::BTreeSet;
use std::future::pending;

use rustix::process::{self, Pid, Signal};
use tokio::task::JoinSet;

use super::session::{self, Process};

/// A stop in progress, which signals each process at most once.
pub(super) struct Topmost {
    group: Pid,
    signal: Signal,
    signalled: BTreeSet<i32>,
    /// Each task ends with a process that has children. Only its own parent gets SIGCHLD.
    exits: JoinSet<()>,
}

impl Topmost {
    /// Sends the first signals. `None` if it has sent none, because the group cannot be listed.
    pub(super) fn begin(group: Pid, signal: Signal) -> Option<Topmost> {
        let members = session::group(group);
        members.iter().find(|member| member.id == group.as_raw_pid())?;

        let mut stop = Topmost { group, signal, signalled: BTreeSet::new(), exits: JoinSet::new() };
        stop.signal_among(&members);
        Some(stop)
    }

    /// Waits until there may be a new orphan. Cancel safe.
    pub(super) async fn parent_exited(&mut self) {
        if self.exits.join_next().await.is_none() {
            pending::<()>().await;
        }
    }

    pub(super) fn signal_orphans(&mut self) {
        self.signal_among(&session::group(self.group));
    }

    fn signal_among(&mut self, members: &[Process]) {
        let ids: BTreeSet<i32> = members.iter().map(|member| member.id).collect();
        let mut due: Vec<&Process> =
            members.iter().filter(|member| !ids.contains(&member.parent)).collect();

        // What a shell starts after its signal is the cleanup of a trap, and is left alone.
        while let Some(member) = due.pop() {
            let Some(pid) = Pid::from_raw(member.id) else { continue };
            if !self.signalled.insert(member.id) {
                continue;
            }
            if member.is_shell() {
                due.extend(members.iter().filter(|child| child.parent == member.id));
            }
            let _ = process::kill_process(pid, self.signal);
        }

        let parents: BTreeSet<i32> = members.iter().map(|member| member.parent).collect();
        let watched = parents.intersection(&ids).filter_map(|id| Pid::from_raw(*id));
        self.exits = watched.map(exit_of).collect();
    }
}

/// Completes when the process has exited. Without pidfd it never does, and orphans are found only
/// when a child of the guard exits.
#[cfg(target_os = "linux")]
#[allow(deprecated, reason = "it is sound for an `OwnedFd`, and its successor is unsafe")]
async fn exit_of(pid: Pid) {
    let pidfd = process::pidfd_open(pid, process::PidfdFlags::empty());
    match pidfd.map(tokio::io::unix::AsyncFd::new) {
        Ok(Ok(pidfd)) if pidfd.readable().await.is_ok() => {}
        Err(rustix::io::Errno::SRCH) => {}
        _ => pending().await,
    }
}

#[cfg(not(target_os = "linux"))]
async fn exit_of(_: Pid) {
    pending::<()>().await;
}
