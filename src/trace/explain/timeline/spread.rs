//! Sorted samples with percentiles.

use std::cmp::Ordering;
use std::time::Duration;

use serde_json::{Value, json};

/// A distribution of samples: durations, fractions, token counts or prices.
#[derive(Debug, Clone)]
pub struct Spread<T = Duration> {
    pub(crate) samples: Vec<T>,

    // The fields below describe the struct that holds this spread. Those structs were released
    // with only public fields, so a new field there would break their users' struct literals.
    /// Set in `Stats::leaderless`, if the input has elections.
    pub(crate) availability: Option<Box<AvailabilityBounds>>,
    /// Set in `TaskStats::tokens` and `cost`: each task's amount, and whether it is a lower bound.
    pub(crate) task_usage: Vec<(f64, bool)>,
    /// Set in `Edge::took`, if lost work may have made further calls.
    pub(crate) may_lack_calls: bool,
}

/// Bounds on the time with a leader and with work, where the records do not show it exactly.
#[derive(Debug, Clone, Default)]
pub(crate) struct AvailabilityBounds {
    /// The lower bound of each outage, including an ongoing one.
    pub(crate) outages_min: Vec<Duration>,
    /// The upper bound so far on an outage that is ongoing.
    pub(crate) ongoing: Option<Duration>,
    /// The time in which it is unknown whether there was a leader.
    pub(crate) unobserved: Duration,
    /// The part of `unobserved` in which there may have been a leader.
    pub(crate) perhaps_led: Duration,
    /// The time in which it is unknown whether work ran, and the part of that in which it may have.
    pub(crate) work_unobserved: Duration,
    pub(crate) perhaps_worked: Duration,
    /// The time in which there was a leader, but its records of the work are missing.
    pub(crate) unrecorded: Duration,
    /// The time at the beginning, before the leader's first sign of life.
    pub(crate) opening: Duration,
    /// Whether a gap in the work is ongoing. False if all members have shut down.
    pub(crate) has_ongoing_gap: bool,
    /// Whether the records end right after the first election.
    pub(crate) is_start_only: bool,
    /// The upper bound of each stall that cost a leader its lease.
    pub(crate) pauses: Vec<Duration>,
}

impl<T> Default for Spread<T> {
    fn default() -> Spread<T> {
        Spread {
            samples: Vec::new(),
            availability: None,
            task_usage: Vec::new(),
            may_lack_calls: false,
        }
    }
}

impl<T: Copy + PartialOrd> FromIterator<T> for Spread<T> {
    fn from_iter<I: IntoIterator<Item = T>>(samples: I) -> Spread<T> {
        let mut spread = Spread { samples: samples.into_iter().collect(), ..Spread::default() };
        spread.sort();
        spread
    }
}

impl<T: Copy + PartialOrd> Spread<T> {
    /// Returns the number of samples.
    #[must_use]
    pub fn len(&self) -> usize {
        self.samples.len()
    }

    /// Whether there are no samples.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.samples.is_empty()
    }

    /// Returns a percentile by the nearest-rank method; `None` without samples.
    #[must_use]
    pub fn percentile(&self, percent: usize) -> Option<T> {
        let rank = (self.samples.len() * percent).div_ceil(100).max(1);
        self.samples.get(rank - 1).copied()
    }

    /// Returns the number of samples at or below `limit`.
    #[must_use]
    pub fn within(&self, limit: T) -> usize {
        self.samples.partition_point(|sample| *sample <= limit)
    }

    /// Adds a sample. Call [`sort`](Spread::sort) before the next query.
    pub(crate) fn add(&mut self, sample: T) {
        self.samples.push(sample);
    }

    pub(crate) fn sort(&mut self) {
        self.samples.sort_by(|one, other| one.partial_cmp(other).unwrap_or(Ordering::Equal));
    }
}

impl Spread {
    pub(crate) fn to_json(&self) -> Value {
        let at = |percent| self.percentile(percent).map(|took| took.as_secs_f64());
        json!({ "count": self.len(), "p50_s": at(50), "p99_s": at(99), "max_s": at(100) })
    }
}
