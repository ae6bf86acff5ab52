//! What was measured, in order.

use std::cmp::Ordering;
use std::time::Duration;

use serde_json::{Value, json};

/// Durations that were measured, or shares, or prices.
#[derive(Debug, Clone)]
pub struct Spread<T = Duration>(pub(super) Vec<T>, pub(super) Option<Box<Uncertainty>>);

/// What the evidence leaves open about the times without a leader.
#[derive(Debug, Clone, Default)]
pub(super) struct Uncertainty {
    /// The least that each of them lasted, also one that is not over.
    pub(super) at_least: Vec<Duration>,
    /// For how long the last one has lasted, if it is not over.
    pub(super) ongoing: Option<Duration>,
    pub(super) unobserved: Duration,
    /// The part of the unobserved time in which somebody may have led.
    pub(super) perhaps_led: Duration,
    /// The time in which it is unknown whether work ran, and the part of that in which it may have.
    pub(super) work_unobserved: Duration,
    pub(super) perhaps_worked: Duration,
    /// The time under leaders whose own records are missing.
    pub(super) unrecorded: Duration,
    /// The time at the beginning before the first sign of life of the leader.
    pub(super) opening: Duration,
    /// For how long no work had run at the end.
    pub(super) workless: Option<Duration>,
    /// The evidence ends right after the first election.
    pub(super) is_start_only: bool,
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
    /// How many were measured.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether none was measured.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The one that so many percent do not exceed.
    #[must_use]
    pub fn percentile(&self, percent: usize) -> Option<T> {
        let rank = (self.0.len() * percent).div_ceil(100).max(1);
        self.0.get(rank - 1).copied()
    }

    /// How many do not exceed a limit.
    #[must_use]
    pub fn within(&self, limit: T) -> usize {
        self.0.partition_point(|measured| *measured <= limit)
    }

    /// Adds one. What is asked afterwards is right only once they are [sorted](Spread::sort).
    pub(in crate::trace) fn add(&mut self, measured: T) {
        self.0.push(measured);
    }

    pub(in crate::trace) fn sort(&mut self) {
        self.0.sort_by(|one, other| one.partial_cmp(other).unwrap_or(Ordering::Equal));
    }
}

impl Spread {
    pub(in crate::trace) fn to_json(&self) -> Value {
        let at = |percent| self.percentile(percent).map(|took| took.as_secs_f64());
        json!({ "count": self.len(), "p50_s": at(50), "p99_s": at(99), "max_s": at(100) })
    }
}
