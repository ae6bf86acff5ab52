//! Reports leader-only work that was cancelled because the lease was lost, or because it did not
//! stop within the drain limit (its grace period), and the time until work began again.

use std::fmt;
use std::time::Duration;

use serde_json::{Value, json};

use super::Name;
use super::history::History;
use super::incident::{Incident, IncidentKind};
use super::members::CLOCK_ERROR;
use super::moment::{Moment, iso, spoken};
use super::runs::End;
use super::work::{Gap, Work};

#[derive(Debug, Clone)]
pub(super) struct DroppedWork {
    node: Name,
    term: u64,
    at: Moment,
    cause: Name,
    drain_limit: Duration,
    has_stalled: bool,
    /// `None` if the evidence does not show when work began again.
    gap: Option<Gap>,
}

impl DroppedWork {
    pub(super) fn of(history: &History, incident: &Incident) -> Option<DroppedWork> {
        let IncidentKind::Change { before: Some(before), .. } = incident.kind else { return None };
        let era = &history.eras()[before];
        let (at, cause, drain_limit) = era.dropped.clone()?;
        let ended = era.work_ended.unwrap_or(at);
        let gap = history.gaps_during(ended.min(at), ended.after(CLOCK_ERROR)).first();
        let gap = gap.filter(|gap| gap.after == Some(Work::Running)).cloned();
        let (node, term) = (era.leader.clone(), era.term);
        let has_stalled = era.runs.all.last().is_some_and(|run| run.end == End::Stalled);
        Some(DroppedWork { node, term, at, cause, drain_limit, has_stalled, gap })
    }

    pub(super) fn has_lost_lease(&self) -> bool {
        self.cause != "drain_limit"
    }

    pub(super) fn advice(&self) -> &'static str {
        match self.cause == "drain_limit" {
            true if self.has_stalled => {
                "to replace stalled work sooner, lower `drain_limit`, but not below the longest job."
            }
            true => {
                "set `drain_limit` above the longest job, and the platform's grace period above \
                 that; in Rust, wait between jobs with `lead.sleep` or `lead.ticker`."
            }
            false => {
                "to keep work through pauses and brief network cuts, set `tolerate_pauses` above their length."
            }
        }
    }

    pub(super) fn to_json(&self) -> Value {
        json!({
            "node": &*self.node,
            "term": self.term,
            "at": iso(self.at),
            "cause": &*self.cause,
            "drain_limit_s": self.drain_limit.as_secs_f64(),
            "workless_s": self.gap.as_ref().map(|gap| gap.at_most.as_secs_f64()),
            "advice": self.advice(),
        })
    }
}

impl fmt::Display for DroppedWork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Work dropped at {}: {} ", self.at.clock(), self.node)?;
        match self.cause == "drain_limit" {
            true => write!(f, "reached its drain limit of {}", spoken(self.drain_limit))?,
            false => write!(f, "lost its lease")?,
        }
        match &self.gap {
            Some(gap) => write!(f, " in T{}; {}.", self.term, gap.length()),
            None => write!(f, " in T{}; the evidence does not show when work resumed.", self.term),
        }
    }
}
