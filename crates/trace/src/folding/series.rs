//! Packs routine records that differ only in their numbers, at about ten bytes for each.

use std::time::Duration;

use jiff::Timestamp;

use super::Samples;
use crate::clocks::Stamp;
use crate::time::{due_time, nanos};
use crate::{Clocks, Fact, Name, Record};

/// Units of durations, in nanoseconds. They are those of a journal.
const MICROSECOND: u64 = 1_000;
const MILLISECOND: u64 = 1_000_000;
/// The smallest step of a wall clock, in nanoseconds.
const CLOCK_STEP_MIN: u64 = 50_000_000;

/// The positions of a record's numbers. A sign of life has 0 as its due time.
const WALL: usize = 0;
/// The wall time minus the monotonic time, which changes when the wall clock is set.
const ORIGIN: usize = 1;
const LINE: usize = 2;
const DUE_MS: usize = 3;
const DURATIONS: usize = 4;

/// A duration of which `hustings stats` shows the distribution.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Measure {
    RoundTrip { from: Name, to: Name },
    Attempt { job: Name },
}

#[derive(Debug)]
pub(super) struct Series {
    /// The first record, without its durations and its due time.
    pub(super) template: Record,
    pub(super) count: u64,
    /// The newest wall time.
    pub(super) latest: u64,
    /// Each number's difference from that of the record before, as a zigzag varint of protobuf.
    bytes: Vec<u8>,
    previous: Vec<u64>,
}

/// One unpacked record.
pub(super) struct Row<'s> {
    pub(super) series: &'s Series,
    pub(super) series_index: usize,
    numbers: &'s [u64],
    /// The corrected time.
    pub(super) at: u64,
    /// Whether it follows a record of its series, with nothing notable in between.
    pub(super) is_repeat: bool,
    /// Whether such a record follows it.
    pub(super) is_repeated: bool,
}

/// Removes the numbers from a routine record, and returns them. Leaves any other record as it is.
pub(super) fn take_numbers(record: &mut Record) -> Option<Vec<u64>> {
    let wall = record.wall.filter(|_| record.fact.is_routine())?;
    let mut due = 0;
    if let Fact::JobAttempt(attempt) = &mut record.fact {
        due = due_time(attempt.due.as_deref()?)?;
        attempt.due = None;
    }

    let origin = record.local.map_or(0, |local| wall.wrapping_sub(local));
    let mut numbers = Vec::with_capacity(DURATIONS + 8);
    numbers.extend([wall, origin, record.source.line, due / MILLISECOND]);
    durations(&mut record.fact, |it, unit| numbers.push(nanos(std::mem::take(it)) / unit));
    Some(numbers)
}

/// Visits the durations that vary between routine records, with their units. Measures come first.
fn durations(fact: &mut Fact, mut visit: impl FnMut(&mut Duration, u64)) {
    match fact {
        Fact::Alive(sign) => {
            let round_trips = sign.peers.iter_mut().flat_map(|peer| &mut peer.round_trip);
            round_trips.for_each(|it| visit(it, MICROSECOND));

            let progress = &mut sign.progress;
            let ages = [&mut progress.first_ago, &mut progress.last_ago, &mut progress.renewed_ago];
            ages.into_iter()
                .flatten()
                .chain([&mut sign.stall])
                .for_each(|it| visit(it, MILLISECOND));
        }
        Fact::JobAttempt(attempt) => attempt.ran.iter_mut().for_each(|it| visit(it, MILLISECOND)),
        _ => {}
    }
}

/// Counts the measures in `rows`, which are of one series.
pub(super) fn add_samples(rows: &[Row<'_>], samples: &mut Samples) {
    let mut add = |column: usize, measure: Measure, unit: u64| {
        let counts = samples.entry(measure).or_default();
        for row in rows {
            *counts.entry(Duration::from_nanos(row.numbers[column] * unit)).or_default() += 1;
        }
    };

    let Record { who, fact, .. } = &rows[0].series.template;
    match fact {
        Fact::Alive(sign) => {
            let measured = sign.peers.iter().filter(|peer| peer.round_trip.is_some());
            for (column, peer) in (DURATIONS..).zip(measured) {
                let (from, to) = (who.node.clone(), peer.node.clone());
                add(column, Measure::RoundTrip { from, to }, MICROSECOND);
            }
        }
        Fact::JobAttempt(attempt) if attempt.ran.is_some() => {
            add(DURATIONS, Measure::Attempt { job: attempt.job.clone() }, MILLISECOND);
        }
        _ => {}
    }
}

impl Series {
    pub(super) fn new(template: Record, numbers: Vec<u64>) -> Series {
        let previous = vec![0; numbers.len()];
        let mut series = Series { template, count: 0, latest: 0, bytes: Vec::new(), previous };
        series.push(numbers);
        series
    }

    /// Whether `record`, whose numbers are removed, is like the template.
    pub(super) fn fits(&self, record: &Record) -> bool {
        let own = &self.template;
        (&own.fact, own.term, &own.state) == (&record.fact, record.term, &record.state)
            && (&own.who, &own.source.file) == (&record.who, &record.source.file)
            && own.source.span.is_some() == record.source.span.is_some()
            && own.local.is_some() == record.local.is_some()
    }

    pub(super) fn push(&mut self, numbers: Vec<u64>) {
        // Doubling would waste up to half of what is the bulk of the memory.
        let row_len_max = 10 * numbers.len();
        if self.bytes.capacity() - self.bytes.len() < row_len_max {
            self.bytes.reserve_exact(row_len_max + self.bytes.len() / 8);
        }

        for (number, previous) in numbers.iter().zip(&self.previous) {
            let difference = number.wrapping_sub(*previous).cast_signed();
            let mut rest = ((difference << 1) ^ (difference >> 63)).cast_unsigned();
            while rest >= 0x80 {
                self.bytes.push(rest as u8 | 0x80);
                rest >>= 7;
            }
            self.bytes.push(rest as u8);
        }

        self.count += 1;
        self.latest = self.latest.max(numbers[WALL]);
        self.previous = numbers;
    }

    /// Returns the numbers of all records, one record after another.
    pub(super) fn unpack(&self) -> Vec<u64> {
        let mut table: Vec<u64> = Vec::new();
        for varint in self.bytes.split_inclusive(|byte| *byte < 0x80) {
            let zigzag = varint.iter().rfold(0, |high, byte| high << 7 | u64::from(byte & 0x7f));
            let difference = (zigzag >> 1) ^ (zigzag & 1).wrapping_neg();
            let previous = table.len().checked_sub(self.previous.len()).map_or(0, |at| table[at]);
            table.push(previous.wrapping_add(difference));
        }
        table
    }

    /// Divides the unpacked `table` into rows.
    pub(super) fn rows<'s>(
        &'s self,
        series_index: usize,
        table: &'s [u64],
        clocks: &'s Clocks,
    ) -> impl Iterator<Item = Row<'s>> {
        let mut corrected_origin = None;
        let mut correction = 0;
        table.chunks(self.previous.len()).map(move |numbers| {
            // Drift within a day is too small to matter here, so only a step changes the correction.
            let origin = numbers[ORIGIN];
            if corrected_origin.is_none_or(|it: u64| it.abs_diff(origin) >= CLOCK_STEP_MIN) {
                let stamp = self.stamp(numbers);
                correction = clocks.correct(&self.template.who, stamp).wrapping_sub(stamp.wall);
                corrected_origin = Some(origin);
            }

            let at = numbers[WALL].wrapping_add(correction);
            Row { series: self, series_index, numbers, at, is_repeat: false, is_repeated: false }
        })
    }

    fn stamp(&self, numbers: &[u64]) -> Stamp {
        let wall = numbers[WALL];
        Stamp { wall, local: self.template.local.map(|_| wall.wrapping_sub(numbers[ORIGIN])) }
    }
}

impl<'s> Row<'s> {
    /// Returns what two copies of one record have in common, beginning with the wall time.
    pub(super) fn identity(&self) -> (u64, u64, Option<&'s Name>) {
        let job = match &self.series.template.fact {
            Fact::JobAttempt(attempt) => Some(&attempt.job),
            _ => None,
        };
        (self.numbers[WALL], self.numbers[DUE_MS], job)
    }

    pub(super) fn is_span(&self) -> bool {
        self.series.template.source.span.is_some()
    }

    /// Returns the longest time until the next sign of life; `None` if this is no sign of life.
    pub(super) fn interval(&self) -> Option<Duration> {
        let Fact::Alive(sign) = &self.series.template.fact else { return None };
        Some(sign.interval)
    }

    /// Rebuilds the record. The ids of a span are lost, and become 0, which no span has.
    pub(super) fn restore(&self) -> Record {
        let mut record = self.series.template.clone();
        let Stamp { wall, local } = self.series.stamp(self.numbers);
        record.wall = Some(wall);
        record.local = local;
        record.source.line = self.numbers[LINE];
        record.source.span = record.source.span.map(|_| (0, 0));

        let mut numbers = self.numbers[DURATIONS..].iter();
        durations(&mut record.fact, |duration, unit| {
            *duration = Duration::from_nanos(numbers.next().map_or(0, |number| number * unit));
        });
        if let Fact::JobAttempt(attempt) = &mut record.fact {
            let due = Timestamp::from_millisecond(self.numbers[DUE_MS].cast_signed());
            attempt.due = due.ok().map(|due| due.to_string().into());
        }
        record
    }
}
