//! Parts of the leader's state: its phase, a pending membership change, its idle time, and the send
//! times of its heartbeats.

use std::collections::VecDeque;
use std::time::Duration;

use crate::raft::event::{Change, LeadershipEnd, Revocation};
use crate::raft::message::{HandoverReason, RequestId, Willingness};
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
        reason: HandoverReason,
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

/// The least number of rounds whose send time is kept. A reply to a forgotten round extends no lease.
const ROUNDS_KEPT: usize = 16;

/// The send times of recent heartbeat rounds. The leader counts a lease grant from when it sent the
/// request, and finds that time by the reply's id, since request ids only rise. A request between
/// two rounds counts as sent with the earlier one, which can only shorten the lease.
#[derive(Debug)]
pub(crate) struct Rounds {
    /// Each round's first request and send time, oldest first. Never empty.
    sent: VecDeque<(RequestId, Time)>,
}

impl Rounds {
    pub(super) fn beginning_with(first: RequestId, now: Time) -> Rounds {
        let mut sent = VecDeque::with_capacity(ROUNDS_KEPT);
        sent.push_back((first, now));
        Rounds { sent }
    }

    /// Begins a round, and forgets those whose lease grants of length `promise` have ended.
    pub(super) fn begin(&mut self, first: RequestId, now: Time, promise: Duration) {
        while self.sent.len() >= ROUNDS_KEPT && now.since(self.sent[0].1) >= promise {
            self.sent.pop_front();
        }
        self.sent.push_back((first, now));
    }

    /// The first request of the newest round, and when it was sent.
    pub(super) fn newest(&self) -> (RequestId, Time) {
        self.sent[self.sent.len() - 1]
    }

    /// The send time of the request's round; `None` if it is no longer kept.
    pub(super) fn sent_at(&self, id: RequestId) -> Option<Time> {
        // Nearly every reply is to the newest round.
        self.sent.iter().rfind(|(first, _)| *first <= id).map(|(_, at)| *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_counts_as_sent_with_the_round_before_it() {
        let mut rounds = Rounds::beginning_with(RequestId(5), Time(10));
        rounds.begin(RequestId(8), Time(20), Duration::ZERO);
        assert_eq!(rounds.sent_at(RequestId(4)), None);
        assert_eq!(rounds.sent_at(RequestId(7)), Some(Time(10)));
        assert_eq!(rounds.sent_at(RequestId(8)), Some(Time(20)));
        assert_eq!(rounds.newest(), (RequestId(8), Time(20)));
    }

    #[test]
    fn old_rounds_are_forgotten_once_they_cannot_renew_the_lease() {
        for (promise, oldest) in [(1, 85), (50, 51)] {
            let mut rounds = Rounds::beginning_with(RequestId(1), Time(1));
            for at in 2..=100 {
                rounds.begin(RequestId(at), Time(at), Duration::from_nanos(promise));
            }
            assert_eq!(rounds.sent_at(RequestId(oldest - 1)), None);
            assert_eq!(rounds.sent_at(RequestId(oldest)), Some(Time(oldest)));
        }
    }
}
