//! Finds the children of processes in Linux's `/proc`.
//!
//! `/proc` may be that of an outer PID namespace, where a process has another number than the one
//! that this process must use to signal it.

use std::fs;
use std::os::fd::{AsRawFd, OwnedFd};

use rustix::process::Pid;

/// The number of a process in `/proc`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ProcId(i32);

#[derive(Debug, Clone, Copy)]
pub(super) struct Child {
    pub(super) id: ProcId,
    /// Its number in this process's namespace.
    pub(super) pid: Pid,
}

impl ProcId {
    pub(super) fn own() -> Option<ProcId> {
        own_pids().first().copied().map(ProcId)
    }

    pub(super) fn of(pidfd: &OwnedFd) -> Option<ProcId> {
        let info = fs::read(format!("/proc/self/fdinfo/{}", pidfd.as_raw_fd())).ok()?;
        // The number is 0 or -1 for a process that is not in `/proc`.
        numbers(&info, "Pid:").first().copied().filter(|id| *id > 0).map(ProcId)
    }
}

/// Returns the children of all `parents`.
pub(super) fn children_of(parents: &[ProcId]) -> Vec<Child> {
    let own_namespace = own_pids().len().saturating_sub(1);
    let Ok(entries) = fs::read_dir("/proc") else { return Vec::new() };
    entries.flatten().filter_map(|entry| read_child(&entry, parents, own_namespace)).collect()
}

fn read_child(entry: &fs::DirEntry, parents: &[ProcId], own_namespace: usize) -> Option<Child> {
    // Only entries with a numeric name are processes.
    let id = ProcId(entry.file_name().to_str()?.parse().ok()?);
    let status = fs::read(entry.path().join("status")).ok()?;
    if !parents.contains(&ProcId(*numbers(&status, "PPid:").first()?)) {
        return None;
    }

    let pid = Pid::from_raw(*pids_by_namespace(&status).get(own_namespace)?)?;
    Some(Child { id, pid })
}

fn own_pids() -> Vec<i32> {
    pids_by_namespace(&fs::read("/proc/self/status").unwrap_or_default())
}

/// The IDs of one process, from the namespace of `/proc` to its innermost one.
fn pids_by_namespace(status: &[u8]) -> Vec<i32> {
    let pids = numbers(status, "NSpid:");
    if pids.is_empty() { numbers(status, "Pid:") } else { pids }
}

/// The numbers in the line of a file in `/proc` that starts with `key`.
fn numbers(file: &[u8], key: &str) -> Vec<i32> {
    let text = String::from_utf8_lossy(file);
    let line = text.lines().find_map(|line| line.strip_prefix(key)).unwrap_or_default();
    line.split_whitespace().filter_map(|number| number.parse().ok()).collect()
}
