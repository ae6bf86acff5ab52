//! Measures the time that overlapping intervals cover.

use std::time::Duration;

/// A time range in Unix nanoseconds. It is empty unless `start` is before `end`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Interval {
    pub(super) start: u64,
    pub(super) end: u64,
}

impl Interval {
    /// Returns the part that lies within `bounds`.
    pub(super) fn within(self, bounds: Interval) -> Interval {
        Interval { start: self.start.max(bounds.start), end: self.end.min(bounds.end) }
    }
}

/// Returns the length of the union of `intervals`, and sorts them.
pub(super) fn covered(intervals: &mut [Interval]) -> Duration {
    intervals.sort_unstable();

    let mut nanos: u64 = 0;
    let mut counted_until = 0;
    for interval in intervals.iter().filter(|it| it.start < it.end) {
        let uncounted = interval.end.saturating_sub(interval.start.max(counted_until));
        nanos = nanos.saturating_add(uncounted);
        counted_until = counted_until.max(interval.end);
    }
    Duration::from_nanos(nanos)
}
