//! Chooses the remedies for work and jobs that fail, make no progress or have lost runs.

use std::collections::BTreeSet;

use hustings::internal::codes::{ConditionCause, RequestsCode, WaitCode};
use hustings::internal::conditions::ConditionKind::{
    self, CommandFailing, JobFailing, JobGaveUp, JobMissed, JobOverdue, JobPaused, JobRetrying,
    WorkAbsent, WorkFailing, WorkSilent, WorkStalled, WorkStuck,
};

use crate::Name;
use crate::advice::{self, Advice, Case, Command, Losses, Restart, Situation, only};
use crate::judge::state::{GroupState, Job, Presence, Report, Standby};
use crate::judge::voters::can_vote;

/// Returns `None` if no fact about the jobs decides the remedy for `kind`.
pub(super) fn remedy(state: &GroupState, kind: ConditionKind) -> Option<Advice> {
    match kind {
        WorkFailing | JobFailing | JobRetrying => of_failures(state, kind),
        WorkStalled | WorkSilent => Some(of_standstill(state, kind)),
        JobGaveUp | JobMissed => of_lost_runs(state),
        JobOverdue => Some(of_overdue(state)),
        JobPaused => Some(of_pauses(state, &paused(state))),
        _ => None,
    }
}

/// Failing jobs raise up to three conditions, which share one remedy.
fn of_failures(state: &GroupState, kind: ConditionKind) -> Option<Advice> {
    // A dead or blocked process fails each of its jobs, whichever of them is to blame.
    let deaths = with_cause(state, &[WorkFailing], ConditionCause::Died);
    if !deaths.is_empty() {
        return Some(of_deaths(state, &deaths));
    }
    let blocks = with_cause(state, &[WorkFailing, JobFailing], ConditionCause::Blocked);
    if !blocks.is_empty() {
        return Some(advice::find_block(&reporters(&blocks), &always_in_progress(&blocks)));
    }

    let mut of_work = state.reports_of(WorkFailing);
    if kind == WorkFailing && of_work.all(|it| it.cause == Some(ConditionCause::Recovered)) {
        return Some(advice::AWAIT_RECOVERY.into());
    }

    // The failure of the work as a whole says nothing about its jobs.
    if kind == WorkFailing && named_by(state, &[WorkFailing, JobFailing]).is_empty() {
        return None;
    }

    let named = named_by(state, &[WorkFailing, JobFailing, JobRetrying]);

    // The records may begin after the report that names the job.
    let refusal = state.refusal.as_ref();
    if named.is_empty() && refusal.is_some_and(|it| it.state == RequestsCode::CheckFailing) {
        return Some(advice::repair_check());
    }

    let mut active = named.clone();
    active.retain(|name| job(state, name).is_none_or(|job| !job.is_paused));
    if active.is_empty() && !named.is_empty() {
        return Some(of_pauses(state, &named));
    }

    let is_only_retrying = named_by(state, &[WorkFailing, JobFailing]).is_empty();
    Some(advice::remedy(&Situation {
        case: if could_move(state, &active) { Case::FailsOnlyOnLeader } else { Case::Usual },
        jobs: active,
        ..situation(state, if is_only_retrying { kind } else { JobFailing })
    }))
}

fn of_deaths(state: &GroupState, deaths: &[&Report]) -> Advice {
    let reports = state.reports_of(WorkFailing).chain(state.reports_of(CommandFailing));
    let members = BTreeSet::from_iter(reports.map(|it| &*it.node));
    let advice = advice::find_killer(&members) + advice::ROLL_BACK;

    let mut suspects = always_in_progress(deaths);
    suspects.retain(|name| job(state, name).is_none_or(|job| !job.is_paused));

    // A pause of the only job saves no other.
    match state.jobs.keys().any(|name| !suspects.contains(&**name)) || suspects.len() > 1 {
        true => advice + advice::name_suspects(&suspects),
        false => advice,
    }
}

/// Returns the jobs that were in progress in all of these reports.
fn always_in_progress<'s>(reports: &[&'s Report]) -> BTreeSet<&'s str> {
    let any = reports.iter().flat_map(|report| &report.in_progress);
    let common = any.filter(|job| reports.iter().all(|report| report.in_progress.contains(job)));
    common.map(|job| &**job).collect()
}

/// Whether the jobs have failed on the leader alone, and another member could run them.
fn could_move(state: &GroupState, jobs: &BTreeSet<&str>) -> bool {
    let failed_on = jobs.iter().filter_map(|name| job(state, name)).flat_map(|job| &job.failed_on);
    let failed_on = failed_on.chain(state.reports_of(WorkFailing).map(|report| &report.node));
    let failed_on = BTreeSet::from_iter(failed_on);

    !failed_on.is_empty()
        && failed_on.iter().all(|node| state.leads(node))
        && state.voters().any(|(node, _)| !state.leads(node) && can_take_over(state, node))
}

fn can_take_over(state: &GroupState, node: &Name) -> bool {
    let member = &state.members[node];
    let lacks_application = [WorkAbsent, CommandFailing, WorkStuck].map(|it| state.has(node, it));
    can_vote(state, node, member) && member.standby.is_none() && !lacks_application.contains(&true)
}

/// Restarts as little as the report allows, so that the healthy runs beside it go on.
fn of_standstill(state: &GroupState, kind: ConditionKind) -> Advice {
    let blocks = with_cause(state, &[kind], ConditionCause::Blocked);
    if !blocks.is_empty() {
        let until = blocks.iter().filter_map(|report| report.until.as_deref()).max();
        return advice::find_block(&reporters(&blocks), &always_in_progress(&blocks))
            + advice::end_block(until, state.is_single());
    }

    let jobs = named_by(state, &[kind]);
    let restart = if jobs.is_empty() {
        Restart::Work
    } else if jobs.iter().all(|name| job(state, name).is_some_and(|job| job.is_scheduled)) {
        Restart::Run
    } else {
        Restart::ContinuousJob
    };
    advice::remedy(&Situation { jobs, case: Case::Restart(restart), ..situation(state, kind) })
}

/// Returns the remedy for the first overdue job, and for those that are overdue for the same reason.
fn of_overdue(state: &GroupState) -> Advice {
    let mut jobs = named_by(state, &[JobOverdue]);
    let case = overdue_case(state, jobs.first().copied().unwrap_or_default());
    jobs.retain(|name| overdue_case(state, name) == case);
    advice::remedy(&Situation { jobs, case, ..situation(state, JobOverdue) })
}

fn overdue_case(state: &GroupState, name: &str) -> Case<'static> {
    if no_member_declares_a_job(state) {
        return Case::NoJobs;
    }

    let job = job(state, name);
    let mut blocked = state.reports_of(JobOverdue).flat_map(|report| &report.blocked_jobs);
    let is_blocked = blocked.any(|blocked| *blocked == name);

    match job.and_then(|job| job.wait.as_ref()).map(|wait| wait.known()) {
        Some(Some(WaitCode::Backoff)) => Case::Failed,
        Some(wait) => Case::Waits(wait),
        None if is_blocked && job.is_some_and(|job| job.has_error) => Case::Failed,
        None if is_blocked => Case::StillRuns,
        None => Case::Usual,
    }
}

/// An application that is down or has not been asked may have jobs.
fn no_member_declares_a_job(state: &GroupState) -> bool {
    state.voters().all(|(_, member)| {
        member.presence == Presence::Reports
            && (member.declares_no_job || member.standby == Some(Standby::Witness))
    })
}

fn paused(state: &GroupState) -> BTreeSet<&str> {
    let mut jobs = named_by(state, &[JobPaused]);
    jobs.extend(state.jobs.iter().filter(|(_, job)| job.is_paused).map(|(name, _)| &**name));
    jobs
}

fn of_pauses(state: &GroupState, jobs: &BTreeSet<&str>) -> Advice {
    let has_failed = jobs.iter().any(|name| job(state, name).is_some_and(|job| job.has_error));
    advice::resume(only(jobs), has_failed)
}

/// The two conditions of lost runs share one remedy too, for the jobs that either names.
fn of_lost_runs(state: &GroupState) -> Option<Advice> {
    let named = named_by(state, &[JobGaveUp, JobMissed]);

    let mut losses = Losses::default();
    for (name, job) in &state.jobs {
        if named.contains(&**name) {
            job.losses.iter().for_each(|loss| losses.add(name, loss));
            // The due times of a pause are lost too, although only its end records them.
            losses.has_intended |= job.is_paused;
        } else if named.len() > 1 && !job.losses.is_empty() {
            // Without a job's name, `job retry --all` would repeat these too.
            losses.has_intended = true;
        }
    }
    (losses.count > 0).then(|| advice::repeat(&losses, Command::on_group("job list")))
}

fn situation(state: &GroupState, kind: ConditionKind) -> Situation<'_> {
    let leader = state.leader.as_ref().map(|leader| &*leader.node);
    Situation { leader, ..Situation::new(kind, state.reports_of(kind).map(|it| &*it.node)) }
}

fn job<'s>(state: &'s GroupState, name: &str) -> Option<&'s Job> {
    state.jobs.get(name)
}

/// Returns the jobs that the reports of these kinds name, apart from those that have recovered.
fn named_by<'s>(state: &'s GroupState, kinds: &[ConditionKind]) -> BTreeSet<&'s str> {
    let reports = kinds.iter().flat_map(|kind| state.reports_of(*kind));
    let current = reports.filter(|report| report.cause != Some(ConditionCause::Recovered));
    current.flat_map(|report| &report.jobs).map(|job| &**job).collect()
}

fn with_cause<'s>(
    state: &'s GroupState,
    kinds: &[ConditionKind],
    cause: ConditionCause,
) -> Vec<&'s Report> {
    let reports = kinds.iter().flat_map(|kind| state.reports_of(*kind));
    reports.filter(|report| report.cause == Some(cause)).collect()
}

fn reporters<'s>(reports: &[&'s Report]) -> BTreeSet<&'s str> {
    reports.iter().map(|report| &*report.node).collect()
}
