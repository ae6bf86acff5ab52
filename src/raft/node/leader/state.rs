//! Parts of the leader's state: its phase, a pending membership change, its idle time, and the send
//! times of its heartbeats.

use std::time::Duration;

use crate::raft::event::{Change, LeadershipEnd, Revocation};
use crate::raft::message::{RequestId, Willingness};
use crate::raft::record::RecordId;
use crate::raft::types::{NodeId, Time};

/// The phases of a leadership, from normal operation to handover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Phase {
    Leading,
    /// The leader brings its successor up to date. The transfer can still be cancelled.
    Preparing {
        to: NodeId,
        /// The newest record when the transfer began. The work may keep appending later ones.
        record: Option<RecordId>,
        deadline: Time,
    },
    /// The guard is revoked, irreversibly. Heartbeats continue while the user's work ends, and
    /// until the successor has the last record.
    Draining(AfterDrain),
    /// `TimeoutNow` was sent: the lease is given up for the rest of the term.
    HandedOver,
}

/// The action to take once the user's work has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum AfterDrain {
    Resign(Revocation),
    Transfer(NodeId),
    Shutdown,
}

impl AfterDrain {
    pub(super) fn revocation(&self) -> Revocation {
        match self {
            AfterDrain::Resign(cause) => *cause,
            AfterDrain::Transfer(_) => Revocation::Transferring,
            AfterDrain::Shutdown => Revocation::ShuttingDown,
        }
    }

    /// The cause to report if no successor takes over.
    pub(super) fn end(&self) -> LeadershipEnd {
        match self {
            AfterDrain::Resign(Revocation::LeaseLapsed) => LeadershipEnd::LeaseLapsed,
            AfterDrain::Resign(Revocation::StorageStalled) => LeadershipEnd::StorageStalled,
            AfterDrain::Resign(_) | AfterDrain::Transfer(_) => LeadershipEnd::Resigned,
            AfterDrain::Shutdown => LeadershipEnd::Shutdown,
        }
    }
}

#[derive(Debug, Clone)]
pub(super) struct PendingChange {
    pub(super) change: Change,
    pub(super) node: NodeId,
    /// When the change was requested. Only replies to later heartbeats show which voters are alive.
    pub(super) since: Time,
    /// When the leader stops waiting for the newcomer, or for the remaining voters.
    pub(super) deadline: Time,
}

/// Times how long the application has been unwilling to lead, so that `idle.rs` can hand over.
#[derive(Debug)]
pub(super) struct Idleness {
    /// The start of the idle time: the election, or the last restart by `change_willingness`.
    pub(super) since: Time,
    /// `LeaderIdled` was emitted, and since then no work has started and the user was not willing.
    pub(super) announced: bool,
    /// When the user last changed to a willing state, or else the time of the election.
    pub(super) wanted_since: Time,
}

impl Idleness {
    pub(super) fn since(election: Time) -> Idleness {
        Idleness { since: election, announced: false, wanted_since: election }
    }

    /// Restarts the idle time on a change to an unwilling state, but only if work is running or the
    /// user was willing for `idle_delay`. A briefly willing user must not postpone the handover.
    pub(super) fn change_willingness(
        &mut self,
        now: Time,
        before: Willingness,
        after: Willingness,
        work_running: bool,
        idle_delay: Duration,
    ) {
        let was_willing = before.is_willing();
        let is_willing = after.is_willing();
        if is_willing {
            self.wanted_since = now;
        } else if work_running || (was_willing && now.since(self.wanted_since) >= idle_delay) {
            self.since = now;
        }

        if was_willing || is_willing {
            self.announced = false;
        }
    }
}

/// The number of rounds whose send time is kept. A reply to an older round extends no lease.
const ROUNDS_KEPT: usize = 16;

/// The send times of recent heartbeat rounds. The leader counts a lease grant from when it sent the
/// request, and finds that time by the reply's id, since request ids only rise. A request between
/// two rounds counts as sent with the earlier one, which can only shorten the lease.
#[derive(Debug)]
pub(crate) struct Rounds {
    /// A ring buffer of each round's first request and send time. Id 0 marks an unused slot.
    sent: [(RequestId, Time); ROUNDS_KEPT],
    newest: usize,
}

impl Rounds {
    pub(super) fn beginning_with(first: RequestId, now: Time) -> Rounds {
        let mut rounds = Rounds { sent: [(RequestId(0), Time::ZERO); ROUNDS_KEPT], newest: 0 };
        rounds.begin(first, now);
        rounds
    }

    pub(super) fn begin(&mut self, first: RequestId, now: Time) {
        self.newest = (self.newest + 1) % ROUNDS_KEPT;
        self.sent[self.newest] = (first, now);
    }

    /// The first request of the newest round, and when it was sent.
    pub(super) fn newest(&self) -> (RequestId, Time) {
        self.sent[self.newest]
    }

    /// The send time of the request's round; `None` if it is no longer kept.
    pub(super) fn sent_at(&self, id: RequestId) -> Option<Time> {
        // Each part of the ring is in order, and nearly every reply is to the newest round.
        let (newer, older) = self.sent.split_at(self.newest + 1);
        let earlier = [newer, older].map(|part| part.iter().rfind(|(first, _)| *first <= id));
        let (first, at) = earlier.into_iter().flatten().max_by_key(|(first, _)| *first)?;

        let is_unused_slot = *first == RequestId(0);
        if is_unused_slot { None } else { Some(*at) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_counts_as_sent_with_the_round_before_it() {
        let mut rounds = Rounds::beginning_with(RequestId(5), Time(10));
        rounds.begin(RequestId(8), Time(20));
        assert_eq!(rounds.sent_at(RequestId(4)), None);
        assert_eq!(rounds.sent_at(RequestId(7)), Some(Time(10)));
        assert_eq!(rounds.sent_at(RequestId(8)), Some(Time(20)));
        assert_eq!(rounds.newest(), (RequestId(8), Time(20)));
    }

    #[test]
    fn old_rounds_are_forgotten() {
        let mut rounds = Rounds::beginning_with(RequestId(1), Time(1));
        for at in 2..=ROUNDS_KEPT as u64 + 1 {
            rounds.begin(RequestId(at), Time(at));
        }
        assert_eq!(rounds.sent_at(RequestId(1)), None);
        assert_eq!(rounds.sent_at(RequestId(2)), Some(Time(2)));
    }
}
