//! Evaluates the `expect` and `run until` conditions of a simulator script.

use super::command::{Compare, EventText, Expectation, Fact};
use crate::raft::event::{Event, EventKind};
use crate::raft::message::Verdict;
use crate::sim::Cluster;

/// The formatted events of a run, cached so that each is formatted once.
#[derive(Debug, Default)]
pub(super) struct Texts(Vec<String>);

impl Texts {
    pub(super) fn catch_up(&mut self, events: &[Event]) {
        let new = events.iter().skip(self.0.len()).map(|event| event.to_string());
        self.0.extend(new);
    }
}

/// Evaluates `expectation` on the state of the cluster and on the events from index `from` on. If
/// it is not met, the error describes the actual state.
pub(super) fn evaluate(
    expectation: &Expectation,
    cluster: &Cluster,
    texts: &Texts,
    from: usize,
) -> Result<(), String> {
    let evaluator =
        Evaluator { cluster, events: &cluster.events()[from..], texts: &texts.0[from..] };
    let (holds, actual) = evaluator.evaluate(&expectation.fact);
    if holds != expectation.not { Ok(()) } else { Err(actual) }
}

struct Evaluator<'a> {
    cluster: &'a Cluster,
    events: &'a [Event],
    texts: &'a [String],
}

impl Evaluator<'_> {
    /// Returns whether the fact holds, and a description of the actual state.
    #[allow(clippy::too_many_lines, reason = "a table")]
    fn evaluate(&self, fact: &Fact) -> (bool, String) {
        let cluster = self.cluster;
        match fact {
            Fact::Leader(wanted) => {
                let leader = self.leader();
                let holds = leader.is_some() && wanted.is_none_or(|wanted| leader == Some(wanted));
                (holds, format!("leader {}", self.name_or_none(leader)))
            }
            Fact::NoLeader => {
                (self.leader().is_none(), format!("leader {}", self.name_or_none(self.leader())))
            }
            Fact::Exclusive(wanted) => {
                let exclusive = (0..cluster.len())
                    .find(|index| !cluster.is_paused(*index) && cluster.is_exclusive(*index));
                (exclusive == *wanted, format!("exclusive {}", self.name_or_none(exclusive)))
            }
            Fact::Term(node, compare) => self.term(*node, *compare),
            Fact::Role(node, role) => {
                let actual = cluster.node(*node).map(|node| node.role());
                (
                    actual == Some(*role),
                    actual.map_or("not running".to_owned(), |role| format!("role {}", role.code())),
                )
            }
            Fact::Follows(node, leader) => {
                let actual = cluster.node(*node).and_then(|node| node.leader());
                (actual == Some(cluster.name(*leader)), format!("follows {}", name_of(actual)))
            }
            // The node has learned of the leader from a peer.
            Fact::Hears(node, leader) => {
                let actual = cluster
                    .node(*node)
                    .and_then(|node| node.leader_hint())
                    .map(|leader_hint| leader_hint.leader);
                (
                    actual.as_ref() == Some(cluster.name(*leader)),
                    format!("hears of {}", name_of(actual.as_ref())),
                )
            }
            Fact::Voted(node, vote) => {
                let actual =
                    cluster.node(*node).and_then(|node| node.hard_state().voted_for.as_ref());
                (actual == Some(cluster.name(*vote)), format!("voted for {}", name_of(actual)))
            }
            // `votes_above` is unset until the node's disk is admitted.
            Fact::Amnesiac(node) => {
                let actual =
                    cluster.node(*node).is_some_and(|node| node.hard_state().votes_above.is_none());
                let state = if cluster.node(*node).is_some() { "running" } else { "not running" };
                (actual, format!("{state}, disk admitted: {}", !actual))
            }
            Fact::Members(node, wanted) => {
                let committed = cluster.node(*node).and_then(|node| node.committed());
                let voters = committed
                    .into_iter()
                    .flat_map(|record| &record.members)
                    .filter(|member| member.voter);
                let actual: Vec<&str> = voters.map(|member| member.node.as_str()).collect();
                let mut wanted: Vec<&str> =
                    wanted.iter().map(|node| cluster.name(*node).as_str()).collect();
                wanted.sort_unstable();
                (actual == wanted, format!("members {}", actual.join(" ")))
            }
            Fact::Working(node) => {
                (cluster.is_working(*node), format!("works: {}", cluster.is_working(*node)))
            }
            Fact::Holds(node, value) => {
                let committed = cluster.node(*node).and_then(|node| node.committed());
                let actual = committed
                    .map(|record| String::from_utf8_lossy(&record.proclaimed).into_owned());
                (
                    actual.as_deref() == Some(value),
                    format!("holds {}", actual.unwrap_or("nothing committed".to_owned())),
                )
            }
            Fact::Elections(node, compare) => {
                let node = node.map(|node| cluster.name(node));
                let campaigns = self
                    .events
                    .iter()
                    .filter(|event| node.is_none_or(|node| event.who.node == *node));
                count(campaigns, *compare, "elections", |kind| {
                    matches!(kind, EventKind::ElectionStarted { .. })
                })
            }
            Fact::Changes(compare) => count(self.events.iter(), *compare, "changes", |kind| {
                matches!(kind, EventKind::Elected { .. })
            }),
            Fact::Refused(node, reason) => {
                let node = cluster.name(*node);
                let mut answers = self.events.iter().filter(|event| event.who.node == *node);
                let holds = answers.any(|event| match &event.kind {
                    EventKind::RequestAnswered { verdict, .. } => {
                        *verdict == Verdict::Refused(*reason)
                    }
                    _ => false,
                });
                let actual = if holds { "such a refusal" } else { "no such refusal" };
                (holds, actual.to_owned())
            }
            Fact::Event(event_text) => {
                let found = self.find(event_text);
                (
                    found.is_some(),
                    found.map_or("no such event".to_owned(), |index| self.texts[index].clone()),
                )
            }
            Fact::Before(first, second) => self.before(first, second),
        }
    }

    fn term(&self, node: Option<usize>, compare: Compare) -> (bool, String) {
        let nodes = (0..self.cluster.len()).filter(|i| node.is_none_or(|node| node == *i));
        let term = nodes.filter_map(|i| self.cluster.node(i)).map(|node| node.term().0).max();
        (term.is_some_and(|term| compare.holds(term)), format!("term {}", term.unwrap_or_default()))
    }

    fn before(&self, first: &EventText, second: &EventText) -> (bool, String) {
        match (self.find(first), self.find(second)) {
            (Some(i), Some(j)) if i < j => (true, "this order".to_owned()),
            (Some(i), Some(j)) => (false, format!("{} before {}", self.texts[j], self.texts[i])),
            (None, _) => (false, format!("no event \"{}\"", first.text)),
            (_, None) => (false, format!("no event \"{}\"", second.text)),
        }
    }

    /// The index of the first matching event.
    fn find(&self, event_text: &EventText) -> Option<usize> {
        let node = event_text.node.map(|node| self.cluster.name(node));
        let mut events = self.events.iter().zip(self.texts);
        events.position(|(event, line)| {
            node.is_none_or(|node| event.who.node == *node) && line.contains(&event_text.text)
        })
    }

    /// The leader with the highest term, among the nodes that are not paused.
    fn leader(&self) -> Option<usize> {
        let leaders = self.cluster.leaders().into_iter();
        let running = leaders.filter(|(index, _)| !self.cluster.is_paused(*index));
        running.max_by_key(|(_, term)| *term).map(|(index, _)| index)
    }

    fn name_or_none(&self, node: Option<usize>) -> &str {
        node.map_or("none", |node| self.cluster.name(node).as_str())
    }
}

fn name_of(node: Option<&crate::raft::types::NodeId>) -> &str {
    node.map_or("nobody", |node| node.as_str())
}

fn count<'a>(
    events: impl Iterator<Item = &'a Event>,
    compare: Compare,
    label: &str,
    is_counted: impl Fn(&EventKind) -> bool,
) -> (bool, String) {
    let actual = events.filter(|event| is_counted(&event.kind)).count() as u64;
    (compare.holds(actual), format!("{label} = {actual}"))
}
