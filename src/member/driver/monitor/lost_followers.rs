//! Logs when a leader loses a follower and when that returns, once for all of its groups.

use std::collections::{BTreeMap, BTreeSet};

use crate::member::driver::peers::is_member;
use crate::observe::conditions::PeerCause;
use crate::observe::reports::ReportKind;
use crate::raft::event::Role;
use crate::raft::node::Node;
use crate::raft::types::NodeId;
use crate::raft::types::error_text::one_line;

/// Each lost follower, with the groups that have lost it and that this member still leads.
#[derive(Debug, Default)]
pub(crate) struct LostFollowers(BTreeMap<NodeId, BTreeSet<usize>>);

impl LostFollowers {
    /// Takes a group's new reports, and returns a closure that logs those that are news.
    pub(crate) fn record(
        &mut self,
        group: usize,
        node: &Node,
        reports: &[ReportKind],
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

        let lines = Vec::from_iter(reports.iter().filter_map(|it| self.record_report(group, it)));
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

    fn record_report(&mut self, group: usize, report: &ReportKind) -> Option<(NodeId, String)> {
        match report {
            // That peer runs, and only lacks this group.
            ReportKind::PeerLost { cause: PeerCause::NoSuchGroup, .. } => None,
            ReportKind::PeerLost { peer, cause, .. } => {
                let is_new = !self.0.contains_key(peer);
                self.0.entry(peer.clone()).or_default().insert(group);
                let text = format!("lost contact with the follower {peer}: {cause}");
                is_new.then(|| (peer.clone(), one_line(&text)))
            }
            ReportKind::PeerRegained { peer } => {
                self.0.remove(peer)?;
                Some((peer.clone(), format!("the follower {peer} is back")))
            }
            _ => None,
        }
    }
}
