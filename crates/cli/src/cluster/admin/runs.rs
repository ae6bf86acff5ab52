//! Finds the runs that a handover waits for in the leader's status, and how each has ended.

use std::fmt;

use hustings::status::{AwaitedJobStatus, Code, JobOutcome, JobReason, JobStatus, Status};

use crate::cluster::survey::format_age;

/// One attempt of a run that the schedule or an operator's order started.
pub(crate) struct Run {
    pub(crate) job: String,
    due: String,
    attempt: u32,
}

/// What a status says about one attempt.
#[derive(Clone, Copy, PartialEq)]
enum State {
    Running,
    Ended(JobReason),
}

impl Run {
    pub(crate) fn in_progress(status: &Status) -> Vec<Run> {
        let all = status.jobs.iter().flat_map(last_attempts);
        all.filter(|(_, state)| *state == State::Running).map(|(run, _)| run).collect()
    }

    /// Describes how this attempt has ended according to a later status; `None` while it runs.
    /// `is_at_limit` says that the handover is so near its drain limit that runs are cut off.
    pub(super) fn describe_end(&self, status: &Status, is_at_limit: bool) -> Option<&'static str> {
        let reason = match self.state(status) {
            Some(State::Running) => return None,
            Some(State::Ended(reason)) => reason,
            None => return Some("has ended"),
        };

        Some(match reason {
            JobReason::Succeeded => "has succeeded",
            JobReason::Failed => "has failed",
            JobReason::TimedOut => "has timed out",
            JobReason::Cancelled => "was cancelled",
            JobReason::PlannedStop => "was cut off",
            _ if is_at_limit => "was cut off",
            _ => "has ended without a recorded success",
        })
    }

    /// Returns the state of the attempt, unless the status no longer has its run.
    fn state(&self, status: &Status) -> Option<State> {
        let job = status.jobs.iter().find(|job| job.name == self.job)?;
        let succeeded = job.last_success.as_ref().is_some_and(|success| success.due == self.due);
        let loss = job.lost.iter().find(|loss| loss.due == self.due);

        match last_attempts(job).find(|(run, _)| run.due == self.due) {
            Some((run, State::Running)) if run.attempt == self.attempt => Some(State::Running),
            // Only the last attempt's outcome is kept.
            Some((_, State::Running)) => Some(State::Ended(JobReason::Unknown)),
            _ if succeeded => Some(State::Ended(JobReason::Succeeded)),
            // While an ordered retry is open, `lost` still has the loss that it repeats.
            Some((_, state)) if loss.is_none() || job.ordered.is_some() => Some(state),
            _ => loss.map(|loss| State::of_reason(&loss.reason)),
        }
    }
}

impl State {
    fn of_reason(reason: &Code<JobReason>) -> State {
        State::Ended(reason.known().unwrap_or(JobReason::Unknown))
    }

    fn of_outcome(outcome: &Code<JobOutcome>) -> State {
        match outcome.known() {
            Some(JobOutcome::Running) => State::Running,
            Some(JobOutcome::Succeeded) => State::Ended(JobReason::Succeeded),
            Some(JobOutcome::Failed) => State::Ended(JobReason::Failed),
            Some(JobOutcome::TimedOut) => State::Ended(JobReason::TimedOut),
            _ => State::Ended(JobReason::Unknown),
        }
    }
}

/// The last attempts of a job's ordered and scheduled run. The ordered run is first, because a
/// retry has the due time of the run that it repeats.
fn last_attempts(job: &JobStatus) -> impl Iterator<Item = (Run, State)> {
    let run = |due: &str, attempt| Run { job: job.name.clone(), due: due.to_owned(), attempt };

    let ordered = job.ordered.as_ref().and_then(|ordered| {
        Some((run(&ordered.due, ordered.attempt), State::of_outcome(ordered.outcome.as_ref()?)))
    });
    let state = match &job.reason {
        Some(reason) => Some(State::of_reason(reason)),
        None => job.outcome.as_ref().map(State::of_outcome),
    };
    let scheduled = job.due.as_ref().map(|due| run(due, job.attempt)).zip(state);

    ordered.into_iter().chain(scheduled)
}

/// Names a job that a move waits for, with the time that a consumer has left.
pub(crate) fn awaited_job(job: &AwaitedJobStatus) -> String {
    match job.stop_within_ms {
        Some(ms) => format!("job {} (asked to stop, {} left)", job.name, format_age(ms)),
        None => format!("job {}", job.name),
    }
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "job {} (due {}, attempt {})", self.job, self.due, self.attempt)
    }
}
