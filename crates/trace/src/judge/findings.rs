//! Lists and rates the problems of a group.

use std::collections::BTreeMap;

use hustings::internal::codes::RequestsCode;
use hustings::internal::conditions::{Area, ConditionKind};

use super::problem::{Problem, ProblemKind};
use super::state::{GroupState, Leader, Member, Presence, Report, Seat, Unready};
use super::voters::{self, Voters};
use crate::Name;
use crate::name::list;

/// The conditions that keep a member from voting, or from knowing a leader.
const BARS_READINESS: [ConditionKind; 7] = [
    ConditionKind::ClusterExists,
    ConditionKind::DiskNotAdmitted,
    ConditionKind::NoLeader,
    ConditionKind::NoQuorum,
    ConditionKind::NotAMember,
    ConditionKind::StorageFailed,
    ConditionKind::WaitsForMembers,
];

/// Returns the problems, without their remedies.
pub(super) fn of(state: &GroupState, voters: &Voters) -> Vec<Problem> {
    if state.is_stopped {
        return Vec::new();
    }

    let mut problems = Vec::from_iter(no_leader(state).or_else(|| several_leaders(state)));
    let current = state.reports.iter().filter(|report| is_news(state, report));
    problems.extend(current.map(Problem::of_report));
    problems.extend(refused_requests(state));

    for (node, member) in &state.members {
        problems.extend(of_member(state, node, member));
    }
    problems.extend(missing_successor(state, voters));
    problems.extend(recent_pauses(state));
    problems.extend(mixed_versions(state));
    problems
}

fn no_leader(state: &GroupState) -> Option<Problem> {
    if state.leader.is_some() {
        return None;
    }

    // Only a member that reports shows that, unless it has learned of a leader from the others.
    let sources = state.members.iter().filter(|(_, it)| it.presence == Presence::Reports);
    let sources = Vec::from_iter(sources.map(|(node, _)| &**node));
    let has_broken_link =
        |node: &&str| state.reports.iter().any(|it| it.node == *node && it.is_of_broken_link());
    if sources.iter().all(has_broken_link) {
        return None;
    }

    let text = format!("no leader is known to {}", sources.join(", "));
    Some(Problem::unraised(ConditionKind::NoLeader, &text))
}

fn several_leaders(state: &GroupState) -> Option<Problem> {
    let claims = claims(state);
    if claims.len() < 2 {
        return None;
    }

    let each = Vec::from_iter(claims.iter().map(|it| format!("{} (term {})", it.node, it.term)));
    let text = format!("{} leaders: {}", claims.len(), each.join(", "));
    Some(Problem::outage(ProblemKind::SeveralLeaders, None, &text))
}

/// Returns the members that say that they lead.
fn claims(state: &GroupState) -> Vec<&Leader> {
    let named = state.members.iter().filter_map(|(node, it)| Some((node, it.follows.as_ref()?)));
    named.filter(|(node, leader)| leader.node == **node).map(|(_, leader)| leader).collect()
}

/// All members read one job table. So a follower's condition of jobs is no news if the leader has
/// the same, or if the follower has lost the leader and its table is old.
fn is_news(state: &GroupState, report: &Report) -> bool {
    let is_of_jobs = report.kind.known().is_some_and(|kind| Area::of(kind) == Area::Jobs);
    if !is_of_jobs || state.leader.is_none() || state.leads(&report.node) {
        return true;
    }

    let is_repeated = state.reports.iter().any(|other| {
        state.leads(&other.node)
            && (&other.kind, &other.jobs) == (&report.kind, &report.jobs)
            && (other.severity, other.blocks_rollout) == (report.severity, report.blocks_rollout)
    });
    let is_outdated = state.members.get(&report.node).is_some_and(|member| {
        member.seat == Seat::Outside
            || (member.presence == Presence::Reports && member.follows.is_none())
    });
    !is_repeated && !is_outdated
}

/// Every handover passes through this problem. A check that keeps failing pages as `job_failing`.
fn refused_requests(state: &GroupState) -> Option<Problem> {
    let refusal = state.refusal.as_ref()?;
    let error = refusal.error.as_deref().unwrap_or_default();

    let reason = match refusal.state.known() {
        Some(RequestsCode::CheckFailing) => &format!("the leader's health check fails: {error}"),
        Some(RequestsCode::CheckFlapping) => &format!("the leader's health check flaps: {error}"),
        Some(RequestsCode::Stopping) => "the open ones must end first",
        Some(RequestsCode::Paused) => "job requests is paused",
        Some(RequestsCode::SettingUp) => "the leader runs its set-up",
        Some(RequestsCode::Starting) => "the leader has not begun to admit them",
        _ if state.have_requests_failed() => "job requests has failed",
        _ => "job requests does not run",
    };
    let text = match refusal.state == RequestsCode::CheckFlapping {
        true => reason.to_owned(),
        false => format!("no member admits requests: {reason}"),
    };

    Some(Problem {
        lasted: Some(refusal.lasted),
        blocks_rollout: refusal.state != RequestsCode::Paused,
        ..Problem::unsettled(ProblemKind::RequestsRefused, &state.leader.as_ref()?.node, &text)
    })
}

/// Returns the problems of a member that it cannot raise as conditions.
fn of_member(state: &GroupState, node: &Name, member: &Member) -> Vec<Problem> {
    let mut problems = Vec::new();
    if let (Presence::Absent(_, text), false) = (&member.presence, member.seat == Seat::Outside) {
        problems.push(Problem::outage(ProblemKind::Unreachable, Some(node), text));
    }

    // A condition of the member's own says more about the same.
    if !BARS_READINESS.iter().any(|kind| state.has(node, *kind)) {
        problems.extend(apart_from_leader(state, node, member));
        problems.extend(unready(state, node, member));
    }

    // The group tolerates as many failures without a member that has no vote.
    if member.seat == Seat::NonVoter {
        problems.iter_mut().for_each(|problem| problem.severity = None);
    }

    if let Some(error) = &member.journal_error {
        let text = format!("the journal cannot be written ({error}), so `why` may lack records");
        problems.push(Problem::note(ProblemKind::JournalUnwritten, Some(node), &text));
    }
    problems
}

/// Finds a member that runs, and is out of contact with the leader. That is a broken link: a member
/// that reaches no quorum pages with a condition of its own.
fn apart_from_leader(state: &GroupState, node: &Name, member: &Member) -> Option<Problem> {
    let leader = state.leader.as_ref()?;
    if member.presence != Presence::Reports {
        return None;
    }
    if member.is_unheard {
        let text = format!("{node} runs, but the leader {} does not hear it", leader.node);
        return Some(Problem::unsettled(ProblemKind::Unreachable, node, &text));
    }

    let text = match &member.follows {
        _ if claims(state).len() > 1 => return None,
        Some(named) if named == leader => return None,
        Some(Leader { node, term }) => format!("follows {node} in term {term}"),
        // A member that is stopping says that as its reason not to be ready.
        None if member.unready.is_some() => return None,
        None => "knows no leader".to_owned(),
    };
    Some(Problem::unsettled(ProblemKind::OtherLeader, node, &text))
}

fn unready(state: &GroupState, node: &Name, member: &Member) -> Option<Problem> {
    Some(match member.unready.as_ref()? {
        Unready::NoDriver(reason) => {
            Problem::outage(ProblemKind::Unready, Some(node), &format!("not ready: {reason}"))
        }
        // No member that has just started is ready without a leader.
        Unready::Says(_) if state.leader.is_none() => return None,
        Unready::Says(reason) => {
            Problem::unsettled(ProblemKind::Unready, node, &format!("not ready: {reason}"))
        }
        // Such a leader may be replaced before it raises a condition, and so may each successor.
        Unready::Unestablished => {
            let text = format!(
                "{node} is elected, but cannot start work: a quorum has not stored its record, or \
                 an earlier lease still runs"
            );
            Problem::unsettled(ProblemKind::Unready, node, &text)
        }
    })
}

/// The leader raises its condition only after a while, and a rollout must wait from the start.
fn missing_successor(state: &GroupState, voters: &Voters) -> Option<Problem> {
    if !voters.lacks_successor || voters::leader_reports_no_successor(state) {
        return None;
    }

    let kind = ConditionKind::FollowersDisconnected;
    let text = format!("{}, so that none of them could take over", kind.words());
    Some(Problem::unraised(kind, &text))
}

/// A pause is intended, so it becomes a condition only after an hour. Its way back is shown at once.
fn recent_pauses(state: &GroupState) -> Option<Problem> {
    let kind = ConditionKind::JobPaused;
    let paused = state.jobs.iter().filter(|(_, job)| job.is_paused);
    let paused = Vec::from_iter(paused.map(|(name, _)| name));
    if paused.is_empty() || state.reports_of(kind).next().is_some() {
        return None;
    }

    let text = format!("an operator has paused {}", list(&paused));
    Some(Problem::note(ProblemKind::Condition(kind.into()), None, &text))
}

/// Every rolling upgrade passes through mixed versions, so they are only mentioned.
fn mixed_versions(state: &GroupState) -> Option<Problem> {
    let mut by_release = BTreeMap::<&Name, Vec<&Name>>::new();
    for (node, member) in &state.members {
        if let Some(release) = &member.release {
            by_release.entry(release).or_default().push(node);
        }
    }
    if by_release.len() < 2 {
        return None;
    }

    let each = by_release.iter().map(|(release, nodes)| format!("{release} on {}", list(nodes)));
    let text = format!("members run different versions: {}", Vec::from_iter(each).join("; "));
    Some(Problem::note(ProblemKind::MixedVersions, None, &text))
}
