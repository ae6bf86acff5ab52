//! Detects deadlocks and livelocks among agents from the states that they report.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::explain::timeline::{AgentState, History, Moment, states};
use crate::{Fact, Name};

/// A status may be a second old. Waits that last longer than this did hold at the same time.
const SETTLED: Duration = Duration::from_secs(2);
/// The repetitions that count as a livelock. Fewer may be ordinary retries.
const CYCLES_MIN: usize = 3;

/// The kind of an [`Impasse`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ImpasseKind {
    /// Each waits for the next, and the last for the first.
    Deadlock,
    /// They come back to the same goals and states again and again, and complete nothing.
    Livelock,
}

/// A deadlock or livelock among agents. [`Display`](std::fmt::Display) includes the evidence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Impasse {
    /// Deadlock or livelock.
    pub kind: ImpasseKind,
    /// The start time.
    pub since: Moment,
    /// The members.
    pub members: Vec<Name>,
    pub(crate) evidence: Vec<Stuck>,
}

/// One agent's part in an impasse.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Stuck {
    Waits {
        node: Name,
        target: Name,
        goal: Option<Name>,
    },
    /// `path` has the activity and goal of each state in the cycle.
    Cycles {
        node: Name,
        times: usize,
        path: Vec<(&'static str, Option<Name>)>,
    },
}

pub(crate) type StateHistory = Vec<(Moment, AgentState)>;

/// Finds deadlocks and livelocks at the time `at` in the states that a group's agents reported.
#[must_use]
pub fn impasses(history: &History, at: Moment) -> Vec<Impasse> {
    detect(&state_histories(history, at), at)
}

pub(crate) fn detect(histories: &BTreeMap<Name, StateHistory>, at: Moment) -> Vec<Impasse> {
    let mut found = deadlocks(histories, at);
    found.extend(livelock(histories, at));
    found
}

/// Returns the changes of state of each agent that has a state at `at`. A restart, a withdrawn
/// state or omitted journal lines begin its history anew.
pub(crate) fn state_histories(history: &History, at: Moment) -> BTreeMap<Name, StateHistory> {
    let mut all: BTreeMap<Name, (u64, StateHistory)> = BTreeMap::new();
    for event in history.during(Moment(0), at) {
        let status = match &event.record.fact {
            Fact::CollectiveState { status, .. } => status,
            Fact::Thinned { is_folded: false, .. } => &None,
            _ => continue,
        };
        let incarnation = event.record.who.incarnation;
        let (start, histories) = all.entry(event.node().clone()).or_default();
        if *start != incarnation {
            (*start, *histories) = (incarnation, StateHistory::new());
        }
        match status.as_ref().and_then(|status| AgentState::parse(status)) {
            Some(state) if histories.last().is_some_and(|(_, last)| *last == state) => {}
            Some(state) => histories.push((event.at, state)),
            None => histories.clear(),
        }
    }
    let current = states(history, at).into_iter().filter(|state| state.agent.is_some());
    current.filter_map(|state| Some((state.node.clone(), all.remove(&state.node)?.1))).collect()
}

/// Finds the circles of agents that have waited for each other for `SETTLED` or longer.
fn deadlocks(histories: &BTreeMap<Name, StateHistory>, at: Moment) -> Vec<Impasse> {
    // By agent: whom it waits for, and since when.
    let waits = histories.iter().filter_map(|(node, history)| {
        let target = history.last()?.1.waits_for.as_ref()?;
        let same = history.iter().rev().take_while(|(_, it)| it.waits_for.as_ref() == Some(target));
        Some((node, (target, same.last()?.0)))
    });
    let waits: BTreeMap<&Name, (&Name, Moment)> = waits.collect();

    // Follow the waits from each agent, until they end or reach one that was visited.
    let (mut found, mut seen) = (Vec::new(), BTreeSet::new());
    for first in waits.keys() {
        let mut path: Vec<&Name> = Vec::new();
        let mut next = Some(*first);
        while let Some(node) = next.filter(|node| seen.insert(*node)) {
            path.push(node);
            next = waits.get(node).map(|(target, _)| *target);
        }
        // It may lead into a circle that does not begin with the first.
        let Some(start) = next.and_then(|node| path.iter().position(|known| *known == node)) else {
            continue;
        };
        let circle = &path[start..];
        let since = circle.iter().filter_map(|node| Some(waits.get(node)?.1)).max().unwrap_or(at);
        if at.since(since) < SETTLED {
            continue;
        }
        let wait = |node: &&Name| {
            let goal = histories.get(*node)?.last()?.1.goal.clone();
            Some(Stuck::Waits { node: (*node).clone(), target: waits.get(node)?.0.clone(), goal })
        };
        found.push(Impasse {
            kind: ImpasseKind::Deadlock,
            since,
            members: circle.iter().map(|node| (*node).clone()).collect(),
            evidence: circle.iter().filter_map(wait).collect(),
        });
    }
    found
}

/// Finds the agents that have been cycling since any agent last completed a task.
fn livelock(histories: &BTreeMap<Name, StateHistory>, at: Moment) -> Option<Impasse> {
    let steps = histories.values().flat_map(|history| history.windows(2));
    let progress = steps.filter_map(|step| match step {
        [(_, before), (when, after)] if after.done > before.done => Some(*when),
        _ => None,
    });
    let progress = progress.max().unwrap_or_default();

    let mut starts = Vec::new();
    let mut members = Vec::new();
    let mut evidence = Vec::new();
    for (node, history) in histories {
        let first = history.partition_point(|(when, _)| *when <= progress);
        let Some((since, stuck)) = cycle(node, &history[first..], at) else { continue };
        starts.push(since);
        members.push(node.clone());
        evidence.push(stuck);
    }

    let since = starts.into_iter().min()?;
    Some(Impasse { kind: ImpasseKind::Livelock, since, members, evidence })
}

/// Returns since when an agent keeps coming back to its current state, and its last lap. Returns
/// `None` if the agent has no task, has stopped cycling, or is in a new state.
fn cycle(node: &Name, history: &[(Moment, AgentState)], at: Moment) -> Option<(Moment, Stuck)> {
    if history.iter().any(|(_, state)| state.queue == 0) {
        return None;
    }

    // A place is a state without its counters.
    let place = |state: &AgentState| {
        (state.activity, state.goal.clone(), state.waits_for.clone(), state.beliefs.clone())
    };
    let mut places: Vec<(Moment, _)> =
        history.iter().map(|(when, state)| (*when, place(state))).collect();
    places.dedup_by(|next, before| next.1 == before.1);

    // It is still cycling unless it has stayed here twice as long as its last lap took.
    let (_, last) = places.last()?;
    let visits: Vec<usize> = (0..places.len()).filter(|at| places[*at].1 == *last).collect();
    let [first, .., before, now] = visits[..] else { return None };
    let (times, lasted) = (visits.len() - 1, places[now].0.since(places[before].0));
    if times < CYCLES_MIN || at.since(places[now].0) > 2 * lasted {
        return None;
    }
    let path = places[before..now]
        .iter()
        .map(|(_, (activity, goal, ..))| (*activity, goal.clone()))
        .collect();
    Some((places[first].0, Stuck::Cycles { node: node.clone(), times, path }))
}

impl ImpasseKind {
    /// Returns the stable machine-readable name.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            ImpasseKind::Deadlock => "deadlock",
            ImpasseKind::Livelock => "livelock",
        }
    }
}
