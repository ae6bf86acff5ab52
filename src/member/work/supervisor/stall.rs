//! Delays the handover for a *stall* while scheduled runs are in progress. A stall is a stalled disk,
//! stalled commits, or a failing health check.
//!
//! Most stalls pass, and a handover cuts off the runs that outlast the drain limit. But a run may
//! itself be waiting for the stalled disk. So the wait and the handover share one deadline.

use std::time::Duration;

use super::Supervisor;
use crate::raft::types::Time;

/// The least time from a stall of the disk to its deadline. Such a leader still commits through its
/// followers, so it can wait for longer than one whose commits stall, which gets the drain limit.
const DISK_WAIT_MIN: Duration = Duration::from_mins(1);

/// Since when each kind of stall has asked for a handover.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct StalledSince {
    disk: Option<Time>,
    commits: Option<Time>,
    check: Option<Time>,
}

/// The stalls that ask for a handover now.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Stalls {
    pub(crate) disk: bool,
    pub(crate) commits: bool,
    pub(crate) check: bool,
}

impl Supervisor {
    pub(crate) fn is_stalled(&self) -> bool {
        self.stalled_since != StalledSince::default()
    }

    /// Records which stalls ask for a handover now, and returns whether that is news. One that has
    /// passed is forgotten.
    pub(crate) fn record_stall(&mut self, now: Time, stalls: Stalls) -> bool {
        let before = self.stalled_since;
        self.stalled_since = StalledSince {
            disk: stalls.disk.then(|| before.disk.unwrap_or(now)),
            commits: stalls.commits.then(|| before.commits.unwrap_or(now)),
            check: stalls.check.then(|| before.check.unwrap_or(now)),
        };

        if self.stalled_since == before {
            return false;
        }

        self.run_gate.lock().is_stalled = self.is_stalled();
        if let Some(lease) = &self.lease {
            lease.set_stall_deadline(self.stall_deadline());
        }
        true
    }

    /// Whether a handover for a stall has to wait for runs.
    pub(crate) fn defers_stall_handover(&self, now: Time) -> bool {
        let gate = self.run_gate.lock();
        gate.runs_end == Time::NEVER && now + gate.stop_time < self.stall_deadline()
    }

    /// Ends the drain at the stall's deadline.
    pub(crate) fn limit_stall_drain(&self) {
        if let Some(lease) = &self.lease {
            lease.limit_drain(self.stall_deadline());
        }
    }

    fn stall_deadline(&self) -> Time {
        let StalledSince { disk, commits, check } = self.stalled_since;
        let drain_limit = self.drain_limit;
        let of_disk = disk.map_or(Time::NEVER, |since| since + drain_limit.max(DISK_WAIT_MIN));
        let of_commits = commits.map_or(Time::NEVER, |since| since + drain_limit);
        let of_check = check.map_or(Time::NEVER, |since| since + drain_limit);
        of_disk.min(of_commits).min(of_check)
    }
}
