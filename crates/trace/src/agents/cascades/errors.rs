//! Attributes each error to the deepest failing agent in its call chain.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fmt;

use serde_json::{Value, json};

use super::agent_of;
use crate::agents::act::SpanKey;
use crate::agents::{Act, Ancestors, Kind};
use crate::moment::Moment;
use crate::{Name, OrderBy};

#[derive(Debug, Clone)]
pub(super) struct ErrorOrigin {
    agent: Name,
    /// Whether the agent recorded an error itself. If not, only calls to it are known to fail.
    is_confirmed: bool,
    count: u64,
    first: Moment,
    error: Option<Name>,
    /// The model or tool whose call failed within the first error.
    source: Option<Name>,
    /// The calling agents that failed as a result.
    reached: BTreeSet<Name>,
}

/// The failures that explain other failures.
#[derive(Default)]
struct Explanations<'a> {
    /// The callers that failed along with an agent below them.
    propagated: HashSet<SpanKey>,
    /// The failed model or tool directly below each span.
    sources: HashMap<SpanKey, Option<&'a Name>>,
    /// The agents that recorded their own failure, each with its parent span.
    workers: HashSet<(SpanKey, Option<&'a Name>)>,
}

/// Returns the agents in which errors began, the most frequent first.
pub(super) fn origins<'a>(acts: &'a [Act], ancestors: &Ancestors<'a>) -> Vec<ErrorOrigin> {
    let mut failed: Vec<&Act> = acts.iter().filter(|act| act.has_own_error()).collect();
    failed.order_by_key(|act| act.end);
    let explanations = Explanations::of(&failed, ancestors);

    let mut origins: BTreeMap<(Name, bool), ErrorOrigin> = BTreeMap::new();
    for act in failed.into_iter().filter(|act| is_agent(act) && !explanations.explain(act)) {
        let Some(agent) = agent_of(act) else { continue };
        let is_confirmed = act.kind == Kind::Worked;
        let origin = origins.entry((agent.clone(), is_confirmed)).or_insert_with(|| ErrorOrigin {
            agent,
            is_confirmed,
            count: 0,
            first: Moment(act.end),
            error: act.error.clone(),
            source: explanations.sources.get(&act.key()).and_then(|source| source.cloned()),
            reached: BTreeSet::new(),
        });
        origin.count += 1;

        let callers = failed_callers(act, ancestors).filter(|act| act.kind == Kind::Worked);
        origin.reached.extend(callers.filter_map(agent_of).filter(|name| *name != origin.agent));
    }

    let mut origins: Vec<_> = origins.into_values().collect();
    origins.order_by_key(|origin| (Reverse(origin.count), origin.first));
    origins
}

impl<'a> Explanations<'a> {
    fn of(failed: &[&'a Act], ancestors: &Ancestors<'a>) -> Explanations<'a> {
        let mut found = Explanations::default();
        for &act in failed {
            if is_agent(act) {
                found.propagated.extend(failed_callers(act, ancestors).map(Act::key));
            } else {
                found.sources.insert(act.parent_key(), act.about.as_ref());
            }
            if act.kind == Kind::Worked {
                found.workers.insert((act.parent_key(), act.about.as_ref()));
            }
        }
        found
    }

    /// Whether `act` failed because an agent below it did, or the worker that it called.
    fn explain(&self, act: &Act) -> bool {
        // A worker's span is a sibling of its step's span.
        let has_failed_worker = act.kind == Kind::Asked
            && self.workers.contains(&(act.parent_key(), act.about.as_ref()));
        has_failed_worker || self.propagated.contains(&act.key())
    }
}

fn is_agent(act: &Act) -> bool {
    matches!(act.kind, Kind::Worked | Kind::Asked)
}

/// Returns the ancestors of `act` up to the first that did not fail.
fn failed_callers<'a>(act: &'a Act, ancestors: &Ancestors<'a>) -> impl Iterator<Item = &'a Act> {
    ancestors.above(act).take_while(|caller| caller.error.is_some())
}

impl ErrorOrigin {
    pub(super) fn to_json(&self) -> Value {
        json!({
            "agent": &*self.agent,
            "confirmed": self.is_confirmed,
            "errors": self.count,
            "first": self.first.to_string(),
            "error": self.error.as_deref(),
            "model_or_tool": self.source.as_deref(),
            "reached": self.reached.iter().map(|name| &**name).collect::<Vec<_>>(),
        })
    }
}

impl fmt::Display for ErrorOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ErrorOrigin { agent, count, first, .. } = self;
        let times = if *count == 1 { "once".to_owned() } else { format!("{count} times") };
        if self.is_confirmed {
            write!(f, "origin of errors: {agent} failed {times}")?;
        } else {
            write!(f, "calls to {agent} failed {times} with no error recorded there")?;
        }

        write!(f, ", first at {first}")?;
        if let Some(error) = &self.error {
            write!(f, " with {error}")?;
        }
        if let Some(source) = &self.source {
            write!(f, ", in its call of {source}")?;
        }

        if !self.reached.is_empty() {
            let reached: Vec<String> = self.reached.iter().map(Name::to_string).collect();
            write!(f, "; that made {} fail too", reached.join(", "))?;
        }
        Ok(())
    }
}
