//! Finds the jumps (*steps*) of one process's wall clock. They divide its life into *segments*, and
//! its *steady time* is wall time with the steps taken out. `Readings::add` takes each record,
//! `Readings::steps` finds the jumps, and `Steps::locate` converts timestamps.

use std::collections::BTreeMap;

use super::{MILLISECOND, Nanos, distance};
use crate::{Fact, Record};

/// A smaller change is left alone: a journal follows a slewed clock in jumps of about 100 ms.
pub(super) const STEP_MIN: Nanos = 250 * MILLISECOND;
/// The tolerance of `Run::origin`: the wall and monotonic clocks are not read at the same instant.
const JITTER: Nanos = 20 * MILLISECOND;

/// The clock readings of one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(crate) wall: u64,
    /// The monotonic time.
    pub(crate) local: Option<u64>,
}

/// A moment in one process.
#[derive(Debug, Clone, Copy)]
pub(super) struct Point {
    /// The wall time without the steps. Adding `stepped` gives the wall time.
    pub(super) steady: Nanos,
    pub(super) segment: usize,
    /// The sum of the steps so far.
    pub(super) stepped: Nanos,
}

/// Collects the clock readings of one process.
#[derive(Debug, Default)]
pub(super) struct Readings {
    /// Keyed by their first monotonic time.
    runs: BTreeMap<Nanos, Run>,
    /// The earliest and latest wall time.
    wall_range: Option<(u64, u64)>,
    /// The least and the greatest origin, including those of spans that are in no run.
    origin_range: Option<(Nanos, Nanos)>,
    /// The last start and sign of life from a journal, to detect `is_ambiguous`.
    started: Option<Stamp>,
    last_sign: Option<Stamp>,
    /// One event has two wall times, as in an edited journal. Monotonic times then prove nothing.
    is_ambiguous: bool,
}

/// A range of monotonic times with one origin.
#[derive(Debug, Clone, Copy)]
struct Run {
    first: Nanos,
    last: Nanos,
    /// Wall time minus monotonic time, which changes when the wall clock is set.
    origin: Nanos,
}

/// The time between two steps.
#[derive(Debug, Clone, Copy)]
pub(super) struct Segment {
    pub(super) first: Point,
    pub(super) last: Point,
    /// The step with which it began; 0 for the first.
    pub(super) step: Nanos,
}

/// Converts the stamps of one process to steady time.
#[derive(Debug)]
pub(super) struct Steps {
    /// Each run with its segment. Empty without monotonic times.
    runs: Vec<(Run, usize)>,
    /// Never empty.
    pub(super) segments: Vec<Segment>,
    /// The largest difference between two origins; 0 if that is too small for a step.
    pub(super) spread: Nanos,
}

impl Stamp {
    pub(crate) fn of(record: &Record) -> Option<Stamp> {
        Some(Stamp { wall: record.wall?, local: record.local })
    }

    /// Returns the time since another stamp of the process; negative if that is later.
    pub(super) fn since(self, other: Stamp) -> Nanos {
        match (self.local, other.local) {
            (Some(own), Some(other)) => Nanos::from(own) - Nanos::from(other),
            _ => Nanos::from(self.wall) - Nanos::from(other.wall),
        }
    }
}

impl Point {
    pub(super) fn wall(self) -> Nanos {
        self.steady + self.stepped
    }
}

impl Segment {
    pub(super) fn at_wall(&self, wall: Nanos) -> Point {
        Point { steady: wall - self.first.stepped, ..self.first }
    }

    pub(super) fn distance(&self, wall: Nanos) -> Nanos {
        distance(wall, self.first.wall(), self.last.wall())
    }
}

impl Readings {
    pub(super) fn add(&mut self, record: &Record, stamp: Stamp) {
        let (first, last) = self.wall_range.unwrap_or((stamp.wall, stamp.wall));
        self.wall_range = Some((first.min(stamp.wall), last.max(stamp.wall)));

        let Some(local) = stamp.local else { return };
        let is_journal = record.source.span.is_none();
        let same_event = match record.fact {
            Fact::Started { .. } if is_journal => self.started.replace(stamp),
            Fact::Alive(_) if is_journal => {
                self.last_sign.replace(stamp).filter(|last| last.local == stamp.local)
            }
            _ => None,
        };
        if let Some(known) = same_event {
            self.is_ambiguous |= Nanos::from(known.wall.abs_diff(stamp.wall)) >= STEP_MIN;
        }

        let origin = Nanos::from(stamp.wall) - Nanos::from(local);
        let (least, most) = self.origin_range.unwrap_or((origin, origin));
        self.origin_range = Some((least.min(origin), most.max(origin)));

        // A trace's wall times use the origin that it began with, even after a step. So only
        // journal lines and the facts that begin a trace show the present origin.
        let begins_trace = matches!(
            record.fact,
            Fact::Alive(_)
                | Fact::Condition(_)
                | Fact::Started { .. }
                | Fact::ElectionStarted { .. }
                | Fact::VoteCast { .. }
        );
        if is_journal || begins_trace || self.runs.is_empty() {
            self.insert(local.into(), origin);
        }
    }

    /// Extends the run before the monotonic time `local` if it has this origin, or starts a run.
    fn insert(&mut self, local: Nanos, origin: Nanos) {
        let before = match self.runs.last_entry() {
            Some(newest) if *newest.key() <= local => Some(newest.into_mut()),
            _ => self.runs.range_mut(..=local).next_back().map(|(_, run)| run),
        };
        if let Some(run) = before {
            if (run.origin - origin).abs() <= JITTER {
                run.last = run.last.max(local);
                return;
            }

            // Records that come out of order may show a step there and back within a run.
            if local < run.last {
                let rest = Run { first: run.last, ..*run };
                run.last = local;
                self.runs.insert(rest.first, rest);
            }
        }
        self.runs.entry(local).or_insert(Run { first: local, last: local, origin });
    }

    /// Joins the runs into segments, with a step wherever the origin moves by `STEP_MIN` or more.
    pub(super) fn steps(&self) -> Steps {
        if self.runs.is_empty() || self.is_ambiguous {
            let (first, last) = self.wall_range.unwrap_or_default();
            let point = |wall: u64| Point { steady: wall.into(), segment: 0, stepped: 0 };
            let whole = Segment { first: point(first), last: point(last), step: 0 };
            return Steps { runs: Vec::new(), segments: vec![whole], spread: 0 };
        }

        let spread = self.origin_range.map(|(least, most)| most - least);
        let spread = spread.filter(|spread| *spread >= STEP_MIN).unwrap_or(0);
        let mut steps = Steps { runs: Vec::new(), segments: Vec::new(), spread };
        let (mut segment, mut stepped) = (0, 0);
        for run in self.runs.values() {
            let step = steps.runs.last().map_or(0, |(before, _)| run.origin - before.origin);
            if step.abs() >= STEP_MIN {
                segment += 1;
                stepped += step;
            }

            let point = |local| Point { steady: local + run.origin - stepped, segment, stepped };
            let (first, last) = (point(run.first), point(run.last));
            match steps.segments.get_mut(segment) {
                Some(known) => known.last = last,
                None => steps.segments.push(Segment { first, last, step }),
            }
            steps.runs.push((*run, segment));
        }
        steps
    }
}

impl Steps {
    /// Returns the segment and the steady time of a stamp.
    pub(super) fn locate(&self, stamp: Stamp) -> Point {
        let wall = Nanos::from(stamp.wall);
        let Some(local) = stamp.local.map(Nanos::from).filter(|_| !self.runs.is_empty()) else {
            let nearest = self.segments.iter().min_by_key(|segment| segment.distance(wall));
            return nearest.unwrap_or(&self.segments[0]).at_wall(wall);
        };

        // Between two runs, a stamp belongs to the one whose origin it has. If it has neither, its
        // wall time is recomputed from its monotonic time.
        let next = self.runs.partition_point(|(run, _)| run.first <= local);
        let around = &self.runs[next.saturating_sub(1)..self.runs.len().min(next + 1)];
        match around.iter().find(|(run, _)| (wall - local - run.origin).abs() < STEP_MIN) {
            Some((_, segment)) => self.segments[*segment].at_wall(wall),
            None => self.segments[around[0].1].at_wall(local + around[0].0.origin),
        }
    }

    pub(super) fn first(&self) -> Point {
        self.segments[0].first
    }

    pub(super) fn last(&self) -> Point {
        self.segments[self.segments.len() - 1].last
    }

    /// Returns the last monotonic time, which on Linux counts from the boot.
    pub(super) fn uptime(&self) -> Nanos {
        self.runs.last().map_or(0, |(run, _)| run.last)
    }

    /// Returns the monotonic time from this process's last reading to the first of `next`. It is
    /// meaningful only if both ran in one boot of one host.
    pub(super) fn gap_to(&self, next: &Steps) -> Option<Nanos> {
        Some(next.runs.first()?.0.first - self.runs.last()?.0.last)
    }
}
