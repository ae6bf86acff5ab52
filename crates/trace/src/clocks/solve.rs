//! Computes the offset of each process's wall clock, so that all events fit on one timeline.
//!
//! A comparison measures two clocks against each other, so one known offset gives the next, across
//! each *island*: a set of processes that comparisons connect. A `Fix` is one known offset.

use std::collections::{BTreeSet, VecDeque};

use super::comparison::{Comparison, Quality, Side};
use super::process::Processes;
use super::reference::Reference;
use super::track::{Fix, Track};
use super::{AGREEMENT, Nanos, SECOND, drift, exchanges, hints};
use crate::OrderBy;

/// One process's comparisons with its peers at one time.
struct Sample {
    quality: Quality,
    /// The comparing process comes first.
    clocks: Vec<Clock>,
}

/// A wall clock, relative to the first of its sample.
#[derive(Clone, Copy)]
struct Clock {
    /// The process, and the moment at which its clock was read.
    side: Side,
    /// The middle of the measured range, which extends by `error` to each side.
    ahead: Nanos,
    error: Nanos,
    /// The likeliest value in that range.
    likely: Nanos,
}

struct Solver {
    tracks: Vec<Track>,
    /// The most precise ones first, and then by term.
    samples: Vec<Sample>,
    /// For each process, the indexes of the samples that include its clock.
    samples_of: Vec<Vec<usize>>,
}

/// Returns the corrections of each process.
pub(super) fn tracks(processes: &Processes) -> Vec<Track> {
    let tracks: Vec<_> = processes.all.iter().map(|it| Track::new(it.readings.steps())).collect();
    let predecessors = processes.predecessors();
    let mut comparisons = exchanges::compare(processes, &tracks);
    comparisons.extend(hints::compare(processes, &tracks, &predecessors));
    let mut reference = Reference::new(processes, &tracks, predecessors);
    let mut solver = Solver::new(tracks, samples(processes, comparisons));

    // The first pass over an island assumes that the clock of its first process is right.
    let mut order: Vec<usize> = (0..processes.all.len()).collect();
    order.order_by_key(|index| (processes.all[*index].terms, &processes.all[*index].who));
    let mut islands = Vec::new();
    let mut island_of = vec![0; order.len()];
    for process in order {
        if solver.tracks[process].fixes.is_empty() {
            let island = solver.propagate(process, 0);
            island.iter().for_each(|member| island_of[*member] = islands.len());
            islands.push(island);
        }
    }

    // The second pass shifts each island by the constant that `settle` (`reference.rs`) picks. The
    // island with the most nodes goes first, as it shows best which clocks are right. Islands with
    // earlier or later processes of those nodes inherit from it: a clock continues across a
    // restart.
    let mut order: Vec<usize> = (0..islands.len()).collect();
    order.sort_by_cached_key(|index| reference.nodes(&islands[*index]).len());
    let mut neighbours = VecDeque::new();
    while let Some(index) = neighbours.pop_front().or_else(|| order.pop()) {
        let island = std::mem::take(&mut islands[index]);
        let Some(&first) = island.first() else { continue };
        let shift = reference.settle(&island, &mut solver.tracks);
        if shift != 0 {
            let ahead = solver.tracks[first].ahead(solver.start(first).point) + shift;
            island.iter().for_each(|process| solver.tracks[*process].fixes.clear());
            solver.propagate(first, ahead);
        }
        let adjacent = island.iter().flat_map(|process| reference.neighbours(*process));
        neighbours.extend(adjacent.map(|process| island_of[process]));
    }
    solver.tracks
}

/// Groups comparisons into samples, keeping the most precise one for each peer.
fn samples(processes: &Processes, mut comparisons: Vec<Comparison>) -> Vec<Sample> {
    // The index of a process depends on the order of the input, and the corrections must not.
    let who = |side: Side| &processes.all[side.process].who;
    let key = |it: &Comparison| {
        (it.quality, it.error() > AGREEMENT, it.term, who(it.own), it.own.point.segment)
    };
    comparisons.order_by_key(|it| (key(it), it.own.point.steady));
    let is_together = |one: &Comparison, next: &Comparison| {
        key(one) == key(next) && next.own.point.steady - one.own.point.steady < SECOND
    };

    let mut samples = Vec::new();
    for together in comparisons.chunk_by_mut(is_together) {
        together.order_by_key(|it| (it.error(), who(it.peer)));
        let mut clocks = vec![Clock { side: together[0].own, ahead: 0, error: 0, likely: 0 }];
        for it in &*together {
            if clocks.iter().all(|clock| clock.side.process != it.peer.process) {
                clocks.push(Clock {
                    side: it.peer,
                    ahead: it.ahead(),
                    error: it.error(),
                    likely: it.likely(),
                });
            }
        }
        samples.push(Sample { quality: together[0].quality, clocks });
    }
    samples
}

impl Solver {
    fn new(mut tracks: Vec<Track>, samples: Vec<Sample>) -> Solver {
        let mut samples_of = vec![Vec::new(); tracks.len()];
        for (index, sample) in samples.iter().enumerate() {
            for clock in &sample.clocks {
                samples_of[clock.side.process].push(index);
                tracks[clock.side.process].is_known = true;
            }
        }
        Solver { tracks, samples, samples_of }
    }

    /// Returns the moment of a process's first sample, or else of its first record.
    fn start(&self, process: usize) -> Side {
        let clocks = self.samples_of[process].iter().flat_map(|it| &self.samples[*it].clocks);
        let sampled = clocks.map(|clock| clock.side).find(|side| side.process == process);
        sampled.unwrap_or(Side { process, point: self.tracks[process].steps.first() })
    }

    /// Derives the offsets in the island of `first` from its offset `ahead`. Returns the island.
    fn propagate(&mut self, first: usize, ahead: Nanos) -> Vec<usize> {
        let point = self.start(first).point;
        self.tracks[first].insert(Fix { point, ahead, error: 0 });

        let mut island = vec![first];
        let mut open: BTreeSet<usize> = self.samples_of[first].iter().copied().collect();
        while let Some(index) = open.pop_first() {
            let sample = &self.samples[index];
            for process in sample.clocks.iter().map(|clock| clock.side.process) {
                if self.tracks[process].fixes.is_empty() {
                    island.push(process);
                    open.extend(self.samples_of[process].iter().filter(|other| **other != index));
                }
            }
            sample.fix(&mut self.tracks);
        }
        island
    }
}

impl Sample {
    /// Gives each clock the offset that follows from the best known one.
    fn fix(&self, tracks: &mut [Track]) {
        let Some((anchor, anchor_ahead)) = self.anchor(tracks) else { return };
        for clock in &self.clocks {
            let Side { process, point } = clock.side;
            let known = tracks[process].nearest(point).copied();
            // `Exact` (a round trip) is always used. `Rough` only serves a segment without a fix,
            // and `OneWay` (a single message) only a process without any.
            let has_better = known.is_some_and(|fix| match self.quality {
                Quality::Exact => false,
                Quality::Rough => fix.point.segment == point.segment,
                Quality::OneWay => true,
            });
            if has_better {
                continue;
            }

            // Take the simplest offset that fits, so that errors of measurement do not add up.
            let measured = anchor_ahead + clock.ahead - anchor.ahead;
            let error = if process == anchor.side.process { 0 } else { clock.error + anchor.error };
            let predicted = known.map(|fix| fix.predict(point));

            // The clock is right, is unchanged, agrees with the anchor, or is off by its own jumps.
            let simple = [Some(0), predicted, Some(anchor_ahead), Some(point.stepped)];
            let fitting = simple.into_iter().flatten().find(|it| (it - measured).abs() <= error);
            let ahead = fitting.unwrap_or(anchor_ahead + clock.likely - anchor.likely);

            // If an earlier fix predicted this offset, its error bounds the new one.
            let mut error = if ahead == 0 { error } else { error + (ahead - measured).abs() };
            if let Some(fix) = known.filter(|_| predicted == Some(ahead)) {
                let carried = fix.error + drift(point.steady - fix.point.steady);
                let is_carried = process == anchor.side.process && ahead != 0;
                error = if is_carried { fix.error } else { error.min(carried) };
            }
            tracks[process].insert(Fix { point, ahead, error });
        }
    }

    /// Returns the clock whose offset is best known, and that offset.
    fn anchor(&self, tracks: &[Track]) -> Option<(Clock, Nanos)> {
        let known = self.clocks.iter().filter_map(|clock| {
            Some((*clock, tracks[clock.side.process].nearest(clock.side.point)?))
        });
        let known: Vec<(Clock, &Fix)> = known.collect();

        // A clock may have jumped unnoticed, so prefer one whose prediction others share.
        // `base` is the offset of the sample's first clock that a fix implies.
        let base = |clock: &Clock, fix: &Fix| fix.predict(clock.side.point) - clock.likely;
        let (best, fix) = known.iter().min_by_key(|(clock, fix)| {
            let others = known.iter().map(|(other, fix)| base(other, fix));
            let conflicts = others.filter(|it| (it - base(clock, fix)).abs() > SECOND).count();
            let has_stepped = fix.point.segment != clock.side.point.segment;
            (conflicts, has_stepped, fix.predict(clock.side.point).abs(), clock.error)
        })?;
        let base = base(best, fix);

        // Corrected time must not drift away with one clock. It returns to the median clock
        // whenever drift can account for the distance.
        let mut order = self.clocks.clone();
        order.order_by_key(|clock| clock.likely);
        let middle = &order[(order.len() - 1) / 2..=order.len() / 2];
        let median = middle.iter().min_by_key(|clock| (base + clock.likely).abs())?;
        let slack = AGREEMENT + fix.error + drift(best.side.point.steady - fix.point.steady);
        if self.quality == Quality::Exact && (base + median.likely).abs() <= slack {
            return Some((*median, 0));
        }
        Some((*best, fix.predict(best.side.point)))
    }
}
