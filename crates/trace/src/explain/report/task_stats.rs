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

/// The last signs of life of the leaders. In each map, the key `None` stands for any leader.
struct LeaderActivity<'a> {
    /// The end of the last act, by election.
    acted_until: BTreeMap<Option<&'a Name>, u64>,
    /// The time until which the leader's spans can be expected, by term.
    led_until: BTreeMap<Option<u64>, Moment>,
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
        // If any trace has a task id, those without one are not counted.
        let has_ids = requests.iter().any(|request| request.task.is_some());
        let tasks: Vec<&Request> =
            requests.iter().copied().filter(|task| task.task.is_some() == has_ids).collect();
        let ended: Vec<&Request> = tasks.iter().copied().filter(|task| has_ended(task)).collect();

        let mut stats = TaskStats::default();
        for task in &ended {
            match outcome(task) {
                Some(outcome) => *stats.outcomes.entry(outcome).or_default() += 1,
                None => stats.untold += 1,
            }
        }

        // Without its announcement, a task's start is unknown.
        let fully_recorded = ended.iter().filter(|task| !has_ids || task.is_announced());
        stats.duration = fully_recorded.clone().map(|task| task.lasted).collect();
        stats.overhead = fully_recorded.map(|task| task.overhead()).collect();
        stats.time_to_resume = tasks.iter().flat_map(|task| task.resumptions()).collect();
        stats.add_costs(&ended);

        // A task that kills its leaders may never end, but has a cost.
        for task in tasks.iter().filter(|task| has_ended(task) || was_resumed_after_loss(task)) {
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
                tokens.push(cost.total_tokens());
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
        let cost = Cost::of(&task.acts);
        let has_loss = task.acts.iter().any(Act::shows_loss);
        let lacks_usage = task.acts.iter().any(Act::lacks_usage);
        add_usage(&mut self.tokens, cost.total_tokens() as f64, has_loss || lacks_usage);

        // An agent's span may state the price of all calls below it.
        let has_sum = task.acts.iter().any(|act| act.kind == Kind::Worked && act.cost.is_some());
        let is_partial = has_loss || (!has_sum && task.acts.iter().any(is_unpriced));
        let money = cost.money;
        if money.is_empty() && !is_partial {
            return;
        }

        // Currencies are not converted, so a price in another one leaves only a lower bound.
        for (currency, spread) in &mut self.cost {
            let same = money.iter().filter(|(other, _)| is_same_currency(currency, other));
            let has_others = same.clone().count() < money.len();
            add_usage(spread, same.map(|(_, amount)| amount).sum(), is_partial || has_others);
        }
    }

    /// Counts the `losses` that none of `requests` shows, one for each leadership, as work of
    /// unknown usage. No objective on tokens or cost can count such work as within its limit.
    pub fn add_losses(&mut self, requests: &[&Request], losses: &[&Loss]) {
        let mut counted = BTreeSet::new();
        if self.is_lower_bound() {
            let acts = requests.iter().flat_map(|request| &request.acts);
            counted.extend(acts.filter(|act| act.shows_loss()).map(|act| &act.election));
        }

        for loss in losses {
            if counted.insert(&loss.election) {
                add_usage(&mut self.tokens, 0.0, true);
                for spread in self.cost.values_mut() {
                    add_usage(spread, 0.0, true);
                }
            }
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
        let leaders = LeaderActivity::of(tasks, history);

        for task in tasks.iter().filter(|task| task.outcome().is_none()) {
            let active_until = task.acts.iter().map(|act| act.end).max().unwrap_or_default();
            if leaders.alive_until(task).since(Moment(active_until)) > longest {
                self.stuck += 1;
            } else {
                self.untold += 1;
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
        let costs = self.cost.iter().map(|(currency, spread)| (&**currency, percentiles(spread)));
        json!({
            "count": self.count(),
            "outcomes": outcomes.collect::<BTreeMap<_, _>>(),
            "lower_bound": self.is_lower_bound(),
            "stuck": self.stuck,
            "untold": self.untold,
            "duration": self.duration.to_json(),
            "time_to_resume": self.time_to_resume.to_json(),
            "overhead": percentiles(&self.overhead),
            "tokens": { "p50": self.tokens.percentile(50), "p99": self.tokens.percentile(99) },
            "cost": costs.collect::<BTreeMap<_, _>>(),
        })
    }
}

impl<'a> LeaderActivity<'a> {
    fn of(tasks: &[&'a Request], history: Option<&History>) -> LeaderActivity<'a> {
        let mut acted_until = BTreeMap::new();
        for act in tasks.iter().flat_map(|task| &task.acts) {
            for election in [None, act.election.as_ref()] {
                let known = acted_until.entry(election).or_default();
                *known = act.end.max(*known);
            }
        }

        let mut led_until = BTreeMap::new();
        for leadership in history.into_iter().flat_map(History::eras) {
            for term in [None, Some(leadership.term)] {
                led_until.insert(term, leadership.led_until().before(EXPORT_DELAY));
            }
        }
        LeaderActivity { acted_until, led_until }
    }

    /// Returns the last sign of life of the last leader of `task`, or of any if it names none.
    fn alive_until(&self, task: &Request) -> Moment {
        let last_led = task.acts.iter().rfind(|act| act.election.is_some());
        let election = last_led.and_then(|act| act.election.as_ref());
        let term = last_led.and_then(|act| act.term()?.parse().ok());

        let acted_until = self.acted_until.get(&election).copied().unwrap_or_default();
        let led_until = self.led_until.get(&term).copied().unwrap_or_default();
        Moment(acted_until).max(led_until)
    }
}

/// A task ends with its report. A trace without a task has none, and always counts as ended.
fn has_ended(task: &Request) -> bool {
    task.task.is_none() || task.outcome().is_some()
}

/// Returns the outcome of a task that has ended, or `None` if it is unknown.
fn outcome(task: &Request) -> Option<Name> {
    // An orphan's parent span, which would record the outcome, is missing.
    if task.task.is_none() && task.error().is_none() && task.acts.iter().any(|act| act.is_orphan) {
        return None;
    }

    Some(match task.outcome() {
        Some(reported) => reported.clone(),
        None if task.error().is_some() => "failed".into(),
        None => "done".into(),
    })
}

fn was_resumed_after_loss(task: &Request) -> bool {
    task.resumed > 0 && task.acts.iter().any(Act::shows_loss)
}

fn is_unpriced(act: &Act) -> bool {
    act.kind == Kind::Model && act.error.is_none() && act.cost.is_none()
}

fn percentiles(spread: &Spread<f64>) -> Value {
    json!({ "p50": spread.percentile(50), "p99": spread.percentile(99) })
}

fn add_usage<T>(spread: &mut Spread<T>, amount: f64, is_lower_bound: bool) {
    spread.task_usage.push((amount, is_lower_bound));
}

/// Whether two spellings, such as `eur` and `€`, name one currency.
pub(super) fn is_same_currency(one: &str, other: &str) -> bool {
    currency_code(one).eq_ignore_ascii_case(currency_code(other))
}

fn currency_code(currency: &str) -> &str {
    match currency.trim() {
        "€" => "EUR",
        "$" | "US$" => "USD",
        "£" => "GBP",
        code => code,
    }
}
