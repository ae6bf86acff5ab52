//! Reads from a record which peers its member failed to reach, and its round trips.
//!
//! A follower loses its leader by `ConnectionLost` only after a failed reconnect, which counts here
//! as `Refused`. `Unheard` is a leader whose heartbeats stopped, and `Silent` a peer that does not
//! reply.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::codes::{Problem, Reason, Trigger};
use crate::event::Event;
use crate::moment::Moment;
use crate::{Ballot, Fact, Name};

impl Fact {
    /// Calls `each` with every peer that this fact reports as not reached or heard, and why.
    pub(crate) fn misses<'f>(&'f self, mut each: impl FnMut(&'f Name, Problem)) {
        match self {
            // `Unanswered` is no failure: the request's span only ended before a reply came.
            Fact::CallFailed { to, error, .. } if Problem::of(error) != Problem::Unanswered => {
                each(to, Problem::of(error));
            }
            Fact::PeerLost { peer, cause, .. } => each(peer, Problem::of(cause)),
            Fact::LeaderLost { leader, cause, .. } if *cause == Trigger::ConnectionLost.code() => {
                each(leader, Problem::Refused);
            }
            Fact::LeaderLost { leader, cause, .. } if *cause == Trigger::Timeout.code() => {
                each(leader, Problem::Unheard);
            }
            Fact::LeadershipEnded { cause, missing, .. }
                if matches!(Reason::of(cause), Reason::LeaseLapsed | Reason::QuorumLost) =>
            {
                for peer in missing {
                    each(peer, Problem::Silent);
                }
            }
            Fact::Alive(sign) => {
                for peer in sign.peers.iter().filter(|peer| peer.in_contact == Some(false)) {
                    each(&peer.node, peer.cause.as_ref().map_or(Problem::Silent, Problem::of));
                }
            }
            _ => {}
        }
    }

    /// Whether the connection to the leader has closed, and a reconnect has failed.
    pub(crate) fn is_crash_evidence(&self) -> bool {
        let Fact::Other { name } = self else { return false };
        // Its names in a journal and in a span.
        matches!(&**name, "evidence_found" | "raft.evidence.found")
    }

    /// Whether this fact shows that nothing listens at the address of `node`.
    pub(crate) fn finds_gone(&self, node: &Name) -> bool {
        let mut is_gone = false;
        self.misses(|peer, cause| is_gone |= peer == node && cause == Problem::Refused);
        is_gone
    }
}

/// Returns the indexes of the events in which a follower was refused by a leader whose heartbeats
/// then went on, as when a proxy restarts.
pub(super) fn tolerated_refusals(events: &[Event]) -> BTreeSet<usize> {
    let mut tolerated = BTreeSet::new();
    // Each follower's leader, and the refusals since its last heartbeat.
    let mut followers: BTreeMap<&Name, (Option<&Name>, Vec<usize>)> = BTreeMap::new();

    for (index, event) in events.iter().enumerate() {
        let (followed, refusals) = followers.entry(event.node()).or_default();
        match &event.record.fact {
            Fact::LeaderKnown { leader, .. } => {
                *followed = Some(leader);
                refusals.clear();
            }
            Fact::LeaderLost { .. } | Fact::Started { .. } => {
                *followed = None;
                refusals.clear();
            }
            Fact::Alive(sign) => *followed = sign.leader.as_ref(),
            Fact::PeerRegained { peer } if *followed == Some(peer) => {
                tolerated.extend(refusals.drain(..));
            }
            _ => {}
        }

        if followed.is_some_and(|leader| event.record.fact.finds_gone(leader)) {
            refusals.push(index);
        }
    }
    tolerated
}

/// When each unanswered vote request was sent, by candidate, voter, ballot and request number.
pub(crate) type PendingRequests<'h> = BTreeMap<(&'h Name, &'h Name, Ballot, Option<u64>), Moment>;

impl Event {
    /// Calls `each` with every round trip that this event completes or reports, less the peer's
    /// processing time. Call it for the events in time order, with the same `sent`.
    pub(crate) fn round_trips<'h>(
        &'h self,
        sent: &mut PendingRequests<'h>,
        mut each: impl FnMut(&'h Name, Duration),
    ) {
        match &self.record.fact {
            Fact::VoteRequested { ballot, voter, request, .. } => {
                sent.insert((self.node(), voter, *ballot, *request), self.at);
            }
            Fact::VoteCounted { ballot, voter, request, peer_took, .. } => {
                if let Some(sent) = sent.remove(&(self.node(), voter, *ballot, *request)) {
                    each(voter, self.at.since(sent).saturating_sub(peer_took.unwrap_or_default()));
                }
            }
            Fact::Alive(sign) => {
                for peer in &sign.peers {
                    if let Some(took) = peer.round_trip {
                        each(&peer.node, took);
                    }
                }
            }
            _ => {}
        }
    }
}
