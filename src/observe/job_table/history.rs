//! A job's history in the job table: its last success, and the latest due times without one.

use serde::{Deserialize, Serialize};

use super::{Entry, Outcome, Reason, WallTime, is_default};

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct Success {
    pub(crate) due: WallTime,
    pub(crate) term: u64,
    /// When it ended.
    pub(crate) at: WallTime,
    /// The duration of its last attempt; `None` if that was not stored.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) ran_ms: Option<u64>,
}

/// One or more consecutive due times that did not succeed, for one reason.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Loss {
    /// The first of `count` due times, of which `due` is the last.
    pub(crate) first: WallTime,
    pub(crate) due: WallTime,
    pub(crate) count: u64,
    pub(crate) term: u64,
    pub(crate) reason: Reason,
    /// The last attempt may have done all its work, so a repeat may do it twice.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) uncertain: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) error: Option<String>,
}

impl Entry {
    /// Returns the last success, or `None` if it is unknown. In a table that release 0.1.2 has
    /// stored, `success` can be stale, so it is trusted only if there can have been no later one.
    pub(crate) fn last_success(&self) -> Option<Success> {
        let is_up_to_date = self.due.is_none() || self.attempt_details().is_some();
        match (self.outcome, self.success) {
            (_, Some(success)) if is_up_to_date || Some(success.due) == self.due => Some(success),
            (Some(Outcome::Succeeded), _) => {
                Some(Success { due: self.due?, term: self.term, at: self.at?, ran_ms: None })
            }
            // Only the last attempt's details are stale, so no run has begun or succeeded since.
            _ if self.run_details().is_some() => self.success,
            // A full table drops the details of a run that is recorded as lost.
            _ if self.lost.iter().any(|loss| Some(loss.due) == self.due) => self.success,
            _ => None,
        }
    }
}
