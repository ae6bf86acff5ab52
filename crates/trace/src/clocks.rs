//! Puts the records of all members on one clock, whatever their wall clocks did.
//!
//! 1. `steps`: a process's monotonic clock shows where its wall clock was set.
//! 2. `exchanges` and `hints` compare the clocks of two processes.
//! 3. `solve` turns the comparisons into a `track` of corrections for each process, and `reference`
//!    decides which clocks are right.
//!
//! **Invariant:** a time changes only if the records show a step or a difference between clocks.

mod comparison;
mod exchanges;
mod hints;
mod process;
mod reference;
mod solve;
mod steps;
mod track;

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use super::{Name, Record, Who};
use process::Processes;
pub(super) use steps::Stamp;
use track::Track;

/// A time or a difference in nanoseconds, wide enough for any sum of recorded times.
type Nanos = i128;

const MILLISECOND: Nanos = 1_000_000;
const SECOND: Nanos = 1000 * MILLISECOND;
/// Clocks this close count as synchronized, as for the condition `clocks_differ`.
const AGREEMENT: Nanos = 50 * MILLISECOND;

/// Estimates the clock offsets of one cluster from its records.
///
/// ```
/// use hustings_trace::Reader;
/// use hustings_trace::internal::Clocks;
///
/// let (mut reader, mut clocks) = (Reader::new(), Clocks::new());
/// reader.read("nothing", &b""[..], &mut |read| {
///     if let Ok(record) = read {
///         clocks.add(&record);
///     }
/// });
/// // For all records around that moment: `offsets.correct(&record.who.node, wall)`.
/// let offsets = clocks.at(1_797_765_238_000_000_000);
/// assert!(offsets.largest().is_none());
/// ```
#[derive(Debug, Default)]
pub struct Clocks {
    processes: Processes,
    /// The corrections of each process. Computed on first use.
    tracks: OnceLock<Vec<Track>>,
}

/// The estimated offset of a node's clock from the clock that most members agree on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Offset {
    /// The offset in nanoseconds; negative if the clock is behind.
    pub ahead: i64,
    /// The maximum error of the estimate.
    pub error: Duration,
}

/// The offsets of all clocks at one time, relative to the clock that most members agree on.
#[derive(Debug, Clone, Default)]
pub struct Offsets(BTreeMap<Name, Offset>);

impl Clocks {
    /// Returns an empty estimator.
    #[must_use]
    pub fn new() -> Clocks {
        Clocks::default()
    }

    /// Adds a record. Records may come in any order, and more than once.
    pub fn add(&mut self, record: &Record) {
        // Such a process has exchanged no message.
        if matches!(record.fact, super::Fact::StartFailed { .. }) {
            return;
        }

        let Some(stamp) = Stamp::of(record) else { return };
        self.tracks.take();
        self.processes.entry(&record.who).add(record, stamp);
    }

    /// Estimates each node's clock offset at the corrected time `wall`, in nanoseconds since 1970.
    #[must_use]
    pub fn at(&self, wall: u64) -> Offsets {
        let (at, tracks) = (Nanos::from(wall), self.tracks());
        let mut offsets = BTreeMap::new();
        for (node, processes) in &self.processes.by_node {
            let tracks = processes.iter().map(|process| &tracks[*process]);
            let nearest = tracks.filter(|it| it.is_known).min_by_key(|it| it.distance(at));
            offsets.extend(nearest.map(|track| (node.clone(), track.offset_at(at))));
        }
        Offsets(offsets)
    }

    /// Returns the corrected time of a record of the process `who`.
    pub(super) fn correct(&self, who: &Who, stamp: Stamp) -> u64 {
        let Some(process) = self.processes.find(who) else { return stamp.wall };
        let track = &self.tracks()[process];
        let corrected = track.correct(track.steps.locate(stamp));
        u64::try_from(corrected.max(0)).unwrap_or(u64::MAX)
    }

    /// Returns a bound on the size of all corrections, in nanoseconds.
    pub(super) fn correction_max(&self) -> u64 {
        let largest = self.tracks().iter().map(Track::correction_max).max();
        u64::try_from(largest.unwrap_or(0)).unwrap_or(u64::MAX)
    }

    fn tracks(&self) -> &[Track] {
        self.tracks.get_or_init(|| solve::tracks(&self.processes))
    }
}

/// Returns how far two clocks may drift apart in the time `elapsed`: 100 ppm.
fn drift(elapsed: Nanos) -> Nanos {
    elapsed.abs() / 10_000
}

/// Returns the distance of `at` from a range, or 0 within it.
fn distance(at: Nanos, first: Nanos, last: Nanos) -> Nanos {
    (first - at).max(at - last).max(0)
}

impl Offsets {
    /// Returns a node's offset, if it is known.
    #[must_use]
    pub fn of(&self, node: &str) -> Option<Offset> {
        self.0.get(node).copied()
    }

    /// Converts `wall`, in nanoseconds since 1970 on the clock of `node`, to the cluster's common
    /// clock. Returns `wall` unchanged if the node's offset is unknown or within its error bound.
    #[must_use]
    pub fn correct(&self, node: &str, wall: u64) -> u64 {
        match self.of(node) {
            Some(offset) if offset.is_certain() => wall.saturating_add_signed(-offset.ahead),
            _ => wall,
        }
    }

    /// Returns the node whose clock is furthest off; `None` if no offset exceeds its error bound.
    #[must_use]
    pub fn largest(&self) -> Option<(&Name, Offset)> {
        let certain = self.0.iter().filter(|(_, offset)| offset.is_certain());
        let certain = certain.map(|(node, offset)| (node, *offset));
        certain.max_by_key(|(_, offset)| offset.ahead.unsigned_abs())
    }
}

impl Offset {
    /// Whether the clock is certainly off: the size of the offset exceeds the estimate's error.
    #[must_use]
    pub fn is_certain(&self) -> bool {
        u128::from(self.ahead.unsigned_abs()) > self.error.as_nanos()
    }
}
