//! The text and JSON of the stretches of a gap.

use std::cmp::Reverse;
use std::time::Duration;

use serde_json::{Value, json};

use super::finding::Diagnosis;
use crate::tools::trace::explain::diagnosis::cause::Cause;
use crate::tools::trace::explain::diagnosis::episode::OUTAGE_MIN;
use crate::tools::trace::explain::diagnosis::sign::Sign;
use crate::tools::trace::explain::diagnosis::stretches::{Blocked, Blocker};
use crate::tools::trace::explain::diagnosis::verdict::Verdict;
use crate::tools::trace::explain::timeline::moment::{Moment, iso, spoken};
use crate::tools::trace::sorting::OrderBy;

/// The most stretches in the JSON. A series of failures has several for each attempt.
const JSON_MAX: usize = 1000;
const LINES_MAX: usize = 6;

impl Blocker {
    fn code(self) -> &'static str {
        match self {
            Blocker::Quorum => "quorum",
            Blocker::Leader => "leader",
            Blocker::Lease => "lease",
            Blocker::Worker => "worker",
            Blocker::Work => "work",
            Blocker::Progress => "progress",
        }
    }

    fn describe(self) -> &'static str {
        match self {
            Blocker::Quorum => "no quorum",
            Blocker::Leader => "no leader",
            Blocker::Lease => "no lease",
            Blocker::Worker => "no member able to work",
            Blocker::Work => "no running work",
            Blocker::Progress => "no reported progress",
        }
    }
}

/// The stretches with one blocker and one headline.
struct Total {
    by: Blocker,
    headline: String,
    first: Moment,
    lasted: Duration,
    count: usize,
}

impl Verdict {
    /// Returns a line for each `Total`, in the order of their first stretches. Unless `in_full`,
    /// only the longest are listed, and none with less than 5 % of the blocked time.
    pub(crate) fn stretch_lines(&self, in_full: bool) -> Vec<String> {
        let mut totals = self.totals();
        let blocked: Duration = totals.iter().map(|total| total.lasted).sum();
        if !in_full {
            // A quick failover, below `OUTAGE_MIN`, gets no lines: the election's own line covers
            // it.
            totals.retain(|total| blocked >= OUTAGE_MIN && total.lasted >= blocked / 20);
            totals.order_by_key(|total| Reverse(total.lasted));
            totals.truncate(LINES_MAX);
            totals.order_by_key(|total| total.first);
        }

        let line = |total: &Total| {
            let times = match total.count {
                1 => String::new(),
                count => format!(" in {count} stretches"),
            };
            format!(
                "  from {}, {} for {}{times}: {}",
                total.first.clock(),
                total.by.describe(),
                spoken(total.lasted),
                total.headline
            )
        };
        totals.iter().map(line).collect()
    }

    fn totals(&self) -> Vec<Total> {
        let headlines =
            Vec::from_iter(self.faults.iter().map(|fault| Diagnosis::of(fault).headline()));

        let mut totals = Vec::<Total>::new();
        for stretch in &self.stretches {
            let headline = stretch.fault.map_or("UNKNOWN", |at| &headlines[at]);
            match totals
                .iter_mut()
                .find(|total| total.by == stretch.by && total.headline == headline)
            {
                Some(total) => {
                    total.lasted += stretch.lasted();
                    total.count += 1;
                }
                None => totals.push(Total {
                    by: stretch.by,
                    headline: headline.to_owned(),
                    first: stretch.from,
                    lasted: stretch.lasted(),
                    count: 1,
                }),
            }
        }
        totals
    }

    /// Adds the first stretches to the JSON report, and the number of those that are left out.
    pub(crate) fn add_stretches_to(&self, report: &mut Value) {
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
                "for": signs.map(Sign::describe).collect::<Value>(),
            })
        };
        report["stretches"] = self.stretches.iter().take(JSON_MAX).map(one).collect();
        report["stretches_omitted"] = self.stretches.len().saturating_sub(JSON_MAX).into();
    }
}
