//! The node's view of its storage: what is durable, what is being written, and which replies wait
//! for that. [`super::persistence`] starts and finishes the writes. Each stores the whole hard
//! state, and only one is in flight: changes made meanwhile share the next.

use std::time::Duration;

use super::request::PendingRequest;
use crate::raft::event::{CallId, PersistCause, WriteId};
use crate::raft::record::{HardState, RecordId};
use crate::raft::types::{DiskId, NodeId, Term, Time};

/// The part of [`HardState`] known to be on disk; `last` is the id of its single log entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Durable {
    pub(super) disk: DiskId,
    pub(super) term: Term,
    pub(super) voted_for: Option<NodeId>,
    pub(super) last: Option<RecordId>,
    /// The disk votes only in terms above this one. `None` until it is admitted.
    pub(super) votes_above: Option<Term>,
    /// The longest lease grant that this node may give. After a restart it waits this long before
    /// it votes, to honour a grant that it has forgotten.
    pub(super) promise_max: Duration,
}

/// The durable state, the pending writes, and the replies that wait for them.
#[derive(Debug)]
pub(super) struct Storage {
    pub(super) durable: Durable,
    /// The id of the newest write that was started.
    pub(super) started: WriteId,
    pub(super) in_flight: Option<InFlight>,
    /// The write in flight has exceeded `Config::storage_stall`.
    pub(super) stalled: bool,
    /// A storage call that the driver made by itself hangs, and any write would queue behind it.
    pub(super) is_blocked: bool,
    /// The changes since the newest write was started.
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

/// A reply to a granted vote or an accepted record, held until the write `needs` is durable.
#[derive(Debug)]
pub(super) struct HeldAnswer {
    pub(super) request: PendingRequest,
    /// The length of the lease grant that the reply carries.
    pub(super) promised: Duration,
    pub(super) needs: WriteId,
}

/// A pending reset of the storage, which rewrites the whole state.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) since: Time,
    pub(super) attempts: u32,
    pub(super) next_attempt: Time,
    pub(super) cause: ResetCause,
    /// Whether a write has failed, before the reset or during it.
    pub(super) has_failed_write: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ResetCause {
    WriteFailed,
    /// The node has switched to a new disk id, because its disk was outdated or replaced.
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
    /// Returns the view of an idle storage on which `hard` is already durable.
    pub(super) fn holding(hard: &HardState) -> Storage {
        Storage {
            durable: Durable::of(hard),
            started: WriteId(0),
            in_flight: None,
            stalled: false,
            is_blocked: false,
            changes: Vec::new(),
            held: Vec::new(),
            failure: None,
        }
    }

    /// Schedules a write of the hard state: at the end of this step, or after the write in flight.
    pub(super) fn changed(&mut self, cause: PersistCause) {
        if !self.changes.contains(&cause) {
            self.changes.push(cause);
        }
    }

    /// Whether a reset is pending, after a failed write or a new disk id.
    pub(super) fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.stalled || self.is_blocked
    }

    /// Whether no write or held reply is pending. Also true for a failed storage.
    pub(super) fn is_settled(&self) -> bool {
        let idle = self.in_flight.is_none() && self.changes.is_empty() && self.held.is_empty();
        idle || self.has_failed()
    }

    /// The `promise_max` that a restart would find at least, and so the limit for a lease grant. A
    /// write in flight that lowers it may already have landed.
    #[inline]
    pub(super) fn promise_max(&self) -> Duration {
        let in_flight = self.in_flight.as_ref().map(|in_flight| in_flight.contents.promise_max);
        in_flight.unwrap_or(Duration::MAX).min(self.durable.promise_max)
    }

    /// The time of the next attempt to reset the storage.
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

    /// The id of the write, started or not, that covers all changes so far.
    pub(super) fn covering_write(&self) -> WriteId {
        WriteId(self.started.0 + u64::from(!self.changes.is_empty()))
    }

    /// The newest finished write. At most one is in flight.
    pub(super) fn newest_finished(&self) -> WriteId {
        WriteId(self.started.0 - u64::from(self.in_flight.is_some()))
    }

    /// Discards the held replies, and returns their calls.
    pub(super) fn drop_held(&mut self) -> impl Iterator<Item = CallId> {
        self.held.drain(..).map(|held| held.request.call)
    }
}
