//! Selects a period by corrected time in one pass. The corrections are known only at the end of the
//! input, so the records nearest to the period wait in a margin of bounded size.

use std::sync::Arc;

use crate::clocks::Stamp;
use crate::moment::Moment;
use crate::{Clocks, Record, Who};

/// The most records in the margin: more than a day's of three idle members.
const MARGIN_RECORDS_MAX: usize = 80_000;
/// The most dropped records that are remembered as samples.
const SAMPLES_MAX: usize = 8192;

/// A period, with both ends. `None` is unbounded.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Window {
    pub(super) since: Option<Moment>,
    pub(super) until: Option<Moment>,
}

/// The records whose uncorrected time is outside the window.
#[derive(Debug, Default)]
pub(super) struct Margin {
    pub(super) records: Vec<Record>,
    /// The distance from the window at which records are dropped, once the margin has been full.
    width: Option<u64>,
    dropped: Dropped,
}

/// An even sample of the dropped records, to tell whether any belonged in the window.
#[derive(Debug, Default)]
struct Dropped {
    count: u64,
    samples: Vec<(Arc<Who>, Stamp)>,
    /// One in `2^halvings` records is sampled.
    halvings: u32,
}

impl Window {
    /// Returns the nanoseconds between `at` and the window, or 0 within it.
    pub(super) fn distance(self, at: u64) -> u64 {
        match (self.since, self.until) {
            (Some(since), _) if at < since.0 => since.0 - at,
            (_, Some(until)) if at > until.0 => at - until.0,
            _ => 0,
        }
    }
}

impl Margin {
    /// Keeps a record unless it is too far from the window. A full margin drops its farthest third,
    /// and stays that narrow.
    pub(super) fn add(&mut self, record: Record, window: Window) {
        let distance = |record: &Record| record.wall.map_or(0, |wall| window.distance(wall));
        if self.width.is_some_and(|width| distance(&record) >= width) {
            return self.dropped.add(&record);
        }

        self.records.push(record);
        if self.records.len() >= MARGIN_RECORDS_MAX {
            let mut distances: Vec<u64> = self.records.iter().map(distance).collect();
            let width = *distances.select_nth_unstable(MARGIN_RECORDS_MAX * 2 / 3).1;
            self.width = Some(width);
            for far in self.records.extract_if(.., |record| distance(record) >= width) {
                self.dropped.add(&far);
            }
        }
    }

    /// Estimates how many dropped records `clocks` would have moved into the window.
    pub(super) fn lost(&self, window: Window, clocks: &Clocks) -> u64 {
        // Nothing was dropped, or no correction is large enough to cross the margin.
        if self.width.is_none_or(|width| clocks.correction_max() < width) {
            return 0;
        }

        let times = self.dropped.samples.iter().map(|(who, stamp)| clocks.correct(who, *stamp));
        (times.filter(|at| window.distance(*at) == 0).count() as u64) << self.dropped.halvings
    }
}

impl Dropped {
    fn add(&mut self, record: &Record) {
        self.count += 1;
        if self.count.trailing_zeros() >= self.halvings {
            self.samples.extend(Stamp::of(record).map(|stamp| (Arc::clone(&record.who), stamp)));
        }
        if self.samples.len() >= SAMPLES_MAX {
            self.samples = std::mem::take(&mut self.samples).into_iter().step_by(2).collect();
            self.halvings += 1;
        }
    }
}
