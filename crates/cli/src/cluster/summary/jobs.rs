//! The words for the state of a group's jobs.

use hustings::internal::conditions::{ConditionKind, LOSSES_MAX, REQUESTS_JOB};
use hustings::status::{JobStatus, MoveCode, Status, Working};
use hustings_trace::internal::printable;

use super::requests;
use crate::cluster::admin::runs::awaited_job;
use crate::cluster::jobs::{self, active};
use crate::cluster::survey::{Group, format_age, has_condition};
use crate::terminal::text::{grouped, listed};

/// Returns the suffix for the group's summary line. It names the problems of jobs, which do not
/// affect the exit status.
pub(super) fn headline(leader: &Status) -> String {
    let mut words = String::new();
    if all_jobs_failed(leader) {
        words += "; all jobs failed their last attempt";
    }

    words += &name_or_count(leader, "gave up", |job| job.gave_up.is_some());
    words += &name_or_count(leader, "paused", |job| job.paused.is_some());

    if has_condition(leader, ConditionKind::JobClock) {
        words += "; a job ran for a future time";
    }
    if leader.waiting_move.is_some() {
        words += "; a move waits";
    }
    words
}

fn name_or_count(leader: &Status, state: &str, is_in_state: fn(&JobStatus) -> bool) -> String {
    let jobs: Vec<_> = leader.jobs.iter().filter(|job| job.declared && is_in_state(job)).collect();
    match jobs[..] {
        [] => String::new(),
        [job] => format!("; job {} {state}", printable(&job.name)),
        _ => format!("; {} jobs {state}", jobs.len()),
    }
}

/// Whether the work runs, but only to retry its jobs, as in an outage of their database. A
/// continuous job that runs again may have recovered.
fn all_jobs_failed(leader: &Status) -> bool {
    let has_failed =
        |job: &JobStatus| job.failures > 0 && (job.next_due.is_some() || !jobs::is_running(job));
    leader.working == Working::Yes
        && active(leader).next().is_some()
        && active(leader).all(has_failed)
}

/// Describes the move that waits on this leader: `a drain waits for job export: 2m so far`.
pub(crate) fn waiting_move(leader: &Status) -> Option<String> {
    let waiting = leader.waiting_move.as_ref()?;
    let kind = match waiting.kind.known() {
        Some(MoveCode::Drain) => "a drain",
        Some(MoveCode::Transfer) => "a transfer",
        Some(MoveCode::Failback) => "a failback",
        _ => "a move",
    };

    let awaited = Vec::from_iter(waiting.awaits.iter().map(awaited_job));
    let awaited = if awaited.is_empty() { "the jobs".to_owned() } else { awaited.join(", ") };
    let line = format!("{kind} waits for {awaited}: {} so far", format_age(waiting.for_ms));
    Some(printable(&line).into_owned())
}

/// Describes the job's pause and its ordered run.
pub(crate) fn orders(job: &JobStatus) -> Vec<String> {
    let pause = job.paused.iter().map(|pause| format!("paused by {} at {}", pause.by, pause.at));
    let run = job.ordered.iter().map(|run| {
        format!("ordered run due {} ({})", run.due, run.outcome.as_deref().unwrap_or("waiting"))
    });
    pause.chain(run).collect()
}

/// Returns a line for each distinct error: `2 attempts of billing and export failed: no database`.
pub(crate) fn errors(group: &Group) -> Vec<String> {
    // A failing check is no failed attempt, and has a problem of its own.
    let has_check_error = requests::is_check_failing(group);
    let jobs = jobs::of(group).iter().filter(|job| !(has_check_error && job.name == REQUESTS_JOB));
    let failed = jobs.filter_map(|job| Some((job.error.as_ref()?, job)));
    let line = |(error, jobs): (&String, Vec<&JobStatus>)| {
        printable(&format!("{}: {error}", count_attempts(&jobs))).into_owned()
    };
    grouped(failed).into_iter().map(line).collect()
}

/// Counts the unsuccessful attempts of jobs that have an error.
fn count_attempts(jobs: &[&JobStatus]) -> String {
    let names = listed(&Vec::from_iter(jobs.iter().map(|job| &job.name)));
    let attempts = |count| if count == 1 { "attempt" } else { "attempts" };
    let failed: u64 = jobs.iter().map(|job| u64::from(job.failures)).sum();
    let cut_off: u64 = jobs.iter().map(|job| u64::from(cut_off_attempts(job))).sum();

    // The table has no count of them for a continuous job, or for a run before the last.
    let is_partial = |job: &&JobStatus| {
        job.due.is_none() || job.gave_up.as_ref().is_some_and(|due| Some(due) != job.due.as_ref())
    };
    let bound = if jobs.iter().any(is_partial) { "at least " } else { "" };
    let were = if cut_off == 1 { "was" } else { "were" };
    match (failed, cut_off) {
        (_, 0) => format!("{failed} {} of {names} failed", attempts(failed)),
        (0, _) => format!("{bound}{cut_off} {} of {names} {were} cut off", attempts(cut_off)),
        _ => format!(
            "{failed} {} of {names} failed, and {bound}{cut_off} {were} cut off",
            attempts(failed)
        ),
    }
}

/// Returns the attempts that a planned stop or an operator has ended, which are no `failures`.
fn cut_off_attempts(job: &JobStatus) -> u32 {
    let ended = job.attempt.saturating_sub(u32::from(jobs::is_running(job)));
    let of_last_run = if job.due.is_some() { ended.saturating_sub(job.failures) } else { 0 };

    // Without a failure, the error is that of such an attempt.
    of_last_run.max(u32::from(job.failures == 0))
}

/// Whether the last failure of the member's work is that of a job with one of the [`errors`].
pub(crate) fn explains_last_failure(group: &Group, status: &Status) -> bool {
    let failure = status.work.as_ref().and_then(|work| work.last_failure.as_ref());
    let Some(name) = failure.and_then(|failure| failure.job.as_ref()) else { return false };
    jobs::of(group).iter().any(|job| job.name == *name && job.error.is_some())
}

/// `lost 12 runs of billing and export`, if any job has lost a run.
pub(crate) fn lost(jobs: &[JobStatus]) -> Option<String> {
    let losses = jobs.iter().flat_map(jobs::losses);
    let count = losses.map(|loss| loss.count).reduce(u64::saturating_add)?;
    let plus = if jobs.iter().any(|job| job.lost.len() >= LOSSES_MAX) { "at least " } else { "" };
    let runs = if count == 1 { "run" } else { "runs" };
    Some(format!("lost {plus}{count} {runs} of {}", printable(&listed(&losers(jobs)))))
}

/// Returns the names of the jobs that have lost a run.
fn losers(jobs: &[JobStatus]) -> Vec<&str> {
    jobs.iter().filter(|job| jobs::losses(job).next().is_some()).map(|job| &*job.name).collect()
}
