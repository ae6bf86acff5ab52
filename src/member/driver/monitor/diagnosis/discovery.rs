//! Discovers an existing cluster: finds the nodes that hold a membership record (*holders*), also
//! those that the configured member list omits. Nodes that the Raft core does not call get a probe.

use std::time::Duration;

use super::readiness::is_listed;
use crate::member::driver::peers::{Peers, other_members};
use crate::observe::conditions::PeerCause;
use crate::raft::message::{Identity, Reason, Verdict};
use crate::raft::node::{Input, Node};
use crate::raft::record::MEMBERS_MAX;
use crate::raft::types::{ClusterHash, NodeId, Time};

/// The interval of probes from a member that has a record.
const MEMBER_PROBE_EVERY: Duration = Duration::from_secs(1);
/// The longest interval of probes before a bootstrap.
const BOOTSTRAP_PROBE_INTERVAL_MAX: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct Discovery {
    /// The nodes that have shown a record while this node has none. Silence does not remove one:
    /// only a message from it without a record does, or a restart of this node.
    holders: Vec<NodeId>,
    probe_at: Time,
}

impl Discovery {
    pub(super) fn holders(&self) -> &[NodeId] {
        &self.holders
    }

    /// Returns whether the holders have changed.
    pub(super) fn record_input(&mut self, node: &Node, input: &Input) -> bool {
        match input {
            // `peer` is the sender as the transport authenticated it, if it did.
            Input::Request { request, peer, .. }
                if peer.as_ref().is_none_or(|peer| *peer == request.from.node) =>
            {
                self.record(node, &request.from)
            }
            Input::Reply(reply) => self.record_reply(node, &reply.from, &reply.verdict),
            _ => false,
        }
    }

    pub(super) fn record_reply(&mut self, node: &Node, from: &Identity, verdict: &Verdict) -> bool {
        // These refusals come from the peer's inbox, and do not show whether it has a record.
        let is_unread =
            matches!(verdict, Verdict::Refused(Reason::Overloaded | Reason::WrongCluster));
        !is_unread && self.record(node, from)
    }

    /// Adds or removes the sender as a holder. Returns whether that is a change.
    fn record(&mut self, node: &Node, from: &Identity) -> bool {
        let me = node.identity();
        if node.hard_state().record.is_some()
            || from.cluster != me.cluster
            || from.group != me.group
        {
            return false;
        }

        // The hash is derived from the cluster's first record, and is 0 on a node without one.
        let has_record = from.cluster_hash != ClusterHash(0);
        let known = self.holders.iter().position(|holder| *holder == from.node);
        match (known, has_record) {
            (None, true) if self.holders.len() < MEMBERS_MAX => {
                self.holders.push(from.node.clone());
            }
            (Some(at), false) => drop(self.holders.remove(at)),
            _ => return false,
        }
        true
    }

    /// When `probes` next has nodes to return. Never, outside the cases that it describes.
    pub(super) fn next_probe_at(&self, node: &Node, peers: &Peers) -> Time {
        let wants_probe = match &node.hard_state().record {
            None => !node.config().join_existing && peers.unlisted(node).next().is_some(),
            Some(_) if has_new_disk(node) => {
                is_listed(node)
                    && node.leader().is_none()
                    && unanswered(node, peers).next().is_some()
            }
            Some(record) => {
                // `is_listed`: the record's only member is this node.
                record.members.len() == 1 && is_listed(node) && node.config().members.len() > 1
            }
        };
        if wants_probe { self.probe_at } else { Time::NEVER }
    }

    /// Returns the nodes to probe now. Before a bootstrap: the unlisted nodes with a known address.
    /// After `disk recover`: the other listed nodes, which may have been recovered, too.
    /// With a new disk and no leader: the members that have not answered. Such a member does not
    /// campaign, so it would otherwise report the outcome of its first call for ever.
    pub(super) fn probes(&mut self, now: Time, node: &Node, peers: &Peers) -> Vec<NodeId> {
        if now < self.next_probe_at(node, peers) {
            return Vec::new();
        }

        let config = node.config();
        if node.hard_state().record.is_none() {
            self.probe_at =
                now + (node.timing().round_timeout() / 4).min(BOOTSTRAP_PROBE_INTERVAL_MAX);
            return peers.unlisted(node).cloned().collect();
        }

        self.probe_at = now + MEMBER_PROBE_EVERY;
        if has_new_disk(node) {
            return unanswered(node, peers).cloned().collect();
        }
        config.members.iter().filter(|other| **other != config.node).cloned().collect()
    }
}

/// Unlike `is_amnesiac`, this is false while a founder stores its first record.
fn has_new_disk(node: &Node) -> bool {
    node.hard_state().votes_above.is_none()
}

fn unanswered<'n>(node: &'n Node, peers: &Peers) -> impl Iterator<Item = &'n NodeId> {
    other_members(node).filter(|name| peers.cause_of(name) != PeerCause::Answers)
}
