//! The terms in which journals have thinned events. Any rule may have been broken there.

use std::collections::BTreeMap;

use super::findings::Findings;
use crate::Name;

/// The first and the last term of each range, by node. A node's ranges do not overlap.
#[derive(Debug, Default)]
pub(super) struct Thinned(BTreeMap<Name, BTreeMap<u64, u64>>);

impl Thinned {
    /// Adds the terms `first..=last`, and merges the ranges that overlap them.
    pub(super) fn add(&mut self, node: &Name, mut first: u64, mut last: u64) {
        let ranges = self.0.entry(node.clone()).or_default();
        while let Some((&start, &end)) = ranges.range(..=last).next_back()
            && end >= first
        {
            ranges.remove(&start);
            first = first.min(start);
            last = last.max(end);
        }
        ranges.insert(first, last);
    }

    pub(super) fn covers(&self, node: &Name, term: u64) -> bool {
        let range = self.0.get(node).and_then(|ranges| ranges.range(..=term).next_back());
        range.is_some_and(|(_, last)| term <= *last)
    }

    /// Notes for every rule of `hustings check` that evidence is missing in these ranges. Lists
    /// only the first term of each: a day's loop has tens of thousands.
    pub(super) fn report(&self, findings: &mut Findings) {
        for (node, ranges) in &self.0 {
            let Some((_, last)) = ranges.last_key_value() else { continue };
            let what = format!("events of a loop that {node}'s journal thinned (up to T{last})");
            ranges.keys().for_each(|first| findings.lack_for_all_rules(&what, *first));
        }
    }
}
