//! Bounds the memory for agent spans. It applies a window of time while they are read, and keeps
//! the newest if the window has too many.
//!
//! A span outside the window may be the caller or the call of one inside. So those nearest to the
//! window are kept too, in a margin of fixed size.

/// About half a gigabyte of acts.
pub(super) const INSIDE_MAX: usize = 1 << 20;
const MARGIN_MAX: usize = 1 << 16;

/// A time range in Unix nanoseconds, with both ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Period {
    pub(super) from: u64,
    pub(super) to: u64,
}

pub(super) trait Timed {
    fn period(&self) -> Period;
}

#[derive(Debug)]
pub(super) struct Bounded<T> {
    inside: Vec<T>,
    margin: Vec<T>,
    inside_max: usize,
    /// Items farther from the window than this are dropped, once the margin has been full.
    width: u64,
    dropped: Dropped,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Dropped {
    /// The number of items in the window that were dropped at the limit.
    pub(super) count: u64,
    /// The latest end of those.
    pub(super) until: u64,
    /// The time that the dropped items outside the window cover.
    pub(super) outside: Option<Period>,
}

impl Period {
    /// Returns the nanoseconds between two periods, or 0 if they overlap.
    pub(super) fn distance(self, other: Period) -> u64 {
        self.from.saturating_sub(other.to).max(other.from.saturating_sub(self.to))
    }

    fn join(self, other: Period) -> Period {
        Period { from: self.from.min(other.from), to: self.to.max(other.to) }
    }
}

/// All of time.
impl Default for Period {
    fn default() -> Period {
        Period { from: 0, to: u64::MAX }
    }
}

impl<T> Default for Bounded<T> {
    fn default() -> Bounded<T> {
        Bounded {
            inside: Vec::new(),
            margin: Vec::new(),
            inside_max: INSIDE_MAX,
            width: u64::MAX,
            dropped: Dropped::default(),
        }
    }
}

impl<T: Timed> Bounded<T> {
    pub(super) fn add(&mut self, item: T, window: Period) {
        match window.distance(item.period()) {
            0 => self.add_inside(item),
            distance if distance <= self.width => self.add_to_margin(item, window),
            _ => self.dropped.add_outside(item.period()),
        }
    }

    /// Whether an item in the window was dropped at the limit.
    pub(super) fn has_left_out(&self) -> bool {
        self.dropped.count > 0
    }

    /// Returns the items in the window, and then those in the margin. Adds the others to `dropped`.
    pub(super) fn finish(mut self, dropped: &mut Dropped) -> Vec<T> {
        dropped.merge(self.dropped);
        self.inside.append(&mut self.margin);
        self.inside
    }

    /// At the limit, drops the oldest eighth. Items of that time that come later are dropped too.
    fn add_inside(&mut self, item: T) {
        if item.period().to < self.dropped.until {
            self.dropped.count += 1;
            return;
        }

        self.inside.push(item);
        if self.inside.len() > self.inside_max {
            let last = self.inside_max / 8;
            self.inside.select_nth_unstable_by_key(last, |item| item.period().to);
            self.dropped.until = self.inside[last].period().to;
            self.dropped.count += self.inside.drain(..=last).len() as u64;
        }
    }

    /// A full margin drops its farthest half, and stays that narrow.
    fn add_to_margin(&mut self, item: T, window: Period) {
        self.margin.push(item);
        if self.margin.len() == MARGIN_MAX {
            let distance = |item: &T| window.distance(item.period());
            let (_, middle, _) = self.margin.select_nth_unstable_by_key(MARGIN_MAX / 2, distance);
            self.width = window.distance(middle.period());
            for far in self.margin.drain(MARGIN_MAX / 2..) {
                self.dropped.add_outside(far.period());
            }
        }
    }
}

impl Dropped {
    fn merge(&mut self, other: Dropped) {
        self.count += other.count;
        self.until = self.until.max(other.until);
        other.outside.into_iter().for_each(|period| self.add_outside(period));
    }

    fn add_outside(&mut self, period: Period) {
        self.outside = Some(self.outside.map_or(period, |known| known.join(period)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Timed for u64 {
        fn period(&self) -> Period {
            Period { from: *self, to: *self }
        }
    }

    fn keep(times: impl Iterator<Item = u64>, window: Period) -> (Vec<u64>, Dropped) {
        let mut bounded = Bounded { inside_max: 100, ..Bounded::default() };
        times.for_each(|at| bounded.add(at, window));
        let mut dropped = Dropped::default();
        let mut kept = bounded.finish(&mut dropped);
        kept.sort_unstable();
        (kept, dropped)
    }

    #[test]
    fn the_newest_are_kept_in_any_order_and_the_others_counted() {
        for step in [1, 999, 371] {
            let (kept, dropped) = keep((0..1000).map(|at| at * step % 1000), Period::default());
            assert_eq!(kept, Vec::from_iter(dropped.until + 1..1000));
            assert_eq!(kept.len() as u64 + dropped.count, 1000);
            assert!((88..=100).contains(&kept.len()), "{kept:?}");
        }
    }

    #[test]
    fn nothing_is_dropped_up_to_the_limit() {
        assert_eq!(keep(0..100, Period::default()), (Vec::from_iter(0..100), Dropped::default()));
    }

    #[test]
    fn too_many_of_one_moment_are_not_all_dropped() {
        let (kept, dropped) = keep(std::iter::repeat_n(5, 1000), Period::default());
        assert!((88..=100).contains(&kept.len()), "{kept:?}");
        assert_eq!(kept.len() as u64 + dropped.count, 1000);
    }

    #[test]
    fn only_the_nearest_outside_the_window_are_kept_and_none_counts_as_left_out() {
        let (kept, dropped) = keep(0..300_000, Period { from: 200_000, to: 200_050 });
        assert!(kept.len() <= MARGIN_MAX + 51);
        assert!((190_000..210_000).all(|at| kept.binary_search(&at).is_ok()));
        assert_eq!((dropped.count, dropped.outside), (0, Some(Period { from: 0, to: 299_999 })));
    }
}
