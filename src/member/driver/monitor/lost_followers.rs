//! Logs when a leader loses a follower and when that returns, once for all of its groups.

use std::collections::{BTreeMap, BTreeSet};

use crate::host::error_text::one_line;
use crate::member::driver::peers::{ContactChange, is_member};
use crate::observe::conditions::PeerCause;
use crate::raft::event::Role;
use crate::raft::node::Node;
use crate::raft::types::NodeId;

/// Each lost follower, with the groups that have lost it and that this member still leads.
#[derive(Debug, Default)]
pub(crate) struct LostFollowers(BTreeMap<NodeId, BTreeSet<usize>>);

impl LostFollowers {
    /// Takes a group's changes of contact, and returns a closure that logs those that are news.
    pub(crate) fn record(
        &mut self,
        group: usize,
        node: &Node,
        changes: &[ContactChange],
    ) -> Option<impl FnOnce() + Send + use<>> {
        // Only a leader would learn of the return, and only of a member's.
        let leads = node.role() == Role::Leader;
        self.0.retain(|peer, groups| {
            if !leads || !is_member(node, peer) {
                groups.remove(&group);
            }
            !groups.is_empty()
        });
        if !leads {
            return None;
        }

        let lines = Vec::from_iter(changes.iter().filter_map(|it| self.record_change(group, it)));
        if lines.is_empty() {
            return None;
        }

        let me = node.config().node.clone();
        Some(move || {
            for (peer, text) in lines {
                // The default filters show this target at INFO.
                tracing::info!(target: "hustings::service", node = %me, %peer, "{text}");
            }
        })
    }

    fn record_change(&mut self, group: usize, change: &ContactChange) -> Option<(NodeId, String)> {
        let peer = &change.peer;
        match &change.lost {
            // That peer runs, and only lacks this group.
            Some(PeerCause::NoSuchGroup) => None,
            Some(cause) => {
                let is_new = !self.0.contains_key(peer);
                self.0.entry(peer.clone()).or_default().insert(group);
                let text = format!("lost contact with the follower {peer}: {cause}");
                is_new.then(|| (peer.clone(), one_line(&text)))
            }
            None => {
                self.0.remove(peer)?;
                Some((peer.clone(), format!("the follower {peer} is back")))
            }
        }
    }
}
