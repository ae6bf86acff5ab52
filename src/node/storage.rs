//! The disk as the node sees it: what it holds, what is on its way there, and what waits for that.

use std::time::Duration;

use super::request::PendingRequest;
use crate::event::{CallId, PersistCause, WriteId};
use crate::record::{HardState, RecordId};
use crate::types::{DiskId, NodeId, Term, Time};

/// What the disk is known to hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Durable {
    pub(super) disk: DiskId,
    pub(super) term: Term,
    pub(super) voted_for: Option<NodeId>,
    pub(super) last: Option<RecordId>,
    pub(super) votes_above: Option<Term>,
    pub(super) promise_max: Duration,
}

/// The disk as the node sees it: what it holds, what is on its way there, and what waits for that.
#[derive(Debug)]
pub(super) struct Storage {
    pub(super) durable: Durable,
    /// The number of the newest write.
    pub(super) started: WriteId,
    pub(super) in_flight: Option<InFlight>,
    /// How long the newest finished write took.
    pub(super) last_write_time: Duration,
    /// The write in flight takes too long.
    pub(super) stalled: bool,
    /// What has changed since the newest write was started.
    pub(super) changes: Vec<PersistCause>,
    pub(super) held: Vec<HeldAnswer>,
    pub(super) failure: Option<Failure>,
}

#[derive(Debug)]
pub(super) struct InFlight {
    pub(super) write: WriteId,
    pub(super) contents: Durable,
    pub(super) since: Time,
}

/// A granted vote or an accepted record. It may not be acknowledged before it is durable (S3, L5).
#[derive(Debug)]
pub(super) struct HeldAnswer {
    pub(super) request: PendingRequest,
    pub(super) promised: Duration,
    pub(super) needs: WriteId,
}

/// The storage has to start over, and has not done so yet.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) since: Time,
    pub(super) attempts: u32,
    pub(super) next_attempt: Time,
    pub(super) cause: ResetCause,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ResetCause {
    WriteFailed,
    /// The state goes on under a new disk id (D1).
    NewDisk,
}

impl Durable {
    pub(super) fn of(hard: &HardState) -> Durable {
        Durable {
            disk: hard.disk,
            term: hard.term,
            voted_for: hard.voted_for.clone(),
            last: hard.last(),
            votes_above: hard.votes_above,
            promise_max: hard.promise_max,
        }
    }
}

impl Storage {
    /// A disk that holds this state.
    pub(super) fn holding(hard: &HardState) -> Storage {
        Storage {
            durable: Durable::of(hard),
            started: WriteId(0),
            in_flight: None,
            last_write_time: Duration::ZERO,
            stalled: false,
            changes: Vec::new(),
            held: Vec::new(),
            failure: None,
        }
    }

    /// The hard state has changed: it is written at the end of this step, or after the write that
    /// is in flight.
    pub(super) fn changed(&mut self, cause: PersistCause) {
        if !self.changes.contains(&cause) {
            self.changes.push(cause);
        }
    }

    /// Whether a write failed, and nothing has been durable since.
    pub(super) fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.stalled
    }

    /// Whether nothing is being written and no answer waits. A failed storage has nothing to wait
    /// for.
    pub(super) fn is_settled(&self) -> bool {
        let idle = self.in_flight.is_none() && self.changes.is_empty() && self.held.is_empty();
        idle || self.has_failed()
    }

    /// The longest promise that the disk remembers for certain: a write that shortens it may be over
    /// already.
    #[inline]
    pub(super) fn promise_max(&self) -> Duration {
        let in_flight = self.in_flight.as_ref().map(|in_flight| in_flight.contents.promise_max);
        in_flight.unwrap_or(Duration::MAX).min(self.durable.promise_max)
    }

    /// When the storage is asked next to start over.
    pub(super) fn resets_at(&self) -> Time {
        match &self.failure {
            Some(failure) if self.in_flight.is_none() => failure.next_attempt,
            _ => Time::NEVER,
        }
    }

    /// When the write in flight counts as stalled, unless it does already.
    pub(super) fn stalls_at(&self, limit: Duration) -> Time {
        match &self.in_flight {
            Some(in_flight) if !self.stalled => in_flight.since + limit,
            _ => Time::NEVER,
        }
    }

    /// The write that will contain every change so far, or has contained it.
    pub(super) fn covering_write(&self) -> WriteId {
        WriteId(self.started.0 + u64::from(!self.changes.is_empty()))
    }

    /// The newest write that is over; writes are one at a time.
    pub(super) fn newest_finished(&self) -> WriteId {
        WriteId(self.started.0 - u64::from(self.in_flight.is_some()))
    }

    /// Nobody is answered any more: the calls that waited.
    pub(super) fn drop_held(&mut self) -> impl Iterator<Item = CallId> {
        self.held.drain(..).map(|held| held.request.call)
    }
}
