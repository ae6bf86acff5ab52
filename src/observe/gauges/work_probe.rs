//! The gauges' read-only view of the work and its jobs. Their state belongs to `member/work/`.

use std::collections::BTreeSet;
use std::panic::RefUnwindSafe;

use super::requests::RequestCounts;
use super::{Gauges, JobSummary};
use crate::observe::conditions::ConditionKind;
use crate::observe::work_state::WorkState;
use crate::raft::types::Time;

/// Reads a group's work for the metrics.
pub(crate) trait WorkProbe: Send + Sync + RefUnwindSafe {
    fn read(&self) -> WorkReading;

    fn read_jobs(&self) -> JobSummary;

    /// The jobs that this member would run as leader.
    fn read_own_jobs(&self) -> BTreeSet<String>;

    /// `None` if the member has no `Requests`.
    fn read_requests(&self) -> Option<&RequestCounts>;
}

/// A group's work at one moment.
#[derive(Debug, Default)]
pub(crate) struct WorkReading {
    pub(crate) state: WorkState,
    /// Whether work runs, and may act.
    pub(crate) is_running: bool,
    /// When the running work last reported progress, or else when it began.
    pub(crate) silent_since: Option<Time>,
    /// The failures since this process started.
    pub(crate) failures: u64,
    /// Whether the condition `work_failing` holds.
    pub(crate) is_failing: bool,
    /// Whether the condition `work_stuck` holds.
    pub(crate) is_stuck: bool,
    pub(crate) application_fault: Option<ConditionKind>,
}

impl Gauges {
    pub(crate) fn work(&self) -> WorkReading {
        self.work.as_deref().map(WorkProbe::read).unwrap_or_default()
    }

    pub(crate) fn jobs(&self) -> JobSummary {
        self.work.as_deref().map(WorkProbe::read_jobs).unwrap_or_default()
    }

    pub(crate) fn requests(&self) -> Option<&RequestCounts> {
        self.work.as_deref()?.read_requests()
    }

    pub(crate) fn own_jobs(&self) -> BTreeSet<String> {
        self.work.as_deref().map(WorkProbe::read_own_jobs).unwrap_or_default()
    }
}
