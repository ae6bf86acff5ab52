//! Sends *probes*: pre-votes that change no state, and show whether a peer answers.

use super::GroupMut;
use crate::member::driver::group::Group;
use crate::member::driver::peers::{is_member, links, other_members};
use crate::raft::message::{Request, RequestBody, RequestId};
use crate::raft::types::{NodeId, Time};

/// The request id of every probe. The core never uses it.
const PROBE: RequestId = RequestId(u64::MAX);

impl GroupMut<'_> {
    /// Probes all known members. The leader takes a non-member's probe as a request to join.
    pub(in crate::member::driver) fn ask_to_join(&mut self) {
        for other in other_members(&self.group.node).cloned().collect::<Vec<_>>() {
            self.probe(&other);
        }
    }

    /// Probes a newly connected member, if this one was added or moved and follows no leader. That
    /// peer may have lost its disk, and with a list that lacks this member it might bootstrap anew.
    pub(in crate::member::driver) fn probe_if_added(&mut self, peer: &NodeId) {
        let node = &self.group.node;
        // `has_own`: this member's address is among those learned from membership changes.
        let is_added = node.config().join_existing || self.io.addresses.has_own();
        let lists_peer =
            node.hard_state().record.as_ref().is_some_and(|record| record.member(peer).is_some());

        if is_added
            && lists_peer
            && is_member(node, &node.config().node)
            && self.group.other_leader().is_none()
        {
            self.probe(peer);
        }
    }

    /// On a follower: checks the connections to the other followers that are in doubt, and updates
    /// its report to the leader. Runs with each reply to a heartbeat, and acts once a second.
    pub(super) fn review_links(&mut self, now: Time) {
        if !self.group.monitors.members.take_link_review(now) {
            return;
        }
        let node = &self.group.node;
        let Some(leader) = node.leader() else { return };

        self.io.connections.trust(leader);
        for peer in links::other_followers(node) {
            if self.io.connections.take_check(now, peer, self.group.peers.has_answered(peer))
                && let Some(request) = self.probe_request(peer)
            {
                self.io.calls.check_connection(self.group.index, request, &node.config().timing);
            }
        }

        for peer in self.group.peers.take_disk_probes(now, node) {
            self.probe(&peer);
        }

        let Group { node, peers, monitors, .. } = &mut *self.group;
        let members = &mut monitors.members;
        members.set_unreached(links::unreached(now, node, peers, &self.io.connections));
        members.review_quarantine(now, node);
    }

    pub(in crate::member::driver) fn probe(&mut self, to: &NodeId) {
        if let Some(request) = self.probe_request(to) {
            self.io.calls.probe(self.group.index, request, self.group.node.timing());
        }
    }

    pub(super) fn probe_request(&self, to: &NodeId) -> Option<Request> {
        let term = self.group.node.term().next()?;
        // This changes no state, and is not part of an election.
        let body = RequestBody::PreVote { last: None };
        let from = self.group.node.identity().clone();
        Some(Request::new(from, to.clone(), PROBE, term, body))
    }
}
