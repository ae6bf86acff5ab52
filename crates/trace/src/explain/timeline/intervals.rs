//! Divides the recorded time into led, leaderless and unobserved intervals.

mod leaderless;

use std::time::Duration;

use super::eras::Era;
use super::incident::{Incident, IncidentKind};
use super::leaderships::Leaderships;
use super::members::CLOCK_ERROR;
use crate::moment::Moment;

/// A stretch of time in which a group was led, leaderless or unobserved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Interval {
    /// Its beginning.
    pub from: Moment,
    /// Its end.
    pub until: Moment,
    /// Whether the group had a leader.
    pub kind: IntervalKind,
    /// The leadership, as an index into [`History::eras`](crate::explain::History::eras).
    pub era: Option<usize>,
}

/// The state of a group during an [`Interval`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IntervalKind {
    /// An established leader or one of its followers recorded that it led.
    Led,
    /// At least half of the voters had no leader or were down, or no term lies between two leaders.
    Leaderless,
    /// Too few members recorded anything to say. It never counts as led.
    Unobserved,
}

/// Bounds on the time without a leader in an incident.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outage {
    /// The time for which the evidence excludes a leader.
    pub at_least: Duration,
    /// From the last evidence of a leader to the next, or to the end of the evidence.
    pub at_most: Duration,
    /// The unobserved part of `at_most`.
    pub unobserved: Duration,
    /// Whether its beginning is in the evidence. If not, it may have begun long before.
    pub has_beginning: bool,
    /// Whether a leader followed.
    pub is_over: bool,
}

impl Interval {
    /// Returns the length of this interval.
    #[must_use]
    pub fn lasted(&self) -> Duration {
        self.until.since(self.from)
    }
}

/// Returns consecutive intervals from the first record to the last.
pub(crate) fn divide(known: Leaderships<'_>, incidents: &[Incident]) -> Vec<Interval> {
    let (first, last) = known.span();
    let mut division = Division { first, intervals: Vec::new() };
    let first_leader = known.eras.iter().position(Era::is_established);

    // Each leader change adds the leadership before it, and then its own time.
    let mut last_leader = first_leader;
    for incident in incidents {
        let IncidentKind::Change { before, after } = incident.kind else { continue };
        if let Some(before) = before {
            division.unobserved_until(known.eras[before].since);
            division.led_until(incident.from, before);
        }

        let change = leaderless::Change {
            before: before.map(|at| &known.eras[at]),
            after: after.map(|at| &known.eras[at]),
            from: incident.from,
            until: incident.until.unwrap_or(last),
        };
        division.add_change(known, change);
        last_leader = after;
    }

    // The last leadership has no change after it.
    if let (Some(first_leader), Some(last_leader)) = (first_leader, last_leader) {
        division.unobserved_until(known.eras[first_leader].since);
        division.led_until(known.eras[last_leader].led_until(), last_leader);
    }
    division.unobserved_until(last);
    division.intervals
}

/// Consecutive intervals from `first` on.
struct Division {
    first: Moment,
    intervals: Vec<Interval>,
}

impl Division {
    fn add_change(&mut self, known: Leaderships<'_>, change: leaderless::Change<'_>) {
        self.unobserved_until(change.from);

        let mut observed = change.from;
        for (from, until) in change.leaderless_times(known) {
            // The records of two members never begin or end at the very same moment.
            if from.since(observed) > CLOCK_ERROR {
                self.unobserved_until(from);
            }
            observed = if change.until.since(until) > CLOCK_ERROR { until } else { change.until };
            self.extend(observed, IntervalKind::Leaderless, None);
        }
        self.unobserved_until(change.until);
    }

    fn unobserved_until(&mut self, until: Moment) {
        self.extend(until, IntervalKind::Unobserved, None);
    }

    fn led_until(&mut self, until: Moment, era: usize) {
        self.extend(until, IntervalKind::Led, Some(era));
    }

    /// Appends an interval from the end of the last one, unless it would be empty.
    fn extend(&mut self, until: Moment, kind: IntervalKind, era: Option<usize>) {
        let from = self.intervals.last().map_or(self.first, |last| last.until);
        if from < until {
            self.intervals.push(Interval { from, until, kind, era });
        }
    }
}
