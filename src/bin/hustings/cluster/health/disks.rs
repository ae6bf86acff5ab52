//! Finds the members whose disks keep them from voting, for `status`, `watch` and the screen.
//!
//! A member reports the state of its own disk, and a leader that of each follower. Release 0.1.6
//! and earlier call a replaced disk `good`, and show it only in their reason for not being ready.

use hustings::NodeId;
use hustings::message::Willingness;
use hustings::observer::{ConditionKind, DiskState};
use hustings::status::{MemberStatus, Status};

use super::problem::{Problem, inferred};
use crate::cluster::survey::{Group, has_condition, own_disk};

pub(crate) const REPLACED_REMEDY: &str = "If this lasts, upgrade that member, or stop it, empty its data directory and start it again: \
     up to release 0.1.6, a member on a replaced disk is never admitted. Stop no other member until it is ready.";

/// Returns the [`DiskState::code`] of a member that has replied.
pub(crate) fn state<'s>(group: &Group, status: &'s Status) -> Option<&'s str> {
    if group.on_replaced_disks.contains(&status.node) {
        return Some(DiskState::Amnesiac.code());
    }
    own_disk(status)
}

/// Whether the member's disk is not admitted, has failed or is stalled.
pub(super) fn bars_voting(group: &Group, node: &NodeId) -> bool {
    let status = group.statuses.get(node);

    // A disk that hangs has not failed a write yet.
    let hangs = status.is_some_and(|it| has_condition(it, ConditionKind::StorageFailed.code()));

    // A follower's view of another is as old as the last election.
    let leader = group.leader().and_then(|(leader, _)| group.statuses.get(leader));
    let mut views = status.into_iter().chain(leader).filter_map(|it| it.member(node));

    hangs || group.on_replaced_disks.contains(node) || views.any(has_disk_fault)
}

/// Returns the problem of a member on a replaced disk, unless its leader reports it.
pub(super) fn unreported_problem(group: &Group, node: &NodeId) -> Option<Problem> {
    replaced_problem(group, node).filter(|_| !leader_reports_replaced(group))
}

/// Returns the problem of a member on a replaced disk.
pub(crate) fn replaced_problem(group: &Group, node: &NodeId) -> Option<Problem> {
    if !group.on_replaced_disks.contains(node) {
        return None;
    }

    let text = format!("{node} cannot vote: the membership record does not name its disk");
    let problem = inferred(ConditionKind::DiskNotAdmitted, Some(node), text);
    Some(problem.with_remedy(REPLACED_REMEDY))
}

/// A leader's own disk is admitted, so it raises this condition only for followers. If it blocks no
/// rollout, it concerns a second process, and not the follower's own disk.
pub(super) fn leader_reports_replaced(group: &Group) -> bool {
    let mut conditions = group.leaders().into_iter().flat_map(|it| &it.conditions);
    let kind = ConditionKind::DiskNotAdmitted.code();
    conditions.any(|it| it.kind == kind && it.blocks_rollout != Some(false))
}

fn has_disk_fault(member: &MemberStatus) -> bool {
    [DiskState::Amnesiac, DiskState::Failed].iter().any(|state| member.disk == state.code())
        || member.willingness.as_deref() == Some(Willingness::StorageStalled.code())
}
