//! Statistics of AI agents' tasks: outcomes, durations and costs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};

use crate::Name;
use crate::agents::{Act, Cost, Kind, Loss, Request};
use crate::explain::timeline::{History, Moment, Spread};

/// The time allowed for exporting spans. A leader's last ones may be lost with its process.
const EXPORT_DELAY: Duration = Duration::from_secs(5);

/// Statistics of tasks. If no span has a task id, each trace counts as one task.
#[derive(Debug, Clone, Default)]
pub struct TaskStats {
    /// The number of tasks by outcome. A trace without a task is `done` or `failed`.
    pub outcomes: BTreeMap<Name, u64>,
    /// The number of unfinished tasks whose leader outlived them by more than the longest task.
    pub stuck: u64,
    /// The number of tasks whose end may only be unrecorded: they are recent, or their leader died.
    pub untold: u64,
    /// From the announcement of a task to its report, where both are recorded.
    pub duration: Spread,
    /// The time for which a task stalled at a change of leader.
    pub time_to_resume: Spread,
    /// The fraction of each task's time without work: queueing, assignment and waiting.
    pub overhead: Spread<f64>,
    /// The tokens of a task, where all its model calls state them.
    pub tokens: Spread<u64>,
    /// The cost per task, by currency.
    pub cost: BTreeMap<Name, Spread<f64>>,
}

impl TaskStats {
    /// Computes the statistics of `requests`.
    #[must_use]
    pub fn of(requests: &[&Request]) -> TaskStats {
        TaskStats::measure(requests, None)
    }

    /// Like [`TaskStats::of`], but uses `history` to learn how long each leader led. An unfinished
    /// task counts as `stuck` if, after the task's last activity, its leader kept leading for
    /// longer than the longest finished task took.
    #[must_use]
    pub fn during(requests: &[&Request], history: &History) -> TaskStats {
        TaskStats::measure(requests, Some(history))
    }

    fn measure(requests: &[&Request], history: Option<&History>) -> TaskStats {
        let has_ids = requests.iter().any(|request| request.task.is_some());
        let tasks: Vec<&Request> =
            requests.iter().copied().filter(|task| task.task.is_some() == has_ids).collect();
        let mut stats = TaskStats::default();
        let has_ended = |task: &&&Request| !has_ids || task.outcome().is_some();
        let ended: Vec<&Request> = tasks.iter().filter(has_ended).copied().collect();
        for task in &ended {
            // The outcome is unknown: the parent span, which would record it, is missing.
            if !has_ids && task.error().is_none() && task.acts.iter().any(Act::is_orphan) {
                stats.untold += 1;
                continue;
            }

            let by_status = || Name::from(task.error().map_or("done", |_| "failed"));
            let outcome = task.outcome().cloned().unwrap_or_else(by_status);
            *stats.outcomes.entry(outcome).or_default() += 1;
        }

        // Without its announcement, a task's start is unknown.
        let fully_recorded = || ended.iter().filter(|task| !has_ids || task.is_announced());
        stats.duration = fully_recorded().map(|task| task.lasted).collect();
        stats.overhead = fully_recorded().map(|task| task.overhead()).collect();
        stats.time_to_resume = tasks.iter().flat_map(|task| task.resumptions()).collect();
        stats.add_costs(&ended);

        // A task that kills its leaders may never end, but has a cost.
        let is_costed = |task: &&&Request| {
            has_ended(task) || task.resumed > 0 && task.acts.iter().any(Act::shows_loss)
        };
        for task in tasks.iter().filter(is_costed) {
            stats.add_task_usage(task);
        }
        if has_ids {
            stats.count_unfinished(&tasks, history);
        }
        stats
    }

    fn add_costs(&mut self, tasks: &[&Request]) {
        let mut tokens = Vec::new();
        for task in tasks {
            let cost = Cost::of(&task.acts);
            if !task.acts.iter().any(Act::lacks_usage) {
                tokens.push(cost.tokens[0].saturating_add(cost.tokens[1]));
            }
            for (currency, amount) in cost.money {
                self.cost.entry(currency).or_default().add(amount);
            }
        }
        if tokens.iter().any(|tokens| *tokens > 0) {
            self.tokens = tokens.into_iter().collect();
        }
        self.cost.values_mut().for_each(Spread::sort);
    }

    /// Records a task's tokens and cost for SLO checks, each with whether it is only a lower bound.
    fn add_task_usage(&mut self, task: &Request) {
        let Cost { tokens: [input, output], money, .. } = Cost::of(&task.acts);
        let has_loss = task.acts.iter().any(Act::shows_loss);
        let lacks_usage = task.acts.iter().any(Act::lacks_usage);
        add_usage(&mut self.tokens, input.saturating_add(output) as f64, has_loss || lacks_usage);

        // An agent's span may state the price of all calls below it.
        let has_sum = task.acts.iter().any(|act| act.kind == Kind::Worked && act.cost.is_some());
        let is_unpriced =
            |act: &Act| act.kind == Kind::Model && act.error.is_none() && act.cost.is_none();
        let is_partial = has_loss || !has_sum && task.acts.iter().any(is_unpriced);
        if money.is_empty() && !is_partial {
            return;
        }
        for (currency, spread) in &mut self.cost {
            let same = money.iter().filter(|(other, _)| is_same_currency(currency, other));
            let has_others = same.clone().count() < money.len();
            add_usage(spread, same.map(|(_, amount)| amount).sum(), is_partial || has_others);
        }
    }

    /// Counts the `losses` that none of `requests` shows, one for each leadership, as work of
    /// unknown usage. No objective on tokens or cost can count such work as within its limit.
    pub fn add_losses(&mut self, requests: &[&Request], losses: &[&Loss]) {
        let acts = requests.iter().flat_map(|request| &request.acts);
        let mut counted = BTreeSet::new();
        if self.is_lower_bound() {
            counted.extend(acts.filter(|act| act.shows_loss()).map(|act| &act.election));
        }

        for _ in losses.iter().filter(|loss| counted.insert(&loss.election)) {
            add_usage(&mut self.tokens, 0.0, true);
            self.cost.values_mut().for_each(|spread| add_usage(spread, 0.0, true));
        }
    }

    /// Whether tokens and costs may be higher than stated, because work or its usage is missing.
    #[must_use]
    pub fn is_lower_bound(&self) -> bool {
        self.tokens.task_usage.iter().any(|(_, is_partial)| *is_partial)
    }

    /// Counts each task without an outcome as `stuck`, or as `untold` if its end may be unrecorded.
    fn count_unfinished(&mut self, tasks: &[&Request], history: Option<&History>) {
        let longest = self.duration.percentile(100).unwrap_or_default();
        // The latest activity under each leader, and under any (`None`).
        let mut last_seen: BTreeMap<Option<&Name>, u64> = BTreeMap::new();
        for act in tasks.iter().flat_map(|task| &task.acts) {
            for key in [None, act.election.as_ref()] {
                let known = last_seen.entry(key).or_default();
                *known = act.end.max(*known);
            }
        }

        for task in tasks.iter().filter(|task| task.outcome().is_none()) {
            let leader = task.acts.iter().rev().find_map(|act| act.election.as_ref());
            let term = leader.and_then(|id| id.rsplit('/').next()?.parse::<u64>().ok());
            let mut eras = history.into_iter().flat_map(History::eras); // One per leadership.
            let era = eras.rfind(|era| term.is_none_or(|term| era.term == term));
            let led_until = era.map(|era| era.led_until().before(EXPORT_DELAY)).unwrap_or_default();
            let alive_until =
                Moment(last_seen.get(&leader).copied().unwrap_or_default()).max(led_until);
            let task_active_until = task.acts.iter().map(|act| act.end).max().unwrap_or_default();
            match alive_until.since(Moment(task_active_until)) > longest {
                true => self.stuck += 1,
                false => self.untold += 1,
            }
        }
    }

    /// Returns the number of tasks.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.stuck + self.untold + self.outcomes.values().sum::<u64>()
    }

    /// Returns the JSON representation.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let outcomes = self.outcomes.iter().map(|(name, count)| (&**name, *count));
        let cost = |spread: &Spread<f64>| json!({ "p50": spread.percentile(50), "p99": spread.percentile(99) });
        let costs = self.cost.iter().map(|(currency, spread)| (&**currency, cost(spread)));
        json!({
            "count": self.count(),
            "outcomes": outcomes.collect::<BTreeMap<_, _>>(),
            "lower_bound": self.is_lower_bound(),
            "stuck": self.stuck,
            "untold": self.untold,
            "duration": self.duration.to_json(),
            "time_to_resume": self.time_to_resume.to_json(),
            "overhead": cost(&self.overhead),
            "tokens": { "p50": self.tokens.percentile(50), "p99": self.tokens.percentile(99) },
            "cost": costs.collect::<BTreeMap<_, _>>(),
        })
    }
}

fn add_usage<T>(spread: &mut Spread<T>, amount: f64, is_lower_bound: bool) {
    spread.task_usage.push((amount, is_lower_bound));
}

/// Whether two spellings, such as `eur` and `€`, name one currency.
pub(super) fn is_same_currency(one: &str, other: &str) -> bool {
    fn code(currency: &str) -> &str {
        match currency.trim() {
            "€" => "EUR",
            "$" | "US$" => "USD",
            "£" => "GBP",
            code => code,
        }
    }
    code(one).eq_ignore_ascii_case(code(other))
}
