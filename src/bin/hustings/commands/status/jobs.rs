//! The lines of `hustings status` about named jobs.

use std::io::{self, Write};
use std::time::Duration;

use hustings::status::{JobStatus, JobSuccessStatus};
use hustings::trace::explain::spoken;

use crate::cluster::jobs::of;
use crate::cluster::summary::jobs::note;
use crate::cluster::survey::Group;
use crate::terminal::table::table;

const HEADER: [&str; 10] = [
    "job",
    "schedule",
    "last due",
    "attempt",
    "outcome",
    "failures",
    "missed",
    "next due",
    "last success",
    "error",
];

/// Prints the table of jobs, and their notes.
pub(super) fn print(group: &Group, out: &mut dyn Write) -> io::Result<()> {
    let jobs = of(group);
    if jobs.is_empty() {
        return Ok(());
    }

    let mut rows = vec![HEADER.map(str::to_owned).to_vec()];
    rows.extend(jobs.iter().map(row));
    writeln!(out)?;
    table(&rows, out)?;

    let notes = jobs.iter().filter_map(|job| Some(vec![format!("job {}:", job.name), note(job)?]));
    let notes: Vec<_> = notes.collect();
    if !notes.is_empty() {
        writeln!(out)?;
    }
    table(&notes, out)
}

fn row(job: &JobStatus) -> Vec<String> {
    let or_dash = |text: Option<&str>| text.unwrap_or("-").to_owned();
    let is_continuous = job.next_due.is_none();
    vec![
        job.name.clone(),
        or_dash(if is_continuous { Some("continuous") } else { job.schedule.as_deref() }),
        or_dash(job.due.as_deref()),
        if job.attempt == 0 { or_dash(None) } else { job.attempt.to_string() },
        outcome(job),
        job.failures.to_string(),
        job.missed.to_string(),
        or_dash(if job.declared { job.next_due.as_deref() } else { Some("not declared") }),
        or_dash(job.last_success.as_ref().map(success).as_deref()),
        or_dash(job.error.as_deref()),
    ]
}

/// `interrupted (planned_stop), returned late, gave up`
fn outcome(job: &JobStatus) -> String {
    let mut text = job.outcome.as_deref().unwrap_or("-").to_owned();
    if let Some(reason) = job.reason.as_ref().filter(|reason| **reason != text) {
        text += &format!(" ({reason})");
    }
    if let Some(since) = &job.running_since {
        text += &format!(" since {since}");
    }
    if job.late {
        text += ", returned late";
    }

    if job.gave_up.is_some() && job.gave_up == job.due {
        text += ", gave up";
    } else if let (Some(at), None) = (&job.retry_at, &job.paused) {
        text += &format!(", retry at {at}");
    }
    text
}

fn success(success: &JobSuccessStatus) -> String {
    match success.ran_ms {
        Some(ms) => format!("{} in {}", success.due, spoken(Duration::from_millis(ms))),
        None => success.due.clone(),
    }
}
