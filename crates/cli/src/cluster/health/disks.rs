//! Finds the members whose disks keep them from voting.
//!
//! A member reports the state of its own disk, and a leader that of each follower.

use hustings::NodeId;
use hustings::message::Willingness;
use hustings::observer::{ConditionKind, DiskState};
use hustings::status::MemberStatus;

use crate::cluster::survey::{Group, has_condition};

/// Whether the member's disk is not admitted, has failed or is stalled.
pub(super) fn bars_voting(group: &Group, node: &NodeId) -> bool {
    let status = group.statuses.get(node);

    // A disk that hangs has not failed a write yet.
    let hangs = status.is_some_and(|it| has_condition(it, ConditionKind::StorageFailed.code()));

    // A follower's view of another is as old as the last election.
    let leader = group.leader().and_then(|(leader, _)| group.statuses.get(leader));
    let mut views = status.into_iter().chain(leader).filter_map(|it| it.member(node));

    hangs || views.any(has_disk_fault)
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
