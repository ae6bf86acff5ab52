//! Decides which clocks are right. Comparisons give only differences, which leaves one constant
//! open for each island of connected processes.
//!
//! An island inherits its constant from a restarted node's earlier or later process if it can.
//! Otherwise the largest set of agreeing clocks is taken to be right.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::process::Processes;
use super::steps::STEP_MIN;
use super::track::Track;
use super::{AGREEMENT, Nanos, SECOND};
use crate::trace::Name;
use crate::trace::sorting::OrderBy;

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
    accusations: BTreeSet<(&'a Name, &'a Name)>,
    /// The wall time of each node's last record.
    ends: BTreeMap<&'a Name, Nanos>,
}

/// The claim of one segment that its wall clock is right.
struct Vote<'a> {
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

        let mut accusations = BTreeSet::new();
        let mut ends = BTreeMap::new();
        for (index, process) in processes.all.iter().enumerate() {
            let node = &process.who.node;
            accusations.extend(process.hints.accused.iter().map(|peer| (node, peer)));
            if successors[index].is_none() {
                ends.insert(node, tracks[index].steps.last().wall());
            }
        }
        let is_settled = vec![false; tracks.len()];
        Reference { processes, predecessors, successors, is_settled, accusations, ends }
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
        best.map_or_else(|| -self.elect(island, tracks), |(_, shift)| shift)
    }

    /// Returns the present offset of the clocks that are most likely right.
    fn elect(&self, island: &[usize], tracks: &[Track]) -> Nanos {
        let votes = self.votes(island, tracks);
        let median = votes[(votes.len() - 1) / 2].ahead;

        // If nothing compares the island with the other members, their records should end together.
        let nodes = self.nodes(island);
        let outside = self.ends.iter().filter(|(node, _)| !nodes.contains(*node));
        let others_end = outside.map(|(_, end)| *end).max();
        let end = island.iter().map(|it| tracks[*it].correct(tracks[*it].steps.last())).max();
        let fitting = others_end.zip(end).map(|(others, own)| others - own);

        // A party is a set of clocks that agree. The one with the most nodes wins.
        let parties = votes
            .chunk_by(|one, next| next.ahead - one.ahead <= AGREEMENT + one.error + next.error);
        // Ties go to the party least named in `clocks_differ`, then to the one whose records end
        // with the other members', to a clock that was not set again later, and to the median.
        let winner = parties.min_by_key(|party| {
            let nodes: BTreeSet<&Name> = party.iter().map(|vote| vote.node).collect();
            let suspicion = nodes.iter().map(|node| self.suspicion(node)).min();
            let misfit = fitting.map(|fitting| (party[0].ahead - fitting).abs());
            let was_abandoned = party.iter().all(|vote| !vote.is_last);
            (
                Reverse(nodes.len()),
                suspicion,
                misfit,
                was_abandoned,
                (party[0].ahead - median).abs(),
            )
        });
        winner.into_iter().flatten().map(|vote| vote.ahead).min_by_key(|it| it.abs()).unwrap_or(0)
    }

    /// Returns a vote for each segment of the island, sorted by offset.
    fn votes(&self, island: &[usize], tracks: &[Track]) -> Vec<Vote<'a>> {
        let mut votes = Vec::new();
        for &process in island {
            let (track, node) = (&tracks[process], &self.processes.all[process].who.node);
            votes.extend(track.steps.segments.iter().map(|segment| Vote {
                ahead: track.ahead(segment.first),
                error: track.nearest(segment.first).map_or(0, |fix| fix.error),
                node,
                is_last: segment.first.segment == track.steps.last().segment,
            }));
        }
        votes.order_by_key(|vote| vote.ahead);
        votes
    }

    /// Returns with how many clocks that of `node` was reported to differ, and how many leaders
    /// named it. This counts members whose records are missing.
    fn suspicion(&self, node: &Name) -> (usize, usize) {
        let accusers = self.accusations.iter().filter(|it| it.1 == node).map(|it| it.0);
        let accused = self.accusations.iter().filter(|it| it.0 == node).map(|it| it.1);
        (accusers.clone().chain(accused).collect::<BTreeSet<_>>().len(), accusers.count())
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
