//! Bounds the memory for one group's records, and keeps the totals of long evidence true.
//!
//! Most records are routine: signs of life, and successes of jobs on schedule. Whether one matters
//! depends on its neighbors, which may be in a file that is read later. So at the limit, each is
//! packed into a few bytes (`series.rs`). At the end of the input, those near a change are
//! restored, and the others become summaries (*markers*), as in a journal's archive (`ranges.rs`).
//!
//! If too many records remain, the oldest of all members are dropped and counted.
//!
//! **Invariant:** every routine record is restored or counted once, in whatever order it came.

mod ranges;
mod series;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use super::clocks::Stamp;
use super::event::Event;
use super::moment::Moment;
use super::time::{Band, joined};
use super::{Clocks, Fact, Name, Record};
pub(super) use series::Measure;
use series::Series;

/// Times are in nanoseconds.
const SECOND: u64 = 1_000_000_000;
const DAY: u64 = 86_400 * SECOND;
/// The time around a change that is restored. It exceeds the 15 s that join two failures.
const CONTEXT: u64 = 20 * SECOND;
/// The time at the end of the evidence that is restored, since it shows the present state.
const RECENT: u64 = 600 * SECOND;
/// The most series that a record is compared with before it begins another.
const SEARCHED_MAX: usize = 1024;

/// The number of times that each value was measured in the records that markers replace.
pub(super) type Samples = BTreeMap<Measure, BTreeMap<Duration, usize>>;

/// The records of one group that have a time.
#[derive(Debug, Default)]
pub(super) struct Kept {
    /// The most events and series together.
    pub(super) limit: usize,
    /// The records that are not packed, with uncorrected times.
    pub(super) events: Vec<Event>,
    /// The packed records by day, member and incarnation. Empty until the limit is reached.
    days: BTreeMap<(u64, Name, u64), Vec<Series>>,
    series_count: usize,
    stage: Stage,
    /// Records before this time are dropped, even if they come later.
    cutoff: u64,
    pub(super) dropped: u64,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum Stage {
    /// The limit has not been reached, and every record is an event.
    #[default]
    Collecting,
    Packing,
    Unfolding,
}

impl Kept {
    pub(super) fn add(&mut self, mut record: Record) {
        let Some(wall) = record.wall.filter(|wall| *wall >= self.cutoff) else {
            self.dropped += 1;
            return;
        };

        if self.stage == Stage::Packing
            && let Some(numbers) = series::take_numbers(&mut record)
        {
            self.pack(wall, record, numbers);
        } else {
            self.events.push(Event { at: Moment(wall), record });
        }
        if self.events.len() + self.series_count >= self.limit {
            self.make_room();
        }
    }

    /// Returns the events, and the first record of each series.
    pub(super) fn records(&self) -> impl Iterator<Item = &Record> {
        let packed = self.days.values().flatten().map(|series| &series.template);
        self.events.iter().map(|event| &event.record).chain(packed)
    }

    /// Turns the packed records of the corrected time `period` into events.
    pub(super) fn unfold(&mut self, clocks: &Clocks, period: Band) -> Samples {
        let mut samples = Samples::new();
        if self.stage == Stage::Collecting {
            return samples;
        }

        // Records that will be dropped are restored too, so that no marker counts them.
        let correct = |record: &Record| Some(clocks.correct(&record.who, Stamp::of(record)?));
        let end = self.times().max().unwrap_or_default().min(period.to);
        let edges = [(0, self.cutoff.max(period.from)), (end.saturating_sub(RECENT), u64::MAX)];
        let changes = self.events.iter().filter_map(|event| correct(&event.record));
        // No marker may cross the start of an archived range, which another copy may overlap.
        let starts = self.events.iter().filter_map(|event| match event.record.fact {
            Fact::Thinned { lasted, .. } => Some(Moment(correct(&event.record)?).before(lasted).0),
            _ => None,
        });
        let changes = changes.chain(starts);
        let widen = |(from, to): (u64, u64)| {
            Band::new(from.saturating_sub(CONTEXT), to.saturating_add(CONTEXT))
        };
        let notable = joined(changes.map(|at| (at, at)).chain(edges).map(widen).collect());

        // The restored records get as much room again as the others had.
        self.limit *= 2;
        self.series_count = 0;
        self.stage = Stage::Unfolding;

        // The sign of life that closes an archived range may be hours after the period.
        let period = Band::new(period.from, period.to.saturating_add(DAY));
        for day in std::mem::take(&mut self.days).into_values().rev() {
            ranges::unfold(&day, clocks, &notable, &mut samples, |record| {
                if correct(&record).is_some_and(|at| period.has(at)) {
                    self.add(record);
                }
            });
        }

        // A marker must not count records from before the history's beginning.
        let is_cut = |event: &mut Event| match event.record.fact {
            Fact::Thinned { lasted, .. } => event.at.before(lasted).0 < self.cutoff,
            _ => false,
        };
        self.dropped += self.events.extract_if(.., is_cut).count() as u64;
        samples
    }

    fn pack(&mut self, wall: u64, record: Record, numbers: Vec<u64>) {
        let key = (wall / DAY, record.who.node.clone(), record.who.incarnation);
        let day = self.days.entry(key).or_default();
        let known = day.iter_mut().rev().take(SEARCHED_MAX).find(|series| series.fits(&record));
        if let Some(series) = known {
            series.push(numbers);
        } else {
            day.push(Series::new(record, numbers));
            self.series_count += 1;
        }
    }

    /// Begins to pack the routine records or, if that has been done, drops the older half.
    fn make_room(&mut self) {
        if self.stage == Stage::Collecting {
            self.stage = Stage::Packing;
            return std::mem::take(&mut self.events).into_iter().for_each(|it| self.add(it.record));
        }

        let mut times = Vec::from_iter(self.times());
        let middle = times.len() / 2;
        self.cutoff = times.select_nth_unstable(middle).1.saturating_add(1);

        self.dropped += self.events.extract_if(.., |it| it.at.0 < self.cutoff).count() as u64;
        for day in self.days.values_mut() {
            for series in day.extract_if(.., |series| series.latest < self.cutoff) {
                self.dropped += series.count;
                self.series_count -= 1;
            }
        }
        self.days.retain(|_, day| !day.is_empty());
    }

    /// Returns the uncorrected time of each event, and that of each series' newest record.
    fn times(&self) -> impl Iterator<Item = u64> {
        let packed = self.days.values().flatten().map(|series| series.latest);
        self.events.iter().map(|event| event.at.0).chain(packed)
    }
}

impl Fact {
    /// Whether this is an ordinary sign of life, or the success of a run's first attempt on schedule.
    pub(super) fn is_routine(&self) -> bool {
        match self {
            // From this delay on, `why` names a stall or a slow link.
            Fact::Alive(sign) => {
                let round_trips = sign.peers.iter().filter_map(|peer| peer.round_trip);
                let mut delays = round_trips.chain([sign.stall]);
                sign.settings.is_empty() && delays.all(|delay| delay < sign.election_timeout / 2)
            }
            Fact::JobAttempt(it) => {
                it.has_succeeded() && it.attempt == 1 && it.missed == 0 && it.order.is_none()
            }
            _ => false,
        }
    }
}
