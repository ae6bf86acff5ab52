//! Builds the state that the judge takes from the members' last records. `hustings status` builds
//! the same from their answers.

use std::collections::{BTreeMap, BTreeSet};

use hustings::internal::codes::{Code, Coded, ConditionCause};
use hustings::internal::conditions::ConditionKind;

use super::contact::Contact;
use crate::explain::diagnosis::applications::DownApplications;
use crate::explain::diagnosis::jobs::{JobProblems, open_loss};
use crate::explain::diagnosis::work_status::WorkStatus;
use crate::explain::timeline::{self, History, Reported};
use crate::judge::{GroupState, Job, Leader, Member, Presence, Refusal, Report, Seat, Standby};
use crate::{Name, legacy};

pub(super) fn of(
    contact: &Contact<'_>,
    reported: &[Reported],
    work: &WorkStatus,
    jobs: &JobProblems,
    down: &DownApplications,
) -> GroupState {
    let history = contact.history;
    let end = history.span().1;
    let leader = contact.era.map(|era| Leader { node: era.leader.clone(), term: era.term });

    // A node without a vote matters only while it runs.
    let voters = history.members.voters(end);
    let others = history.members.nodes().filter(|it| contact.presence(it) == Presence::Reports);
    let nodes = BTreeSet::from_iter(voters.iter().chain(others));
    let members = nodes.into_iter().map(|it| (it.clone(), member(contact, reported, it)));

    let mut reports = Vec::from_iter(reported.iter().map(|it| report(history, jobs, it)));
    reports.sort_by(|one, other| one.node.cmp(&other.node));

    let lacks_conditions =
        contact.recent.iter().any(|it| legacy::lacks_work_conditions(&it.record));
    let has_fault = work.needs_action() || !down.0.is_empty();
    GroupState {
        members: members.collect(),
        reports,
        jobs: job_states(jobs, leader.as_ref().map(|leader| leader.term)),
        refusal: work.refusal.as_ref().map(|refusal| Refusal {
            state: refusal.serving.state.code().into(),
            error: refusal.serving.error.as_ref().map(|error| (**error).to_owned()),
            lasted: end.since(refusal.since),
        }),
        has_custom_transport: history.members.has_custom_transport,
        is_stopped: history.is_stopped() && history.silent().is_empty(),
        has_unreported_fault: leader.is_some() && lacks_conditions && has_fault,
        leader,
    }
}

fn member(contact: &Contact<'_>, reported: &[Reported], node: &Name) -> Member {
    let history = contact.history;
    let sign = contact.last_sign(node);
    let presence = contact.presence(node);
    let seat = seat(contact, node);

    let follows = match contact.era {
        Some(era) if presence == Presence::Reports && !contact.apart.contains(node) => {
            Some(Leader { node: era.leader.clone(), term: era.term })
        }
        _ => None,
    };

    let details = reported.iter().filter_map(|condition| condition.details.as_ref());
    let links = details.flat_map(|details| &details.links).filter(|(from, _)| from == node);

    let troubles = sign.and_then(|sign| sign.troubles.as_ref());
    let journal_error = troubles.and_then(|it| it.journal_error.as_ref());
    Member {
        seat,
        has_state: has_state(contact, reported, node),
        follows,
        is_unheard: contact.missing.contains(node),
        is_barred: is_barred(contact, node),
        unreached: links.map(|(_, to)| to.clone()).collect(),
        standby: history.members.standby(node, history.span().1).map(|standby| match standby {
            timeline::Standby::Drained => Standby::Drained,
            timeline::Standby::Witness => Standby::Witness,
        }),
        declares_no_job: sign.is_some_and(|sign| sign.declares_no_job),
        journal_error: journal_error.filter(|_| presence.runs()).map(|it| (**it).to_owned()),
        unready: None,
        release: None,
        presence,
    }
}

fn seat(contact: &Contact<'_>, node: &Name) -> Seat {
    let history = contact.history;
    if history.members.voters(history.span().1).contains(node) {
        return Seat::Voter;
    }

    // Only a leader lists the members without a vote.
    let of_leader = contact.era.and_then(|era| contact.last_sign(&era.leader));
    let is_listed = of_leader.is_some_and(|sign| sign.peers.iter().any(|it| it.node == *node));
    if is_listed { Seat::NonVoter } else { Seat::Outside }
}

/// A term begins only after the bootstrap.
fn has_state(contact: &Contact<'_>, reported: &[Reported], node: &Name) -> bool {
    let is_empty = reported.iter().any(|it| {
        it.node == *node
            && (it.is(ConditionKind::WaitsForMembers) || it.is(ConditionKind::ClusterExists))
    });
    let mut own = contact.recent.iter().filter(|event| event.node() == node);
    !is_empty && own.any(|event| event.record.term > Some(0))
}

fn is_barred(contact: &Contact<'_>, node: &Name) -> bool {
    let Some(era) = contact.era else { return false };
    let history = contact.history;

    // A restart quarantine counts if it outlasts the present lease. Its end is known exactly, and
    // the leader's word on it may be seconds old.
    let end = history.span().1;
    let process = history.members.processes(node).last();
    if process.is_some_and(|it| it.quarantine_end.since(end) > history.members.timeout(end)) {
        return true;
    }

    let troubles = contact.last_sign(&era.leader).and_then(|sign| sign.troubles.as_ref());
    troubles.is_some_and(|troubles| troubles.cannot_vote.contains(node))
}

fn report(history: &History, jobs: &JobProblems, condition: &Reported) -> Report {
    let kind = Code::<ConditionKind>::from(&*condition.code);
    let words = kind.known().map_or(&*condition.code, |kind| kind.words());

    let mut report = Report::new(kind, condition.node.clone(), words.to_owned());
    report.lasted = Some(history.span().1.since(condition.from));
    report.cause = condition.is_of_follower_disks.then_some(ConditionCause::FollowerDisk);

    // A sign of life says only whether the member has lowered the usual rating.
    let is_lowered = condition.severity < report.severity && !condition.is(ConditionKind::NoLeader);
    report.blocks_rollout &= !is_lowered && !condition.is_of_second_process;
    report.severity = condition.severity;

    if let Some(details) = &condition.details {
        report.blocks_rollout = details.blocks_rollout;
        report.cause = details.cause.as_deref().and_then(ConditionCause::of_code);
        report.peers = details.peers.iter().map(|(peer, _)| peer.clone()).collect();
        report.jobs = details.jobs.to_vec();
        report.blocked_jobs = details.blocked_jobs.to_vec();
        report.in_progress = details.in_progress.to_vec();
        report.until.clone_from(&details.until);
        report.text = (*details.text).to_owned();
    }

    // A record without the cause still has the failure itself.
    if condition.is(ConditionKind::WorkFailing) && report.cause.is_none() && report.jobs.is_empty()
    {
        report.cause = evident_cause(history, jobs);
    }
    report
}

fn evident_cause(history: &History, jobs: &JobProblems) -> Option<ConditionCause> {
    let (_, run) = history.gaps.last()?.failures.last()?;
    if run.has_died {
        return Some(ConditionCause::Died);
    }

    let mut failures = jobs.failures.values().peekable();
    let have_recovered = failures.peek().is_some() && failures.all(|it| it.cleared.is_some());
    have_recovered.then_some(ConditionCause::Recovered)
}

/// `term` is that of the present leader.
fn job_states(jobs: &JobProblems, term: Option<u64>) -> BTreeMap<Name, Job> {
    let mut states = BTreeMap::<Name, Job>::new();
    for (name, record) in &jobs.records {
        let job = states.entry(name.clone()).or_default();
        job.is_scheduled = record.is_continuous == Some(false);
        job.failed_on.clone_from(&record.failed_on);
        job.wait = record.wait_under(term).map(|wait| wait.code.clone());
    }
    for (name, failure) in &jobs.failures {
        states.entry(name.clone()).or_default().has_error = failure.cleared.is_none();
    }
    for name in &jobs.paused {
        states.entry(name.clone()).or_default().is_paused = true;
    }
    for lost in &jobs.lost {
        states.entry(lost.job.clone()).or_default().losses.extend(open_loss(lost));
    }
    states
}
