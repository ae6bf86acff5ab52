//! Keeps the group's stop signal from the workers of a server that stops them itself.
//!
//! A process is such a *worker* if it has no handler for the signal, while its parent has one and
//! listens on the same socket, as in hypercorn. The signal would end the worker in mid-request.
//! So the worker and its children get it only if that parent exits first, or just before SIGKILL.
//!
//! Every other process gets the signal. That a process has a handler does not show that it passes
//! the signal on: a wrapper may only wait for its child. But a wrapper does not listen.

use std::collections::BTreeSet;
use std::fs;

use rustix::process::{self, Pid, Signal};

use super::session::{self, Process};
use crate::commands::run::signals::Dispositions;

/// The state of a listening socket in `/proc/net/tcp`.
const TCP_LISTEN: &str = "0A";
/// The flags of a listening socket in `/proc/net/unix`.
const UNIX_LISTEN: &str = "00010000";

/// The processes of a group that have not got its stop signal yet.
pub(super) struct Spared {
    group: Pid,
    signal: Signal,
    /// Each worker, or descendant of one, and its server's main process.
    workers: Vec<(Pid, Pid)>,
}

/// Sends `signal` to the group, except to workers and their descendants.
pub(super) fn signal_others(group: Pid, signal: Signal) -> Spared {
    let mut members = session::others();
    members.retain(|member| member.group == group.as_raw_pid());

    let mut workers = Vec::new();
    let mut others = Vec::new();
    for member in &members {
        let Some(pid) = Pid::from_raw(member.id) else { continue };
        match server_of(member, &members, signal) {
            Some(server) => workers.push((pid, server)),
            None => others.push(pid),
        }
    }

    // Unlike the list, this also reaches a process that has just been forked.
    if workers.is_empty() {
        let _ = process::kill_process_group(group, signal);
    } else {
        for pid in others {
            let _ = process::kill_process(pid, signal);
        }
    }
    Spared { group, signal, workers }
}

impl Spared {
    /// Signals the processes that their server has left behind.
    pub(super) fn signal_abandoned(&mut self) {
        self.signal_where(|server| process::test_kill_process(server).is_err());
    }

    pub(super) fn signal_all(&mut self) {
        self.signal_where(|_| true);
    }

    fn signal_where(&mut self, is_due: impl Fn(Pid) -> bool) {
        for (worker, _) in self.workers.extract_if(.., |(_, server)| is_due(*server)) {
            // The ID of a worker that has ended may have been given to another process.
            if process::getpgid(Some(worker)) == Ok(self.group) {
                let _ = process::kill_process(worker, self.signal);
            }
        }
    }
}

/// Returns the server's main process, if `member` is a worker or descends from one.
fn server_of(member: &Process, members: &[Process], signal: Signal) -> Option<Pid> {
    let parent_of = |child: &&Process| members.iter().find(|it| it.id == child.parent);
    // The list is not read in one instant, so a reused ID could close a circle.
    let mut line = std::iter::successors(Some(member), parent_of).take(members.len());

    let worker = line.find(|it| parent_of(it).is_some() && is_worker(it, signal))?;
    Pid::from_raw(worker.parent)
}

fn is_worker(process: &Process, signal: Signal) -> bool {
    if catches(process.id, signal) || !catches(process.parent, signal) {
        return false;
    }

    let shared = &sockets_of(process.id) & &sockets_of(process.parent);
    !shared.is_empty() && !shared.is_disjoint(&listening_sockets())
}

/// Always false if `/proc` is that of another PID namespace, whose IDs must not be signalled.
fn catches(id: i32, signal: Signal) -> bool {
    let Some(pid) = Pid::from_raw(id) else { return false };
    let mut dispositions = Dispositions::default();
    dispositions.update(pid);
    dispositions.catches(signal)
}

/// The inodes of the sockets that a process has open.
fn sockets_of(id: i32) -> BTreeSet<u64> {
    let Ok(entries) = fs::read_dir(format!("/proc/{id}/fd")) else { return BTreeSet::new() };
    let targets = entries.flatten().filter_map(|entry| fs::read_link(entry.path()).ok());
    targets
        .filter_map(|it| it.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok())
        .collect()
}

/// The inodes of the sockets that accept connections.
fn listening_sockets() -> BTreeSet<u64> {
    let tables = [("tcp", TCP_LISTEN, 9), ("tcp6", TCP_LISTEN, 9), ("unix", UNIX_LISTEN, 6)];

    let mut inodes = BTreeSet::new();
    for (name, listens, inode_column) in tables {
        let table = fs::read(format!("/proc/net/{name}")).unwrap_or_default();
        for line in String::from_utf8_lossy(&table).lines() {
            let columns: Vec<&str> = line.split_whitespace().collect();
            if columns.get(3) == Some(&listens) {
                inodes.extend(columns.get(inode_column).and_then(|it| it.parse::<u64>().ok()));
            }
        }
    }
    inodes
}
