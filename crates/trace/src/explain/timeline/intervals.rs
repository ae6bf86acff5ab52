//! Divides the recorded time into led, leaderless and unobserved intervals.

use std::time::Duration;

use super::eras::Era;
use super::incident::{Incident, IncidentKind};
use super::leaderships::Leaderships;
use super::members::CLOCK_ERROR;
use crate::event::Event;
use crate::moment::Moment;
use crate::{Ballot, Fact};

/// A stretch of time in which a group was led, leaderless or unobserved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Interval {
    /// Its beginning.
    pub from: Moment,
    /// Its end.
    pub until: Moment,
    /// Whether the group had a leader.
    pub kind: IntervalKind,
    /// The leadership, as an index into [`History::eras`](crate::explain::History::eras).
    pub era: Option<usize>,
}

/// The state of a group during an [`Interval`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IntervalKind {
    /// An established leader or one of its followers recorded that it led.
    Led,
    /// At least half of the voters had no leader or were down, or no term lies between two leaders.
    Leaderless,
    /// Too few members recorded anything to say. It never counts as led.
    Unobserved,
}

/// Bounds on the time without a leader in an incident.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outage {
    /// The time for which the evidence excludes a leader.
    pub at_least: Duration,
    /// From the last evidence of a leader to the next, or to the end of the evidence.
    pub at_most: Duration,
    /// The unobserved part of `at_most`.
    pub unobserved: Duration,
    /// Whether its beginning is in the evidence. If not, it may have begun long before.
    pub has_beginning: bool,
    /// Whether a leader followed.
    pub is_over: bool,
}

impl Interval {
    /// Returns the length of this interval.
    #[must_use]
    pub fn lasted(&self) -> Duration {
        self.until.since(self.from)
    }
}

/// Returns consecutive intervals from the first record to the last.
pub(crate) fn divide(known: Leaderships<'_>, incidents: &[Incident]) -> Vec<Interval> {
    let (first, last) = known.span();
    let mut intervals: Vec<Interval> = Vec::new();

    // Appends an interval from the end of the last one, unless it would be empty.
    let mut extend = |until: Moment, kind, era| {
        let from = intervals.last().map_or(first, |last| last.until);
        intervals.extend((from < until).then_some(Interval { from, until, kind, era }));
    };
    let mut leader = known.eras.iter().position(Era::is_established);
    let opening = leader.map(|at| known.eras[at].since);

    // Each leader change adds the leadership before it, and then its own time.
    for incident in incidents {
        let IncidentKind::Change { before, after } = incident.kind else { continue };
        if let Some(before) = before {
            extend(known.eras[before].since, IntervalKind::Unobserved, None);
            extend(incident.from, IntervalKind::Led, Some(before));
        }
        extend(incident.from, IntervalKind::Unobserved, None);
        let (mut observed, until) = (incident.from, incident.until.unwrap_or(last));
        for (from, to) in leaderless(known, incident, until) {
            // The records of two members never begin or end at the very same moment.
            if from.since(observed) > CLOCK_ERROR {
                extend(from, IntervalKind::Unobserved, None);
            }
            observed = if until.since(to) > CLOCK_ERROR { to } else { until };
            extend(observed, IntervalKind::Leaderless, None);
        }
        extend(until, IntervalKind::Unobserved, None);
        leader = after;
    }

    // The last leadership has no change after it.
    if let Some((leader, opening)) = leader.zip(opening) {
        extend(opening, IntervalKind::Unobserved, None);
        extend(known.eras[leader].led_until(), IntervalKind::Led, Some(leader));
    }
    extend(last, IntervalKind::Unobserved, None);
    intervals
}

/// The parts of a change of leader in which the evidence excludes a leader.
fn leaderless(known: Leaderships<'_>, incident: &Incident, until: Moment) -> Vec<(Moment, Moment)> {
    let IncidentKind::Change { before, after } = incident.kind else { return Vec::new() };
    let era = |at: Option<usize>| at.map(|at| &known.eras[at]);
    let (members, from) = (known.members, incident.from);
    // No term lies between the two, and the end of the first is known.
    let has_ended = era(before).is_none_or(|era| era.end.is_some() || era.is_gone);
    let term = era(before).map_or(1, |era| era.term.saturating_add(1));
    if has_ended
        && era(after).is_some_and(|era| era.term == term)
        && let Some(elected) = election_time(known, era(before), term, (from, until))
    {
        return vec![(from, elected)];
    }

    // A member that is observed without a leader, or is down, is in no leader's quorum. An edge is
    // 1 where such a time begins, and -1 where it ends.
    let events = known.during(from, until);
    let mut edges: Vec<(Moment, isize)> = Vec::new();
    for node in members.voters(from) {
        let processes = members.processes(node);
        let first = processes.partition_point(|process| process.first <= from).saturating_sub(1);
        let start = processes.first().map_or(until, |process| process.first);

        // A member without records may have run until a peer found its port closed.
        let mut before_start = events.iter().take_while(|event| event.at < start);
        if let Some(gone) = before_start.find(|event| event.record.fact.finds_gone(node)) {
            edges.extend([(gone.at, 1), (start, -1)]);
        }

        let later = processes.iter().enumerate().skip(first);
        for (place, process) in later.take_while(|(_, process)| process.first <= until) {
            let ended = process.observed.partition_point(|(_, end)| *end < from);
            let observed = process.observed[ended..].iter().take_while(|it| it.0 <= until);
            edges.extend(observed.flat_map(|(from, until)| [(*from, 1), (*until, -1)]));
            let next = processes.get(place + 1).map_or(until, |next| next.first).max(process.last);
            let refused = process.refused_at.map(|at| at.before(members.timeout(at)));
            let down = process.is_stopped.then_some(process.last).or(refused);
            if let Some(down) = down {
                edges.extend([(down.clamp(process.last, next), 1), (next, -1)]);
            }
        }
    }

    // Keep the times in which the other voters were too few for a quorum.
    edges.sort_unstable_by_key(|(at, step)| (*at, -step));
    let (mut found, mut count, mut since) = (Vec::new(), 0, None);
    for (at, step) in edges {
        count += step;
        let at = at.clamp(from, until.max(from));
        if members.blocks_quorum(count.unsigned_abs(), from) {
            since = since.or(Some(at));
        } else if let Some(since) = since.take().filter(|since| *since < at) {
            found.push((since, at));
        }
    }
    found
}

/// Returns when the leader of `term` took over, if a member saw that happen. A follower's first
/// heartbeat alone does not show it: the follower may have been down, paused or cut off till then.
fn election_time(
    known: Leaderships<'_>,
    former: Option<&Era>,
    term: u64,
    (from, until): (Moment, Moment),
) -> Option<Moment> {
    let at_end = || known.during(until, until).iter().map(|event| &event.record.fact);
    if at_end().any(|fact| matches!(fact, Fact::Established { .. })) {
        return Some(until);
    }
    if !at_end().any(|fact| matches!(fact, Fact::LeaderKnown { .. })) {
        return None;
    }

    // A member that was paused or cut off may answer a request long after the election.
    let is_in_touch = |event: &Event| {
        let timeout = known.members.timeout(event.at);
        known.members.stall_before(event.node(), event.at, timeout).is_none()
            && former.is_none_or(|era| era.leader != *event.node() || era.lapsed.is_none())
    };
    let is_vote = |event: &Event| {
        matches!(
            event.record.fact,
            Fact::VoteCast { ballot: Ballot::Vote, granted: true, term: asked, .. } if asked == term
        )
    };
    let vote = known.during(from, until).iter().find(|event| is_vote(event) && is_in_touch(event));
    vote.map(|event| event.at)
}
