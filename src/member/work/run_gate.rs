//! Delays a *move* until no scheduled run or consumer is active. A move is a handover without a
//! deadline: an operator's transfer or drain, failback, balancing, or a trial.
//!
//! The code that wants the move asks the gate again and again. The scheduler sets `is_busy` before
//! it decides to start a run, so that none starts between a positive answer and the handover.
//!
//! A handover for a stall ignores `is_busy`, since the commit of a run's start may be what stalls.

use std::time::Duration;

use tokio::sync::Notify;

use crate::host::sync::{Mutex, MutexGuard};
use crate::observe::codes::MoveCode;
use crate::observe::status::{AwaitedJobStatus, MoveStatus};
use crate::raft::types::{Time, millis};

/// A refused move counts as still wanted for this long after it last asked.
pub(crate) const REQUEST_LIFETIME: Duration = Duration::from_secs(5);
/// No run starts for this long after a handover was allowed. By then it has begun or failed.
const CLOSED_FOR: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct RunGate {
    state: Mutex<RunGateState>,
    became_idle: Notify,
    /// Wakes the scheduler when a move begins to wait.
    requested: Notify,
}

/// Keeps new runs from starting until it is dropped.
#[derive(Debug)]
pub(crate) struct Closure<'a>(&'a RunGate);

#[derive(Debug, Default)]
pub(crate) struct RunGateState {
    /// A run or a consumer is in progress or its start is being committed, and no handover has begun.
    is_busy: bool,
    /// Failback and balancing wait until then, because `hustings trial` watches the work here.
    pub(crate) pinned_until: Time,
    /// When the last scheduled run ended. `NEVER` while one is in progress.
    pub(crate) runs_end: Time,
    /// The part of the drain limit that the jobs need to stop, once a handover has begun.
    pub(crate) stop_time: Duration,
    /// The driver would hand over, because its disk or its commits are stalled, or its check fails.
    pub(crate) is_stalled: bool,
    /// Since when the scheduler has seen an ordered move wait, and the attempts that it awaits.
    pub(crate) waiting_move: Option<(Time, Vec<Awaited>)>,
    /// The moves that were refused, each with the time until which it counts as still wanted.
    requests: Vec<(MoveCode, Time)>,
    closed_until: Time,
    /// The number of `Closure`s.
    closures: usize,
}

/// An attempt that a move waits for.
#[derive(Debug)]
#[cfg_attr(not(feature = "jobs"), allow(dead_code, reason = "only the scheduler builds it"))]
pub(crate) struct Awaited {
    pub(crate) job: String,
    /// When a consumer is cancelled. `None` for a run.
    pub(crate) stop_by: Option<Time>,
}

/// The reason for which a move may hold new runs back.
#[cfg(feature = "jobs")]
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Hold {
    /// An ordered move (an operator's, failback, balancing) waits for the runs in progress.
    Requested,
    /// An ordered move has been allowed, and is about to begin.
    Allowed,
    /// The leader's disk or its commits are stalled, or its health check fails.
    Stall,
    /// A failing job asks for another leader.
    FailingJob,
}

impl RunGate {
    /// Returns whether an automatic move may begin now. If so, blocks new runs for `CLOSED_FOR`.
    pub(crate) fn may_move(&self, kind: MoveCode, now: Time) -> bool {
        let is_pinned = now < self.lock().pinned_until;
        !is_pinned && self.may_move_on_order(kind, now)
    }

    /// Like `may_move`, for an operator's move, which overrides a trial.
    pub(crate) fn may_move_on_order(&self, kind: MoveCode, now: Time) -> bool {
        let mut state = self.lock();
        let is_idle = self.request_move(&mut state, kind, now);
        if is_idle {
            state.closed_until = now + CLOSED_FOR;
        }
        is_idle
    }

    /// Like `may_move_on_order`, for a drain, which begins only after a write to disk.
    pub(crate) fn close(&self, now: Time) -> Option<Closure<'_>> {
        let mut state = self.lock();
        if !self.request_move(&mut state, MoveCode::Drain, now) {
            return None;
        }
        state.closures += 1;
        Some(Closure(self))
    }

    /// Whether a move would have to wait, or has just waited.
    pub(crate) fn delays_moves(&self, now: Time) -> bool {
        let state = self.lock();
        state.is_busy || state.wanted(now).next().is_some()
    }

    /// Whether a drain waits, or has just waited.
    pub(crate) fn delays_drain(&self, now: Time) -> bool {
        self.lock().wanted(now).any(|kind| kind == MoveCode::Drain)
    }

    /// Describes the ordered move that waits, or of several the latest.
    pub(crate) fn status(&self, now: Time) -> Option<MoveStatus> {
        let state = self.lock();
        let (since, awaited) = state.waiting_move.as_ref()?;
        let awaits = awaited.iter().map(|it| AwaitedJobStatus {
            name: it.job.clone(),
            stop_within_ms: it.stop_by.map(|at| millis(at.since(now))),
        });
        Some(MoveStatus {
            kind: state.wanted(now).last()?.into(),
            for_ms: millis(now.since(*since)),
            awaits: awaits.collect(),
        })
    }

    /// Waits until a move begins to wait. Only the scheduler calls this.
    #[cfg(feature = "jobs")]
    pub(crate) async fn move_requested(&self) {
        self.requested.notified().await;
    }

    /// Waits until no run delays a move. It holds no run back.
    pub(crate) async fn idle(&self) {
        loop {
            // This receives every notification from here on, even before its first poll.
            let became_idle = self.became_idle.notified();
            if !self.lock().is_busy {
                return;
            }
            became_idle.await;
        }
    }

    /// Keeps moves out while the scheduler chooses the runs to start. Returns those that wait.
    #[cfg(feature = "jobs")]
    pub(crate) fn begin_admission(&self, now: Time) -> Vec<Hold> {
        let mut state = self.lock();
        state.is_busy = true;

        let holds = [
            state.wanted(now).next().map(|_| Hold::Requested),
            (now < state.closed_until || state.closures > 0).then_some(Hold::Allowed),
            state.is_stalled.then_some(Hold::Stall),
        ];
        holds.into_iter().flatten().collect()
    }

    /// Lets moves in again after `begin_admission`, unless they have to wait for runs.
    #[cfg(feature = "jobs")]
    pub(crate) fn end_admission(&self, is_busy: bool) {
        self.lock().is_busy = is_busy;
        if !is_busy {
            self.became_idle.notify_waiters();
        }
    }

    /// Records that the scheduler has ended. The move that it allowed holds no later one back.
    #[cfg(feature = "jobs")]
    pub(crate) fn release(&self) {
        let mut state = self.lock();
        state.runs_end = Time::ZERO;
        state.closed_until = Time::ZERO;
        state.waiting_move = None;
        drop(state);

        self.end_admission(false);
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, RunGateState> {
        self.state.lock()
    }

    /// Returns whether nothing delays a move. Otherwise records that it waits.
    fn request_move(&self, state: &mut RunGateState, kind: MoveCode, now: Time) -> bool {
        if !state.is_busy {
            state.requests.clear();
            return true;
        }

        state.requests.retain(|(_, until)| now < *until);
        match state.requests.iter_mut().find(|(wanted, _)| *wanted == kind) {
            Some((_, until)) => *until = now + REQUEST_LIFETIME,
            None => {
                state.requests.push((kind, now + REQUEST_LIFETIME));
                self.requested.notify_one();
            }
        }
        false
    }
}

impl RunGateState {
    fn wanted(&self, now: Time) -> impl Iterator<Item = MoveCode> {
        self.requests.iter().filter(move |(_, until)| now < *until).map(|(kind, _)| *kind)
    }
}

impl Drop for Closure<'_> {
    fn drop(&mut self) {
        self.0.lock().closures -= 1;
    }
}
