//! Summarizes the routine commits of a job table, and serializes the attempts of jobs.
//!
//! The job table is the replicated state of all jobs. Each attempt to run a job commits it, and the
//! journal has one summary in place of the events of such a *routine* commit.

use std::sync::Arc;

use serde::Serialize;

use crate::event::{Event, EventKind};
use crate::job_table::WallTime;
use crate::message::Identity;
use crate::observer::JobAttempt;
use crate::types::{Term, Time};

/// The content of one line: consecutive routine events, an attempt, or both. They share a line
/// because most of a line's bytes identify the member.
#[derive(Debug, Serialize)]
pub(super) struct Summary {
    #[serde(skip)]
    pub(super) who: Arc<Identity>,
    #[serde(skip)]
    pub(super) at: Time,
    /// The term. It has its own name so that earlier releases skip the line, as they do any that
    /// has neither `term` nor `in_term`.
    jobs_term: Term,
    /// The sequence numbers of the first and the last omitted event.
    #[serde(skip_serializing_if = "Option::is_none")]
    omitted: Option<(u64, u64)>,
    /// The index of the newest record that they committed.
    #[serde(skip_serializing_if = "Option::is_none")]
    committed: Option<u64>,
    #[serde(flatten)]
    pub(super) attempt: Option<AttemptFields>,
}

#[derive(Debug, Serialize)]
pub(super) struct AttemptFields {
    job: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    due: Option<String>,
    attempt: u32,
    outcome: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    ran_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    gave_up: bool,
    /// The number of due times that were missed just before this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    missed: Option<u64>,
    /// Omitted if it equals the outcome.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'static str>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    late: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    order: Option<String>,
}

impl Summary {
    pub(super) fn new(who: &Arc<Identity>, at: Time, jobs_term: Term) -> Summary {
        Summary { who: who.clone(), at, jobs_term, omitted: None, committed: None, attempt: None }
    }

    pub(super) fn is_of(&self, who: &Identity) -> bool {
        self.who.group == who.group && self.who.instance() == who.instance()
    }

    /// Whether `event` is the next one. A summary must not cover events that a full queue dropped.
    pub(super) fn continues_with(&self, event: &Event) -> bool {
        self.omitted.is_none_or(|(_, last)| last + 1 == event.sequence)
    }

    pub(super) fn add(&mut self, event: &Event) {
        let first = self.omitted.map_or(event.sequence, |(first, _)| first);
        self.omitted = Some((first, event.sequence));
        self.at = event.at;
        self.jobs_term = event.term;
        if let EventKind::Committed { id } = event.kind {
            self.committed = Some(id.index);
        }
    }
}

impl AttemptFields {
    pub(super) fn of(attempt: &JobAttempt) -> AttemptFields {
        AttemptFields {
            job: attempt.job.clone(),
            due: attempt.due.map(|due| WallTime::from(due).to_string()),
            attempt: attempt.attempt,
            outcome: attempt.outcome,
            ran_ms: attempt.ran.map(super::report::millis),
            error: attempt.error.clone(),
            gave_up: attempt.gave_up,
            missed: (attempt.missed > 0).then_some(attempt.missed),
            reason: (attempt.reason != attempt.outcome).then_some(attempt.reason),
            late: attempt.late,
            order: attempt.order.clone(),
        }
    }
}
