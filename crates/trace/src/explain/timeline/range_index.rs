//! Finds the items of a list whose times meet a range, without reading the whole list.

use crate::moment::Moment;

/// An interval tree over the positions of a list. The ranges may overlap, and be in any order.
#[derive(Debug, Default)]
pub(crate) struct RangeIndex {
    /// Sorted by `from`. The middle node of a slice is the root of its two halves.
    nodes: Vec<Node>,
}

#[derive(Debug)]
struct Node {
    from: Moment,
    until: Moment,
    /// The latest `until` in this node's subtree.
    latest: Moment,
    position: usize,
}

impl RangeIndex {
    /// Takes the start and the end of each item.
    pub(crate) fn of(ranges: impl Iterator<Item = (Moment, Moment)>) -> RangeIndex {
        let node = |(position, (from, until))| Node { from, until, latest: until, position };
        let mut nodes = Vec::from_iter(ranges.enumerate().map(node));
        nodes.sort_unstable_by_key(|node| node.from);
        set_latest(&mut nodes);
        RangeIndex { nodes }
    }

    /// Returns the positions of the ranges that overlap or touch this one, in ascending order.
    pub(crate) fn meeting(&self, from: Moment, until: Moment) -> Vec<usize> {
        let mut found = Vec::new();
        search(&self.nodes, from, until, &mut found);
        found.sort_unstable();
        found
    }
}

/// Sets `latest` throughout a subtree, and returns that of its root.
fn set_latest(nodes: &mut [Node]) -> Moment {
    let (earlier, [root, later @ ..]) = nodes.split_at_mut(nodes.len() / 2) else {
        return Moment(0);
    };
    root.latest = root.until.max(set_latest(earlier)).max(set_latest(later));
    root.latest
}

fn search(nodes: &[Node], from: Moment, until: Moment, found: &mut Vec<usize>) {
    let (earlier, [root, later @ ..]) = nodes.split_at(nodes.len() / 2) else { return };
    if root.latest < from {
        return;
    }

    search(earlier, from, until, found);
    if root.from <= until {
        if from <= root.until {
            found.push(root.position);
        }
        search(later, from, until, found);
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn it_finds_what_a_scan_finds() {
        let mut random = StdRng::seed_from_u64(0);
        let mut range = || {
            let from: u64 = random.random_range(0..100);
            let length_max: u64 = if random.random_range(0..10) == 0 { 100 } else { 5 };
            (Moment(from), Moment(from + random.random_range(0..length_max)))
        };

        for count in 0..200 {
            let ranges = Vec::from_iter((0..count).map(|_| range()));
            let (from, until) = range();

            let meets = |at: &usize| ranges[*at].0 <= until && from <= ranges[*at].1;
            let index = RangeIndex::of(ranges.iter().copied());
            assert_eq!(index.meeting(from, until), Vec::from_iter((0..count).filter(meets)));
        }
    }
}
