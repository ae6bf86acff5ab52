//! The part of `hustings stats` about each job's runs.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use hustings_trace::Name;
use hustings_trace::internal::MomentInternals;
use hustings_trace::internal::explain::{History, Moment, spoken};
use hustings_trace::internal::jobs::{Caveat, JobHistory, caveats, jobs};
use serde_json::Value;

use crate::terminal::table::table;

const HEADER: [&str; 11] = [
    "job",
    "due",
    "succeeded",
    "lost",
    "missed",
    "made up",
    "attempts",
    "median",
    "p99",
    "max",
    "last success",
];

#[derive(Default)]
pub(super) struct JobStats {
    jobs: BTreeMap<Name, JobHistory>,
    caveats: BTreeSet<Caveat>,
}

impl JobStats {
    pub(super) fn of(history: &History) -> JobStats {
        JobStats { jobs: jobs(history), caveats: caveats(history) }
    }

    pub(super) fn add_to(&self, json: &mut Value) {
        json["jobs"] = self.jobs.iter().map(|(name, job)| job.to_json(name)).collect();
        json["jobs_caveats"] = self.caveats.iter().map(|caveat| caveat.code()).collect();
    }

    /// Names the worst job, as a caveat: time counts as "working" even while every job fails.
    pub(super) fn warning(&self) -> Option<String> {
        let behind =
            self.jobs.iter().filter(|(_, job)| job.undone() > 0 || !job.conditions.is_empty());
        let count = behind.clone().count();
        let (name, worst) = behind.max_by_key(|(_, job)| {
            (has_never_succeeded(job), job.conditions.len(), job.undone())
        })?;

        let state = match worst.undone() {
            0 => format!("has the condition {}", worst.conditions.first()?),
            _ if has_never_succeeded(worst) => "never succeeded".to_owned(),
            undone => format!("has no success for {undone} of {} due times", worst.due()),
        };
        let others =
            if count > 1 { format!("; {count} jobs need attention") } else { String::new() };
        Some(format!("but job {name} {state}{others}"))
    }

    /// Prints the table of jobs, for a report that ends at `until`.
    pub(super) fn print(&self, until: Moment, out: &mut dyn Write) -> io::Result<()> {
        if self.jobs.is_empty() {
            return Ok(());
        }

        let mut rows = vec![HEADER.map(str::to_owned).to_vec()];
        rows.extend(self.jobs.iter().map(|(name, job)| row(name, job, until)));
        writeln!(out)?;
        table(&rows, out)?;

        for (name, job) in &self.jobs {
            let details = details(job);
            if !details.is_empty() {
                writeln!(out, "  job {name}: {}", details.join(", "))?;
            }
        }
        for caveat in &self.caveats {
            writeln!(out, "  these figures may be too low: {}", caveat.words())?;
        }
        Ok(())
    }
}

fn has_never_succeeded(job: &JobHistory) -> bool {
    job.undone() > 0 && job.succeeded == 0 && job.made_up == 0
}

fn row(name: &Name, job: &JobHistory, until: Moment) -> Vec<String> {
    let or_dash = |cell: Option<String>| cell.unwrap_or_else(|| "-".to_owned());
    let [lost, missed] = [&job.lost, &job.missed]
        .map(|counts| counts.values().copied().fold(0, u64::saturating_add));
    let has_runs = !job.is_continuous || job.due() > 0;
    let runs = [job.due(), job.succeeded, lost, missed, job.made_up];

    let mut row = vec![name.to_string()];
    row.extend(runs.map(|count| or_dash(has_runs.then(|| count.to_string()))));
    row.push(job.attempts.to_string());
    row.extend([50, 99, 100].map(|percent| or_dash(job.durations.percentile(percent).map(spoken))));
    row.push(or_dash(job.last_success.map(|at| at.dated(until))));
    row
}

/// `2 lost (failed)`, `7 missed (overrun)`, `condition job_missed`
fn details(job: &JobHistory) -> Vec<String> {
    let mut details = Vec::new();
    for (state, counts) in [("lost", &job.lost), ("missed", &job.missed)] {
        details.extend(counts.iter().map(|(reason, count)| format!("{count} {state} ({reason})")));
    }
    for (state, count) in [("paused", job.paused), ("unfinished", job.unfinished)] {
        details.extend((count > 0).then(|| format!("{count} {state}")));
    }
    details.extend(job.conditions.iter().map(|code| format!("condition {code}")));
    details
}
