//! Formats the parts (stretches) of a time without work as text and JSON, by what blocked the work.

use std::time::Duration;

use serde_json::{Value, json};

use super::lines::Form;
use crate::explain::diagnosis::{Blocked, Blocker, Cause, OUTAGE_MIN, Verdict};
use crate::explain::timeline::{Moment, iso, spoken};

/// The most stretches in the JSON. A series of failures has several for each attempt.
const JSON_MAX: usize = 1000;

impl Blocker {
    fn code(self) -> &'static str {
        match self {
            Blocker::Quorum => "quorum",
            Blocker::Leader => "leader",
            Blocker::Lease => "lease",
            Blocker::Worker => "worker",
            Blocker::Work => "work",
            Blocker::Progress => "progress",
            Blocker::Check => "check",
            Blocker::OpenRequests => "open_requests",
            Blocker::SetUp => "set_up",
            Blocker::Pause => "pause",
            Blocker::Unobserved => "unobserved",
        }
    }

    fn describe(self) -> &'static str {
        match self {
            Blocker::Quorum => "no quorum",
            Blocker::Leader => "no leader",
            Blocker::Lease => "no lease",
            Blocker::Worker => "no member able to work",
            Blocker::Work => "no running work",
            Blocker::Progress => "failing or silent work",
            Blocker::Check => "a failing health check",
            Blocker::OpenRequests => "a handover's wait for open requests",
            Blocker::SetUp => "the leader's set-up",
            Blocker::Pause => "a paused job",
            Blocker::Unobserved => "unobserved",
        }
    }

    /// Whether the cause of the incident says as much as this blocker does.
    fn is_plain_from_cause(self) -> bool {
        matches!(
            self,
            Blocker::Progress | Blocker::Work | Blocker::Worker | Blocker::Check | Blocker::Pause
        )
    }
}

/// The time for which one blocker kept the work from running.
struct Total {
    by: Blocker,
    lasted: Duration,
}

impl Verdict {
    /// Says what the work lacked, and for how long. `is_alone`: the group has a single voter.
    pub(super) fn describe_blockers(&self, form: Form, is_alone: bool) -> Option<String> {
        let mut totals = self.totals();
        if form == Form::Short {
            // A quick failover gets no line, since that of its election covers it.
            let blocked: Duration = totals.iter().map(|total| total.lasted).sum();
            if blocked < OUTAGE_MIN {
                return None;
            }

            totals.retain(|total| total.lasted >= blocked / 20);
            if let [only] = &*totals
                && only.by.is_plain_from_cause()
            {
                return None;
            }
        }

        // A single voter has no quorum to lose. The tables show when it was down.
        let was_down = is_alone && totals.iter().any(|total| total.by == Blocker::Quorum);
        if was_down || totals.iter().all(|total| total.by == Blocker::Unobserved) {
            return None;
        }

        let parts =
            totals.iter().map(|it| format!("{} for {}", it.by.describe(), spoken(it.lasted)));
        Some(format!("Blocked by: {}.", Vec::from_iter(parts).join(", ")))
    }

    /// Sums up the stretches by blocker, in the order in which each came first.
    fn totals(&self) -> Vec<Total> {
        let mut totals = Vec::<Total>::new();
        for stretch in &self.stretches {
            match totals.iter_mut().find(|total| total.by == stretch.by) {
                Some(total) => total.lasted += stretch.lasted(),
                None => totals.push(Total { by: stretch.by, lasted: stretch.lasted() }),
            }
        }
        totals
    }

    /// Adds the first stretches to the JSON report, and the number of those that are left out.
    pub(crate) fn add_stretches_to(&self, report: &mut Value, now: Moment) {
        let first = self.stretches.iter().take(JSON_MAX);
        report["stretches"] = first.map(|stretch| self.stretch_json(stretch, now)).collect();
        report["stretches_omitted"] = self.stretches.len().saturating_sub(JSON_MAX).into();
    }

    fn stretch_json(&self, stretch: &Blocked, now: Moment) -> Value {
        let fault = stretch.fault.map(|at| &self.faults[at]);
        let members = fault.iter().flat_map(|fault| &fault.members);
        let signs = fault.iter().flat_map(|fault| &fault.signs);
        json!({
            "from": iso(stretch.from),
            "to": iso(stretch.until),
            "length_s": stretch.lasted().as_secs_f64(),
            "blocked_by": stretch.by.code(),
            "cause": fault.map_or(Cause::Unknown, |fault| fault.cause).code(),
            "about": members.map(|node| &**node).collect::<Value>(),
            "for": signs.map(|sign| sign.describe(now)).collect::<Value>(),
        })
    }
}
