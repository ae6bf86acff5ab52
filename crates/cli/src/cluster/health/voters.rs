//! Counts the voters that an election could use.

use hustings::NodeId;
use hustings::observer::ConditionKind;

use super::disks;
use super::partial::{self, Contact};
use crate::cluster::survey::{Group, has_condition};

/// Whether enough followers could vote for a successor, but their broken links prevent that.
pub(crate) fn lacks_successor(group: &Group) -> bool {
    let Some((leader, _)) = group.leader() else { return false };
    if leader_reports_no_successor(group) {
        return true;
    }

    let mut followers = voters(group);
    let needed = followers.len() / 2 + 1;
    followers.retain(|node| *node != leader && can_vote(group, node));

    // A witness or a drained member may be elected, but that restores no work.
    let can_work = |node: &&NodeId| {
        group.statuses.get(*node).is_none_or(|status| !status.witness && !status.drained)
    };
    let workers = Vec::from_iter(followers.iter().copied().filter(can_work));
    let candidates = if workers.is_empty() { &followers } else { &workers };
    followers.len() >= needed && candidates.iter().all(|it| reach(group, it, &followers) < needed)
}

/// The leader knows this even of followers that cannot be queried from here.
pub(crate) fn leader_reports_no_successor(group: &Group) -> bool {
    let mut conditions = group.reporter().into_iter().flat_map(|status| &status.conditions);
    let kind = ConditionKind::FollowersDisconnected.code();
    conditions.any(|it| it.kind == kind && it.blocks_rollout == Some(true))
}

pub(crate) fn voters(group: &Group) -> Vec<&NodeId> {
    // A member whose driver does not answer lists no members.
    let mut statuses = group.reporter().into_iter().chain(group.statuses.values());
    let members = statuses.find(|it| !it.members.is_empty()).map(|status| &status.members);
    members.into_iter().flatten().filter(|it| it.voter).map(|it| &it.node).collect()
}

/// Returns how many of the `running` voters may stop, whichever they are. That holds for `n` if more
/// than `n` of them are each connected to `n` more voters than are `needed`.
pub(crate) fn spare(group: &Group, running: &[&NodeId], needed: usize) -> usize {
    let reaches = Vec::from_iter(running.iter().map(|node| reach(group, node, running)));
    let holds = |n: &usize| reaches.iter().filter(|reach| **reach >= needed + n).count() > *n;
    (1..running.len()).take_while(holds).count()
}

/// Returns how many of `voters` could vote for `candidate`. The leader needs no call to stay.
fn reach(group: &Group, candidate: &NodeId, voters: &[&NodeId]) -> usize {
    // It may know nothing of its connections, but its campaigns show that they are too few.
    if group.statuses.get(candidate).is_some_and(|status| has_condition(status, "no_quorum")) {
        return 1;
    }

    let leader = group.leader().map(|(leader, _)| leader);
    let is_reached = |voter| Some(voter) == leader || link_error(group, candidate, voter).is_none();
    voters.iter().filter(|voter| is_reached(voter)).count()
}

pub(crate) fn link_error<'g>(group: &'g Group, from: &NodeId, to: &NodeId) -> Option<&'g str> {
    group.statuses.get(from)?.member(to)?.connection_error.as_deref()
}

/// A voter that runs does not count if it cannot vote, or if it does not hear the leader.
pub(crate) fn counts_for_quorum(group: &Group, node: &NodeId) -> bool {
    let misses_leader = group.statuses.get(node).is_some_and(|status| status.leader.is_none());
    can_vote(group, node) && !(misses_leader && group.leader().is_some())
}

fn can_vote(group: &Group, node: &NodeId) -> bool {
    let has_left = group.statuses.get(node).is_some_and(|it| {
        it.role == "stopped" || has_condition(it, ConditionKind::NotAMember.code())
    });
    contact(group, node) == Contact::Recent
        && !disks::bars_voting(group, node)
        && !has_long_quarantine(group, node)
        && !has_left
}

/// Whether the voter's restart quarantine outlasts the present lease, and would delay a failover.
fn has_long_quarantine(group: &Group, node: &NodeId) -> bool {
    let view = group.statuses.get(node).or(group.reporter()).and_then(|it| it.member(node));
    view.is_some_and(|member| member.long_quarantine)
}

/// Whether the member answers this tool or, in a partial view, the member that was asked.
pub(crate) fn contact(group: &Group, node: &NodeId) -> Contact {
    match group.partial {
        _ if group.statuses.contains_key(node) => Contact::Recent,
        Some(_) => partial::contact(group, node),
        None => Contact::Lost,
    }
}
