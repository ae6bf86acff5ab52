//! An operator's order about one job, before a leader has accepted it.

use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::observe::job_table::{Action, WallTime};

/// An operator's order about one [job](crate::guide::schedules), for
/// [`Elector::order_job`](crate::Elector::order_job) or [`Order::Job`](super::Order::Job).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[must_use]
pub struct JobOrder {
    pub(crate) action: Action,
    pub(crate) name: String,
    #[serde(rename = "due_unix_ms")]
    pub(crate) due: Option<WallTime>,
    #[serde(default)]
    pub(crate) force: bool,
    pub(crate) id: Option<String>,
    pub(crate) by: Option<String>,
}

impl JobOrder {
    /// Orders an extra run of a scheduled job, due at the time of the order. It leaves the schedule
    /// alone, overlaps no other run of the job, and also runs while the job is paused.
    pub fn run(job: impl Into<String>) -> JobOrder {
        JobOrder::new(Action::Run, job.into())
    }

    /// Orders a repeat of a [lost run](super::JobStatus::lost), by default the latest, with its due
    /// time and fresh attempts.
    pub fn retry(job: impl Into<String>) -> JobOrder {
        JobOrder::new(Action::Retry, job.into())
    }

    /// Orders a pause. A scheduled job finishes its attempt, and a continuous one is stopped. Due
    /// times within the pause are not made up.
    pub fn pause(job: impl Into<String>) -> JobOrder {
        JobOrder::new(Action::Pause, job.into())
    }

    /// Orders the end of a pause.
    pub fn resume(job: impl Into<String>) -> JobOrder {
        JobOrder::new(Action::Resume, job.into())
    }

    /// Orders the end of one run, by default the one in progress, with no retry. Name its
    /// [due time](JobOrder::due) if you may repeat the order, so that it cannot end a later run.
    pub fn cancel(job: impl Into<String>) -> JobOrder {
        JobOrder::new(Action::Cancel, job.into())
    }

    /// Selects the run to retry or cancel by its due time. Other orders are refused with this.
    pub fn due(mut self, due: SystemTime) -> JobOrder {
        self.due = Some(due.into());
        self
    }

    /// Retries even a run that may have done its work. Other orders are refused with this.
    pub fn force(mut self) -> JobOrder {
        self.force = true;
        self
    }

    /// Sets the order's id, 1 to 64 bytes of plain text; by default a random one. While an order is
    /// [listed](super::Status::job_orders), repeating it with its id only returns its record.
    pub fn id(mut self, id: impl Into<String>) -> JobOrder {
        self.id = Some(id.into());
        self
    }

    /// Names the operator for the order's record and trace, in 1 to 96 bytes of plain text.
    pub fn by(mut self, operator: impl Into<String>) -> JobOrder {
        self.by = Some(operator.into());
        self
    }

    fn new(action: Action, name: String) -> JobOrder {
        JobOrder { action, name, due: None, force: false, id: None, by: None }
    }
}
