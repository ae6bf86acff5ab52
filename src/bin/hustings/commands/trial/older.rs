//! Fallbacks of `hustings trial` for members of release 0.1.2 and earlier: derives the status
//! fields that they lack, and times a transfer to fall between their runs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use hustings::status::{JobStatus, Order, Status};
use tokio::time::{Instant, sleep};

use super::POLL_INTERVAL;
use super::evidence::is_running;
use crate::cluster::admin::handover::leads;
use crate::cluster::admin::{AdminClient, CommandError};

/// The longest wait for a moment to transfer. If a job ends two runs in this time, they are short
/// enough for the default drain limit.
const WAIT_MAX: Duration = Duration::from_secs(8);
/// A run that is due this soon may start before the transfer arrives.
const DUE_SOON: Duration = Duration::from_millis(500);

pub(super) fn is_older(status: &Status) -> bool {
    status.work.as_ref().is_none_or(|work| work.application.is_none())
}

/// Derives `WorkStatus::application`, which is not possible for a drained member.
pub(super) fn application(status: &Status) -> &'static str {
    match &status.work {
        _ if status.conditions.iter().any(|it| it.kind == "command_failing") => "failing",
        Some(work) if work.command.as_ref().is_some_and(|command| !command.running) => "exited",
        Some(work) if work.state != "idle" => "ready",
        _ => "absent",
    }
}

/// Fills in `WorkStatus::jobs` from the changes of the job table since a status of age `age_ms`.
pub(super) fn fill_own_jobs(status: &mut Status, before: &Status, age_ms: u64) {
    let has_led = leads(before) && before.term == status.term;
    let (Some(work), Some(known)) = (&mut status.work, &before.work) else { return };

    for job in status.jobs.iter().filter(|job| job.declared) {
        let mut own = known.jobs.get(&job.name).cloned().unwrap_or_default();
        own.succeeded_ago_ms = own.succeeded_ago_ms.map(|ago| ago + age_ms);

        if has_led && let Some(earlier) = before.jobs.iter().find(|it| it.name == job.name) {
            let is_new_run = job.due != earlier.due;
            let has_succeeded = job.outcome.as_deref() == Some("succeeded");
            let has_ended = if is_running(earlier) {
                is_new_run || has_succeeded
            } else {
                is_new_run && has_succeeded
            };

            if job.failures > earlier.failures && job.error.is_some() {
                own.failed_ago_ms = Some(0);
                own.error.clone_from(&job.error);
            } else if has_ended && job.failures == 0 {
                own.succeeded_ago_ms = Some(0);
            }
        }
        work.jobs.insert(job.name.clone(), own);
    }
}

/// Transfers from the leader at `client.address` once each scheduled job is at rest or has shown
/// that its runs are short. The handover waits for those. Returns what happened.
pub(super) async fn transfer(
    client: &AdminClient<'_>,
    to: &Status,
) -> Result<String, CommandError> {
    let group = Some(&to.group);
    let began = Instant::now();
    let mut due_times: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    loop {
        let leader = client.fetch_status(group).await?;
        let mut is_busy = false;
        for job in crate::cluster::jobs::active(&leader).filter(|job| job.next_due.is_some()) {
            let seen = due_times.entry(job.name.clone()).or_default();
            seen.extend(job.due.clone());
            // A third due time shows that two runs have ended.
            is_busy |= seen.len() < 3 && (is_running(job) || is_due_soon(job));
        }

        if !is_busy || leader.working == "no" {
            break;
        }
        if began.elapsed() >= WAIT_MAX {
            return Ok(format!("{} has a run in progress", leader.node));
        }
        sleep(POLL_INTERVAL).await;
    }

    // A refusal is not an error here: an older leader does not say whether it is temporary.
    let order = Order::Transfer { to: Some(to.node.clone()) };
    Ok(client.send(client.address, &order, group).await.unwrap_or_else(|error| error.to_string()))
}

fn is_due_soon(job: &JobStatus) -> bool {
    let due = job.next_due.as_deref().and_then(|due| humantime::parse_rfc3339(due).ok());
    due.is_some_and(|due| due < SystemTime::now() + DUE_SOON)
}
