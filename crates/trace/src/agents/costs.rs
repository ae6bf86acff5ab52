//! Sums tokens and money by agent, model and leadership.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Act, Ancestors, Kind};
use crate::{Name, OrderBy};

/// The usage and cost of models and tools.
#[derive(Debug, Clone, Default)]
pub struct Costs {
    /// One row per agent, model and leadership, the most expensive first.
    pub rows: Vec<Row>,
}

/// One agent's use of one model or tool under one leader.
#[derive(Debug, Clone)]
pub struct Row {
    /// The calling agent.
    pub agent: Option<Name>,
    /// The model or the tool, or else an agent whose span reports usage that none of its calls do.
    pub of: Name,
    /// The election of the leader for whom the agent worked: `planner/main/7`.
    pub election: Option<Name>,
    /// The total usage.
    pub cost: Cost,
}

/// The total usage of a set of calls.
#[derive(Debug, Clone, Default)]
pub struct Cost {
    /// The number of calls.
    pub calls: u64,
    /// The number of failed calls.
    pub failed: u64,
    /// Input and output tokens, as far as they are stated.
    pub tokens: [u64; 2],
    /// The total duration.
    pub took: Duration,
    /// Money, by currency.
    pub money: BTreeMap<Name, f64>,
}

impl Costs {
    /// Sums the usage and cost of `acts`, the recorded operations of agents.
    #[must_use]
    pub fn of(acts: &[Act]) -> Costs {
        Costs::of_matching(acts, |_| true)
    }

    /// Sums the usage and cost of those agent operations in `acts` for which `matches` is true.
    #[must_use]
    pub fn of_matching(acts: &[Act], matches: impl Fn(&Act) -> bool) -> Costs {
        let ancestors = Ancestors::of(acts);
        let mut rows: BTreeMap<(Option<Name>, Name, Option<Name>), Cost> = BTreeMap::new();
        for act in acts.iter().filter(|act| matches(act)) {
            let is_call = matches!(act.kind, Kind::Model | Kind::Tool);
            let has_usage = is_call || act.tokens != [0, 0] || act.cost.is_some();
            let Some(of) = act.about.clone().filter(|_| has_usage) else { continue };
            let agent = ancestors.find(act, |act| act.by.clone());
            let election = ancestors.find(act, |act| act.election.clone());
            rows.entry((agent, of, election)).or_default().add(act);
        }
        let row = |((agent, of, election), cost)| Row { agent, of, election, cost };
        let mut rows: Vec<Row> = rows.into_iter().map(row).collect();
        rows.order_by(|one, other| {
            let money = |row: &Row| row.cost.money.values().sum::<f64>();
            money(other)
                .total_cmp(&money(one))
                .then_with(|| other.cost.tokens.cmp(&one.cost.tokens))
        });
        Costs { rows }
    }

    /// Returns the input and output tokens of all rows, as far as the spans state them.
    #[must_use]
    pub fn tokens(&self) -> [u64; 2] {
        self.sum().tokens
    }

    /// Returns the money spent in all rows, by currency.
    #[must_use]
    pub fn total(&self) -> BTreeMap<Name, f64> {
        self.sum().money
    }

    fn sum(&self) -> Cost {
        let mut sum = Cost::default();
        self.rows.iter().for_each(|row| sum.merge(&row.cost));
        sum
    }
}

impl Cost {
    /// Adds the calls, tokens, time and money of `other` to this total.
    pub fn merge(&mut self, other: &Cost) {
        self.calls += other.calls;
        self.failed += other.failed;
        self.took = self.took.saturating_add(other.took);
        self.tokens = [0, 1].map(|at| self.tokens[at].saturating_add(other.tokens[at]));
        for (currency, amount) in &other.money {
            *self.money.entry(currency.clone()).or_default() += amount;
        }
    }

    pub(super) fn add(&mut self, act: &Act) {
        let (failed, money) = (u64::from(act.error.is_some()), BTreeMap::new());
        self.merge(&Cost { calls: 1, failed, tokens: act.tokens, took: act.took(), money });
        if let Some((amount, currency)) = &act.cost {
            *self.money.entry(currency.clone()).or_default() += amount;
        }
    }

    pub(crate) fn of<'a>(acts: impl IntoIterator<Item = &'a Act>) -> Cost {
        let mut cost = Cost::default();
        acts.into_iter().for_each(|act| cost.add(act));
        cost
    }
}
