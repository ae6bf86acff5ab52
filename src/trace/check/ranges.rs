//! Which events of a start of a node were seen, by their sequence.

use std::collections::BTreeMap;

/// The sequence of an event, and its time on the node's own clock.
type Event = (u64, u64);

/// The first and the last event of each run without a gap.
#[derive(Debug, Default)]
pub(super) struct Ranges(BTreeMap<Event, Event>);

impl Ranges {
    /// Events may come in any order, and more than once.
    pub(super) fn add(&mut self, event: Event) {
        let next = event.0.saturating_add(1);
        let following = self.0.range((next, 0)..=(next, u64::MAX)).next().map(|(first, _)| *first);
        let end = following.and_then(|first| self.0.remove(&first)).unwrap_or(event);
        match self.0.range_mut(..=(event.0, u64::MAX)).next_back() {
            Some((_, last)) if last.0.saturating_add(1) >= event.0 => *last = end.max(*last),
            _ => drop(self.0.insert(event, end)),
        }
    }

    /// The same without the gaps that `repeated` lines account for exactly. `counts` has the time of
    /// the last event that each line left out, and their number.
    pub(super) fn bridged(&self, counts: &BTreeMap<u64, u64>) -> Ranges {
        let (mut bridged, mut counts) = (BTreeMap::<Event, Event>::new(), counts.iter().peekable());
        for (first, last) in &self.0 {
            if let Some(before) = bridged.values_mut().next_back() {
                while counts.next_if(|(at, _)| **at < before.1).is_some() {}
                let mut next = before.0.saturating_add(1);
                while let Some((_, count)) = counts.next_if(|(at, _)| **at <= first.1) {
                    next = next.saturating_add(*count);
                }
                if next == first.0 {
                    *before = *last;
                    continue;
                }
            }
            bridged.insert(*first, *last);
        }
        Ranges(bridged)
    }

    /// Whether every event from `first` to `last` was seen.
    pub(super) fn cover(&self, first: u64, last: u64) -> bool {
        let run = self.0.range(..=(first, u64::MAX)).next_back();
        run.is_some_and(|(_, end)| first.max(last) <= end.0)
    }

    /// The sequence of the last event that was seen.
    pub(super) fn last(&self) -> Option<u64> {
        self.0.values().next_back().map(|last| last.0)
    }
}
