//! `hustings job retry --all`: repeats the lost runs that the job table holds, the oldest first.
//!
//! A job has one ordered run at a time, so each repeat is awaited. The table lists only the ends of
//! a range of due times. A repeat takes its due time out of the range, which then shows the next.

use std::io::{self, Write};
use std::time::SystemTime;

use hustings::status::{JobLossStatus, JobOrder, JobOrderStatus, JobStatus, Status};
use hustings_trace::internal::printable;
use serde_json::json;

use super::cluster::Cluster;
use super::{Failure, Retry, describe, list, operator, parse_due, random_id, warn};
use crate::terminal::output::stderr;
use crate::verdict::Verdict;

const UNCERTAIN: &str = "it may have done its work. Check that, and add --force";
const UNLISTED: &str = "the job table no longer lists it on its own. Check `hustings job list`, \
    and repeat the command";

/// One row of a job's losses, as the command found it. Later losses are not repeated, so that the
/// command ends even while the job keeps failing.
struct Loss {
    job: String,
    row: JobLossStatus,
    first: SystemTime,
    last: SystemTime,
    /// The due times for which an order was sent.
    sent: u64,
    /// The latest of them.
    sent_until: Option<SystemTime>,
    /// Why the other due times are left out.
    obstacle: Option<String>,
}

/// Prints what became of each due time, and counts that.
struct Report<'a> {
    out: &'a mut dyn Write,
    is_json: bool,
    succeeded: u64,
    failed: u64,
    unknown: u64,
    left_out: u64,
}

pub(super) async fn run(arguments: &Retry, out: &mut dyn Write) -> Result<Verdict, Failure> {
    let mut cluster = Cluster::connect(&arguments.to).await?;
    let name = arguments.name.as_deref();
    await_ordered_runs(&mut cluster, name).await?;

    let mut status = cluster.newest_status().await;
    let jobs = list::selected_jobs(&status, name)?;
    let rows = jobs.iter().flat_map(|job| job.lost.iter().map(|row| (*job, row)));
    let losses = rows.map(|(job, row)| Loss::new(job, row, arguments.force));
    let mut losses = losses.collect::<Result<Vec<_>, _>>().map_err(Failure::NotDone)?;

    for job in jobs.iter().filter(|job| job.paused.is_some() && job.next_due.is_some()) {
        let name = &job.name;
        warn(&format!(
            "job {name} is paused: the job table may lack its latest due times until it is resumed"
        ));
    }
    let count: u64 = losses.iter().filter(|it| it.obstacle.is_none()).map(|it| it.row.count).sum();
    if count > 1 {
        let _ = writeln!(stderr(), "repeating {count} lost runs, one after the other");
    }

    let is_json = arguments.json;
    let mut report = Report { out, is_json, succeeded: 0, failed: 0, unknown: 0, left_out: 0 };
    while let Some((due, at)) = oldest(&losses, &status) {
        let job = losses[at].job.clone();
        let result = repeat(&mut cluster, &job, due, arguments.force).await;
        if !matches!(result, Err(Failure::NotDone(_))) {
            losses[at].sent += 1;
            losses[at].sent_until = Some(due);
        }

        match result {
            Ok(record) => {
                report.add_result(&record)?;
                status.clone_from(cluster.last_status());
            }
            Err(Failure::NotDone(reason)) => give_up(&mut losses, &job, &reason),
            Err(failure) => {
                report.add_unknown(&job, due, &failure)?;
                give_up(&mut losses, &job, "the outcome of an earlier repeat is unknown");
            }
        }
    }

    for loss in losses.iter().filter(|loss| loss.sent < loss.row.count) {
        report.add_left_out(loss, &status)?;
    }
    Ok(report.finish()?)
}

/// Waits for the ordered runs that would make the leader refuse a repeat.
async fn await_ordered_runs(cluster: &mut Cluster<'_>, name: Option<&str>) -> Result<(), Failure> {
    let status = cluster.newest_status().await;
    for order in &status.job_orders {
        let is_its_run = |job: &JobStatus| {
            let due = job.ordered.as_ref().map(|run| &run.due);
            job.name == order.job
                && !job.lost.is_empty()
                && due.is_some()
                && due == order.due.as_ref()
        };
        let is_selected = name.is_none_or(|name| name == order.job);
        if is_selected && order.result.is_none() && status.jobs.iter().any(is_its_run) {
            warn(&format!("{}; waiting for the end of that earlier order", describe(order)));
            cluster.await_result(&order.id).await?;
        }
    }
    Ok(())
}

/// Returns the next due time to repeat, and the position of its loss.
fn oldest(losses: &[Loss], status: &Status) -> Option<(SystemTime, usize)> {
    let open = losses.iter().enumerate().filter(|(_, loss)| loss.obstacle.is_none());
    open.filter_map(|(at, loss)| Some((loss.next(losses, status)?, at))).min()
}

async fn repeat(
    cluster: &mut Cluster<'_>,
    job: &str,
    due: SystemTime,
    force: bool,
) -> Result<JobOrderStatus, Failure> {
    let order = JobOrder::retry(job).due(due).by(operator());
    let id = random_id();
    let record = cluster.commit(if force { order.force() } else { order }, &id).await?;

    super::warn_of_other_run(&cluster.newest_status().await, &record);
    cluster.await_result(&id).await
}

/// Leaves out the job's other due times: their orders would fail too, each perhaps after 30 s.
fn give_up(losses: &mut [Loss], job: &str, reason: &str) {
    for loss in losses.iter_mut().filter(|loss| loss.job == job) {
        loss.obstacle.get_or_insert_with(|| reason.to_owned());
    }
}

impl Loss {
    fn new(job: &JobStatus, row: &JobLossStatus, force: bool) -> Result<Loss, String> {
        Ok(Loss {
            job: job.name.clone(),
            row: row.clone(),
            first: parse_due(&row.first)?,
            last: parse_due(&row.due)?,
            sent: 0,
            sent_until: None,
            obstacle: (row.uncertain && !force).then(|| UNCERTAIN.to_owned()),
        })
    }

    /// Returns the oldest due time of this loss that has had no order, and that `status` names.
    fn next(&self, all: &[Loss], status: &Status) -> Option<SystemTime> {
        let rows = status.jobs.iter().filter(|job| job.name == self.job).flat_map(|job| &job.lost);
        let ranges =
            rows.filter_map(|row| parse_due(&row.first).ok().zip(parse_due(&row.due).ok()));

        // The table may have joined this loss with its neighbours.
        let overlapping = ranges.filter(|(first, last)| *first <= self.last && self.first <= *last);
        let ends =
            overlapping.flat_map(|(first, last)| [first.max(self.first), last.min(self.last)]);

        // An extra run that was lost can lie within a range, and is a loss of its own.
        let is_of_other = |due: SystemTime| {
            due != self.first && all.iter().any(|it| it.job == self.job && it.first == due)
        };
        ends.filter(|due| self.sent_until < Some(*due) && !is_of_other(*due)).min()
    }
}

impl Report<'_> {
    fn add_result(&mut self, record: &JobOrderStatus) -> io::Result<()> {
        match record.result.as_deref() {
            Some("succeeded") => self.succeeded += 1,
            _ => self.failed += 1,
        }
        self.print(&describe(record), &json!(record))
    }

    fn add_unknown(&mut self, job: &str, due: SystemTime, failure: &Failure) -> io::Result<()> {
        self.unknown += 1;
        let due = humantime::format_rfc3339_millis(due).to_string().replace(".000Z", "Z");
        let cause = match failure {
            Failure::Unconfirmed { id, cause } => format!(
                "a leader may have committed order {id}, so the outcome is unknown: check \
                 `hustings job list`. The last try: {cause}"
            ),
            other => other.to_string(),
        };

        let object = json!({ "job": job, "due": due, "result": null, "error": cause });
        self.print(&format!("job {job} (due {due}): {cause}"), &object)
    }

    fn add_left_out(&mut self, loss: &Loss, status: &Status) -> io::Result<()> {
        let Loss { job, row, .. } = loss;
        let count = row.count - loss.sent;
        self.left_out += count;

        // If the repeats ended within the range, the rest of it is left.
        let rest = loss.next(&[], status).filter(|_| loss.obstacle.is_some());
        let rows = status.jobs.iter().filter(|it| it.name == *job).flat_map(|it| &it.lost);
        let mut starts = rows.map(|row| &row.first);
        let first = starts.find(|it| parse_due(it).ok() == rest).unwrap_or(&row.first);

        let due = match (*first == row.due, count) {
            (true, _) => row.due.clone(),
            (false, count) => format!("{first} to {}, {count} of them", row.due),
        };
        let reason = loss.obstacle.as_deref().unwrap_or(UNLISTED);
        let object = json!({
            "job": job, "first": first, "due": row.due, "count": count,
            "result": "not_repeated", "error": reason,
        });
        self.print(&format!("job {job} (due {due}) was not repeated: {reason}"), &object)
    }

    fn print(&mut self, text: &str, object: &serde_json::Value) -> io::Result<()> {
        match self.is_json {
            true => writeln!(self.out, "{object}")?,
            false => writeln!(self.out, "{}", printable(text))?,
        }
        self.out.flush()
    }

    fn finish(self) -> io::Result<Verdict> {
        let Report { succeeded, failed, unknown, left_out, .. } = self;
        let counts = [
            (succeeded, "succeeded"),
            (failed, "did not succeed"),
            (unknown, "with an unknown outcome"),
            (left_out, "not repeated"),
        ];
        let counts = counts.iter().filter(|(count, _)| *count > 0);
        let counts = Vec::from_iter(counts.map(|(count, outcome)| format!("{count} {outcome}")));

        if !self.is_json {
            let counts = if counts.is_empty() { "none".to_owned() } else { counts.join(", ") };
            writeln!(self.out, "Lost runs in the job table: {counts}")?;
        }
        Ok(if failed + unknown + left_out == 0 { Verdict::Success } else { Verdict::Failed })
    }
}
