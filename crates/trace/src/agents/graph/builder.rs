//! Builds the call graph from the agents' recorded operations (`Act`s).

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use super::{Edge, Graph};
use crate::Name;
use crate::agents::act::{Relation, SpanKey};
use crate::agents::{Act, Ancestors, Kind, UNKNOWN, grouping};

/// Finds the callers of acts. The indexes that few inputs need are built on first use.
struct Callers<'a> {
    acts: &'a [Act],
    ancestors: Ancestors<'a>,
    /// The leader of each election. A worker's spans have just the election id.
    leaders: BTreeMap<&'a Name, &'a Name>,
    /// The election and the worker of each award.
    awarded: OnceCell<HashSet<(&'a Option<Name>, &'a Option<Name>)>>,
    /// The agent of each span that a link may point to.
    agents_by_span: OnceCell<HashMap<SpanKey, &'a Name>>,
}

pub(super) fn build(acts: &[Act]) -> Graph {
    let callers = Callers::of(acts);
    let requests = grouping::group(acts);
    let mut graph = Graph { requests: requests.len(), ..Graph::default() };

    let mut reached = HashSet::new();
    let mut with_lost_caller = Vec::new();
    for (request, positions) in requests.iter().enumerate() {
        for act in positions.iter().map(|at| &acts[*at]) {
            let Some(callee) = callee(act) else { continue };
            let node = graph.nodes.entry(callee.clone()).or_default();
            node.is_asked |= act.is_model_or_tool();
            if reached.insert((callee, request)) {
                node.requests += 1;
            }

            let caller = if callers.has_lost_caller(act) {
                with_lost_caller.push((callee, act));
                None
            } else {
                callers.caller(act)
            };
            graph.add_edges(caller, callers.triggers(act), callee, act);
        }
    }

    graph.add_orphans(with_lost_caller);
    for edge in graph.edges.values_mut() {
        edge.took.sort();
    }

    let led = acts.iter().filter(|act| leader_of(act).is_some());
    graph.leader = led.max_by_key(|act| act.start).and_then(leader_of).cloned();
    for leader in callers.leaders.into_values() {
        graph.nodes.entry(leader.clone()).or_default().led += 1;
    }
    graph
}

/// Returns the node that `act` is a call of, if it is one.
fn callee(act: &Act) -> Option<&Name> {
    // A step needs no edge: the leader ran it itself, or the worker's span adds one.
    if !act.is_work() || act.step().is_some() || act.is_workflow() {
        return None;
    }
    act.about.as_ref()
}

fn leader_of(act: &Act) -> Option<&Name> {
    if act.kind == Kind::Awarded { act.by.as_ref() } else { act.leader() }
}

impl Graph {
    /// Adds `act` to the edges from its caller and from its triggers, other than the callee itself.
    fn add_edges(&mut self, caller: Option<Name>, triggers: BTreeSet<&Name>, to: &Name, act: &Act) {
        // An agent that both triggered and called it counts as its caller.
        for trigger in triggers {
            if trigger != to && Some(trigger) != caller.as_ref() {
                self.add_call(trigger.clone(), to, act).triggered += 1;
            }
        }
        if let Some(caller) = caller
            && caller != *to
        {
            self.add_call(caller, to, act);
        }
    }

    fn add_call(&mut self, from: Name, to: &Name, act: &Act) -> &mut Edge {
        self.nodes.entry(from.clone()).or_default();
        let edge = self.edges.entry((from, to.clone())).or_default();
        edge.cost.add(act);
        edge.took.add(act.took());
        edge
    }

    /// Adds calls with a lost caller span as from `UNKNOWN`, unless the callee has a known caller.
    fn add_orphans(&mut self, calls: Vec<(&Name, &Act)>) {
        let known = self.edges.keys().filter(|(from, _)| *from != UNKNOWN);
        let called: HashSet<Name> = known.map(|(_, to)| to.clone()).collect();
        for (to, act) in calls.into_iter().filter(|(to, _)| !called.contains(*to)) {
            self.add_call(UNKNOWN.into(), to, act);
        }
    }
}

impl<'a> Callers<'a> {
    fn of(acts: &'a [Act]) -> Callers<'a> {
        let mut leaders = BTreeMap::new();
        for act in acts {
            if let Some(election) = &act.election
                && let Some(leader) = leader_of(act)
            {
                leaders.entry(election).or_insert(leader);
            }
        }

        Callers {
            acts,
            ancestors: Ancestors::of(acts),
            leaders,
            awarded: OnceCell::new(),
            agents_by_span: OnceCell::new(),
        }
    }

    /// Whether `act` calls a model or a tool, and the span of its caller was not exported.
    fn has_lost_caller(&self, act: &'a Act) -> bool {
        act.is_model_or_tool()
            && act.by.is_none()
            && self.ancestors.chain(act).any(|act| act.is_orphan)
    }

    /// Returns `None` if no edge is to be drawn from a caller.
    fn caller(&self, act: &'a Act) -> Option<Name> {
        match act.kind {
            Kind::Model | Kind::Tool => {
                self.ancestors.performer(act).or_else(|| Some(UNKNOWN.into()))
            }
            // An orphan's caller has no exported span, and may be another agent.
            Kind::Worked if act.is_orphan && !self.was_awarded(act) => None,
            Kind::Worked => self.caller_of_agent(act),
            _ => self.ancestors.performer(act),
        }
    }

    fn caller_of_agent(&self, work: &'a Act) -> Option<Name> {
        let Some(parent) = self.ancestors.parent(work) else {
            // Triggered work has the election of its cause, but the leader did not call it.
            let is_triggered = work.causes().next().is_some();
            let is_authorized = work.links.iter().any(|link| link.is(Relation::AuthorizedBy));
            return if is_triggered && !is_authorized { None } else { self.leader(work) };
        };

        // A call or a tool of the agent's own name has drawn the edge already.
        let is_step = parent.step().is_some();
        if parent.about == work.about {
            return if is_step { self.leader(work) } else { None };
        }

        // Prefer the parent to the leader: a worker's calls also carry the leader's election id.
        if parent.is_work() && !is_step {
            return self.ancestors.performer(parent);
        }
        self.leader(work).or_else(|| self.ancestors.performer(parent))
    }

    fn leader(&self, work: &Act) -> Option<Name> {
        self.leaders.get(work.election.as_ref()?).copied().cloned()
    }

    /// Whether the leader of `work` assigned any step to its agent.
    fn was_awarded(&self, work: &'a Act) -> bool {
        let awarded = self.awarded.get_or_init(|| {
            let awards = self.acts.iter().filter(|act| act.kind == Kind::Awarded);
            awards.map(|award| (&award.election, &award.about)).collect()
        });
        awarded.contains(&(&work.election, &work.about))
    }

    /// Returns the agents that `act` links to, as work does that a queue or a blackboard triggers.
    fn triggers(&self, act: &Act) -> BTreeSet<&'a Name> {
        let mut triggers = BTreeSet::new();
        for link in act.causes() {
            let agents = self.agents_by_span.get_or_init(|| agents_by_span(self.acts));
            triggers.extend(agents.get(&link.target()).copied());
        }
        triggers
    }
}

fn agents_by_span(acts: &[Act]) -> HashMap<SpanKey, &Name> {
    let mut agents = HashMap::new();
    for work in acts.iter().filter(|act| act.kind == Kind::Worked && !act.is_workflow()) {
        let Some(agent) = &work.about else { continue };

        // A link may point to the parent span of the work.
        for span in [work.key(), work.parent_key()] {
            if span.id != 0 {
                agents.insert(span, agent);
            }
        }
    }
    agents
}
