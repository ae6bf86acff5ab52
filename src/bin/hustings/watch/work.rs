//! Derives the state of a group's work from its members' statuses.
//!
//! A status lists its member's conditions by code. `work_failing`: the work fails repeatedly.
//! `command_failing`: the standby command or socket client of `hustings run` keeps exiting.
//! `job_table`: no scheduled job runs, because their replicated state is unusable.

use hustings::message::CallError;
use hustings::status::{FailureStatus, JobStatus, Status};

use crate::status::jobs;
use crate::survey::Group;

/// A failure shows for two polls, since the next attempt can begin before the next poll.
const FAILURE_SHOWN_MS: u64 = 500;

/// The state of a group's work at one poll. A later variant is more important to show.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Work {
    Running,
    /// An attempt runs after repeated failures, and may be about to fail too.
    Retrying,
    /// The member that could be running the work does not answer.
    Unknown,
    Absent,
    Failing,
}

impl Work {
    pub(crate) fn of(group: &Group) -> Work {
        if last_failure(group).is_some_and(|failure| failure.ago_ms < FAILURE_SHOWN_MS) {
            return Work::Failing;
        }
        let Some((leader, _)) = group.leader() else {
            return if may_hide_a_leader(group) { Work::Unknown } else { Work::Absent };
        };
        let Some(leader) = group.statuses.get(leader) else { return Work::Unknown };

        let has_failed = leader.work.as_ref().is_some_and(|work| work.state == "failed");
        match leader.working.as_str() {
            "yes" => Work::while_running(group, leader),
            "stalled" => Work::Failing,
            _ if has_failed || reports(leader, "command_failing") => Work::Failing,
            _ => Work::Absent,
        }
    }

    /// Returns the worst state among the work and its scheduled jobs, because a leader reports that
    /// it works even while its jobs fail or cannot start. A job that is no longer `declared` by the
    /// application stays listed for a week, and is ignored, as is a paused one.
    fn while_running(group: &Group, leader: &Status) -> Work {
        if reports(leader, "job_table") {
            return Work::Absent;
        }
        let overall = if keeps_failing(group) { Work::Retrying } else { Work::Running };
        jobs::active(leader).map(Work::of_job).fold(overall, Work::max)
    }

    fn of_job(job: &JobStatus) -> Work {
        // A planned stop leaves an error but no failure, and a cancelled run is over.
        let own_loss = job.lost.iter().find(|loss| Some(&loss.due) == job.due.as_ref());
        let is_cancelled = own_loss.is_some_and(|loss| loss.reason == "cancelled");
        let has_failed = job.error.is_some() && job.failures > 0 && !is_cancelled;
        match job.outcome.as_deref() {
            _ if !has_failed && job.gave_up.is_none() => Work::Running,
            Some("running") => Work::Retrying,
            _ => Work::Failing,
        }
    }
}

pub(super) fn keeps_failing(group: &Group) -> bool {
    repeated_failures(group).next().is_some()
}

/// Returns the last failure of each member that reports a run of failures.
pub(crate) fn repeated_failures(group: &Group) -> impl Iterator<Item = &FailureStatus> {
    group.statuses.values().filter(|status| reports(status, "work_failing")).filter_map(failure)
}

pub(super) fn last_failure(group: &Group) -> Option<&FailureStatus> {
    group.statuses.values().filter_map(failure).min_by_key(|failure| failure.ago_ms)
}

fn failure(status: &Status) -> Option<&FailureStatus> {
    status.work.as_ref()?.last_failure.as_ref()
}

fn reports(status: &Status, kind: &str) -> bool {
    status.conditions.iter().any(|condition| condition.kind == kind)
}

/// Whether the silent members could form a quorum. One that refuses connections is down, except in
/// a `partial` view, such as through a forwarded port, where a failed call proves nothing.
fn may_hide_a_leader(group: &Group) -> bool {
    let refusing = group.unreachable.values().filter(|(_, error)| *error == CallError::Refused);
    let down = if group.partial.is_some() { 0 } else { refusing.count() };
    group.absent().len().saturating_sub(down) > group.members().len() / 2
}
