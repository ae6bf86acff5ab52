//! The condition `disk_not_admitted`. A member raises it for its own disk. A leader raises it for
//! followers on replaced disks, which may not know that they were replaced. A member also raises it for
//! a second process under another's name, which cannot know that it was replaced.

use super::conditions::Finding;
use crate::member::driver::peers::{Admission, Peers, other_members};
use crate::observe::codes::ConditionCause;
use crate::observe::conditions::{ConditionKind, PeerCause};
use crate::raft::node::Node;
use crate::raft::types::{NodeId, Time};

/// Returns the finding for a node that its record lists.
pub(super) fn finding(now: Time, node: &Node, peers: &Peers) -> Option<Finding> {
    // A new disk is usually admitted within a few heartbeats, so it gets a grace period. An outdated
    // or replaced disk is a mistake that the operator should see, and gets none.
    let finding = Finding::new(ConditionKind::DiskNotAdmitted);
    let finding = match Admission::own(node) {
        Admission::Admitted => return of_followers(now, node, peers),
        Admission::Pending if node.is_suspended() => finding,
        Admission::Pending => finding.after(node.timing().election_timeout_max * 2),
        Admission::Replaced => {
            let detail = "another disk of this member was admitted in its place".to_owned();
            finding.with_cause(Some(ConditionCause::ReplacedDisk)).with_detail(detail)
        }
    };

    // A leader will admit the disk, so the peers matter only without one.
    let leaderless = node.leader().is_none();
    let states = if leaderless { peers.unresponsive_or_all(node) } else { Vec::new() };
    Some(finding.about(states))
}

fn of_followers(now: Time, node: &Node, peers: &Peers) -> Option<Finding> {
    let second = of_second_processes(now, node, peers);
    let followers = peers.on_replaced_disks(now, node);
    if followers.is_empty() {
        return second;
    }

    // A member has one condition of each kind, so the other case becomes the detail of this one.
    let detail = second.map(|it| it.condition.to_string()).unwrap_or_default();

    // A follower asks for admission as soon as it has the committed record.
    let grace = node.timing().election_timeout_max;
    Some(about_followers(peers, &followers).with_detail(detail).after(grace))
}

/// A second process harms only a follower that reaches it, which `followers_disconnected` rates. So
/// this finding blocks no rollout. By that, readers tell it from the finding for a replaced disk.
fn of_second_processes(now: Time, node: &Node, peers: &Peers) -> Option<Finding> {
    let mut links = peers.broken_links(now, node);
    links.retain(|link| link.error.is_none() && link.counts_at <= now);
    let has_second = |name: &&NodeId| {
        peers.hears_second_process(now, node, name)
            || peers.calls_second_process(now, node, name)
            || links.iter().any(|link| link.to == *name)
    };
    let names = Vec::from_iter(other_members(node).filter(has_second));
    if names.is_empty() {
        return None;
    }

    let mut finding = about_followers(peers, &names);
    finding.condition.blocks_rollout = false;
    Some(finding)
}

fn about_followers(peers: &Peers, names: &[&NodeId]) -> Finding {
    let states = names.iter().map(|name| peers.state_with(name, PeerCause::Answers));
    let finding = Finding::new(ConditionKind::DiskNotAdmitted).about(states.collect());
    finding.with_cause(Some(ConditionCause::FollowerDisk))
}
