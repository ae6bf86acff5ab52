//! Decides which clocks are right. Comparisons give only differences, which leaves one constant
//! open for each *island*: a set of processes that comparisons connect.
//!
//! An island inherits its constant from a restarted node's earlier or later process if it can.
//! Otherwise the largest set of agreeing clocks is taken to be right.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::process::Processes;
use super::steps::STEP_MIN;
use super::track::Track;
use super::{AGREEMENT, Nanos, SECOND};
use crate::{Name, OrderBy};

/// Monotonic times that are further apart across a restart may be of different hosts.
const RESTART_MAX: Nanos = 600 * SECOND;

pub(super) struct Reference<'a> {
    processes: &'a Processes,
    /// For each process, the one that its node ran before it. `successors` is the inverse.
    predecessors: Vec<Option<usize>>,
    successors: Vec<Option<usize>>,
    /// For each process, whether the constant of its island is decided.
    is_settled: Vec<bool>,
    /// The pairs of a reporting leader and the peer that it named in `clocks_differ`.
    skew_reports: BTreeSet<(&'a Name, &'a Name)>,
    /// The wall time of each node's last record.
    ends: BTreeMap<&'a Name, Nanos>,
}

/// The offset of one process's wall clock between two of its jumps.
struct Reading<'a> {
    ahead: Nanos,
    error: Nanos,
    node: &'a Name,
    /// Whether the process ended with this clock.
    is_last: bool,
}

impl<'a> Reference<'a> {
    pub(super) fn new(
        processes: &'a Processes,
        tracks: &[Track],
        predecessors: Vec<Option<usize>>,
    ) -> Reference<'a> {
        let mut successors = vec![None; tracks.len()];
        for (index, predecessor) in predecessors.iter().enumerate() {
            if let Some(predecessor) = predecessor {
                successors[*predecessor] = Some(index);
            }
        }

        let mut skew_reports = BTreeSet::new();
        let mut ends = BTreeMap::new();
        for (index, process) in processes.all.iter().enumerate() {
            let node = &process.who.node;
            skew_reports.extend(process.hints.reported_peers.iter().map(|peer| (node, peer)));
            if successors[index].is_none() {
                ends.insert(node, tracks[index].steps.last().wall());
            }
        }
        let is_settled = vec![false; tracks.len()];
        Reference { processes, predecessors, successors, is_settled, skew_reports, ends }
    }

    pub(super) fn nodes(&self, island: &[usize]) -> BTreeSet<&'a Name> {
        island.iter().map(|process| &self.processes.all[*process].who.node).collect()
    }

    /// Returns the processes that the same node ran before and after `process`.
    pub(super) fn neighbours(&self, process: usize) -> impl Iterator<Item = usize> + use<> {
        self.predecessors[process].into_iter().chain(self.successors[process])
    }

    /// Returns the constant to add to the island's offsets. Later islands may inherit from it.
    pub(super) fn settle(&mut self, island: &[usize], tracks: &mut [Track]) -> Nanos {
        // A clock continues across a restart, so each settled neighbour proposes a constant.
        let mut inherited = Vec::new();
        for &process in island {
            for neighbour in self.neighbours(process).filter(|it| self.is_settled[*it]) {
                let shift = if self.predecessors[process] == Some(neighbour) {
                    discontinuity(&tracks[neighbour], &tracks[process])
                } else {
                    discontinuity(&tracks[process], &tracks[neighbour]).map(|shift| -shift)
                };
                let Some(shift) = shift else { continue };
                let known = tracks[neighbour].ahead(tracks[neighbour].steps.last());
                inherited.push((known.abs(), shift));
                tracks[process].is_known |= tracks[neighbour].is_known || shift != 0;
            }
        }
        island.iter().for_each(|process| self.is_settled[*process] = true);

        // Prefer the neighbour with the smallest offset: a clock that needed no correction passes
        // on no measurement error.
        let best = inherited.into_iter().min_by_key(|(known, shift)| (*known, shift.abs()));
        best.map_or_else(|| -self.majority_offset(island, tracks), |(_, shift)| shift)
    }

    /// Returns the present offset of the clocks that are most likely right.
    fn majority_offset(&self, island: &[usize], tracks: &[Track]) -> Nanos {
        let readings = self.readings(island, tracks);
        let median = readings[(readings.len() - 1) / 2].ahead;

        // If nothing compares the island with the other members, their records should end together.
        let nodes = self.nodes(island);
        let outside = self.ends.iter().filter(|(node, _)| !nodes.contains(*node));
        let others_end = outside.map(|(_, end)| *end).max();
        let end = island.iter().map(|it| tracks[*it].correct(tracks[*it].steps.last())).max();
        let end_gap = others_end.zip(end).map(|(others, own)| others - own);

        // Divide the clocks into sets that agree. The set with the most nodes wins.
        let sets = readings
            .chunk_by(|one, next| next.ahead - one.ahead <= AGREEMENT + one.error + next.error);
        // Ties go to the set least named in `clocks_differ`, then to the one whose records end
        // with the other members', to a clock that was not set again later, and to the median.
        let winner = sets.min_by_key(|set| {
            let nodes: BTreeSet<&Name> = set.iter().map(|clock| clock.node).collect();
            let report_counts = nodes.iter().map(|node| self.report_counts(node)).min();
            let misfit = end_gap.map(|end_gap| (set[0].ahead - end_gap).abs());
            let was_reset = set.iter().all(|clock| !clock.is_last);
            (Reverse(nodes.len()), report_counts, misfit, was_reset, (set[0].ahead - median).abs())
        });
        winner.into_iter().flatten().map(|clock| clock.ahead).min_by_key(|it| it.abs()).unwrap_or(0)
    }

    /// Returns a reading for each segment of the island, sorted by offset.
    fn readings(&self, island: &[usize], tracks: &[Track]) -> Vec<Reading<'a>> {
        let mut readings = Vec::new();
        for &process in island {
            let (track, node) = (&tracks[process], &self.processes.all[process].who.node);
            readings.extend(track.steps.segments.iter().map(|segment| Reading {
                ahead: track.ahead(segment.first),
                error: track.nearest(segment.first).map_or(0, |fix| fix.error),
                node,
                is_last: segment.first.segment == track.steps.last().segment,
            }));
        }
        readings.order_by_key(|clock| clock.ahead);
        readings
    }

    /// Returns with how many clocks that of `node` was reported to differ, and how many leaders
    /// named it. This counts members whose records are missing.
    fn report_counts(&self, node: &Name) -> (usize, usize) {
        let reporters = self.skew_reports.iter().filter(|it| it.1 == node).map(|it| it.0);
        let reported = self.skew_reports.iter().filter(|it| it.0 == node).map(|it| it.1);
        (reporters.clone().chain(reported).collect::<BTreeSet<_>>().len(), reporters.count())
    }
}

/// Returns the amount to add to the offsets of `after` so that it continues the clock of `before`.
/// Returns `None` if the host may have changed or rebooted.
fn discontinuity(before: &Track, after: &Track) -> Option<Nanos> {
    let (end, start) = (before.steps.last(), after.steps.first());
    let unchanged = before.ahead(end) - after.ahead(start);
    let Some(gap) = before.steps.gap_to(&after.steps) else { return Some(unchanged) };

    // `gap` is the monotonic time between the two processes. Any further wall time is a step.
    let step = start.wall() - end.wall() - gap;
    if step.abs() < STEP_MIN {
        return Some(unchanged);
    }

    // A reboot or a move to another host changes the monotonic clock, and also looks like a step.
    // So accept only two cases: the new process starts before the old one ended, or wall time leaps
    // ahead while a long uptime continues within a minute.
    let is_set_back = start.wall() < end.wall() && (0..RESTART_MAX).contains(&gap);
    let is_set_forward =
        step.min(before.steps.uptime()) > RESTART_MAX && (0..60 * SECOND).contains(&gap);
    (is_set_back || is_set_forward).then_some(unchanged + step)
}
