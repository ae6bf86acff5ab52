//! Finds failures in the status of the member on trial, and the successes that are still awaited.
//! A job without `next_due` is continuous. `own` returns what this member itself has seen of a job.

use std::collections::BTreeSet;
use std::time::Duration;

use hustings::internal::conditions::{Area, ConditionKind};
use hustings::status::{ConditionStatus, JobStatus, OwnJobStatus, Status};
use tokio::time::Instant;

use crate::cluster::jobs::{self, active};

/// The longest run, period or gap between reports of progress that a trial waits out.
const BRIEF_MS: u64 = 10_000;
/// The time within which a member reports that work with frequent progress has gone silent.
const SILENCE_MS: u64 = 25_000;

/// The last report of progress by plain work (work without jobs), or by a continuous job.
struct Progress {
    name: String,
    ago_ms: Option<u64>,
    is_required: bool, // The work has a timeout, so it must report progress.
}

/// Describes a failure of a job, the work or the command on this member.
pub(super) fn failure_since(status: &Status, since: Instant) -> Option<String> {
    let work = status.work.as_ref()?;
    if let Some((name, job)) = work.jobs.iter().find(|(_, job)| is_since(job.failed_ago_ms, since))
    {
        return Some(format!("job {name} failed: {}", job.error.as_deref().unwrap_or_default()));
    }

    match &work.last_failure {
        Some(failure) if is_since(Some(failure.ago_ms), since) => {
            Some(format!("its work failed: {}", failure.message))
        }
        _ => exit_since(status, since),
    }
}

pub(super) fn exit_since(status: &Status, since: Instant) -> Option<String> {
    let exit = status.work.as_ref()?.command.as_ref()?.last_exit.as_ref()?;
    is_since(Some(exit.ago_ms), since).then(|| format!("its command exited: {}", exit.message))
}

/// The conditions that block a rollout by the member's rating, and can be this release's fault.
pub(super) fn blocking(status: &Status) -> impl Iterator<Item = &ConditionStatus> {
    // Without an earlier success, nothing tells a long run from one that hangs.
    let is_long_run = |name: &String| {
        active(status).any(|job| {
            job.name == *name && is_running(job) && usual_ms(job).is_none_or(|ms| ms > BRIEF_MS)
        })
    };

    status.conditions.iter().filter(move |condition| match condition.kind.known() {
        // These also count failures before the trial. `failure_since` finds each new one.
        Some(ConditionKind::WorkFailing | ConditionKind::JobFailing) => false,
        Some(ConditionKind::JobOverdue)
            if !condition.jobs.is_empty() && condition.jobs.iter().all(is_long_run) =>
        {
            false
        }
        _ => condition.rating().1, // This is whether it blocks a rollout.
    })
}

/// Describes the condition `work_absent`, unless the group waits for the rest of the rollout.
pub(super) fn absence(status: &Status) -> Option<String> {
    let condition = blocking(status).find(|it| it.kind == ConditionKind::WorkAbsent)?;
    (!is_new_group(status)).then(|| describe(condition))
}

/// Whether the release adds this group, which starts only when all members run it.
pub(super) fn is_new_group(status: &Status) -> bool {
    status.ready && status.term == 0
}

/// Whether a condition concerns the application. A drain is no remedy for any other.
pub(super) fn is_of_application(condition: &ConditionStatus) -> bool {
    area_of(condition) != Area::Cluster
}

pub(super) fn area_of(condition: &ConditionStatus) -> Area {
    condition.kind.known().map_or(Area::Cluster, Area::of)
}

/// Whether the condition says that runs are overdue behind the retry of a failed one.
pub(super) fn awaits_retry(status: &Status, condition: &ConditionStatus) -> bool {
    let has_failed =
        |name: &String| active(status).any(|job| job.name == *name && job.failures > 0);
    condition.kind == ConditionKind::JobOverdue && condition.jobs.iter().any(has_failed)
}

pub(super) fn describe(condition: &ConditionStatus) -> String {
    format!("{} [{}]", condition.message, condition.kind)
}

/// Names a job that is expected to run or to end soon, and has not. Only waiting tells whether it
/// hangs. The trial began at `began`, and its `--watch` ended at `watch_end`.
pub(super) fn awaited_job(status: &Status, began: Instant, watch_end: Instant) -> Option<String> {
    active(status).find_map(|job| {
        let succeeded = own(status, &job.name)?.succeeded_ago_ms;
        if job.next_due.is_none() && job.failures > 0 {
            return Some(format!("job {} failed before, and has not run steadily yet", job.name));
        } else if job.next_due.is_none() {
            return (!is_running(job)).then(|| format!("job {} has not started", job.name));
        }

        let is_frequent = period_ms(job).is_some_and(|period| period <= BRIEF_MS);
        let is_brief = usual_ms(job).map_or(is_frequent, |usual| usual <= BRIEF_MS);
        let is_awaited = if is_running(job) {
            !is_since(succeeded, watch_end)
        } else {
            is_frequent && !is_since(succeeded, began)
        };
        (is_brief && is_awaited).then(|| format!("job {} has not finished a run", job.name))
    })
}

/// Names continuous work with a timeout that used to report progress, here or on the former leader
/// (`expected`), but has not since `watch_end`.
pub(super) fn awaited_progress(
    status: &Status,
    expected: &BTreeSet<String>,
    watch_end: Instant,
) -> Option<String> {
    required_progress(status).find_map(|Progress { name, ago_ms, .. }| {
        let is_expected = expected.contains(&name) || ago_ms.is_some_and(|ago| ago < SILENCE_MS);
        (is_expected && !is_since(ago_ms, watch_end))
            .then(|| format!("{name} reported progress before, and reports none now"))
    })
}

/// Describes work with a timeout that reported progress on the former leader (`expected`), and
/// never in this trial. That timeout may be longer than any trial.
pub(super) fn missing_progress(
    status: &Status,
    expected: &BTreeSet<String>,
    began: Instant,
) -> Option<String> {
    let Progress { name, .. } = required_progress(status)
        .find(|it| expected.contains(&it.name) && !is_since(it.ago_ms, began))?;
    Some(format!(
        "{name} reported progress on the former leader, and none here. If it only starts slowly or \
         is idle, pass a longer --watch"
    ))
}

/// Names the continuous work that has just reported progress.
pub(super) fn progressing(status: &Status) -> BTreeSet<String> {
    let all = progress(status).into_iter();
    all.filter(|it| it.ago_ms.is_some_and(|ago| ago < BRIEF_MS)).map(|it| it.name).collect()
}

/// Without a timeout, missing progress is no evidence: the work may have nothing to do.
fn required_progress(status: &Status) -> impl Iterator<Item = Progress> {
    progress(status).into_iter().filter(|it| it.is_required)
}

fn progress(status: &Status) -> Vec<Progress> {
    match &status.work {
        Some(work) if work.jobs.is_empty() => vec![Progress {
            name: "the work".to_owned(),
            ago_ms: work.progress_ago_ms,
            is_required: work.must_progress,
        }],
        _ => active(status)
            .filter(|job| job.next_due.is_none())
            .filter_map(|job| {
                let own = own(status, &job.name)?;
                let name = format!("job {}", job.name);
                Some(Progress { name, ago_ms: own.progress_ago_ms, is_required: own.must_progress })
            })
            .collect(),
    }
}

/// Says what a trial that began at `began` has seen of a job.
pub(super) fn job_result(status: &Status, job: &JobStatus, began: Instant) -> &'static str {
    match own(status, &job.name) {
        None => "not declared by this release, so no longer run",
        Some(own) if is_since(own.succeeded_ago_ms, began) => "succeeded",
        _ if job.paused.is_some() => "not seen to finish (paused)",
        Some(own) if job.next_due.is_none() && is_running(job) => {
            running_result(own.progress_ago_ms, began)
        }
        _ if is_running(job) => "not seen to finish (still running)",
        _ => "not seen to finish (--run JOB tries one now)",
    }
}

/// Says what a trial that began at `began` has seen of continuous work that still runs.
pub(super) fn running_result(progress_ago_ms: Option<u64>, began: Instant) -> &'static str {
    if is_since(progress_ago_ms, began) {
        "kept running"
    } else {
        "kept running, but reported no progress"
    }
}

pub(super) fn own<'a>(status: &'a Status, job: &str) -> Option<&'a OwnJobStatus> {
    status.work.as_ref()?.jobs.get(job)
}

/// Whether an event of that age happened after `since`. Ages need no agreement between clocks.
pub(super) fn is_since(ago_ms: Option<u64>, since: Instant) -> bool {
    ago_ms.is_some_and(|ago| Duration::from_millis(ago) < since.elapsed())
}

pub(super) fn is_running(job: &JobStatus) -> bool {
    jobs::is_running(job) || job.ordered.as_ref().is_some_and(|run| run.running_since.is_some())
}

fn usual_ms(job: &JobStatus) -> Option<u64> {
    job.last_success.as_ref()?.ran_ms
}

fn period_ms(job: &JobStatus) -> Option<u64> {
    let due = humantime::parse_rfc3339(job.due.as_ref()?).ok()?;
    let next = humantime::parse_rfc3339(job.next_due.as_ref()?).ok()?;
    next.duration_since(due).ok()?.as_millis().try_into().ok()
}
