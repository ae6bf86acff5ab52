//! Picks jobs and their losses from the members' statuses.

use hustings::status::{JobLossStatus, JobOutcome, JobReason, JobStatus, Status};

use super::survey::Group;

/// Returns the leader's jobs, or those of another member if the leader has none.
pub(crate) fn of(group: &Group) -> &[JobStatus] {
    let mut statuses = group.reporter().into_iter().chain(group.statuses.values());
    statuses.find(|status| !status.jobs.is_empty()).map_or(&[], |status| &status.jobs)
}

/// The jobs that are declared, and not paused.
pub(crate) fn active(status: &Status) -> impl Iterator<Item = &JobStatus> {
    status.jobs.iter().filter(|job| job.declared && job.paused.is_none())
}

/// Whether the job's last attempt is in progress. An ordered run does not count.
pub(crate) fn is_running(job: &JobStatus) -> bool {
    job.outcome == Some(JobOutcome::Running.into())
}

/// Leaves out the due times of a pause while it lasts: they keep growing, and the leader records
/// them only at its end.
pub(crate) fn losses(job: &JobStatus) -> impl Iterator<Item = &JobLossStatus> {
    let is_growing = |loss: &JobLossStatus| {
        loss.reason == JobReason::Paused
            && job.paused.as_ref().is_some_and(|pause| loss.due >= pause.at)
    };
    job.lost.iter().filter(move |loss| !is_growing(loss))
}
