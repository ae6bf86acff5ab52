//! The lines of `hustings status` about named jobs.
//!
//! A *run* is one due time of a scheduled job, and may take several *attempts*. It *gives up* if it
//! fails and is not retried: `gave_up` then holds its due time, until a later run succeeds. A
//! *continuous* job has no schedule, and so no `next_due`. A job is *declared* if the last leader
//! that ran jobs had it.

use std::io::{self, Write};

use hustings::status::{JobStatus, Status};
use hustings::trace::printable;

use crate::survey::Group;
use crate::table::table;

const HEADER: [&str; 9] = [
    "job", "schedule", "last due", "attempt", "outcome", "failures", "missed", "next due", "error",
];

/// Returns the suffix for the group's summary line. It names the problems of jobs, which do not
/// affect the exit status.
pub(super) fn headline(leader: &Status) -> String {
    let mut words = String::new();
    if all_jobs_failed(leader) {
        words += "; all jobs failed their last attempt";
    }

    let gave_up: Vec<_> =
        leader.jobs.iter().filter(|job| job.declared && job.gave_up.is_some()).collect();
    match gave_up[..] {
        [] => {}
        [job] => words += &format!("; job {} gave up", printable(&job.name)),
        _ => words += &format!("; {} jobs gave up", gave_up.len()),
    }

    if super::has_condition(leader, "job_clock") {
        words += "; a job ran for a future time";
    }
    words
}

/// Whether the work runs, but only to retry its jobs, as in an outage of their database. A
/// continuous job that runs again may have recovered.
fn all_jobs_failed(leader: &Status) -> bool {
    let has_failed = |job: &JobStatus| {
        job.failures > 0 && (job.next_due.is_some() || job.outcome.as_deref() != Some("running"))
    };
    let mut declared = leader.jobs.iter().filter(|job| job.declared).peekable();
    leader.working == "yes" && declared.peek().is_some() && declared.all(has_failed)
}

/// Whether the group's work consists of scheduled jobs, none of which failed in two runs in a row.
/// The condition `work_failing` is then no fault, so that it does not block the rollout of a fix.
pub(super) fn only_single_runs_failed(status: &Status) -> bool {
    let mut declared = status.jobs.iter().filter(|job| job.declared).peekable();

    // `failures` counts since the last success, and `attempt` within the last run. More failures
    // than attempts therefore reach back into an earlier run.
    declared.peek().is_some()
        && declared.all(|job| job.next_due.is_some() && job.failures <= job.attempt)
}

/// Prints the leader's table, or that of another member if the leader has none.
pub(super) fn print(group: &Group, out: &mut dyn Write) -> io::Result<()> {
    let mut statuses = group.reporter().into_iter().chain(group.statuses.values());
    let Some(status) = statuses.find(|status| !status.jobs.is_empty()) else { return Ok(()) };

    let mut rows = vec![HEADER.map(str::to_owned).to_vec()];
    rows.extend(status.jobs.iter().map(row));
    writeln!(out)?;
    table(&rows, out)
}

fn row(job: &JobStatus) -> Vec<String> {
    let or_dash = |text: Option<&str>| text.unwrap_or("-").to_owned();
    let is_continuous = job.next_due.is_none();
    let gave_up = if job.gave_up.is_some() && job.gave_up == job.due { ", gave up" } else { "" };
    vec![
        job.name.clone(),
        or_dash(if is_continuous { Some("continuous") } else { job.schedule.as_deref() }),
        or_dash(job.due.as_deref()),
        if job.attempt == 0 { or_dash(None) } else { job.attempt.to_string() },
        or_dash(job.outcome.as_deref()) + gave_up,
        job.failures.to_string(),
        job.missed.to_string(),
        or_dash(if job.declared { job.next_due.as_deref() } else { Some("not declared") }),
        or_dash(job.error.as_deref()),
    ]
}
