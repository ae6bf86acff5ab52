//! Counts the voters that an election could use, for `hustings status`.

use hustings::NodeId;
use hustings::observer::ConditionKind;
use hustings::trace::printable;
use hustings::transport::Unready;

use super::partial::{self, Contact};
use super::{disks, has_condition};
use crate::survey::Group;

/// Returns `Voters: 3, needed 2, spare 1`, a sentence if no voter or no worker is spare, and the broken links.
pub(super) fn describe(group: &Group) -> Vec<String> {
    let voters = voters(group);
    if voters.is_empty() {
        return Vec::new();
    }

    let running = Vec::from_iter(voters.iter().copied().filter(|it| counts_for_quorum(group, it)));
    if voters.len() == 1 && running.len() == 1 {
        let sentence = "The work stops if this voter stops. It takes three to outlast that.";
        return vec![format!("Voters: 1. {sentence}")];
    }
    if group.is_single() {
        return vec!["Voters: 1. This voter cannot vote now.".to_owned()];
    }

    let needed = voters.len() / 2 + 1;
    let lacks_successor = lacks_successor(group);
    let spare = if lacks_successor { 0 } else { spare(group, &running, needed) };
    let mut counts = format!("Voters: {}, needed {needed}", voters.len());
    if group.leader().is_some() {
        counts += &format!(", spare {spare}");
    }

    let unknown = voters.iter().filter(|node| contact(group, node) == Contact::Unknown);
    let unknown = Vec::from_iter(unknown.map(|node| node.as_str())).join(", ");
    let sentence = if !unknown.is_empty() {
        Some(format!("The count leaves out {unknown}, whose state is not known from here."))
    } else if running.len() < needed {
        Some("Too few voters answer and can vote to elect a leader.".to_owned())
    } else if spare > 0 || group.leader().is_none() {
        None
    } else if lacks_successor {
        let text =
            "No voter is spare: if the leader stops, no successor is connected to a majority.";
        Some(text.to_owned())
    } else if voters.len() < 3 {
        let text =
            "No voter is spare: the work stops if one stops. It takes three to outlast that.";
        Some(text.to_owned())
    } else {
        Some("No voter is spare: the work stops if one more stops.".to_owned())
    };
    let sentences = super::work::no_standby(group).into_iter().chain(sentence);
    [counts].into_iter().chain(sentences).chain(broken_links(group)).collect()
}

/// Whether enough followers could vote for a successor, but their broken links prevent that.
pub(super) fn lacks_successor(group: &Group) -> bool {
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
pub(super) fn leader_reports_no_successor(group: &Group) -> bool {
    let mut conditions = group.reporter().into_iter().flat_map(|status| &status.conditions);
    let kind = ConditionKind::FollowersDisconnected.code();
    conditions.any(|it| it.kind == kind && it.blocks_rollout == Some(true))
}

fn voters(group: &Group) -> Vec<&NodeId> {
    // A member whose driver does not answer lists no members.
    let mut statuses = group.reporter().into_iter().chain(group.statuses.values());
    let members = statuses.find(|it| !it.members.is_empty()).map(|status| &status.members);
    members.into_iter().flatten().filter(|it| it.voter).map(|it| &it.node).collect()
}

/// Returns how many of the `running` voters may stop, whichever they are. That holds for `n` if more
/// than `n` of them are each connected to `n` more voters than are `needed`.
fn spare(group: &Group, running: &[&NodeId], needed: usize) -> usize {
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

/// Describes each lost connection between two voters that both run.
fn broken_links(group: &Group) -> Vec<String> {
    let mut running = voters(group);
    running.retain(|node| contact(group, node) == Contact::Recent);

    let links = running.iter().flat_map(|from| running.iter().map(move |to| (from, to)));
    let describe = |(from, to): (&&NodeId, &&NodeId)| {
        Some(format!(
            "Broken link from {from} to {to}: {}",
            printable(link_error(group, from, to)?)
        ))
    };
    links.filter_map(describe).collect()
}

fn link_error<'g>(group: &'g Group, from: &NodeId, to: &NodeId) -> Option<&'g str> {
    group.statuses.get(from)?.member(to)?.connection_error.as_deref()
}

/// A voter that runs does not count if it cannot vote, or if it does not hear the leader.
fn counts_for_quorum(group: &Group, node: &NodeId) -> bool {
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
    let mark = format!("[{}]", Unready::RestartQuarantine.code());
    view.and_then(|member| member.says.as_deref()).is_some_and(|says| says.ends_with(&mark))
}

/// Whether the member answers this tool or, in a partial view, the member that was asked.
fn contact(group: &Group, node: &NodeId) -> Contact {
    match group.partial {
        _ if group.statuses.contains_key(node) => Contact::Recent,
        Some(_) => partial::contact(group, node),
        None => Contact::Lost,
    }
}

#[cfg(test)]
mod tests;
