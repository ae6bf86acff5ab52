//! Formats the parts (stretches) of a time without work as text and JSON, by what blocked the work.

use std::time::Duration;

use serde_json::{Value, json};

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
}

impl Verdict {
    /// Sums up the stretches by what the work lacked, in the order in which each came first.
    /// Unless `in_full`, a quick failover gets no line, since that of its election covers it.
    ///
    /// A single voter has no quorum to lose. The tables show when it was down.
    pub(super) fn describe_blockers(&self, in_full: bool, is_alone: bool) -> Option<String> {
        let mut totals = Vec::<(Blocker, Duration)>::new();
        for stretch in &self.stretches {
            match totals.iter_mut().find(|(by, _)| *by == stretch.by) {
                Some((_, lasted)) => *lasted += stretch.lasted(),
                None => totals.push((stretch.by, stretch.lasted())),
            }
        }

        let blocked: Duration = totals.iter().map(|(_, lasted)| *lasted).sum();
        totals.retain(|(_, lasted)| in_full || (blocked >= OUTAGE_MIN && *lasted >= blocked / 20));
        let was_down = is_alone && totals.iter().any(|(by, _)| *by == Blocker::Quorum);
        // The cause says as much.
        let is_plain = matches!(
            *totals,
            [(
                Blocker::Progress
                    | Blocker::Work
                    | Blocker::Worker
                    | Blocker::Check
                    | Blocker::Pause,
                _
            )]
        );
        if was_down
            || (is_plain && !in_full)
            || totals.iter().all(|(by, _)| *by == Blocker::Unobserved)
        {
            return None;
        }

        let part = |(by, lasted): &(Blocker, Duration)| {
            format!("{} for {}", by.describe(), spoken(*lasted))
        };
        let parts = Vec::from_iter(totals.iter().map(part));
        Some(format!("Blocked by: {}.", parts.join(", ")))
    }

    /// Adds the first stretches to the JSON report, and the number of those that are left out.
    pub(crate) fn add_stretches_to(&self, report: &mut Value, now: Moment) {
        let one = |stretch: &Blocked| {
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
        };
        report["stretches"] = self.stretches.iter().take(JSON_MAX).map(one).collect();
        report["stretches_omitted"] = self.stretches.len().saturating_sub(JSON_MAX).into();
    }
}
