//! The condition `followers_disconnected`, which a leader raises for its followers.

use super::conditions::Finding;
use super::details::shortened;
use crate::member::driver::peers::Peers;
use crate::member::driver::peers::links::BrokenLink;
use crate::observe::conditions::ConditionKind;
use crate::raft::node::Node;
use crate::raft::types::Time;

/// The message names this many links, and counts the rest.
const NAMED_MAX: usize = 8;

/// Returns the finding, and the time at which a link that has just broken will count.
pub(super) fn finding(now: Time, node: &Node, peers: &Peers) -> (Option<Finding>, Time) {
    let (lasting, recent): (Vec<_>, Vec<_>) =
        peers.broken_links(now, node).into_iter().partition(|link| link.counts_at <= now);
    let next_at = recent.iter().map(|link| link.counts_at).min().unwrap_or(Time::NEVER);
    if lasting.is_empty() {
        return (None, next_at);
    }

    let mut parts = shortened(lasting.iter().map(describe), NAMED_MAX);
    let blocks_rollout = peers.lacks_connected_successor(node);
    if blocks_rollout {
        parts.push("if the leader stops, no successor is connected to a majority".to_owned());
    }

    let mut finding =
        Finding::new(ConditionKind::FollowersDisconnected).with_detail(parts.join("; "));
    finding.condition.blocks_rollout = blocks_rollout;
    finding.condition.links = lasting.iter().map(|it| (it.from.clone(), it.to.clone())).collect();
    (Some(finding), next_at)
}

fn describe(link: &BrokenLink<'_>) -> String {
    let cause = link.error.unwrap_or("a second process answers");
    format!("{} to {}: {}", link.from, link.to, cause.replace('_', " "))
}
