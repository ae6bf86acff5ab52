//! A set of event sequence numbers, stored as ranges, which shows the gaps in a journal.

use std::collections::BTreeMap;

/// A sequence number, and the event's monotonic time in nanoseconds.
type Event = (u64, u64);

/// The first and last event of each contiguous run. Sorted only after [`join`](Ranges::join).
#[derive(Debug, Default)]
pub(super) struct Ranges(Vec<(Event, Event)>);

impl Ranges {
    pub(super) fn add(&mut self, first: Event, last: Event) {
        // Merge before growing, so that memory is proportional to the gaps.
        if self.0.len() == self.0.capacity() {
            self.join();
            self.0.reserve_exact(self.0.len() + 2);
        }
        match self.0.last_mut() {
            Some((_, end)) if end.0.checked_add(1) == Some(first.0) => *end = last,
            _ => self.0.push((first, last)),
        }
    }

    /// Sorts and merges the ranges. Call it before any query.
    pub(super) fn join(&mut self) {
        self.0.sort_unstable();
        // `dedup_by` passes a range and then its predecessor, and removes the range on `true`.
        self.0.dedup_by(|(first, last), (_, end)| {
            let meets = first.0 <= end.0.saturating_add(1);
            *end = if meets { (*last).max(*end) } else { *end };
            meets
        });
    }

    /// Closes the gaps that the journal's `repeated` lines, which count omitted events, explain
    /// exactly. `counts` has each line's count, keyed by its end time.
    pub(super) fn bridged(&self, counts: &BTreeMap<u64, u64>) -> Ranges {
        let (mut bridged, mut counts) = (self.0.clone(), counts.iter().peekable());
        // A gap lies between the events `before` and `first`. Add up the counts from that time: if
        // they lead exactly to the number of `first`, no event is missing.
        bridged.dedup_by(|(first, last), (_, before)| {
            while counts.next_if(|(at, _)| **at < before.1).is_some() {}
            let mut next = before.0.saturating_add(1);
            while let Some((_, count)) = counts.next_if(|(at, _)| **at <= first.1) {
                next = next.saturating_add(*count);
            }
            *before = if next == first.0 { *last } else { *before };
            next == first.0
        });
        Ranges(bridged)
    }

    /// Whether every sequence number from `first` to `last` is in the set.
    pub(super) fn cover(&self, first: u64, last: u64) -> bool {
        let begun = &self.0[..self.0.partition_point(|(start, _)| start.0 <= first)];
        begun.last().is_some_and(|(_, end)| first.max(last) <= end.0)
    }

    pub(super) fn last(&self) -> Option<u64> {
        self.0.last().map(|(_, last)| last.0)
    }
}
