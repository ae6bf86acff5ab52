//! Delays the handover for a stalled disk or stalled commits while scheduled runs are in progress.
//!
//! Most stalls pass, and a handover holds every job until the longest run has ended. A leader whose
//! own disk stalls still commits through its followers, so it waits for as long as runs last. For
//! stalled commits, the wait and the handover share one drain limit.

use super::Group;
use crate::raft::types::Time;

/// Since when each kind of stall has asked for a handover.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct StalledSince {
    disk: Option<Time>,
    commits: Option<Time>,
}

impl StalledSince {
    pub(super) fn earliest(self) -> Option<Time> {
        self.disk.into_iter().chain(self.commits).min()
    }
}

impl Group {
    /// Records which stalls ask for a handover now. One that has passed is forgotten.
    pub(in crate::member::driver) fn record_stall(
        &mut self,
        now: Time,
        of_disk: bool,
        of_commits: bool,
    ) {
        let before = self.stalled_since;
        self.stalled_since = StalledSince {
            disk: of_disk.then(|| before.disk.unwrap_or(now)),
            commits: of_commits.then(|| before.commits.unwrap_or(now)),
        };

        if self.stalled_since != before {
            self.run_gate.lock().stalled_since = self.stalled_since.earliest();
            // The deadlines and the rest that short steps rely on have changed.
            self.steady = None;
        }
    }

    /// Whether a handover for a stall has to wait for runs.
    pub(in crate::member::driver) fn defers_stall_handover(&self, now: Time) -> bool {
        let gate = self.run_gate.lock();
        gate.runs_end == Time::NEVER && now + gate.stop_time < self.stall_deadline()
    }

    /// Ends the drain one drain limit after stalled commits asked for it.
    pub(in crate::member::driver) fn limit_stall_drain(&self) {
        if let Some(lease) = &self.lease {
            lease.limit_drain(self.stall_deadline());
        }
    }

    fn stall_deadline(&self) -> Time {
        self.stalled_since.commits.map_or(Time::NEVER, |since| since + self.drain_limit)
    }
}
