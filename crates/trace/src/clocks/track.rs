//! The corrections, computed in `solve.rs`, that put one process on the members' common clock.

use std::collections::BTreeMap;
use std::time::Duration;

use super::steps::{Point, STEP_MIN, Steps};
use super::{Nanos, Offset, distance, drift};

/// The offsets of one process over time.
#[derive(Debug)]
pub(super) struct Track {
    pub(super) steps: Steps,
    /// The known offsets, keyed by `Point::steady`: the wall time without its jumps.
    pub(super) fixes: BTreeMap<Nanos, Fix>,
    /// Whether the offset rests on evidence, and is not just assumed to be zero.
    pub(super) is_known: bool,
}

/// A process's known offset at one moment.
#[derive(Debug, Clone, Copy)]
pub(super) struct Fix {
    pub(super) point: Point,
    /// Wall time minus corrected time.
    pub(super) ahead: Nanos,
    pub(super) error: Nanos,
}

impl Fix {
    /// Returns the offset at another point, if the clock only stepped and did not drift.
    pub(super) fn predict(&self, point: Point) -> Nanos {
        self.ahead + point.stepped - self.point.stepped
    }
}

impl Track {
    pub(super) fn new(steps: Steps) -> Track {
        Track { is_known: steps.segments.len() > 1, steps, fixes: BTreeMap::new() }
    }

    pub(super) fn insert(&mut self, fix: Fix) {
        self.fixes.insert(fix.point.steady, fix);
    }

    pub(super) fn correct(&self, point: Point) -> Nanos {
        point.wall() - self.ahead(point)
    }

    /// Returns how far the wall clock is ahead of corrected time at `point`.
    pub(super) fn ahead(&self, point: Point) -> Nanos {
        // Interpolate between two fixes whose difference can be drift, so that corrected time does
        // not jump. `drift` allows 100 ppm, and within one segment ten times that is accepted.
        // Otherwise the nearest fix applies alone.
        if let [Some(before), Some(after)] = self.around(point) {
            let change = after.predict(point) - before.predict(point);
            let length = after.point.steady - before.point.steady;
            let is_drift = before.point.segment == after.point.segment
                && change.abs() <= STEP_MIN + 10 * drift(length);
            if is_drift || change.abs() <= STEP_MIN + drift(length) {
                let elapsed = point.steady - before.point.steady;
                return before.predict(point) + change.saturating_mul(elapsed) / length;
            }
        }
        self.nearest(point).map_or(0, |fix| fix.predict(point))
    }

    /// Returns the fix with the fewest steps, and then the least time, between it and `point`.
    pub(super) fn nearest(&self, point: Point) -> Option<&Fix> {
        self.around(point).into_iter().flatten().min_by_key(|fix| {
            (fix.point.segment.abs_diff(point.segment), (fix.point.steady - point.steady).abs())
        })
    }

    fn around(&self, point: Point) -> [Option<&Fix>; 2] {
        let before = self.fixes.range(..=point.steady).next_back();
        let after = self.fixes.range(point.steady + 1..).next();
        [before.map(|(_, fix)| fix), after.map(|(_, fix)| fix)]
    }

    /// Returns how far the corrected time `at` is from the life of the process.
    pub(super) fn distance(&self, at: Nanos) -> Nanos {
        distance(at, self.correct(self.steps.first()), self.correct(self.steps.last()))
    }

    /// Returns the offset at the corrected time `at`.
    pub(super) fn offset_at(&self, at: Nanos) -> Offset {
        let segments = &self.steps.segments;
        let next = segments.partition_point(|segment| self.correct(segment.first) <= at);
        let segment = segments[next.saturating_sub(1)];
        let point = segment.at_wall(at + self.ahead(segment.first));

        let ahead = self.ahead(point).max(-Nanos::from(i64::MAX));
        let error = self.nearest(point).map_or(0, |fix| fix.error);
        Offset {
            ahead: i64::try_from(ahead).unwrap_or(i64::MAX),
            error: Duration::from_nanos(u64::try_from(error).unwrap_or(u64::MAX)),
        }
    }

    /// Returns a bound on any correction: the largest offset, plus the range of the clock's steps.
    pub(super) fn correction_max(&self) -> Nanos {
        self.fixes.values().map(|fix| fix.ahead.abs()).max().unwrap_or(0) + self.steps.spread
    }
}
