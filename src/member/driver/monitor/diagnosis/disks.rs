//! The condition `disk_not_admitted`. A member raises it for its own disk. A leader raises it for
//! followers on replaced disks, because release 0.1.6 and earlier do not.

use super::conditions::Finding;
use crate::member::driver::peers::{Admission, Peers};
use crate::observe::conditions::{CAUSE_FOLLOWER_DISK, CAUSE_REPLACED_DISK};
use crate::observe::observer::{ConditionKind, PeerCause};
use crate::raft::node::Node;
use crate::raft::types::Time;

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
            finding.with_cause(Some(CAUSE_REPLACED_DISK)).with_detail(detail)
        }
    };

    // A leader will admit the disk, so the peers matter only without one.
    let leaderless = node.leader().is_none();
    let states = if leaderless { peers.unresponsive_or_all(node) } else { Vec::new() };
    Some(finding.about(states))
}

fn of_followers(now: Time, node: &Node, peers: &Peers) -> Option<Finding> {
    let followers = peers.on_replaced_disks(now, node);
    if followers.is_empty() {
        return None;
    }

    let states = followers.iter().map(|name| peers.state_with(name, PeerCause::Answers));
    let finding = Finding::new(ConditionKind::DiskNotAdmitted).about(states.collect());

    // A follower of a later release asks for admission as soon as it has the committed record.
    let grace = node.timing().election_timeout_max;
    Some(finding.with_cause(Some(CAUSE_FOLLOWER_DISK)).after(grace))
}
