//! The journal's line for a member's application status, such as an agent's state, and when it is due.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;

use super::JOURNAL_VERSION;
use super::run::RunWithStartId;
use crate::host::clock::Anchor;
use crate::observe::observer::{InternalNotice, Notice};
use crate::observe::reports::Report;
use crate::raft::message::Identity;
use crate::raft::types::{GroupId, Time};

/// An unchanged status is written again this often. Otherwise one that lasts, as in a deadlock,
/// would be lost when its line is rotated away.
const REPEAT_EVERY: Duration = Duration::from_mins(1);

#[derive(Debug, Clone)]
pub(super) struct Status {
    pub(super) who: Arc<Identity>,
    pub(super) at: Time,
    /// Empty if it was withdrawn.
    pub(super) text: Arc<str>,
}

/// The status that was last written for each group of a member.
#[derive(Debug, Clone, Default)]
pub(super) struct Statuses(BTreeMap<GroupId, Status>);

/// The line for the application's status text. It has no term.
#[derive(Serialize)]
pub(super) struct StatusLine<'a> {
    v: u64,
    run: RunWithStartId,
    status: &'a str,
}

impl Statuses {
    /// Returns the status to write, if it has changed or is due again.
    pub(super) fn apply(&mut self, notice: &Notice) -> Option<Status> {
        match notice {
            // The state of the whole group, which includes this member's own status.
            Notice::Collective(state) => {
                let text = state.member(&state.who.node)?.status.clone().unwrap_or_default();
                if *text == *self.0.get(&state.who.group).map_or("", |last| &last.text) {
                    return None;
                }

                let status = Status { who: state.who.clone(), at: state.at, text };
                self.0.insert(state.who.group.clone(), status.clone());
                Some(status)
            }

            // The periodic sign of life serves as the timer for repeats.
            Notice::Internal(InternalNotice::Report(report))
                if matches!(report.content, Report::Alive(_)) =>
            {
                let last = self.0.get_mut(&report.who.group)?;
                if last.text.is_empty() || report.at.since(last.at) < REPEAT_EVERY {
                    return None;
                }

                last.who = report.who.clone();
                last.at = report.at;
                Some(last.clone())
            }
            _ => None,
        }
    }
}

impl StatusLine<'_> {
    pub(super) fn of(status: &Status, anchor: Anchor) -> StatusLine<'_> {
        let run = RunWithStartId::new(&status.who, status.at, anchor);
        StatusLine { v: JOURNAL_VERSION, run, status: &status.text }
    }
}
