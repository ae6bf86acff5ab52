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

/// An agent's current wait for another.
struct Waiting<'s> {
    target: &'s Name,
    since: Moment,
    goal: Option<&'s Name>,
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
            *start = incarnation;
            histories.clear();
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
    let waits: BTreeMap<&Name, Waiting<'_>> = histories
        .iter()
        .filter_map(|(node, history)| Some((node, current_wait(history)?)))
        .collect();

    let mut found = Vec::new();
    let mut seen = BTreeSet::new();
    for first in waits.keys() {
        let circle = circle_from(first, &waits, &mut seen);
        let Some(since) = circle.iter().map(|node| waits[node].since).max() else { continue };
        if at.since(since) < SETTLED {
            continue;
        }

        let evidence = circle.iter().map(|&node| {
            let Waiting { target, goal, .. } = waits[node];
            Stuck::Waits { node: node.clone(), target: target.clone(), goal: goal.cloned() }
        });
        found.push(Impasse {
            kind: ImpasseKind::Deadlock,
            since,
            members: circle.iter().copied().cloned().collect(),
            evidence: evidence.collect(),
        });
    }
    found
}

fn current_wait(history: &[(Moment, AgentState)]) -> Option<Waiting<'_>> {
    let (_, state) = history.last()?;
    let target = state.waits_for.as_ref()?;
    let same = history.iter().rev().take_while(|(_, it)| it.waits_for.as_ref() == Some(target));
    let (since, _) = same.last()?;
    Some(Waiting { target, since: *since, goal: state.goal.as_ref() })
}

/// Follows the waits from `first`, and returns the circle that they lead into. Returns no agents if
/// the waits end, or reach an agent that an earlier search has `seen`.
fn circle_from<'s>(
    first: &'s Name,
    waits: &BTreeMap<&'s Name, Waiting<'s>>,
    seen: &mut BTreeSet<&'s Name>,
) -> Vec<&'s Name> {
    let mut path = Vec::new();
    let mut node = first;
    while seen.insert(node) {
        let Some(wait) = waits.get(node) else { return Vec::new() };
        path.push(node);
        node = wait.target;
    }

    // The circle need not begin with `first`.
    let start = path.iter().position(|known| *known == node).unwrap_or(path.len());
    path.split_off(start)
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

    let mut steps: Vec<Step<'_>> =
        history.iter().map(|(at, state)| Step { at: *at, state }).collect();
    steps.dedup_by(|next, before| next.is_like(before));

    let last = steps.last()?;
    let visits: Vec<usize> = (0..steps.len()).filter(|at| steps[*at].is_like(last)).collect();
    let [first, .., previous, _] = visits[..] else { return None };

    // It is still cycling unless it has stayed here twice as long as its last lap took.
    let times = visits.len() - 1;
    let lap_time = last.at.since(steps[previous].at);
    if times < CYCLES_MIN || at.since(last.at) > 2 * lap_time {
        return None;
    }

    let lap = &steps[previous..steps.len() - 1];
    let path = lap.iter().map(|step| (step.state.activity, step.state.goal.clone())).collect();
    Some((steps[first].at, Stuck::Cycles { node: node.clone(), times, path }))
}

/// A state that an agent entered.
struct Step<'s> {
    at: Moment,
    state: &'s AgentState,
}

impl Step<'_> {
    /// Whether both have the same state, apart from its counters.
    fn is_like(&self, other: &Step<'_>) -> bool {
        self.state.activity == other.state.activity
            && self.state.goal == other.state.goal
            && self.state.waits_for == other.state.waits_for
            && self.state.beliefs == other.state.beliefs
    }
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
