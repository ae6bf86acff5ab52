//! Picks jobs and their losses from the members' statuses.

use hustings::status::{JobLossStatus, JobStatus, Status};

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

/// Leaves out the due times of a pause while it lasts, because they keep growing.
pub(crate) fn last_loss(job: &JobStatus) -> Option<&JobLossStatus> {
    job.lost.iter().rfind(|loss| job.paused.is_none() || loss.reason != "paused")
}
