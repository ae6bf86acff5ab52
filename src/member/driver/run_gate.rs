//! Delays an optional handover (failback, balancing, a trial) until no scheduled run is active.
//!
//! The code that wants the handover polls `may_move`. The scheduler sets `is_busy` before it
//! decides to start a run, so that none starts between a `true` answer and the handover.
//!
//! A handover for a stall ignores `is_busy`, since the commit of a run's start may be what stalls.

use std::time::Duration;

use crate::host::sync::{Mutex, MutexGuard};
use crate::raft::types::Time;

/// A refused handover counts as still wanted for this long after the last `may_move`.
const REQUEST_LIFETIME: Duration = Duration::from_secs(5);
/// No run starts for this long after a handover was allowed. By then it has begun or failed.
const CLOSED_FOR: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct RunGate(Mutex<RunGateState>);

#[derive(Debug, Default)]
pub(crate) struct RunGateState {
    /// A scheduled run is in progress, or its start is being committed.
    pub(crate) is_busy: bool,
    /// No handover is allowed before then, because `hustings trial` watches the work here.
    pub(crate) pinned_until: Time,
    /// When the last scheduled run ended. `NEVER` while one is in progress.
    pub(crate) runs_end: Time,
    /// The part of the drain limit that the jobs need to stop, once a handover has begun.
    pub(crate) stop_time: Duration,
    /// The driver would hand over, because its disk or its commits are stalled.
    pub(crate) is_stalled: bool,
    requested_until: Time,
    closed_until: Time,
}

/// The reason for which a move may hold new runs back.
#[cfg(feature = "jobs")]
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Hold {
    /// An ordered move (failback, balancing, a trial) waits for the runs in progress.
    Requested,
    /// An ordered move has been allowed, and is about to begin.
    Allowed,
    /// The leader's disk or its commits are stalled.
    Stall,
    /// A failing job asks for another leader.
    FailingJob,
}

impl RunGate {
    /// Returns whether a handover may begin now. If so, blocks new runs for `CLOSED_FOR`.
    pub(crate) fn may_move(&self, now: Time) -> bool {
        let mut state = self.lock();
        if now < state.pinned_until {
            return false;
        }

        if state.is_busy {
            state.requested_until = now + REQUEST_LIFETIME;
        } else {
            state.requested_until = Time::ZERO;
            state.closed_until = now + CLOSED_FOR;
        }
        !state.is_busy
    }

    /// Keeps moves out while the scheduler chooses the runs to start. Returns those that wait.
    #[cfg(feature = "jobs")]
    pub(crate) fn begin_admission(&self, now: Time) -> Vec<Hold> {
        let mut state = self.lock();
        state.is_busy = true;

        let holds = [
            (now < state.requested_until).then_some(Hold::Requested),
            (now < state.closed_until).then_some(Hold::Allowed),
            state.is_stalled.then_some(Hold::Stall),
        ];
        holds.into_iter().flatten().collect()
    }

    /// Records that the scheduler has ended.
    #[cfg(feature = "jobs")]
    pub(crate) fn release(&self) {
        let mut state = self.lock();
        state.is_busy = false;
        state.runs_end = Time::ZERO;
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, RunGateState> {
        self.0.lock()
    }
}
