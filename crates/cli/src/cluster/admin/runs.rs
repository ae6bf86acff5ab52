//! Finds the runs that a handover waits for in the leader's status, and how each has ended.

use std::fmt;

use hustings::status::{JobStatus, Status};

/// One attempt of a run that the schedule or an operator's order started.
pub(crate) struct Run {
    pub(crate) job: String,
    due: String,
    attempt: u32,
}

impl Run {
    pub(crate) fn in_progress(status: &Status) -> Vec<Run> {
        let all = status.jobs.iter().flat_map(last_attempts);
        all.filter(|(_, outcome)| *outcome == "running").map(|(run, _)| run).collect()
    }

    /// Describes how this attempt has ended according to a later status; `None` while it runs.
    /// `is_at_limit` says that the handover is so near its drain limit that runs are cut off.
    pub(super) fn describe_end(&self, status: &Status, is_at_limit: bool) -> Option<&'static str> {
        Some(match self.outcome(status) {
            Some("running") => return None,
            Some("succeeded") => "has succeeded",
            Some("failed") => "has failed",
            Some("timed_out") => "has timed out",
            Some("cancelled") => "was cancelled",
            Some("planned_stop") => "was cut off",
            Some(_) if is_at_limit => "was cut off",
            Some(_) => "has ended without a recorded success",
            None => "has ended",
        })
    }

    /// Returns the attempt's outcome or reason, unless the status no longer has its run.
    fn outcome<'a>(&self, status: &'a Status) -> Option<&'a str> {
        let job = status.jobs.iter().find(|job| job.name == self.job)?;
        let succeeded = job.last_success.as_ref().is_some_and(|success| success.due == self.due);
        let loss = job.lost.iter().find(|loss| loss.due == self.due);

        match last_attempts(job).find(|(run, _)| run.due == self.due) {
            Some((run, "running")) if run.attempt == self.attempt => Some("running"),
            // Only the last attempt's outcome is kept.
            Some((_, "running")) => Some("unknown"),
            _ if succeeded => Some("succeeded"),
            // While an ordered retry is open, `lost` still has the loss that it repeats.
            Some((_, outcome)) if loss.is_none() || job.ordered.is_some() => Some(outcome),
            _ => loss.map(|loss| loss.reason.as_str()),
        }
    }
}

/// The last attempts of a job's ordered and scheduled run, each with its reason or outcome. The
/// ordered run is first, because a retry has the due time of the run that it repeats.
fn last_attempts(job: &JobStatus) -> impl Iterator<Item = (Run, &str)> {
    let ordered = job.ordered.iter().map(|run| (Some(&run.due), run.attempt, run.outcome.as_ref()));
    let scheduled = (job.due.as_ref(), job.attempt, job.reason.as_ref().or(job.outcome.as_ref()));
    ordered.chain([scheduled]).filter_map(|(due, attempt, outcome)| {
        Some((Run { job: job.name.clone(), due: due?.clone(), attempt }, outcome?.as_str()))
    })
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "job {} (due {}, attempt {})", self.job, self.due, self.attempt)
    }
}
