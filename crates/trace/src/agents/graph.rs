//! The call graph of agents, models and tools, and the findings that follow from it.

mod builder;
mod diagrams;

use std::collections::{BTreeMap, BTreeSet};

use super::{Act, Cost, UNKNOWN};
use crate::moment::spoken;
use crate::spread::Spread;
use crate::{Name, printable};

/// The call graph of agents, models and tools.
#[derive(Debug, Clone, Default)]
pub struct Graph {
    /// The nodes, by name.
    pub nodes: BTreeMap<Name, Node>,
    /// The edges, by caller and callee.
    pub edges: BTreeMap<(Name, Name), Edge>,
    /// The number of requests.
    pub requests: usize,
    /// The leader that worked or assigned a step most recently.
    pub leader: Option<Name>,
}

/// An agent, a model or a tool.
#[derive(Debug, Clone, Default)]
pub struct Node {
    /// The number of terms in which it worked or assigned steps as leader.
    pub led: usize,
    /// Whether it is a model or a tool rather than an agent.
    pub is_asked: bool,
    /// The number of requests that reached it.
    pub requests: usize,
}

/// The calls from one node to another.
#[derive(Debug, Clone, Default)]
pub struct Edge {
    /// The total of all calls. For assigned steps, the duration is the worker's.
    pub cost: Cost,
    /// The durations of the calls.
    pub took: Spread,
    /// The number of calls that were triggered indirectly, through a span link.
    pub triggered: u64,
}

impl Graph {
    /// Builds the call graph from `acts`, the recorded operations of AI agents.
    #[must_use]
    pub fn of(acts: &[Act]) -> Graph {
        builder::build(acts)
    }

    /// Makes the label of every edge say "at least". Lost work may have made any of the calls.
    pub fn mark_lower_bound(&mut self) {
        for edge in self.edges.values_mut() {
            edge.took.may_lack_calls = true;
        }
    }

    /// Returns the single points of failure: the nodes that took part in every request.
    pub fn single_points(&self) -> impl Iterator<Item = &Name> {
        let in_all = self.nodes.iter().filter(|(_, node)| self.is_single_point(node));
        in_all.map(|(name, _)| name)
    }

    fn is_single_point(&self, node: &Node) -> bool {
        // Every node takes part in the only request.
        self.requests > 1 && node.requests == self.requests
    }

    /// Returns the (caller, callee) edge into a leaf node with the most total time, and its share
    /// of the time of all such edges. Returns `None` if they took no time or its caller is unknown.
    #[must_use]
    pub fn bottleneck(&self) -> Option<(&(Name, Name), f64)> {
        // Only leaves count, since a caller's time includes that of its calls.
        let callers: BTreeSet<&Name> = self.edges.keys().map(|(from, _)| from).collect();
        let leaves =
            self.edges.iter().filter(|((_, to), edge)| !callers.contains(to) && edge.is_awaited());

        let total: f64 = leaves.clone().map(|(_, edge)| edge.cost.took.as_secs_f64()).sum();
        let (ends, edge) = leaves.max_by_key(|(_, edge)| edge.cost.took)?;
        let (caller, _) = ends;
        if total == 0.0 || caller == UNKNOWN {
            return None;
        }
        Some((ends, edge.cost.took.as_secs_f64() / total))
    }

    /// Describes the single points of failure and the bottleneck, one line each.
    #[must_use]
    pub fn findings(&self) -> Vec<String> {
        let mut findings = Vec::new();

        let names: Vec<String> = self.single_points().map(Name::to_string).collect();
        let all = self.requests;
        match &names[..] {
            [] => {}
            [name] => findings
                .push(format!("single point of failure: {name} was part of all {all} requests")),
            _ => findings.push(format!(
                "single points of failure: {} were part of all {all} requests",
                names.join(", ")
            )),
        }

        if let Some(((from, to), share)) = self.bottleneck() {
            let percent = share * 100.0;
            findings.push(format!(
                "bottleneck: {to}, called by {from}, takes {percent:.0} % of the time in calls \
                 that go no further"
            ));
        }
        findings
    }
}

impl Node {
    /// Returns `name`, the name of this node, as a label such as `planner-0 (led 2 terms)`.
    #[must_use]
    pub fn label(&self, name: &str) -> String {
        let terms = self.terms().map(|terms| format!(" ({terms})")).unwrap_or_default();
        format!("{}{terms}", printable(name))
    }

    pub(crate) fn terms(&self) -> Option<String> {
        match self.led {
            0 => None,
            1 => Some("led one term".to_owned()),
            terms => Some(format!("led {terms} terms")),
        }
    }
}

impl Edge {
    /// Returns a label such as `26 calls, 12 ms, p99 31 ms, 1 failed`, with the median first.
    #[must_use]
    pub fn label(&self) -> String {
        let Cost { calls, failed, .. } = self.cost;
        let bound = if self.took.may_lack_calls { "at least " } else { "" };
        let mut label = match (calls, self.is_awaited()) {
            (1, true) => format!("{bound}1 call"),
            (_, true) => format!("{bound}{calls} calls"),
            (1, false) => format!("triggered {bound}once"),
            (_, false) => format!("triggered {bound}{calls} times"),
        };

        label += &format!(", {}", self.percentile(50));
        if calls > 1 {
            label += &format!(", p99 {}", self.percentile(99));
        }
        if failed > 0 {
            label += &format!(", {failed} failed");
        }
        label
    }

    /// Whether the caller waited for any of the calls. No caller waits for triggered work.
    fn is_awaited(&self) -> bool {
        self.triggered < self.cost.calls
    }

    fn percentile(&self, percent: usize) -> String {
        spoken(self.took.percentile(percent).unwrap_or_default())
    }
}
