//! A stable sort that is compiled once.
//!
//! The standard library compiles its whole sort again for each closure, and reports sort by dozens
//! of keys. These methods share one copy, at the price of an indirect call for each comparison. So
//! a list with an entry for each record or span should use the standard methods.

use std::cmp::Ordering;

pub(super) trait OrderBy<T> {
    /// Gives the same result as [`slice::sort_by`].
    fn order_by(&mut self, compare: impl Fn(&T, &T) -> Ordering);

    /// Gives the same result as [`slice::sort_by_key`].
    fn order_by_key<K: Ord>(&mut self, key: impl Fn(&T) -> K) {
        self.order_by(|one, other| key(one).cmp(&key(other)));
    }
}

impl<T> OrderBy<T> for [T] {
    fn order_by(&mut self, compare: impl Fn(&T, &T) -> Ordering) {
        let mut places = sorted_places(self.len(), &|one, other| compare(&self[one], &self[other]));

        // Each swap puts one item into its final place.
        for index in 0..self.len() {
            while places[index] != index {
                let place = places[index];
                self.swap(index, place);
                places.swap(index, place);
            }
        }
    }
}

/// Returns the index that each of `count` items has after sorting. `compare` takes two indices.
fn sorted_places(count: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut indices = Vec::from_iter(0..count);
    indices.sort_by(|one, other| compare(*one, *other));

    let mut places = vec![0; count];
    for (place, index) in indices.into_iter().enumerate() {
        places[index] = place;
    }
    places
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::OrderBy;

    #[test]
    fn the_order_is_that_of_the_standard_stable_sort() {
        let mut random = StdRng::seed_from_u64(0);
        for count in 0..100 {
            let mut items = Vec::from_iter((0..count).map(|id| (random.random_range(0..9), id)));
            let mut expected = items.clone();

            items.order_by_key(|(key, _)| *key);
            expected.sort_by_key(|(key, _)| *key);

            assert_eq!(items, expected);
        }
    }
}
