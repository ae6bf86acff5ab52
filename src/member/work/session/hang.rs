//! Leaves the handover for hung work to `hustings run`, which may have to kill a web server for it.
//!
//! A `Session` normally gives up its leadership if its work has stalled, or an attempt of one of
//! its jobs is stuck. After `defer_hangs` it only records the hang, and keeps leading.

use std::sync::MutexGuard;

use crate::member::work::session::Session;
use crate::observe::work_state::WorkFailure;
use crate::raft::types::Time;

/// The current hangs of a session's work, each with its start.
#[derive(Debug, Default)]
pub(crate) struct Hangs {
    pub(super) stall: Option<Time>,
    pub(crate) stuck_attempt: Option<(Time, WorkFailure)>,
}

impl Session {
    pub(super) fn defer_hangs(&self) {
        self.hangs.get_or_init(Default::default);
    }

    /// Returns the record of hangs. `None` if they are not deferred, or the leadership is ending.
    pub(crate) fn deferred_hangs(&self) -> Option<MutexGuard<'_, Hangs>> {
        let hangs = self.hangs.get().filter(|_| self.holds(self.lease.now()))?;
        Some(hangs.lock())
    }

    /// Returns the start and the description of a hang whose handover is deferred.
    pub(crate) fn hang(&self) -> Option<(Time, WorkFailure)> {
        let hangs = self.deferred_hangs()?;
        let stall = hangs.stall.map(|since| (since, WorkFailure::Stalled));
        hangs.stuck_attempt.clone().or(stall)
    }

    pub(super) fn hand_over_if_hung(&self) {
        if let Some((_, failure)) = self.hang() {
            self.hand_over_stalled(failure);
        }
    }
}
