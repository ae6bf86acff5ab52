//! Nodes beyond the members that the core knows: whether they hold a record, and when to ask them.

use std::time::Duration;

use super::readiness::is_listed;
use crate::driver::peers::Peers;
use crate::message::{Identity, Reason, Verdict};
use crate::node::{Input, Node};
use crate::record::MEMBERS_MAX;
use crate::types::{ClusterHash, NodeId, Time};

/// How often the only member of a cluster asks the other nodes on its list.
const SOLE_MEMBER_PROBE_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Discovery {
    /// Who has shown a record while this node has none. Silence does not end that: only the same
    /// node without a record does, or a restart of this one.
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
        // The inbox gives these refusals, and does not say what the node holds.
        let is_unread =
            matches!(verdict, Verdict::Refused(Reason::Overloaded | Reason::WrongCluster));
        !is_unread && self.record(node, from)
    }

    fn record(&mut self, node: &Node, from: &Identity) -> bool {
        let me = node.identity();
        if node.hard_state().record.is_some()
            || from.cluster != me.cluster
            || from.group != me.group
        {
            return false;
        }
        let known = self.holders.iter().position(|holder| *holder == from.node);
        match (known, from.cluster_hash != ClusterHash(0)) {
            (None, true) if self.holders.len() < MEMBERS_MAX => {
                self.holders.push(from.node.clone());
            }
            (Some(at), false) => drop(self.holders.remove(at)),
            _ => return false,
        }
        true
    }

    /// When [`Discovery::probes`] has somebody to ask.
    pub(super) fn next_probe_at(&self, node: &Node, peers: &Peers) -> Time {
        let wants_probe = match &node.hard_state().record {
            None => !node.config().join_existing && peers.unlisted(node).next().is_some(),
            Some(record) => {
                record.members.len() == 1 && is_listed(node) && node.config().members.len() > 1
            }
        };
        if wants_probe { self.probe_at } else { Time::NEVER }
    }

    /// Whom to ask now. Before a bootstrap, every node with a known address that is not on the list.
    /// After `disk recover`, the rest of the list: they may have been recovered, too.
    pub(super) fn probes(&mut self, now: Time, node: &Node, peers: &Peers) -> Vec<NodeId> {
        if now < self.next_probe_at(node, peers) {
            return Vec::new();
        }
        let config = node.config();
        if node.hard_state().record.is_none() {
            self.probe_at =
                now + (node.timing().round_timeout() / 4).min(SOLE_MEMBER_PROBE_EVERY / 4);
            return peers.unlisted(node).cloned().collect();
        }
        self.probe_at = now + SOLE_MEMBER_PROBE_EVERY;
        config.members.iter().filter(|other| **other != config.node).cloned().collect()
    }
}
