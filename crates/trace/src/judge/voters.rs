//! Counts the voters that an election could use.

use hustings::internal::codes::ConditionCause;
use hustings::internal::conditions::ConditionKind;

use super::state::{GroupState, Member, Presence, Report};
use crate::Name;

/// The voters of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Voters {
    /// Their number.
    pub count: usize,
    /// The size of a quorum.
    pub needed: usize,
    /// How many run, can vote, and hear the leader if there is one.
    pub able: usize,
    /// How many may stop, whichever they are. `None` without a leader.
    pub spare: Option<usize>,
    /// Whether enough followers could vote for a successor, but their broken links prevent that.
    pub lacks_successor: bool,
    /// The voters of which nothing is known. The counts leave them out.
    pub unknown: Vec<Name>,
}

impl Voters {
    pub(super) fn of(state: &GroupState) -> Voters {
        let count = state.voters().count();
        let needed = count / 2 + 1;

        let able = state.voters().filter(|(node, it)| can_vote(state, node, it));
        let in_contact = able.filter(|(_, member)| !misses_leader(state, member));
        let in_contact = Vec::from_iter(in_contact.map(|(node, _)| node));

        // The records may begin after the leader's report that names the follower.
        let unnamed = state.reports.iter().any(|it| is_of_followers(it) && it.peers.is_empty());
        let unnamed = usize::from(unnamed);

        let lacks_successor = lacks_successor(state, needed);
        let spare = if lacks_successor { 0 } else { spare(state, &in_contact, needed) };
        let unknown = state.voters().filter(|(_, member)| member.presence == Presence::Unknown);
        Voters {
            count,
            needed,
            able: in_contact.len().saturating_sub(unnamed),
            spare: state.leader.is_some().then_some(spare.saturating_sub(unnamed)),
            lacks_successor,
            unknown: unknown.map(|(node, _)| node.clone()).collect(),
        }
    }
}

pub(super) fn can_vote(state: &GroupState, node: &Name, member: &Member) -> bool {
    member.presence.runs() && !member.is_barred && !state.reports.iter().any(|it| bars(it, node))
}

/// Whether the report says that `node` grants no vote.
fn bars(report: &Report, node: &Name) -> bool {
    use ConditionKind::{DiskNotAdmitted, NotAMember, StorageFailed};

    if report.cause == Some(ConditionCause::FollowerDisk) {
        return is_of_followers(report) && report.peers.contains(node);
    }
    report.node == *node
        && matches!(report.kind.known(), Some(DiskNotAdmitted | NotAMember | StorageFailed))
}

/// Whether a leader reports that followers run on replaced disks.
fn is_of_followers(report: &Report) -> bool {
    report.cause == Some(ConditionCause::FollowerDisk) && !report.is_of_second_process()
}

fn misses_leader(state: &GroupState, member: &Member) -> bool {
    let is_apart = member.is_unheard || member.follows.is_none();
    state.leader.is_some() && member.presence == Presence::Reports && is_apart
}

/// The leader knows this even of followers that do not report.
pub(super) fn leader_reports_no_successor(state: &GroupState) -> bool {
    state.reports_of(ConditionKind::FollowersDisconnected).any(|report| report.blocks_rollout)
}

fn lacks_successor(state: &GroupState, needed: usize) -> bool {
    if state.leader.is_none() {
        return false;
    }
    if leader_reports_no_successor(state) {
        return true;
    }

    let able = state.voters().filter(|(node, it)| !state.leads(node) && can_vote(state, node, it));
    let followers = Vec::from_iter(able.clone().map(|(node, _)| node));
    if followers.len() < needed {
        return false;
    }

    // A witness or a drained member may be elected, but that restores no work.
    let workers = able.filter(|(_, member)| member.standby.is_none());
    let workers = Vec::from_iter(workers.map(|(node, _)| node));
    let candidates = if workers.is_empty() { &followers } else { &workers };
    candidates.iter().all(|candidate| reach(state, candidate, &followers) < needed)
}

/// Returns how many of the `able` voters may stop, whichever they are. That holds for `n` if more
/// than `n` of them are each connected to `n` more voters than are `needed`.
fn spare(state: &GroupState, able: &[&Name], needed: usize) -> usize {
    let reaches = Vec::from_iter(able.iter().map(|node| reach(state, node, able)));
    (1..able.len())
        .take_while(|n| reaches.iter().filter(|reach| **reach >= needed + n).count() > *n)
        .count()
}

/// Returns how many of `voters` could vote for `candidate`. The leader needs no call to stay.
fn reach(state: &GroupState, candidate: &Name, voters: &[&Name]) -> usize {
    // It may know nothing of its connections, but its campaigns show that they are too few.
    if state.has(candidate, ConditionKind::NoQuorum) {
        return 1;
    }

    let unreached = &state.members[candidate].unreached;
    voters.iter().filter(|voter| state.leads(voter) || !unreached.contains(**voter)).count()
}
