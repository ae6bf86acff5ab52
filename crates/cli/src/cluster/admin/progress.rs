//! Turns the successive statuses of a member that hands a group over into lines of progress.

use std::time::Duration;

use hustings::status::{AwaitedJobStatus, Status, WorkCode};
use tokio::time::Instant;

use super::runs::{Run, awaited_job};
use crate::cluster::survey::format_age;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// A run is cut off up to this long before the drain limit, to leave time for its cleanup.
const CLEANUP_MAX: Duration = Duration::from_secs(2);

/// The progress of one group's handover.
pub(super) struct Progress {
    /// The term that is to end.
    term: u64,
    pub(super) status: Status,
    awaited: Vec<Run>,
    /// Whether the last line named a consumer.
    has_shown_consumer: bool,
    /// Whether the order waits for the jobs.
    waits: bool,
    began: Instant,
    /// Since when the drain limit runs. `None` while the move waits for the runs, without a limit.
    limited_since: Option<Instant>,
    /// The time of the last line that said what is awaited.
    shown_at: Option<Instant>,
}

impl Progress {
    /// `waits`: the order waits for the runs.
    pub(super) fn new(status: Status, waits: bool) -> Progress {
        let began = Instant::now();
        let awaited = Run::in_progress(&status);
        let term = status.term;

        // Stalled work looks like work that stops, until the member has answered.
        let is_stalled = status.work.as_ref().is_some_and(|work| work.state == WorkCode::Stalled);
        let limited_since = (!waits || !is_stalled || awaited.is_empty()).then_some(began);
        Progress {
            term,
            status,
            awaited,
            has_shown_consumer: false,
            waits,
            began,
            limited_since,
            shown_at: None,
        }
    }

    /// Records the member's answer that the move waits for a run, in this group or another.
    pub(super) fn record_wait(&mut self) {
        if self.work_state() != Some(WorkCode::Stopping) {
            self.limited_since = None;
        }
    }

    /// Takes a newer status, and returns the lines to print.
    pub(super) fn update(&mut self, status: Status) -> Vec<String> {
        let now = Instant::now();
        self.status = status;
        if self.waits && self.status.waiting_move.is_some() {
            self.record_wait();
        }
        if self.limited_since.is_none() && self.work_state() == Some(WorkCode::Stopping) {
            // The limit is news, so show it at once.
            self.limited_since = Some(now);
            self.shown_at = None;
        }

        let limit = self.status.drain_limit_ms.map(Duration::from_millis);
        let cut_off_at = self.limited_since.zip(limit).map(|(since, limit)| since + limit);
        let is_at_limit = cut_off_at.is_some_and(|at| now + CLEANUP_MAX >= at);

        let mut lines = Vec::new();
        self.awaited.retain(|run| {
            let Some(end) = run.describe_end(&self.status, is_at_limit) else { return true };
            lines.push(format!("{run} {end}"));
            false
        });

        let runs = Run::in_progress(&self.status);
        let has_consumer = self.consumers().next().is_some();
        let is_busy = has_consumer || !runs.is_empty();
        let waits_for_jobs = self.limited_since.is_none() && self.still_leads() && is_busy;

        let is_news = has_consumer && !self.has_shown_consumer;
        let is_due = is_news || self.shown_at.is_none_or(|at| now >= at + PROGRESS_INTERVAL);
        if is_due && (waits_for_jobs || self.is_stopping()) {
            self.has_shown_consumer = has_consumer;
            self.shown_at = Some(now);
            self.awaited = runs;
            lines.push(self.describe_wait());
        }
        lines
    }

    /// The continuous jobs that a waiting move has asked to stop.
    fn consumers(&self) -> impl Iterator<Item = &AwaitedJobStatus> {
        let awaited = self.status.waiting_move.iter().flat_map(|it| &it.awaits);
        awaited.filter(|job| job.stop_within_ms.is_some())
    }

    fn describe_wait(&self) -> String {
        let runs = self.awaited.iter().map(Run::to_string);
        let jobs = Vec::from_iter(self.consumers().map(awaited_job).chain(runs));
        let awaited = if jobs.is_empty() { "its work to end".to_owned() } else { jobs.join(", ") };
        let waited = self.limited_since.unwrap_or(self.began).elapsed();
        let waited = humantime::format_duration(Duration::from_secs(waited.as_secs()));
        let node = &self.status.node;
        if self.limited_since.is_none() {
            return format!("{node} waits for {awaited}: {waited} so far");
        }

        let limit = self.status.drain_limit_ms.map_or("its drain limit".to_owned(), format_age);
        format!("{node} waits for {awaited}: {waited} of at most {limit}")
    }

    pub(super) fn was_shown(&self) -> bool {
        self.shown_at.is_some()
    }

    pub(super) fn awaits_runs(&self) -> bool {
        !self.awaited.is_empty() || self.has_shown_consumer
    }

    pub(super) fn still_leads(&self) -> bool {
        self.status.term == self.term && leads(&self.status)
    }

    pub(super) fn is_stopping(&self) -> bool {
        match self.work_state() {
            Some(WorkCode::Stopping) => true,
            // A stall does not show whether a handover has begun.
            Some(WorkCode::Stalled) => self.limited_since.is_some(),
            _ => false,
        }
    }

    /// The state of the work of the term that is to end.
    fn work_state(&self) -> Option<WorkCode> {
        if self.status.term != self.term {
            return None;
        }
        self.status.work.as_ref()?.state.known()
    }

    /// Whether `status`, which may be any member's, names the leader of a later term.
    pub(super) fn is_ended_by(&self, status: &Status) -> bool {
        status.term > self.term && status.leader.is_some()
    }
}

pub(crate) fn leads(status: &Status) -> bool {
    status.leader.as_ref() == Some(&status.node)
}
