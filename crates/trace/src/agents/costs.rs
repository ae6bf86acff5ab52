//! Sums tokens and money by agent, model and leadership.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::time::Duration;

use super::{Act, Ancestors};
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

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RowKey {
    agent: Option<Name>,
    of: Name,
    election: Option<Name>,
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
        let mut sums: BTreeMap<RowKey, Cost> = BTreeMap::new();
        for act in acts.iter().filter(|act| matches(act)) {
            let has_usage = act.is_model_or_tool() || act.tokens != [0, 0] || act.cost.is_some();
            if has_usage && let Some(of) = act.about.clone() {
                let agent = ancestors.performer(act);
                let election = ancestors.find(act, |act| act.election.clone());
                sums.entry(RowKey { agent, of, election }).or_default().add(act);
            }
        }

        let mut rows: Vec<Row> = sums
            .into_iter()
            .map(|(RowKey { agent, of, election }, cost)| Row { agent, of, election, cost })
            .collect();
        rows.order_by(|one, other| other.cost.compare(&one.cost));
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
        self.merge(&Cost {
            calls: 1,
            failed: u64::from(act.error.is_some()),
            tokens: act.tokens,
            took: act.took(),
            money: BTreeMap::new(),
        });
        if let Some((amount, currency)) = &act.cost {
            *self.money.entry(currency.clone()).or_default() += amount;
        }
    }

    pub(crate) fn of<'a>(acts: impl IntoIterator<Item = &'a Act>) -> Cost {
        let mut cost = Cost::default();
        acts.into_iter().for_each(|act| cost.add(act));
        cost
    }

    /// Returns the sum of input and output tokens.
    pub(crate) fn total_tokens(&self) -> u64 {
        let [input, output] = self.tokens;
        input.saturating_add(output)
    }

    /// Compares by money, whatever its currency, and then by tokens.
    fn compare(&self, other: &Cost) -> Ordering {
        let own_money: f64 = self.money.values().sum();
        let other_money: f64 = other.money.values().sum();
        own_money.total_cmp(&other_money).then_with(|| self.tokens.cmp(&other.tokens))
    }
}
