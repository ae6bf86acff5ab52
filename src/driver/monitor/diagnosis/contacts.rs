//! What came of the newest attempt to speak with each of the other nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::driver::by_node::ByNode;
use crate::node::Node;
use crate::observer::condition::{PeerCause, PeerState};
use crate::quorum::quorum;
use crate::record::MEMBERS_MAX;
use crate::types::{NodeId, Time};

#[derive(Debug)]
pub(super) struct Contacts {
    /// Shared by all groups.
    addresses: Arc<BTreeMap<NodeId, Arc<str>>>,
    newest: ByNode<Contact>,
}

#[derive(Debug)]
struct Contact {
    cause: PeerCause,
    /// It has answered since the start.
    answered: bool,
    distance: Option<Distance>,
}

/// How far a member is, by the two newest questions: one alone may have met a busy machine.
#[derive(Debug, Clone, Copy)]
struct Distance {
    round_trips: [Duration; 2],
    permitted: Duration,
    measured: Time,
}

impl Distance {
    /// The distance, if it is too long.
    fn excess(&self) -> Option<PeerCause> {
        let (round_trip, permitted) =
            (self.round_trips[0].min(self.round_trips[1]), self.permitted);
        (round_trip > permitted).then_some(PeerCause::Far { round_trip, permitted })
    }
}

/// How long a measured distance counts. While elections fail, there is a new one each moment.
const DISTANCE_LASTS: Duration = Duration::from_secs(10);

impl Contacts {
    pub(super) fn new(addresses: Arc<BTreeMap<NodeId, Arc<str>>>) -> Contacts {
        Contacts { addresses, newest: ByNode::new() }
    }

    /// What was known of a node belongs to its former address.
    pub(super) fn set_addresses(&mut self, addresses: &Arc<BTreeMap<NodeId, Arc<str>>>) {
        let former = std::mem::replace(&mut self.addresses, addresses.clone());
        self.newest.retain(|node| former.get(node) == addresses.get(node));
    }

    /// The nodes with a known address that are not on the list.
    pub(super) fn unlisted<'a>(&'a self, node: &'a Node) -> impl Iterator<Item = &'a NodeId> {
        self.addresses.keys().filter(|other| !node.config().members.contains(other))
    }

    /// Records the outcome of an attempt. Returns whether the node is new here, or has answered for
    /// the first time.
    pub(super) fn record(&mut self, node: &NodeId, cause: PeerCause) -> bool {
        let answers = cause == PeerCause::Answers;
        if let Some(contact) = self.newest.get_mut(node) {
            let is_first_answer = answers && !contact.answered;
            contact.answered |= answers;
            // A connection that is being tried again says nothing about the last attempt.
            if cause != PeerCause::Untried && contact.cause != cause {
                contact.cause = cause;
            }
            return is_first_answer;
        }
        // Anybody can answer under any name: the table is bounded.
        let has_room = self.newest.len() <= MEMBERS_MAX * 2;
        if has_room {
            let contact = Contact { cause, answered: answers, distance: None };
            self.newest.insert(node, contact);
        }
        has_room
    }

    /// Records how long a question and its answer were under way. Returns whether the node is too far
    /// away since then, or no longer.
    pub(super) fn record_round_trip(
        &mut self,
        now: Time,
        node: &NodeId,
        round_trip: Duration,
        permitted: Duration,
    ) -> bool {
        let Some(contact) = self.newest.get_mut(node) else { return false };
        let before = contact.distance.map_or(Duration::ZERO, |distance| distance.round_trips[1]);
        let was_far = contact.distance.is_some_and(|distance| distance.excess().is_some());
        let distance = Distance { round_trips: [before, round_trip], permitted, measured: now };
        contact.distance = Some(distance);
        distance.excess().is_some() != was_far
    }

    /// Forgets what was measured too long ago.
    pub(super) fn expire(&mut self, now: Time) {
        for contact in self.newest.values_mut() {
            contact.distance.take_if(|distance| now >= distance.measured + DISTANCE_LASTS);
        }
    }

    /// When the next distance expires that is too long.
    pub(super) fn expires_at(&self) -> Time {
        let far = self.newest.values().filter_map(|contact| contact.distance);
        let far = far.filter(|distance| distance.excess().is_some());
        far.map(|distance| distance.measured + DISTANCE_LASTS).min().unwrap_or(Time::NEVER)
    }

    /// The members that are too far away, if no quorum is left without them.
    pub(super) fn too_far(&self, node: &Node) -> Vec<PeerState> {
        let is_far = |peer: &PeerState| matches!(peer.cause, PeerCause::Far { .. });
        let names = members(node);
        let peers = names.iter().map(|name| self.state_with(name, self.distance_of(name)));
        let far: Vec<PeerState> = peers.filter(is_far).collect();
        let is_needed = names.len() + 1 - far.len() < quorum(names.len() + 1);
        if is_needed { far } else { Vec::new() }
    }

    fn distance_of(&self, node: &NodeId) -> PeerCause {
        let distance = self.newest.get(node).and_then(|contact| contact.distance);
        distance.and_then(|distance| distance.excess()).unwrap_or(PeerCause::Answers)
    }

    pub(super) fn has_answered(&self, node: &NodeId) -> bool {
        self.newest.get(node).is_some_and(|contact| contact.answered)
    }

    pub(super) fn cause_of(&self, node: &NodeId) -> PeerCause {
        self.newest.get(node).map_or(PeerCause::Untried, |contact| contact.cause.clone())
    }

    /// The address of a node, and the outcome of the newest attempt to speak with it.
    pub(super) fn state_of(&self, node: &NodeId) -> PeerState {
        let cause = match (self.cause_of(node), self.distance_of(node)) {
            // Its answers come, and too late.
            (PeerCause::Silent, far @ PeerCause::Far { .. }) => far,
            (cause, _) => cause,
        };
        self.state_with(node, cause)
    }

    pub(super) fn state_with(&self, node: &NodeId, cause: PeerCause) -> PeerState {
        PeerState { node: node.clone(), address: self.addresses.get(node).cloned(), cause }
    }

    /// The other members, without those that answer unless all of them do.
    pub(super) fn others(&self, node: &Node) -> Vec<PeerState> {
        let mut peers: Vec<PeerState> =
            members(node).into_iter().map(|name| self.state_of(name)).collect();
        if peers.iter().any(|peer| peer.cause != PeerCause::Answers) {
            peers.retain(|peer| peer.cause != PeerCause::Answers);
        }
        peers
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.newest.len() == 0
    }
}

/// The other members: by the record, or by the list before there is one.
fn members(node: &Node) -> Vec<&NodeId> {
    let names: Vec<&NodeId> = match &node.hard_state().record {
        Some(record) => record.members.iter().map(|member| &member.node).collect(),
        None => node.config().members.iter().collect(),
    };
    names.into_iter().filter(|name| **name != node.config().node).collect()
}
