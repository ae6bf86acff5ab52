//! The words for the state of a group's jobs.

use hustings::status::{JobLossStatus, JobStatus, Status};
use hustings::trace::printable;

use crate::cluster::jobs::{active, last_loss};
use crate::cluster::survey::has_condition;

/// Returns the suffix for the group's summary line. It names the problems of jobs, which do not
/// affect the exit status.
pub(super) fn headline(leader: &Status) -> String {
    let mut words = String::new();
    if all_jobs_failed(leader) {
        words += "; all jobs failed their last attempt";
    }

    words += &name_or_count(leader, "gave up", |job| job.gave_up.is_some());
    words += &name_or_count(leader, "paused", |job| job.paused.is_some());

    if has_condition(leader, "job_clock") {
        words += "; a job ran for a future time";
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
    let has_failed = |job: &JobStatus| {
        job.failures > 0 && (job.next_due.is_some() || job.outcome.as_deref() != Some("running"))
    };
    leader.working == "yes" && active(leader).next().is_some() && active(leader).all(has_failed)
}

/// Describes the job's pause, its ordered run and its latest loss, if it has any of them.
pub(crate) fn note(job: &JobStatus) -> Option<String> {
    let mut parts = Vec::new();
    if let Some(pause) = &job.paused {
        parts.push(format!("paused by {} at {}", pause.by, pause.at));
    }
    if let Some(run) = &job.ordered {
        let outcome = run.outcome.as_deref().unwrap_or("waiting");
        parts.push(format!("ordered run due {} ({outcome})", run.due));
    }
    if let Some(JobLossStatus { first, due, count, reason, .. }) = last_loss(job) {
        parts.push(match count {
            1 => format!("last lost the run due {due} ({reason})"),
            _ => format!("last lost {count} runs, due {first} to {due} ({reason})"),
        });
    }
    (!parts.is_empty()).then(|| parts.join("; "))
}
