//! The part of a member's status that describes jobs, and its conversion from the job table.

use serde::{Deserialize, Serialize};

use crate::observe::code::Code;
use crate::observe::codes::{JobAction, JobOutcome, JobReason, WaitCode};
use crate::observe::job_table::{Entry, Loss, OrderRecord, Outcome};
use crate::observe::status::job_wait::JobWait;
use crate::raft::types::Term;

/// The last run and the next due time of a named job. Times are in RFC 3339, in UTC.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JobStatus {
    /// Its name.
    pub name: String,
    /// Whether the last leader that ran jobs declared it. If not, it is listed for a week.
    pub declared: bool,
    /// Its schedule; `None` for a continuous job, or if the job table had no room for the text.
    pub schedule: Option<String>,
    /// The due time of its last run.
    pub due: Option<String>,
    /// The number of its last attempt, from 1; 0 if it has never started.
    pub attempt: u32,
    /// That attempt's outcome. It is `unknown` if its leader was lost.
    pub outcome: Option<Code<JobOutcome>>,
    /// The text of its last failure, until it succeeds or recovers.
    pub error: Option<String>,
    /// The unsuccessful attempts since it last succeeded or recovered.
    pub failures: u32,
    /// The due time of the last run that gave up, until it is repeated or a later run succeeds.
    pub gave_up: Option<String>,
    /// The number of due times that never started.
    pub missed: u64,
    /// The earliest due time that has not started; `None` for a continuous job.
    pub next_due: Option<String>,
    /// Why the last attempt ended. `None` while it runs, or if its leader recorded no reason.
    #[serde(default)]
    pub reason: Option<Code<JobReason>>,
    /// Whether that attempt returned without an error after it was cancelled.
    #[serde(default)]
    pub late: bool,
    /// The start of that attempt, while it runs.
    #[serde(default)]
    pub running_since: Option<String>,
    /// The end of the backoff, while the run waits for a retry.
    #[serde(default)]
    pub retry_at: Option<String>,
    /// Its last success; `None` if there was none, or if an older leader may have had a later one.
    #[serde(default)]
    pub last_success: Option<JobSuccessStatus>,
    /// The latest due times that did not succeed, oldest first.
    #[serde(default)]
    pub lost: Vec<JobLossStatus>,
    /// The operator's pause that is in force.
    #[serde(default)]
    pub paused: Option<JobPauseStatus>,
    /// The run that an operator has ordered, until it ends.
    #[serde(default)]
    pub ordered: Option<OrderedRunStatus>,
    /// Whether a handover, a move or an ordered run has held it back. Its due times are made up.
    #[serde(default)]
    pub held: bool,
    /// What it waits for. Only the leader knows that, and says nothing while the job runs.
    #[serde(default)]
    pub waits_for: Option<Code<WaitCode>>,
    /// The end of that wait, if it is known. For a handover, it is the latest.
    #[serde(default)]
    pub waits_until: Option<String>,
}

/// A job's attempts on the reporting member, since that member started.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OwnJobStatus {
    /// The milliseconds since an attempt last succeeded.
    pub succeeded_ago_ms: Option<u64>,
    /// The milliseconds since an attempt last failed or timed out.
    pub failed_ago_ms: Option<u64>,
    /// The text of that failure.
    pub error: Option<String>,
    /// The milliseconds since the running attempt last reported progress.
    pub progress_ago_ms: Option<u64>,
    /// Whether a timeout limits the attempt's time without progress. Absent in JSON if none does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub must_progress: bool,
}

/// A successful run of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JobSuccessStatus {
    /// Its due time.
    pub due: String,
    /// The time at which it ended.
    pub at: String,
    /// The duration of its last attempt, in milliseconds; `None` if the job table lacks it.
    pub ran_ms: Option<u64>,
}

/// A run that ended without success, or consecutive due times that never started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JobLossStatus {
    /// The first due time.
    pub first: String,
    /// The last due time.
    pub due: String,
    /// The number of due times.
    pub count: u64,
    /// For a run, the [reason](JobStatus::reason) of its last attempt. For due times that never
    /// started: `paused`, `overrun`, `retrying`, `downtime` or `delayed`. Otherwise `unknown`.
    pub reason: Code<JobReason>,
    /// Whether the last attempt may have done all its work, so that a repeat may do it twice.
    #[serde(default)]
    pub uncertain: bool,
    /// The text of the run's last failure.
    pub error: Option<String>,
}

/// An operator's pause of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JobPauseStatus {
    /// The time at which it began.
    pub at: String,
    /// The operator who ordered it.
    pub by: String,
}

/// A run that an operator has ordered, and that has not ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OrderedRunStatus {
    /// Its due time.
    pub due: String,
    /// The number of its last attempt, from 1; 0 if it has not started.
    pub attempt: u32,
    /// That attempt's [outcome](JobStatus::outcome).
    pub outcome: Option<Code<JobOutcome>>,
    /// The start of that attempt, while it runs.
    pub running_since: Option<String>,
    /// The text of its last failure.
    pub error: Option<String>,
    /// The end of its backoff.
    pub retry_at: Option<String>,
}

/// An operator's committed order about one job. Times are in RFC 3339, in UTC.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JobOrderStatus {
    /// Its id.
    pub id: String,
    /// The job's name.
    pub job: String,
    /// What it orders.
    pub action: Code<JobAction>,
    /// The operator who gave it.
    pub by: String,
    /// The time at which the leader accepted it.
    pub at: String,
    /// The due time of the run that it starts or cancels.
    pub due: Option<String>,
    /// The [reason](JobStatus::reason) why that run ended; `None` until then, or without a run.
    pub result: Option<Code<JobReason>>,
    /// The text of that run's last failure.
    pub error: Option<String>,
}

impl JobStatus {
    pub(crate) fn new(
        name: &str,
        entry: &Entry,
        leader_term: Option<Term>,
        wait: Option<JobWait>,
    ) -> JobStatus {
        let details = entry.attempt_details();
        JobStatus {
            name: name.to_owned(),
            declared: entry.undeclared.is_none(),
            schedule: entry.schedule.clone(),
            due: entry.due.map(|due| due.to_string()),
            attempt: entry.starts(),
            outcome: outcome(entry, leader_term),
            error: entry.error.clone(),
            failures: entry.failures,
            gave_up: entry.given_up().map(|due| due.to_string()),
            missed: entry.missed,
            next_due: entry.next.map(|due| due.to_string()),
            reason: entry.reason().map(Code::Known),
            late: details.is_some_and(|last| last.late),
            running_since: running_since(entry, leader_term),
            retry_at: retry_at(entry),
            held: entry.held.is_some() && entry.next <= entry.held,
            waits_for: wait.map(|wait| wait.code.into()),
            waits_until: wait.and_then(|wait| wait.until).map(|until| until.to_string()),
            last_success: entry.last_success().map(|success| JobSuccessStatus {
                due: success.due.to_string(),
                at: success.at.to_string(),
                ran_ms: success.ran_ms,
            }),
            lost: entry.lost.iter().map(JobLossStatus::new).collect(),
            paused: entry
                .pause()
                .map(|pause| JobPauseStatus { at: pause.at.to_string(), by: pause.by.clone() }),
            ordered: entry.ordered.as_ref().and_then(|run| OrderedRunStatus::new(run, leader_term)),
        }
    }
}

impl JobLossStatus {
    pub(crate) fn new(loss: &Loss) -> JobLossStatus {
        JobLossStatus {
            first: loss.first.to_string(),
            due: loss.due.to_string(),
            count: loss.count,
            reason: loss.reason.into(),
            uncertain: loss.uncertain,
            error: loss.error.clone(),
        }
    }
}

impl OrderedRunStatus {
    fn new(run: &Entry, leader_term: Option<Term>) -> Option<OrderedRunStatus> {
        Some(OrderedRunStatus {
            due: run.due?.to_string(),
            attempt: run.starts(),
            outcome: outcome(run, leader_term),
            running_since: running_since(run, leader_term),
            error: run.error.clone(),
            retry_at: retry_at(run),
        })
    }
}

impl JobOrderStatus {
    pub(crate) fn new(order: &OrderRecord) -> JobOrderStatus {
        JobOrderStatus {
            id: order.id.clone(),
            job: order.job.clone(),
            action: order.action.into(),
            by: order.by.clone(),
            at: order.at.to_string(),
            due: order.due.map(|due| due.to_string()),
            result: order.result.map(Code::Known),
            error: order.error.clone(),
        }
    }
}

fn outcome(run: &Entry, leader_term: Option<Term>) -> Option<Code<JobOutcome>> {
    let outcome = match run.outcome? {
        Outcome::Running if !run.runs_under(leader_term) => Outcome::Unknown,
        outcome => outcome,
    };
    Some(outcome.into())
}

fn running_since(run: &Entry, leader_term: Option<Term>) -> Option<String> {
    if run.runs_under(leader_term) { run.at.map(|at| at.to_string()) } else { None }
}

fn retry_at(run: &Entry) -> Option<String> {
    run.unfinished().and(run.attempt_details())?.retry_at.map(|at| at.to_string())
}
