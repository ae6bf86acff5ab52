//! Derives the state of each worker (an AI agent outside the cluster) at a given time.

use std::collections::BTreeMap;

use super::impasse::{self, Impasse, StateHistory};
use crate::agents::worker_states::WorkerStates;
use crate::explain::timeline::{AgentState, History, Moment};
use crate::{Name, OrderBy};

/// The state that one worker, an agent outside the cluster, had published at a given time.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct WorkerState {
    /// The agent's name. While several replicas run, each has its instance behind a `#`.
    pub name: Name,
    /// `None` if it has withdrawn its state, or has stopped repeating it.
    pub state: Option<AgentState>,
    /// Its last record up to that moment.
    pub last: Moment,
    history: StateHistory,
}

impl WorkerStates {
    /// Returns the state that each worker had last published at the time `at`. Workers republish at
    /// a fixed interval, so `state` is `None` if the record is over two intervals old at `at`. A
    /// worker's final record must also be that recent at `end`, the time at which the input ends,
    /// unless it was written exactly at `at`.
    #[must_use]
    pub fn at(&self, at: Moment, end: Moment) -> Vec<WorkerState> {
        let mut by_agent: BTreeMap<&Name, Vec<(&Name, WorkerState)>> = BTreeMap::new();
        for ((name, instance), records) in &self.records {
            let Some((&last, (status, interval))) = records.range(..=at).next_back() else {
                continue;
            };
            // After the last record of a worker that has died, nothing shows when it did.
            let silent_until =
                if records.keys().next_back() == Some(&last) { end.max(at) } else { at };
            let is_current = at == last || silent_until.since(last) <= interval.saturating_mul(2);

            let past = records
                .range(..=at)
                .filter_map(|(at, (it, _))| Some((*at, state_in(it.as_ref())?)));
            let mut history: StateHistory = past.collect();
            history.dedup_by(|next, before| next.1 == before.1);

            let state = if is_current { state_in(status.as_ref()) } else { None };
            let worker = WorkerState { name: name.clone(), state, last, history };
            by_agent.entry(name).or_default().push((instance, worker));
        }
        by_agent.into_values().flat_map(running).collect()
    }

    /// Returns the deadlocks and livelocks at `at` among these workers and, if `members` is given,
    /// the agents of that group. `end` is the time at which the input ends: a worker that had
    /// stopped repeating its state by then is left out.
    #[must_use]
    pub fn impasses(&self, members: Option<&History>, at: Moment, end: Moment) -> Vec<Impasse> {
        let mut histories =
            members.map(|history| impasse::state_histories(history, at)).unwrap_or_default();
        let running = self.at(at, end).into_iter().filter(|worker| worker.state.is_some());
        histories.extend(running.map(|worker| (worker.name, worker.history)));
        impasse::detect(&histories, at)
    }
}

fn state_in(status: Option<&Name>) -> Option<AgentState> {
    AgentState::parse(status?)
}

/// The instances of one agent that run, or else the one that ran last.
fn running(mut instances: Vec<(&Name, WorkerState)>) -> Vec<WorkerState> {
    instances.order_by_key(|(_, worker)| (worker.state.is_some(), worker.last));
    let count = instances.iter().filter(|(_, worker)| worker.state.is_some()).count();

    let mut workers = Vec::new();
    for (instance, mut worker) in instances.into_iter().rev().take(count.max(1)) {
        if count > 1 {
            worker.name = format!("{}#{:.6}", &*worker.name, &**instance).as_str().into();
        }
        workers.push(worker);
    }
    workers
}
