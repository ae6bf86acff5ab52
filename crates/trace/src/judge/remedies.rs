//! Chooses the remedy for a problem that is its own root. `advice` has the words.
//!
//! A remedy acts against a job or a member only if the facts single it out. Otherwise it names the
//! candidates.

mod jobs;

use std::collections::BTreeSet;

use hustings::internal::codes::{ConditionCause, RequestsCode};
use hustings::internal::conditions::{ConditionKind, REQUESTS_JOB};

use super::problem::{Problem, ProblemKind};
use super::state::{Absence, GroupState, Report, Seat, Standby, Unready};
use super::voters::Voters;
use crate::Name;
use crate::advice::{self, Advice, Case, Situation, members};

pub(super) fn of(state: &GroupState, voters: &Voters, problem: &Problem) -> Option<Advice> {
    let member = problem.node.as_ref().and_then(|node| state.members.get(node));

    Some(match &problem.kind {
        ProblemKind::Condition(_) => of_condition(state, voters, problem),
        ProblemKind::Unreachable => match member?.presence.absence() {
            Some(absence) => of_absence(state, voters, absence),
            None => members::REPAIR_LINK.into(),
        },
        ProblemKind::OtherLeader => members::REPAIR_LINK.into(),
        ProblemKind::Unready => match member?.unready {
            Some(Unready::Unestablished) => members::AWAIT_ESTABLISHMENT.into(),
            _ => members::AWAIT_READINESS.into(),
        },
        ProblemKind::SeveralLeaders => members::KEEP_ONE_CLUSTER.into(),
        ProblemKind::RequestsRefused => of_refusal(state)?,
        ProblemKind::JournalUnwritten => members::FREE_SPACE.into(),
        ProblemKind::MixedVersions => return None,
    })
}

/// Returns one remedy for all members that are absent in a like way.
fn of_absence(state: &GroupState, voters: &Voters, absence: Absence) -> Advice {
    match absence {
        Absence::Certificate => members::renew_certificate(&absent(state, &[absence])),
        Absence::Displaced => members::check_address(&absent(state, &[absence])),
        Absence::Exited | Absence::Silent => {
            let nodes = absent(state, &[Absence::Exited, Absence::Silent]);
            let lost = state.voters().filter(|(node, _)| nodes.contains(&***node)).count();
            members::bring_back(&nodes, voters.count - lost < voters.needed)
        }
    }
}

/// Returns the members that are absent in one of these ways.
fn absent<'s>(state: &'s GroupState, ways: &[Absence]) -> BTreeSet<&'s str> {
    let members = state.members.iter().filter(|(_, it)| it.seat != Seat::Outside);
    let absent =
        members.filter(|(_, it)| it.presence.absence().is_some_and(|it| ways.contains(&it)));
    absent.map(|(node, _)| &**node).collect()
}

fn of_refusal(state: &GroupState) -> Option<Advice> {
    Some(match state.refusal.as_ref()?.state.known() {
        Some(RequestsCode::CheckFailing | RequestsCode::CheckFlapping) => advice::repair_check(),
        Some(RequestsCode::Stopping) => advice::AWAIT_REQUESTS.into(),
        Some(RequestsCode::Paused) => advice::resume(Some(REQUESTS_JOB), false),
        Some(RequestsCode::SettingUp) => "wait for the set-up, and run the command again.".into(),
        Some(RequestsCode::Ended) if state.have_requests_failed() => advice::repair_check(),
        _ => advice::await_admission(),
    })
}

fn of_condition(state: &GroupState, voters: &Voters, problem: &Problem) -> Advice {
    use ConditionKind::{NoLeader, NoQuorum, TooFar};
    let report = problem.report.as_ref();

    let Some(kind) = problem.condition() else {
        let own = report.and_then(|report| report.advice.clone());
        return own.map_or_else(members::ask_each, Advice::of_sentence);
    };
    if let Some(advice) = of_newcomers(state, problem).or_else(|| jobs::remedy(state, kind)) {
        return advice;
    }
    if kind == NoLeader && voters.unknown.len() >= voters.needed {
        return members::ask_each();
    }

    let advice = advice::remedy(&situation(state, kind, report));
    match state.has_custom_transport && matches!(kind, NoQuorum | TooFar) {
        true => advice + members::CHECK_OWN_TRANSPORT,
        false => advice,
    }
}

fn of_newcomers(state: &GroupState, problem: &Problem) -> Option<Advice> {
    use Absence::{Certificate, Displaced, Exited, Silent};
    use ConditionKind::{ClusterExists, WaitsForMembers};

    let newcomers = state.newcomers();
    let is_waiting = matches!(problem.condition(), Some(ClusterExists | WaitsForMembers));
    if !is_waiting || !newcomers.contains(problem.node.as_ref()?) {
        return None;
    }

    if state.members.values().all(|member| !member.has_state) {
        return Some(members::find_the_cluster(&names(newcomers)));
    }

    let former = absent(state, &[Certificate, Displaced, Exited, Silent]);
    Some(members::found_no_second_cluster(&names(newcomers), &former, state.leader.is_some()))
}

/// Collects the facts of all reports that are like `report`, so that they get one remedy.
fn situation<'s>(
    state: &'s GroupState,
    kind: ConditionKind,
    report: Option<&Report>,
) -> Situation<'s> {
    let whose = report.and_then(whose_disk);
    let alike = state.reports_of(kind).filter(|other| whose_disk(other) == whose);

    // A member that is refused has a broken link only in appearance.
    let is_of_link = matches!(kind, ConditionKind::NoLeader | ConditionKind::NoQuorum);
    let alike = alike.filter(|it| !(is_of_link && state.has(&it.node, ConditionKind::NotAMember)));

    Situation {
        kind,
        reporters: names(alike.clone().map(|report| &report.node)),
        peers: names(alike.clone().flat_map(|report| &report.peers)),
        jobs: names(alike.flat_map(|report| &report.jobs)),
        leader: state.leader.as_ref().map(|leader| &*leader.node),
        case: whose.unwrap_or_else(|| case(state, kind)),
    }
}

fn whose_disk(report: &Report) -> Option<Case<'static>> {
    match report.cause? {
        ConditionCause::FollowerDisk if report.is_of_second_process() => Some(Case::SecondProcess),
        ConditionCause::FollowerDisk => Some(Case::FollowerDisk),
        ConditionCause::ReplacedDisk => Some(Case::ReplacedDisk),
        _ => None,
    }
}

fn case(state: &GroupState, kind: ConditionKind) -> Case<'_> {
    match kind {
        ConditionKind::ClocksDiffer => wrong_clock(state).map_or(Case::Usual, Case::WrongClock),
        ConditionKind::LeadsWithoutWork => idle_leader(state),
        _ => Case::Usual,
    }
}

/// Returns the only member that is on one side of every reported difference.
fn wrong_clock(state: &GroupState) -> Option<&str> {
    let mut pairs = Vec::new();
    for report in state.reports_of(ConditionKind::ClocksDiffer) {
        pairs.extend(report.peers.iter().map(|peer| [&report.node, peer]));
    }

    let common = pairs.first()?.iter().filter(|node| pairs.iter().all(|it| it.contains(node)));
    match Vec::from_iter(common)[..] {
        [only] => Some(only),
        _ => None,
    }
}

fn idle_leader(state: &GroupState) -> Case<'_> {
    let Some(report) = state.reports_of(ConditionKind::LeadsWithoutWork).next() else {
        return Case::Usual;
    };

    if state.members.get(&report.node).is_some_and(|leader| leader.standby.is_some()) {
        let mut running = state.members.iter().filter(|(_, member)| member.presence.runs());
        let drained = running.find(|(_, member)| member.standby == Some(Standby::Drained));
        return Case::Standby(drained.map(|(node, _)| &**node));
    }
    if report.cause == Some(ConditionCause::Finished) { Case::Finished } else { Case::Usual }
}

fn names<'s>(names: impl IntoIterator<Item = &'s Name>) -> BTreeSet<&'s str> {
    names.into_iter().map(|name| &**name).collect()
}
