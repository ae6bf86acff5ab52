//! Sorted samples with percentiles.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

/// A distribution of samples: durations, fractions, token counts or prices.
#[derive(Debug, Clone)]
pub struct Spread<T = Duration> {
    /// Each value with the number of its samples. A value may have several entries.
    pub(crate) samples: Vec<(T, usize)>,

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
    /// The part of `unobserved` in which a leader could have fitted between two signs of life.
    pub(crate) perhaps_led: Duration,
    /// The time in which it is unknown whether work ran.
    pub(crate) work_unobserved: Duration,
    /// The most of `work_unobserved` for which work can have run.
    pub(crate) perhaps_worked: Duration,
    /// The time in which there was a leader, but its records of the work are missing.
    pub(crate) unrecorded: Duration,
    /// The time at the beginning, before the leader's first sign of life.
    pub(crate) opening: Duration,
    /// Whether a gap in the work is ongoing. False if all members have shut down.
    pub(crate) has_ongoing_gap: bool,
    /// Whether the records end right after the first election.
    pub(crate) is_start_only: bool,
    /// Whether records were left out, because there were too many.
    pub(crate) is_truncated: bool,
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
        let mut spread = Spread::default();
        samples.into_iter().for_each(|sample| spread.add(sample));
        spread.sort();
        spread
    }
}

impl<T: Copy + PartialOrd> Spread<T> {
    /// Returns the number of samples.
    #[must_use]
    pub fn len(&self) -> usize {
        self.samples.iter().map(|(_, count)| count).sum()
    }

    /// Whether there are no samples.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.samples.is_empty()
    }

    /// Returns a percentile by the nearest-rank method; `None` without samples.
    #[must_use]
    pub fn percentile(&self, percent: usize) -> Option<T> {
        let mut rank = (self.len() * percent).div_ceil(100).max(1);
        self.samples.iter().find_map(|(value, count)| {
            rank = rank.saturating_sub(*count);
            (rank == 0).then_some(*value)
        })
    }

    /// Returns the number of samples at or below `limit`.
    #[must_use]
    pub fn within(&self, limit: T) -> usize {
        self.samples.iter().take_while(|(value, _)| *value <= limit).map(|(_, count)| count).sum()
    }

    /// Adds a sample. Call [`sort`](Spread::sort) before the next query.
    pub(crate) fn add(&mut self, sample: T) {
        self.samples.push((sample, 1));
    }

    pub(crate) fn add_counted(&mut self, counts: &BTreeMap<T, usize>) {
        self.samples.extend(counts.iter().map(|(value, count)| (*value, *count)));
    }

    pub(crate) fn sort(&mut self) {
        self.samples
            .sort_by(|(one, _), (other, _)| one.partial_cmp(other).unwrap_or(Ordering::Equal));
    }
}

impl Spread {
    pub(crate) fn to_json(&self) -> Value {
        let at = |percent| self.percentile(percent).map(|took| took.as_secs_f64());
        json!({ "count": self.len(), "p50_s": at(50), "p99_s": at(99), "max_s": at(100) })
    }
}
