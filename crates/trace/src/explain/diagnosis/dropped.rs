//! Finds work that was cancelled because the lease was lost, or because it did not stop within the
//! drain limit, and the time until work began again.

use std::time::Duration;

use crate::Name;
use crate::explain::timeline::{
    CLOCK_ERROR, End, Gap, History, Incident, IncidentKind, Moment, Reason, Work,
};

#[derive(Debug, Clone)]
pub(crate) struct DroppedWork {
    pub(crate) node: Name,
    pub(crate) term: u64,
    pub(crate) at: Moment,
    pub(crate) cause: Reason,
    pub(crate) drain_limit: Duration,
    /// Whether the work's last run ended because it showed no progress.
    pub(crate) has_stalled: bool,
    /// The time without work that followed. `None` if the evidence does not show work beginning
    /// again.
    pub(crate) gap: Option<Gap>,
}

impl DroppedWork {
    /// Returns the cancelled work of the era that this incident ended, if there is any.
    pub(crate) fn of(history: &History, incident: &Incident) -> Option<DroppedWork> {
        let IncidentKind::Change { before: Some(before), .. } = incident.kind else { return None };
        let era = &history.eras()[before];
        let (at, cause, drain_limit) = era.dropped.clone()?;

        // Find the gap at the end of the work, allowing for the error between the members' clocks.
        let ended = era.work_ended.unwrap_or(at);
        let gap = history.gaps_during(ended.min(at), ended.after(CLOCK_ERROR)).first();
        let gap = gap.filter(|gap| gap.after == Some(Work::Running)).cloned();

        let has_stalled = era.runs.all.last().is_some_and(|run| run.end == End::Stalled);
        Some(DroppedWork {
            node: era.leader.clone(),
            term: era.term,
            at,
            cause,
            drain_limit,
            has_stalled,
            gap,
        })
    }

    pub(crate) fn has_lost_lease(&self) -> bool {
        self.cause != Reason::DrainLimit
    }
}
