//! The details of a job's last run: why its attempts ended, and where they ran.
//!
//! In a table that release 0.1.2 has stored, they can be those of an earlier run or attempt. So they
//! name their due time and term, and readers use the methods here, which ignore stale values.

use serde::{Deserialize, Serialize};

use super::{Entry, Outcome, Reason, WallTime, is_default};
use crate::raft::types::NodeId;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RunDetails {
    pub(crate) due: Option<WallTime>,
    /// The starts that `Entry::attempt` leaves out in a table that release 0.1 has stored.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) uncharged: u32,
    /// The attempts that a planned stop ended.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) stops: u32,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) crashes: u32,
    /// The end of the first attempt that failed or timed out.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) first_failure: Option<WallTime>,
    /// The end of the last attempt that outlasted the period. While that runs, the time at which its
    /// leader will store a later one.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) overran_until: Option<WallTime>,
    /// How often leadership has moved for this run alone.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) moves: usize,
    /// The members on which the job's last two attempts crashed, which may be of earlier runs.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) victims: Vec<NodeId>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) cancelled: bool,
    /// The run was closed without giving up, as by a cancellation. `Entry::gave_up` then names it
    /// only to prevent retries, and `gave_up` below holds the last run that did give up.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) excused: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) gave_up: Option<WallTime>,
    pub(crate) last: AttemptDetails,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct AttemptDetails {
    pub(crate) term: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) node: Option<NodeId>,
    /// Set once a planned stop has begun, to its drain limit.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) drain_ms: Option<u64>,
    /// `None` until its end is counted.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) reason: Option<Reason>,
    /// It returned without an error after it was cancelled.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) late: bool,
    /// The end of the backoff that follows it.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) retry_at: Option<WallTime>,
}

impl Entry {
    /// The details of the last run, unless they are missing or stale.
    pub(crate) fn run_details(&self) -> Option<&RunDetails> {
        self.run.as_deref().filter(|run| run.due == self.due)
    }

    /// The details of the last attempt, unless they are missing or stale.
    pub(crate) fn attempt_details(&self) -> Option<&AttemptDetails> {
        self.run_details().map(|run| &run.last).filter(|last| last.term == self.term)
    }

    /// The number of the last attempt, which counts every start of its run.
    pub(crate) fn starts(&self) -> u32 {
        self.attempt.saturating_add(self.run_details().map_or(0, |run| run.uncharged))
    }

    /// The starts of the last run, without those that a planned stop has cut off.
    pub(crate) fn counted_starts(&self) -> u32 {
        self.starts().saturating_sub(self.run_details().map_or(0, |run| run.stops))
    }

    /// Why the last attempt ended; `None` if it has not, or if the table does not say.
    pub(crate) fn reason(&self) -> Option<Reason> {
        match self.outcome? {
            Outcome::Succeeded => Some(Reason::Succeeded),
            Outcome::Running => None,
            outcome => self.attempt_details().and_then(|last| last.reason).or(match outcome {
                Outcome::Failed => Some(Reason::Failed),
                Outcome::TimedOut => Some(Reason::TimedOut),
                _ => None,
            }),
        }
    }

    /// The last run that gave up, until it is repeated or a later run succeeds. A cancelled run has
    /// not given up.
    pub(crate) fn given_up(&self) -> Option<WallTime> {
        match self.run.as_deref() {
            Some(run) if run.excused && run.due == self.gave_up => run.gave_up,
            _ => self.gave_up,
        }
    }
}
