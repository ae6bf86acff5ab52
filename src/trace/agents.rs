//! What agents did, read back from exported spans: a request's way through a group of them, what it
//! cost, and who talks to whom.
//!
//! ```
//! use hustings::trace::Reader;
//! use hustings::trace::agents::{Costs, requests};
//!
//! let mut reader = Reader::new().with_acts();
//! reader.read("nothing", &b""[..], &mut |_| {});
//! let acts = reader.take_acts();
//! assert!(requests(&acts).is_empty());
//! assert!(Costs::of(&acts).rows.is_empty());
//! ```

mod costs;
mod graph;
mod request;
mod stats;

use std::collections::HashMap;
use std::time::Duration;

use super::name::{Name, Names};
use super::span::{self, Attributes, Span};
use super::value::Fields;

pub use costs::{Cost, Costs, Row};
pub use graph::{Edge, Graph, Node};
pub use request::{Request, requests};
pub use stats::TaskStats;

/// One thing that an agent did: a span by OpenTelemetry's conventions for generative AI, or one of a
/// task.
#[derive(Debug, Clone, PartialEq)]
pub struct Act {
    /// What kind of thing.
    pub kind: Kind,
    /// The task that it was done for, where it says so.
    pub task: Option<Name>,
    /// Who did it: the name of an agent, or of the member that led.
    pub by: Option<Name>,
    /// What it was about: a model, a tool, the worker that got a step, what was waited for.
    pub about: Option<Name>,
    /// Which step of a task; of a resumption, who went on with the task before.
    pub detail: Option<Name>,
    /// The trace, which is that of the request.
    pub trace: u128,
    /// The span.
    pub id: u64,
    /// The span that it is part of; 0 for the first of a trace.
    pub parent: u64,
    /// In nanoseconds since 1970.
    pub start: u64,
    /// Likewise.
    pub end: u64,
    /// The tokens of questions and answers.
    pub tokens: [u64; 2],
    /// What it cost, and in which currency.
    pub cost: Option<(f64, Name)>,
    /// What kind of failure it was.
    pub error: Option<Name>,
    /// The election that allowed it: `planner/main/7`.
    pub election: Option<Name>,
    /// The spans of other traces that it came about by.
    pub links: Box<[Link]>,
}

/// A span of another trace, and what it is to an act.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    /// `triggered_by`, `resumed_from`, `delegated_by` or `authorized_by`.
    pub relation: Name,
    /// The trace.
    pub trace: u128,
    /// The span.
    pub id: u64,
}

/// Each relation with the attribute that repeats it on the span.
const RELATIONS: [(&str, &str); 4] = [
    ("triggered_by", "agent.link.triggered_by"),
    ("resumed_from", "agent.link.resumed_from"),
    ("delegated_by", "agent.link.delegated_by"),
    ("authorized_by", "raft.link.authorized_by"),
];

/// What kind of thing an agent did.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// A task was taken down.
    Announced,
    /// A step of it was given to a worker.
    Awarded,
    /// Nobody went on with it.
    Waited,
    /// Another leader went on with it.
    Resumed,
    /// It was over.
    Reported,
    /// An agent worked.
    Worked,
    /// An agent asked another one.
    Asked,
    /// A model was asked.
    Model,
    /// A tool was called.
    Tool,
}

impl Act {
    /// `None` for spans of anything else.
    pub(super) fn of(span: &Span<'_>, fields: &Fields<'_>, names: &mut Names) -> Option<Act> {
        let attributes = &span.attributes;
        let kind = match span.name.split(' ').next()? {
            "task.announce" => Kind::Announced,
            "task.award" => Kind::Awarded,
            "task.wait" | "wait" => Kind::Waited,
            "task.resume" => Kind::Resumed,
            "task.report" => Kind::Reported,
            "invoke_agent" if span.is_client => Kind::Asked,
            "invoke_agent" => Kind::Worked,
            "execute_tool" => Kind::Tool,
            // Other operations on models have their names, too.
            _ if attributes.text("gen_ai.request.model").is_some() => Kind::Model,
            _ => return None,
        };
        let mut name = |key: &str| attributes.text(key).map(|text| names.get(text));
        let about = match kind {
            Kind::Announced | Kind::Resumed => "agent.task.id",
            Kind::Awarded => "agent.task.worker",
            Kind::Waited => "agent.wait.for",
            Kind::Reported => "agent.task.outcome",
            Kind::Worked | Kind::Asked => "gen_ai.agent.name",
            Kind::Model => "gen_ai.request.model",
            Kind::Tool => "gen_ai.tool.name",
        };
        let by = if kind == Kind::Asked { None } else { name("gen_ai.agent.name") };
        let by = by.or_else(|| name("raft.node.id"));
        let tokens = ["gen_ai.usage.input_tokens", "gen_ai.usage.output_tokens"];
        Some(Act {
            kind,
            task: name("agent.task.id"),
            by,
            about: name(about),
            detail: name("agent.task.step").or_else(|| name("agent.task.resumed_from")),
            trace: span.trace,
            id: span.id,
            parent: span.parent,
            start: span.start,
            end: span.end,
            tokens: tokens.map(|key| attributes.number(key).unwrap_or_default()),
            cost: attributes.float("agent.cost.amount").zip(name("agent.cost.currency")),
            error: name("error.type"),
            election: name("raft.election.id"),
            links: links(attributes, fields, names),
        })
    }

    /// How long it took.
    #[must_use]
    pub fn took(&self) -> Duration {
        Duration::from_nanos(self.end.saturating_sub(self.start))
    }
}

fn links(attributes: &Attributes<'_>, fields: &Fields<'_>, names: &mut Names) -> Box<[Link]> {
    let link = |link: span::SpanLink<'_>| {
        let told = ["agent.link.type", "raft.link.type"].iter();
        let told = told.filter_map(|key| link.attributes.text(key)).next();
        let relation = match told {
            Some(told) => RELATIONS.iter().find(|(relation, _)| *relation == told),
            None => {
                let trace = format!("{:032x}", link.trace);
                RELATIONS.iter().find(|(_, mirror)| attributes.says(mirror, &trace))
            }
        };
        let (relation, _) = relation?;
        Some(Link { relation: names.get(relation), trace: link.trace, id: link.id })
    };
    span::links(fields).filter_map(link).collect()
}

/// Finds what an act is part of.
pub(super) struct Above<'a>(HashMap<(u128, u64), &'a Act>);

impl<'a> Above<'a> {
    pub(super) fn of(acts: &'a [Act]) -> Above<'a> {
        Above(acts.iter().map(|act| ((act.trace, act.id), act)).collect())
    }

    /// The first that `tell` says something of: the act itself, what it is part of, and so on.
    pub(super) fn find<T>(&self, act: &'a Act, tell: impl Fn(&'a Act) -> Option<T>) -> Option<T> {
        // A trace that is broken may go in circles.
        const DEPTH_MAX: usize = 64;
        let mut at = Some(act);
        for _ in 0..DEPTH_MAX {
            let act = at?;
            if let Some(told) = tell(act) {
                return Some(told);
            }
            at = self.0.get(&(act.trace, act.parent)).copied();
        }
        None
    }
}

/// How much of the time at least one of these spans covers, in nanoseconds.
fn covered(mut spans: Vec<(u64, u64)>) -> u64 {
    spans.sort_unstable();
    let (mut covered, mut until) = (0, 0);
    for (start, end) in spans {
        covered = u64::saturating_add(covered, end.saturating_sub(start.max(until)));
        until = until.max(end);
    }
    covered
}
