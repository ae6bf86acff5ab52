//! Summarizes the routine commits of a job table, and serializes the attempts of jobs.
//!
//! Each attempt commits the job table. One journal line replaces the Raft events of that commit.

use std::sync::Arc;

use serde::Serialize;

use super::JOURNAL_VERSION;
use super::report::Fields;
use super::run::RunWithStartId;
use crate::host::clock::Anchor;
use crate::raft::event::{Event, EventKind};
use crate::raft::message::Identity;
use crate::raft::types::{Term, Time};

/// The content of one line: consecutive routine events, an attempt, or both. They share a line
/// because most of a line's bytes identify the member.
#[derive(Debug, Serialize)]
pub(super) struct Summary {
    #[serde(skip)]
    pub(super) who: Arc<Identity>,
    #[serde(skip)]
    pub(super) at: Time,
    /// The term. By this name, readers tell the line from the other reports.
    jobs_term: Term,
    /// The sequence numbers of the first and the last omitted event.
    #[serde(skip_serializing_if = "Option::is_none")]
    omitted: Option<(u64, u64)>,
    /// The index of the newest record that they committed.
    #[serde(skip_serializing_if = "Option::is_none")]
    committed: Option<u64>,
    #[serde(flatten)]
    pub(super) attempt: Option<Fields>,
}

/// The line that replaces the events of a routine commit of the job table.
#[derive(Serialize)]
pub(super) struct SummaryLine<'a> {
    v: u64,
    run: RunWithStartId,
    #[serde(flatten)]
    summary: &'a Summary,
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

impl SummaryLine<'_> {
    pub(super) fn of(summary: &Summary, anchor: Anchor) -> SummaryLine<'_> {
        let run = RunWithStartId::new(&summary.who, summary.at, anchor);
        SummaryLine { v: JOURNAL_VERSION, run, summary }
    }
}
