//! The timeline: when somebody led, when nobody did, and when the evidence does not say.

use std::time::Duration;

use serde_json::{Value, json};

use super::eras::iso;
use super::history::History;
use super::incident::{Incident, IncidentKind};
use super::moment::Moment;

/// A stretch of the timeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Interval {
    /// Its beginning.
    pub from: Moment,
    /// Its end.
    pub until: Moment,
    /// What the evidence shows of it.
    pub kind: IntervalKind,
    /// Who led: a position in [`History::eras`].
    pub era: Option<usize>,
}

/// What the evidence shows of an [`Interval`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IntervalKind {
    /// An established leader led.
    Led,
    /// Nobody led.
    Leaderless,
    /// Too few members recorded anything to say. It never counts as led.
    Unobserved,
}

/// How long a group had no leader in an incident.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outage {
    /// The time for which the evidence excludes a leader.
    pub at_least: Duration,
    /// From the last evidence of a leader to the next, or to the end of the evidence.
    pub at_most: Duration,
    /// The part of that which is unobserved.
    pub unobserved: Duration,
    /// Whether a leader followed.
    pub is_over: bool,
}

impl Interval {
    /// Its length.
    #[must_use]
    pub fn lasted(&self) -> Duration {
        self.until.since(self.from)
    }

    /// For programs.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let kind = match self.kind {
            IntervalKind::Led => "led",
            IntervalKind::Leaderless => "leaderless",
            IntervalKind::Unobserved => "unobserved",
        };
        json!({ "from": iso(self.from), "to": iso(self.until), "kind": kind })
    }
}

impl History {
    /// The time without a leader in an incident; `None` if the leader stayed.
    #[must_use]
    pub fn outage(&self, incident: &Incident) -> Option<Outage> {
        let IncidentKind::Change { before, .. } = incident.kind else { return None };
        let until = incident.until.unwrap_or(self.span().1);
        let first = self.intervals().partition_point(|interval| interval.from < incident.from);
        let within =
            self.intervals()[first..].iter().take_while(|interval| interval.until <= until);
        let unobserved = within.filter(|interval| interval.kind == IntervalKind::Unobserved);
        let (at_most, unobserved) =
            (until.since(incident.from), unobserved.map(Interval::lasted).sum());
        // A leader that did not record its end may have held its lease after the last contact.
        let unannounced = before.map(|at| &self.eras()[at]).filter(|era| era.end.is_none());
        let lease = unannounced.map_or(Duration::ZERO, |era| {
            let expiry = incident.from.after(self.roster.timeout(incident.from));
            let mut events = self.during(incident.from, expiry).iter();
            let gone = events.find(|event| event.record.fact.finds_gone(&era.leader));
            gone.map_or(expiry, |event| event.at).since(incident.from)
        });
        let is_observed =
            self.intervals().get(first).is_none_or(|i| i.kind != IntervalKind::Unobserved);
        let at_least = at_most.saturating_sub(unobserved + lease * u32::from(is_observed));
        Some(Outage { at_least, at_most, unobserved, is_over: incident.until.is_some() })
    }
}

pub(super) fn divide(history: &History) -> Vec<Interval> {
    let (first, last) = history.span();
    let mut intervals: Vec<Interval> = Vec::new();
    let mut extend = |until: Moment, kind, era| {
        let from = intervals.last().map_or(first, |last| last.until);
        intervals.extend((from < until).then_some(Interval { from, until, kind, era }));
    };
    let led = |at: usize| history.eras()[at].led_until();
    let mut leader = history.eras().iter().position(super::Era::is_established);
    let opening = leader.map(|at| history.eras()[at].since);
    for incident in history.incidents() {
        let IncidentKind::Change { before, after } = incident.kind else { continue };
        if let Some(before) = before {
            extend(history.eras()[before].since, IntervalKind::Unobserved, None);
            extend(incident.from, IntervalKind::Led, Some(before));
        }
        extend(incident.from, IntervalKind::Unobserved, None);
        let until = incident.until.unwrap_or(last);
        for (from, to) in leaderless(history, incident, until) {
            extend(from, IntervalKind::Unobserved, None);
            extend(to, IntervalKind::Leaderless, None);
        }
        extend(until, IntervalKind::Unobserved, None);
        leader = after;
    }
    if let Some((leader, opening)) = leader.zip(opening) {
        extend(opening, IntervalKind::Unobserved, None);
        extend(led(leader), IntervalKind::Led, Some(leader));
    }
    extend(last, IntervalKind::Unobserved, None);
    intervals
}

/// The parts of a change of leader in which the evidence excludes a leader.
fn leaderless(history: &History, incident: &Incident, until: Moment) -> Vec<(Moment, Moment)> {
    let IncidentKind::Change { before, after } = incident.kind else { return Vec::new() };
    let era = |at: Option<usize>| at.map(|at| &history.eras()[at]);
    let (roster, from) = (&history.roster, incident.from);
    // No term lies between the two, and the end of the first is known.
    let has_ended = era(before).is_none_or(|era| era.end.is_some() || era.is_gone);
    if has_ended
        && era(after).map(|era| era.term) == Some(era(before).map_or(0, |era| era.term) + 1)
    {
        return vec![(from, until)];
    }
    // A member that is observed without a leader, or is down, is in no leader's quorum.
    let events = history.during(from, until);
    let mut edges: Vec<(Moment, isize)> = Vec::new();
    for node in roster.voters(from) {
        let lives = roster.lives(node);
        let first = lives.partition_point(|life| life.first <= from).saturating_sub(1);
        let refusals = events.iter().filter(|event| event.record.fact.finds_gone(node));
        let mut refusals = refusals.map(|event| event.at).peekable();
        if lives.first().is_none_or(|life| life.first > from) {
            let start = lives.first().map_or(until, |life| life.first);
            edges.extend(
                refusals
                    .next_if(|at| *at < start)
                    .map(|_| [(from, 1), (start, -1)])
                    .into_iter()
                    .flatten(),
            );
        }
        for (place, life) in
            lives.iter().enumerate().skip(first).take_while(|(_, life)| life.first <= until)
        {
            edges.extend(life.observed.iter().flat_map(|(from, until)| [(*from, 1), (*until, -1)]));
            let next = lives.get(place + 1).map_or(until, |next| next.first).max(life.last);
            while refusals.next_if(|at| *at < life.last).is_some() {}
            if life.is_stopped || refusals.next_if(|at| *at < next).is_some() {
                edges.extend([(life.last, 1), (next, -1)]);
            }
        }
    }
    edges.sort_unstable_by_key(|(at, step)| (*at, -step));
    let (mut found, mut count, mut since) = (Vec::new(), 0, None);
    for (at, step) in edges {
        count += step;
        let at = at.clamp(from, until.max(from));
        if roster.blocks_quorum(count.unsigned_abs(), from) {
            since = since.or(Some(at));
        } else if let Some(since) = since.take().filter(|since| *since < at) {
            found.push((since, at));
        }
    }
    found
}
