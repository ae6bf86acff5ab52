//! Finds the members whose disks keep them from voting, for `status`, `watch` and the screen.
//!
//! A member reports the state of its own disk, and a leader that of each follower. Release 0.1.6
//! and earlier call a replaced disk `good`, and show it only in their reason for not being ready.

use std::collections::BTreeSet;

use hustings::NodeId;
use hustings::message::Willingness;
use hustings::observer::{ConditionKind, DiskState};
use hustings::status::{MemberStatus, Status};
use hustings::transport::Unready;

use super::has_condition;
use super::health::Problem;
use super::partial;
use crate::survey::{Group, Survey};

const REPLACED_REMEDY: &str = "If this lasts, upgrade that member, or stop it, empty its data directory and start it again: \
     up to release 0.1.6, a member on a replaced disk is never admitted. Stop no other member until it is ready.";

/// Fills in each group's [`Group::on_replaced_disks`].
pub(crate) fn find_replaced(survey: &mut Survey) {
    // A member has one readiness for all its groups, so a new disk in any of them explains it.
    let statuses = survey.groups.values().flat_map(|group| group.statuses.values());
    let explained = statuses.filter(|status| own_disk(status) != Some(DiskState::Good.code()));
    let explained = BTreeSet::from_iter(explained.map(|it| (it.cluster.clone(), it.node.clone())));

    let is_replaced = |status: &&Status| {
        status.unready.as_deref() == Some(Unready::DiskNotAdmitted.sentence())
            && !explained.contains(&(status.cluster.clone(), status.node.clone()))
    };
    for group in survey.groups.values_mut() {
        let replaced = group.statuses.values().filter(is_replaced);
        group.on_replaced_disks = replaced.map(|status| status.node.clone()).collect();
    }
}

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
    let problem = partial::inferred(ConditionKind::DiskNotAdmitted, node, &text);
    Some(problem.with_remedy(REPLACED_REMEDY))
}

/// A leader's own disk is admitted, so it raises this condition only for followers. If it blocks no
/// rollout, it concerns a second process, and not the follower's own disk.
pub(super) fn leader_reports_replaced(group: &Group) -> bool {
    let mut conditions = group.leaders().into_iter().flat_map(|it| &it.conditions);
    let kind = ConditionKind::DiskNotAdmitted.code();
    conditions.any(|it| it.kind == kind && it.blocks_rollout != Some(false))
}

fn own_disk(status: &Status) -> Option<&str> {
    status.member(&status.node).map(|own| own.disk.as_str())
}

fn has_disk_fault(member: &MemberStatus) -> bool {
    [DiskState::Amnesiac, DiskState::Failed].iter().any(|state| member.disk == state.code())
        || member.willingness.as_deref() == Some(Willingness::StorageStalled.code())
}

#[cfg(test)]
mod tests;
