//! Compares clocks between elections: by the offsets that a leader reports in `clocks_differ`, and
//! by the moment at which a follower returns to its leader.
//!
//! `Hints::add` collects this evidence from one process's records. `compare` then finds the same
//! moment in the other process. An ambiguous match is dropped. `steady` times exclude clock jumps.

use std::collections::{BTreeMap, BTreeSet};

use super::comparison::{Comparison, Side};
use super::exchanges::only;
use super::process::Processes;
use super::steps::{STEP_MIN, Segment, Stamp};
use super::track::Track;
use super::{AGREEMENT, MILLISECOND, Nanos, SECOND};
use crate::time::nanos;
use crate::{Fact, Name, Record, Role, SignOfLife};
use hustings::internal::conditions::ConditionKind;

/// The most hints of one kind per process. Beyond it, every other one is dropped.
const HINTS_MAX: usize = 1024;
/// The time within which a leader measures a clock and reports it, or a member leaves a record.
const REPORT_DELAY: Nanos = 10 * SECOND;
/// The bound on the time from a follower's first contact to its leader's record of that.
const RETURN_DELAY: Nanos = SECOND;

/// One process's evidence about clocks, other than election messages.
#[derive(Debug, Default)]
pub(super) struct Hints {
    reports: Vec<Report>,
    /// The peers whose clocks it has reported as different.
    pub(super) reported_peers: BTreeSet<Name>,
    /// The peers last reported as skewed, each with since when it is in contact without a report.
    skewed: BTreeMap<Name, Option<Stamp>>,
    /// The lost peers: when each was lost, and how long it had been silent then.
    lost: BTreeMap<Name, (Stamp, Nanos)>,
    returns: Vec<Return>,
    /// When it first knew a leader, with the term and that leader.
    joined: Option<(Stamp, u64, Name)>,
    /// When the process resumed after each pause.
    resumed_at: Vec<Stamp>,
}

/// A leader's measurement of how far a peer's clock is ahead of its own.
#[derive(Debug)]
struct Report {
    at: Stamp,
    term: u64,
    peer: Name,
    ahead: Nanos,
}

/// The end of a peer's silence.
#[derive(Debug)]
struct Return {
    at: Stamp,
    term: u64,
    peer: Name,
    silence: Option<Nanos>,
}

/// Pairs one process's hint with the same moment in another process.
struct Matcher<'a> {
    processes: &'a Processes,
    tracks: &'a [Track],
    /// The returns of each node in each term, with the process that saw them.
    returns: BTreeMap<(&'a Name, u64), Vec<(Side, &'a Return)>>,
}

impl Hints {
    pub(super) fn add(&mut self, record: &Record, at: Stamp) {
        let term = record.term.unwrap_or(0);
        match &record.fact {
            Fact::Condition(details) if details.holds => {
                for (peer, millis) in &details.clocks_ahead_ms {
                    let ahead = Nanos::from(*millis) * MILLISECOND;
                    self.reported_peers.insert(peer.clone());
                    self.skewed.insert(peer.clone(), None);
                    push(&mut self.reports, Report { at, term, peer: peer.clone(), ahead });
                }
            }
            Fact::Alive(sign) if !self.skewed.is_empty() => self.clear_skewed(sign, at, term),
            Fact::PeerLost { peer, silent_for: Some(silence), .. } => {
                self.lost.insert(peer.clone(), (at, nanos(*silence).into()));
            }
            Fact::PeerRegained { peer } => {
                let silence = self.lost.remove(peer).map(|(lost, before)| at.since(lost) + before);
                push(&mut self.returns, Return { at, term, peer: peer.clone(), silence });
            }
            Fact::LeaderKnown { leader, .. }
                if self.joined.as_ref().is_none_or(|(known, ..)| at.since(*known) < 0) =>
            {
                self.joined = Some((at, term, leader.clone()));
            }
            Fact::Paused { .. } => push(&mut self.resumed_at, at),
            _ => {}
        }
    }

    /// Notes the clocks that are right again. The end of the condition does not show that, since it
    /// also ends when the peer or the leadership is lost.
    fn clear_skewed(&mut self, sign: &SignOfLife, at: Stamp, term: u64) {
        let reports_no_skew =
            sign.role == Role::Leader && !sign.reports(ConditionKind::ClocksDiffer);
        self.skewed.retain(|peer, since| {
            let in_contact =
                sign.peers.iter().any(|it| it.node == *peer && it.in_contact == Some(true));
            *since = (reports_no_skew && in_contact).then(|| since.unwrap_or(at));
            let is_cleared = since.is_some_and(|since| at.since(since) >= REPORT_DELAY);
            if is_cleared {
                push(&mut self.reports, Report { at, term, peer: peer.clone(), ahead: 0 });
            }
            !is_cleared
        });
    }

    /// Whether the process resumed from a pause within two seconds of `at`.
    pub(super) fn woke_near(&self, at: Stamp) -> bool {
        self.resumed_at.iter().any(|woke| at.since(*woke).abs() < 2 * SECOND)
    }
}

fn push<T>(hints: &mut Vec<T>, hint: T) {
    if hints.len() >= HINTS_MAX {
        *hints = std::mem::take(hints).into_iter().step_by(2).collect();
    }
    hints.push(hint);
}

/// Matches the hints of all processes. Both slices are indexed by process: `tracks` has its
/// segments, and `predecessors` the process that its node ran before it.
pub(super) fn compare(
    processes: &Processes,
    tracks: &[Track],
    predecessors: &[Option<usize>],
) -> Vec<Comparison> {
    let mut matcher = Matcher { processes, tracks, returns: BTreeMap::new() };
    for (index, process) in processes.all.iter().enumerate() {
        for seen in &process.hints.returns {
            let side = matcher.side(index, seen.at);
            matcher.returns.entry((&seen.peer, seen.term)).or_default().push((side, seen));
        }
    }

    let mut found = Vec::new();
    for (index, process) in processes.all.iter().enumerate() {
        let segments = tracks[index].steps.segments.windows(2);
        found.extend(matcher.restart(index, predecessors[index]));
        found.extend(segments.filter_map(|two| matcher.suspension(index, &two[0], &two[1])));
        found.extend(process.hints.reports.iter().filter_map(|it| matcher.report(index, it)));
    }
    found
}

impl Matcher<'_> {
    fn side(&self, process: usize, at: Stamp) -> Side {
        Side { process, point: self.tracks[process].steps.locate(at) }
    }

    /// Finds the process whose clock a leader has reported, and the segment between two jumps.
    fn report(&self, leader: usize, report: &Report) -> Option<Comparison> {
        // Just after a jump (`step`) of the leader's clock, the measurement may be from before it.
        let own = self.side(leader, report.at);
        let segment = self.tracks[leader].steps.segments[own.point.segment];
        let is_fresh = segment.step == 0
            || own.point.steady - segment.first.steady > REPORT_DELAY
            || (report.ahead + segment.step).abs() <= AGREEMENT;
        if !is_fresh {
            return None;
        }

        let wall = own.point.wall() + report.ahead;
        let mut fitting = Vec::new();
        for process in self.processes.by_node.get(&report.peer)? {
            let terms = self.processes.all[*process].terms;
            if terms.is_some_and(|(first, last)| (first..=last).contains(&report.term)) {
                let segments = self.tracks[*process].steps.segments.iter();
                let near = segments.filter(|it| it.distance(wall) <= REPORT_DELAY);
                fitting.extend(near.map(|segment| (*process, segment)));
            }
        }

        // A clock that was set back shows some times twice. Then the size of the step decides.
        let by_step = fitting.iter().filter(|(_, segment)| {
            segment.step != 0 && (segment.step - report.ahead).abs() <= AGREEMENT
        });
        let (process, segment) = only(fitting.iter()).or_else(|| only(by_step))?;
        let peer = Side { process: *process, point: segment.at_wall(wall) };
        Some(Comparison::simultaneous(report.term, own, peer, AGREEMENT))
    }

    /// Finds the leader's record of a new process. The leader may have seen the node return several
    /// times, so a match that implies skew needs a second piece of evidence.
    fn restart(&self, index: usize, predecessor: Option<usize>) -> Option<Comparison> {
        let process = &self.processes.all[index];
        let (at, term, leader) = process.hints.joined.as_ref()?;
        let peer = self.side(index, *at);
        let returns = self.returns.get(&(&process.who.node, *term))?.iter();
        let returns =
            returns.filter(|(own, _)| self.processes.all[own.process].who.node == *leader);
        let is_off_by = |own: &Side, ahead: Nanos| {
            (peer.point.wall() - own.point.wall() - ahead).abs() <= RETURN_DELAY
        };
        let compare = |own: &Side, ahead: Nanos| {
            let segment = self.tracks[index].steps.segments[peer.point.segment];
            let peer = Side { point: segment.at_wall(own.point.wall() + ahead), ..peer };
            Some(Comparison::simultaneous(*term, *own, peer, AGREEMENT))
        };

        // The best evidence is an offset that the leader reported at the return, and that fits it.
        for (own, seen) in returns.clone() {
            let mut reports = self.processes.all[own.process].hints.reports.iter();
            let reported = reports.find(|report| {
                (-RETURN_DELAY..=REPORT_DELAY).contains(&report.at.since(seen.at))
                    && report.peer == seen.peer
                    && is_off_by(own, report.ahead)
            });
            if let Some(report) = reported {
                return compare(own, report.ahead);
            }
        }

        // `gap` is the downtime by the monotonic clock. If the wall clock agrees, it was not set
        // meanwhile: the process inherits its predecessor's offset, and needs no comparison.
        let steps = &self.tracks[index].steps;
        let before = predecessor.map(|before| &self.tracks[before].steps);
        let gap = before.and_then(|before| before.gap_to(steps));
        let wall_gap = before.map(|before| steps.first().wall() - before.last().wall());
        if gap.zip(wall_gap).is_some_and(|(gap, wall_gap)| (gap - wall_gap).abs() < STEP_MIN) {
            return None;
        }

        // A return at the same wall time shows that the clocks agree.
        let agrees = |own: &Side| (peer.point.wall() - own.point.wall()).abs() < STEP_MIN;
        if let Some((own, _)) = returns.clone().find(|(own, _)| agrees(own)) {
            return compare(own, 0);
        }

        // Without a reboot, the monotonic clock tells which silence this absence was.
        let absence = gap? + peer.point.steady - steps.first().steady;
        let fits = |silence| (-RETURN_DELAY..=REPORT_DELAY).contains(&(absence - silence));
        let (own, _) = only(returns.filter(|(_, seen)| seen.silence.is_some_and(fits)))?;
        let ahead = peer.point.wall() - own.point.wall();
        compare(own, if is_off_by(own, 0) { 0 } else { ahead })
    }

    /// Recognizes a wall-clock step that compensates for a suspended monotonic clock, as in a
    /// paused virtual machine: a peer missed the process for as long as the step.
    fn suspension(&self, index: usize, before: &Segment, after: &Segment) -> Option<Comparison> {
        if after.step < REPORT_DELAY.max(2 * (after.first.steady - before.last.steady)) {
            return None;
        }

        let process = &self.processes.all[index];
        let (node, (first, last)) = (&process.who.node, process.terms?);
        let mut returns = self.returns.range((node, first)..=(node, last)).flat_map(|(_, it)| it);
        let (own, seen) = returns.find(|(own, seen)| {
            (after.first.wall() - own.point.wall()).abs() <= REPORT_DELAY
                && seen.silence.is_some_and(|it| (it - after.step).abs() <= REPORT_DELAY / 2)
        })?;
        let peer = Side { process: index, point: after.at_wall(own.point.wall()) };
        Some(Comparison::simultaneous(seen.term, *own, peer, AGREEMENT))
    }
}
