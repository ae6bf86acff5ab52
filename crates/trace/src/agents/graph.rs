//! Builds the call graph of agents, models and tools from the agents' recorded operations (`Act`s).

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fmt::Write as _;

use super::{Act, Ancestors, Cost, Kind, grouping};
use crate::moment::spoken;
use crate::spread::Spread;
use crate::{Name, printable};

const UNKNOWN: &str = "(unknown)";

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
        let ancestors = Ancestors::of(acts);
        // A worker's spans have just the election id, and not the leader's name.
        let mut leaders: BTreeMap<&Name, Name> = BTreeMap::new();
        let leader_acts = acts.iter().filter_map(|act| Some((act, leader_of(act)?)));
        for (act, leader) in leader_acts.clone() {
            if let Some(election) = &act.election {
                leaders.entry(election).or_insert_with(|| leader.into());
            }
        }
        let awards = acts.iter().filter(|act| act.kind == Kind::Awarded);
        let workers: LazyCell<HashSet<_>, _> =
            LazyCell::new(|| awards.map(|act| (&act.election, &act.about)).collect());

        let mut without_caller = Vec::new();
        let causes = LazyCell::new(|| causes(acts));
        let mut graph = Graph::default();
        let mut seen = HashSet::new();
        let requests = grouping::group(acts);
        let each = requests.iter().enumerate();
        for (request, act) in each.flat_map(|(n, own)| own.iter().map(move |at| (n, &acts[*at]))) {
            let Some(to) = act.about.clone() else { continue }; // The callee. `by` is who acted.
            let caller = |act| ancestors.find(act, |act| act.by.clone());
            let from = match act.kind {
                Kind::Model | Kind::Tool
                    if act.by.is_none() && ancestors.chain(act).any(Act::is_orphan) =>
                {
                    without_caller.push((to.clone(), act));
                    None
                }
                Kind::Model | Kind::Tool => caller(act).or_else(|| Some(UNKNOWN.into())),
                // A step needs no edge: the leader ran it itself, or the worker's span adds one.
                _ if act.step().is_some() => continue,
                _ if act.is_workflow() => continue,
                Kind::Asked => caller(act),
                // An orphan's caller has no exported span, and may be another agent.
                Kind::Worked
                    if act.is_orphan() && !workers.contains(&(&act.election, &act.about)) =>
                {
                    None
                }
                Kind::Worked => caller_of_agent(act, &ancestors, &leaders),
                _ => continue,
            };

            let node = graph.nodes.entry(to.clone()).or_default();
            node.is_asked |= matches!(act.kind, Kind::Model | Kind::Tool);
            node.requests += usize::from(seen.insert((&act.about, request)));

            // Draw an edge from each trigger (marked 1) and from the caller (0, which overrides).
            let triggers = act.causes().filter_map(|link| causes.get(&(link.trace, link.id)));
            let triggers = triggers.map(|from| ((*from).clone(), 1));
            let sources: BTreeMap<Name, u64> = triggers.chain(from.map(|from| (from, 0))).collect();
            for (from, triggered) in sources.into_iter().filter(|(from, _)| *from != to) {
                graph.add_call(from, to.clone(), act).triggered += triggered;
            }
        }

        graph.add_orphans(without_caller);
        graph.edges.values_mut().for_each(|edge| edge.took.sort());
        graph.leader =
            leader_acts.max_by_key(|(act, _)| act.start).map(|(_, leader)| leader.into());
        for leader in leaders.values() {
            graph.nodes.entry(leader.clone()).or_default().led += 1;
        }
        graph.requests = requests.len();
        graph
    }

    fn add_call(&mut self, from: Name, to: Name, act: &Act) -> &mut Edge {
        self.nodes.entry(from.clone()).or_default();
        let edge = self.edges.entry((from, to)).or_default();
        edge.cost.add(act);
        edge.took.add(act.took());
        edge
    }

    /// Adds calls with a lost caller span as from `UNKNOWN`, unless the callee has a known caller.
    fn add_orphans(&mut self, calls: Vec<(Name, &Act)>) {
        let known = self.edges.keys().filter(|(from, _)| *from != UNKNOWN);
        let called: HashSet<Name> = known.map(|(_, to)| to.clone()).collect();
        for (to, act) in calls.into_iter().filter(|(to, _)| !called.contains(to)) {
            self.add_call(UNKNOWN.into(), to, act);
        }
    }

    /// Makes the label of every edge say "at least". Lost work may have made any of the calls.
    pub fn mark_lower_bound(&mut self) {
        for edge in self.edges.values_mut() {
            edge.took.may_lack_calls = true;
        }
    }

    /// Returns the single points of failure: the nodes that took part in every request.
    pub fn single_points(&self) -> impl Iterator<Item = &Name> {
        let all = self.requests;
        let is_single = move |node: &Node| node.requests == all && all > 1;
        self.nodes.iter().filter(move |(_, node)| is_single(node)).map(|(name, _)| name)
    }

    /// Returns the (caller, callee) edge into a leaf node with the most total time, and its share
    /// of the time of all such edges. Returns `None` if they took no time or its caller is unknown.
    #[must_use]
    pub fn bottleneck(&self) -> Option<(&(Name, Name), f64)> {
        // Only leaves count, since a caller's time includes that of its calls.
        let callers: BTreeSet<&Name> = self.edges.keys().map(|(from, _)| from).collect();
        let leaf = |(_, to): &(Name, Name)| !callers.contains(to);
        // No caller waits for triggered work.
        let is_awaited = |edge: &Edge| edge.triggered < edge.cost.calls;
        let leaves = || self.edges.iter().filter(|(ends, edge)| leaf(ends) && is_awaited(edge));
        let total: f64 = leaves().map(|(_, edge)| edge.cost.took.as_secs_f64()).sum();
        let (ends, edge) = leaves().max_by_key(|(_, edge)| edge.cost.took)?;
        (total > 0.0 && ends.0 != UNKNOWN).then(|| (ends, edge.cost.took.as_secs_f64() / total))
    }

    /// Describes the single points of failure and the bottleneck, one line each.
    #[must_use]
    pub fn findings(&self) -> Vec<String> {
        let names: Vec<String> = self.single_points().map(Name::to_string).collect();
        let all = self.requests;
        let (points, were) = if names.len() == 1 { ("point", "was") } else { ("points", "were") };
        let single = (!names.is_empty()).then(|| {
            let names = names.join(", ");
            format!("single {points} of failure: {names} {were} part of all {all} requests")
        });
        let bottleneck = self.bottleneck().map(|((from, to), share)| {
            format!("bottleneck: {to}, called by {from}, takes {:.0} % of the time in calls that go no further", share * 100.0)
        });
        single.into_iter().chain(bottleneck).collect()
    }

    /// Renders a Mermaid flowchart.
    #[must_use]
    pub fn mermaid(&self) -> String {
        let mut text = String::from("flowchart LR\n");
        let ids: BTreeMap<&Name, usize> = self.nodes.keys().zip(0..).collect();
        for (name, node) in &self.nodes {
            let escape = |c: char| match c {
                '"' | '#' | '&' | '<' | '>' | '`' | '%' | '$' => format!("#{};", u32::from(c)),
                c => c.to_string(),
            };
            let label: String = node.label(name).chars().map(escape).collect();
            let (open, close) = if node.is_asked { ("([", "])") } else { ("[", "]") };
            let _ = writeln!(text, "  n{}{open}\"{label}\"{close}", ids[name]);
        }
        for ((from, to), edge) in &self.edges {
            let _ = writeln!(text, "  n{} -->|\"{}\"| n{}", ids[from], edge.label(), ids[to]);
        }
        text
    }

    /// Renders Graphviz DOT.
    #[must_use]
    pub fn dot(&self) -> String {
        let quoted = |text: &str| printable(text).replace('\\', "\\\\").replace('"', "\\\"");
        let mut text = String::from("digraph agents {\n  rankdir=LR\n  node [shape=box]\n");
        for (name, node) in &self.nodes {
            let (id, label) = (quoted(name), quoted(&node.label(name)));
            let shape = if node.is_asked { " shape=ellipse" } else { "" };
            let _ = writeln!(text, "  \"{id}\" [label=\"{label}\"{shape}]");
        }
        for ((from, to), edge) in &self.edges {
            let (from, to) = (quoted(from), quoted(to));
            let _ = writeln!(text, "  \"{from}\" -> \"{to}\" [label=\"{}\"]", edge.label());
        }
        text + "}\n"
    }
}

/// Returns the caller of an agent's work; `None` if no edge is to be drawn for it.
fn caller_of_agent(
    act: &Act,
    ancestors: &Ancestors<'_>,
    leaders: &BTreeMap<&Name, Name>,
) -> Option<Name> {
    let caller = |parent| ancestors.find(parent, |act| act.by.clone());
    let is_authorized = || act.links.iter().any(|link| link.relation == "authorized_by");
    let parent = ancestors.parent(act);
    match parent.filter(|parent| parent.step().is_none()) {
        // A call or a tool of the agent's own name has drawn the edge already.
        Some(parent) if parent.about == act.about => None,
        // Prefer the parent to the leader: a worker's calls also carry the leader's election id.
        Some(parent) if parent.is_work() => caller(parent),
        // Triggered work has the election of its cause, but the leader did not call it.
        None if parent.is_none() && act.causes().next().is_some() && !is_authorized() => None,
        _ => {
            let leader = act.election.as_ref().and_then(|election| leaders.get(election));
            leader.cloned().or_else(|| caller(parent.filter(|parent| parent.about != act.about)?))
        }
    }
}

fn leader_of(act: &Act) -> Option<&str> {
    if act.kind == Kind::Awarded { act.by.as_deref() } else { act.leader() }
}

/// Maps spans to their agents, to resolve links from work triggered by a queue or blackboard.
fn causes(acts: &[Act]) -> HashMap<(u128, u64), &Name> {
    let works = acts.iter().filter(|act| act.kind == Kind::Worked && !act.is_workflow());
    // A link may point to the parent span of the work.
    let spans = works.flat_map(|act| [(act, act.id), (act, act.parent)]).filter(|(_, id)| *id != 0);
    spans.filter_map(|(act, id)| Some(((act.trace, id), act.about.as_ref()?))).collect()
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
        let percentile = |percent| spoken(self.took.percentile(percent).unwrap_or_default());
        let bound = if self.took.may_lack_calls { "at least " } else { "" };
        let what = match (calls, self.triggered < calls) {
            (1, true) => format!("{bound}1 call"),
            (_, true) => format!("{bound}{calls} calls"),
            (1, false) => format!("triggered {bound}once"),
            (_, false) => format!("triggered {bound}{calls} times"),
        };
        let p99 = if calls > 1 { format!(", p99 {}", percentile(99)) } else { String::new() };
        let failed = if failed > 0 { format!(", {failed} failed") } else { String::new() };
        format!("{what}, {}{p99}{failed}", percentile(50))
    }
}
