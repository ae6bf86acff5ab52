//! Sorted samples with percentiles.

use std::cmp::Ordering;
use std::time::Duration;

use serde_json::{Value, json};

/// A distribution of samples: durations, fractions, token counts or prices.
#[derive(Debug, Clone)]
pub struct Spread<T = Duration>(pub(crate) Vec<T>, pub(crate) Option<Box<Uncertainty>>);

/// The uncertainty that unobserved time or lost spans add to statistics.
#[derive(Debug, Clone, Default)]
pub(crate) struct Uncertainty {
    /// The lower bound of each outage (time without a leader), including an ongoing one.
    pub(crate) at_least: Vec<Duration>,
    pub(crate) ongoing: Option<Duration>,
    pub(crate) unobserved: Duration,
    /// The part of `unobserved` (too few records) in which there may have been a leader.
    pub(crate) perhaps_led: Duration,
    /// The time in which it is unknown whether work ran, and the part of that in which it may have.
    pub(crate) work_unobserved: Duration,
    pub(crate) perhaps_worked: Duration,
    /// The time in which there was a leader, but its records of the work are missing.
    pub(crate) unrecorded: Duration,
    /// The time at the beginning, before the leader's first periodic status report.
    pub(crate) opening: Duration,
    /// The upper bound on a gap in the work that is ongoing, unless all members have shut down.
    pub(crate) workless: Option<Duration>,
    /// Whether the records end right after the first election.
    pub(crate) is_start_only: bool,
    /// The upper bound of each stall that cost a leader its lease.
    pub(crate) pauses: Vec<Duration>,
    /// The tokens or the cost of each task, and whether that is a lower bound.
    pub(crate) usage: Vec<(f64, bool)>,
}

impl<T> Default for Spread<T> {
    fn default() -> Spread<T> {
        Spread(Vec::new(), None)
    }
}

impl<T: Copy + PartialOrd> FromIterator<T> for Spread<T> {
    fn from_iter<I: IntoIterator<Item = T>>(measured: I) -> Spread<T> {
        let mut spread = Spread(measured.into_iter().collect(), None);
        spread.sort();
        spread
    }
}

impl<T: Copy + PartialOrd> Spread<T> {
    /// Returns the number of samples.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are no samples.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns a percentile by the nearest-rank method; `None` without samples.
    #[must_use]
    pub fn percentile(&self, percent: usize) -> Option<T> {
        let rank = (self.0.len() * percent).div_ceil(100).max(1);
        self.0.get(rank - 1).copied()
    }

    /// Returns the number of samples at or below `limit`.
    #[must_use]
    pub fn within(&self, limit: T) -> usize {
        self.0.partition_point(|measured| *measured <= limit)
    }

    /// Adds a sample. Call [`sort`](Spread::sort) before the next query.
    pub(crate) fn add(&mut self, measured: T) {
        self.0.push(measured);
    }

    pub(crate) fn sort(&mut self) {
        self.0.sort_by(|one, other| one.partial_cmp(other).unwrap_or(Ordering::Equal));
    }
}

impl Spread {
    pub(crate) fn to_json(&self) -> Value {
        let at = |percent| self.percentile(percent).map(|took| took.as_secs_f64());
        json!({ "count": self.len(), "p50_s": at(50), "p99_s": at(99), "max_s": at(100) })
    }
}
