//! The outcome of the latest call to each node, and its distance, measured as the round trip of a
//! pre-vote.
//!
//! The distance tells a far peer from a dead one, since its replies do arrive, but too late to
//! renew a lease, or to count in an election.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::{Peer, Peers, other_members};
use crate::observe::conditions::{PeerCause, PeerState};
use crate::raft::config::Timing;
use crate::raft::node::Node;
use crate::raft::quorum::quorum;
use crate::raft::record::MEMBERS_MAX;
use crate::raft::types::{NodeId, Time};

/// The lifetime of a measured distance. While elections fail, new measurements keep arriving.
const DISTANCE_TTL: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Contact {
    cause: PeerCause,
    /// The peer has replied since this node started.
    has_answered: bool,
    distance: Option<Distance>,
}

/// The round trips of the last two pre-votes. A single one may have met a busy machine.
#[derive(Debug, Clone, Copy)]
struct Distance {
    /// The older one first.
    round_trips: [Duration; 2],
    permitted: Duration,
    measured_at: Time,
    /// The arrival of the first of the consecutive replies that were too slow for an election.
    slow_since: Option<Time>,
    /// Even a pre-vote that was sent an election timeout after `slow_since` was that slow. No
    /// single pause explains this, since all replies that a pause delays arrive at its end.
    is_steadily_slow: bool,
}

impl Distance {
    fn round_trip(&self) -> Duration {
        self.round_trips[0].min(self.round_trips[1])
    }

    fn is_excessive(&self) -> bool {
        self.is_steadily_slow || self.far_cause().is_some()
    }

    /// Returns [`PeerCause::Far`] if both round trips are too long.
    fn far_cause(&self) -> Option<PeerCause> {
        let round_trip = self.round_trip();
        let permitted = self.permitted;
        (round_trip > permitted).then_some(PeerCause::Far { round_trip, permitted })
    }

    /// A follower sends no pre-votes, so only a stable leader shows it that the delay is over.
    fn expires_at(&self, leader_stable_at: Time) -> Time {
        (self.measured_at + DISTANCE_TTL).min(leader_stable_at)
    }
}

impl Peer {
    /// Returns the outcome of the latest call. A timeout counts as `Far` if replies arrive late.
    pub(super) fn outcome(&self) -> PeerCause {
        let Some(contact) = &self.contact else { return PeerCause::Untried };
        if contact.cause == PeerCause::Silent
            && let Some(far) = self.far_cause()
        {
            return far;
        }
        contact.cause.clone()
    }

    fn far_cause(&self) -> Option<PeerCause> {
        self.contact.as_ref()?.distance?.far_cause()
    }
}

impl Peers {
    /// Replaces the addresses, and forgets the contact with each node whose address has changed.
    pub(crate) fn set_addresses(&mut self, addresses: &Arc<BTreeMap<NodeId, Arc<str>>>) {
        let former = std::mem::replace(&mut self.addresses, addresses.clone());
        for peer in &mut self.rows {
            if former.get(&peer.node) != addresses.get(&peer.node) {
                peer.contact = None;
            }
        }
    }

    pub(crate) fn record_outcome(&mut self, now: Time, name: &NodeId, cause: PeerCause) {
        self.record_reach(now, name, &cause);

        let has_answered = cause == PeerCause::Answers;
        if let Some(contact) = self.row_mut(name).and_then(|peer| peer.contact.as_mut()) {
            let is_first_answer = has_answered && !contact.has_answered;
            contact.has_answered |= has_answered;
            // A reconnect in progress does not replace the last outcome.
            if cause != PeerCause::Untried && contact.cause != cause {
                contact.cause = cause;
            }
            self.contact_changed |= is_first_answer;
        } else if self.contact_count() <= MEMBERS_MAX * 2 {
            // Bounded, since anybody can reply under any name.
            self.row_or_insert(name).contact =
                Some(Contact { cause, has_answered, distance: None });
            self.contact_changed = true;
        }
    }

    /// Records that another node replied in place of `asked`.
    pub(crate) fn record_stray(&mut self, now: Time, asked: &NodeId, cause: PeerCause) {
        // `asked` is a node that this one called, so no sender can add rows by inventing names.
        self.contact_changed |= self.cause_of(asked) != cause;
        self.record_outcome(now, asked, cause);
    }

    /// Records the round trip of a pre-vote, and compares it with those that `timing` permits.
    pub(crate) fn record_distance(
        &mut self,
        now: Time,
        name: &NodeId,
        round_trip: Duration,
        timing: &Timing,
    ) {
        let resumed_at = self.resumed_at;
        let Some(peer) = self.row_mut(name) else { return };
        if let Some(reach) = &mut peer.reach {
            reach.add_round_trip(round_trip);
        }
        let Some(contact) = &mut peer.contact else { return };
        let former = contact.distance;

        // A stall of this process delays replies too, so the count starts again after one.
        let since = former.and_then(|distance| distance.slow_since).unwrap_or(now).max(resumed_at);
        let is_slow = round_trip > timing.distance_max();
        let has_lasted = now.since(since) >= timing.election_timeout_min + round_trip;

        let older = former.map_or(Duration::ZERO, |distance| distance.round_trips[1]);
        let distance = Distance {
            round_trips: [older, round_trip],
            permitted: timing.round_trip_limit(),
            measured_at: now,
            slow_since: is_slow.then_some(since),
            is_steadily_slow: is_slow && has_lasted,
        };
        contact.distance = Some(distance);

        let verdicts = |it: Distance| (it.far_cause().is_some(), it.is_steadily_slow);
        self.contact_changed |= verdicts(distance) != former.map(verdicts).unwrap_or_default();
    }

    pub(crate) fn expire_distances(&mut self, now: Time, leader_stable_at: Time) {
        for contact in self.rows.iter_mut().filter_map(|peer| peer.contact.as_mut()) {
            contact.distance.take_if(|distance| now >= distance.expires_at(leader_stable_at));
        }
    }

    /// Returns whether readiness or conditions may have changed since the last call.
    pub(crate) fn take_contact_changed(&mut self) -> bool {
        std::mem::take(&mut self.contact_changed)
    }

    /// When the next excessive distance expires.
    pub(crate) fn distance_expires_at(&self, leader_stable_at: Time) -> Time {
        let distances = self.rows.iter().filter_map(|peer| peer.contact.as_ref()?.distance);
        let far = distances.filter(Distance::is_excessive);
        far.map(|distance| distance.expires_at(leader_stable_at)).min().unwrap_or(Time::NEVER)
    }

    /// Returns the members that are too far away, if the others are not a quorum.
    pub(crate) fn too_far(&self, node: &Node) -> Vec<PeerState> {
        let if_far = |name| Some(self.state_with(name, self.row(name)?.far_cause()?));
        let far: Vec<PeerState> = other_members(node).filter_map(if_far).collect();

        let count = other_members(node).count() + 1;
        if count - far.len() < quorum(count) { far } else { Vec::new() }
    }

    /// Returns the members that steadily answer too late for an election, if a quorum needs them.
    pub(crate) fn too_far_to_elect(&self, node: &Node) -> Vec<PeerState> {
        let permitted = node.timing().distance_max();
        let mut far = Vec::new();
        let mut near = 1;
        for name in other_members(node) {
            let Some(contact) = self.contact(name) else { continue };
            match contact.distance {
                Some(distance) if distance.is_steadily_slow => {
                    let cause = PeerCause::Far { round_trip: distance.round_trip(), permitted };
                    far.push(self.state_with(name, cause));
                }
                _ => near += usize::from(contact.cause == PeerCause::Answers),
            }
        }

        let quorum = quorum(other_members(node).count() + 1);
        if near < quorum && near + far.len() >= quorum { far } else { Vec::new() }
    }

    /// Returns the nodes that have an address and are not in the configured member list.
    pub(crate) fn unlisted<'a>(&'a self, node: &'a Node) -> impl Iterator<Item = &'a NodeId> {
        self.addresses.keys().filter(|other| !node.config().members.contains(other))
    }

    pub(crate) fn has_answered(&self, name: &NodeId) -> bool {
        self.contact(name).is_some_and(|contact| contact.has_answered)
    }

    /// Returns the outcome of the latest call, without regard to the distance.
    pub(crate) fn cause_of(&self, name: &NodeId) -> PeerCause {
        self.contact(name).map_or(PeerCause::Untried, |contact| contact.cause.clone())
    }

    pub(crate) fn state_of(&self, name: &NodeId) -> PeerState {
        self.state_with(name, self.row(name).map_or(PeerCause::Untried, Peer::outcome))
    }

    pub(crate) fn state_with(&self, name: &NodeId, cause: PeerCause) -> PeerState {
        PeerState { node: name.clone(), address: self.addresses.get(name).cloned(), cause }
    }

    /// Returns the other members that do not answer, or all of them if all do.
    pub(crate) fn unresponsive_or_all(&self, node: &Node) -> Vec<PeerState> {
        let mut peers: Vec<_> = other_members(node).map(|name| self.state_of(name)).collect();
        if peers.iter().any(|peer| peer.cause != PeerCause::Answers) {
            peers.retain(|peer| peer.cause != PeerCause::Answers);
        }
        peers
    }

    pub(crate) fn contact_count(&self) -> usize {
        self.rows.iter().filter(|peer| peer.contact.is_some()).count()
    }

    fn contact(&self, name: &NodeId) -> Option<&Contact> {
        self.row(name)?.contact.as_ref()
    }
}
