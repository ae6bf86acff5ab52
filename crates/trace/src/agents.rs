//! Reads the exported spans of AI agents as [`Act`]s, and groups those into [`Request`]s.
//! [`Cascades`] finds where their errors and slowdowns began.
//!
//! ```
//! use hustings_trace::Reader;
//! use hustings_trace::agents::requests;
//!
//! let mut reader = Reader::new().with_acts();
//! reader.read("nothing", &b""[..], &mut |_| {});
//! let acts = reader.take_acts();
//! assert!(requests(&acts).is_empty());
//! ```

mod ancestry;
mod awards;
mod bounded;
mod cascades;
mod collector;
mod conventions;
pub(super) mod costs;
pub(super) mod details;
pub(super) mod graph;
mod grouping;
pub(super) mod losses;
mod lost_steps;
mod marks;
pub(super) mod notes;
mod repeated;
mod request;
mod sampling;
mod shares;
mod spool;
pub(super) mod worker_states;
mod workflows;

use std::cell::OnceCell;
use std::collections::HashMap;
use std::time::Duration;

use super::Name;

pub use cascades::Cascades;
pub(super) use collector::Collector;
pub(super) use costs::Cost;
pub(super) use graph::{Edge, Graph};
pub(super) use losses::Loss;
pub(super) use notes::Notes;
pub use repeated::RepeatedStep;
pub use request::{Request, requests};
pub use shares::Shares;

/// The longest parent chain that is followed. A corrupt trace may contain a cycle.
const DEPTH_MAX: usize = 256;

/// One operation of an AI agent, such as a model or tool call, read from the spans that record it.
#[derive(Debug, Clone, PartialEq)]
pub struct Act {
    /// The kind of operation.
    pub kind: Kind,
    /// The task id, if the span has one.
    pub task: Option<Name>,
    /// The agent or the leader that performed it.
    pub by: Option<Name>,
    /// The subject: a model, a tool, the worker assigned a step, or the object of a wait.
    pub about: Option<Name>,
    /// The step name; for a resumption the former leader; for a model call the span name.
    pub detail: Option<Name>,
    /// The trace id. One trace may hold several tasks.
    pub trace: u128,
    /// The span id.
    pub id: u64,
    /// The span id of the nearest enclosing act, or else of the parent span; 0 for a root.
    pub parent: u64,
    /// The start time, in nanoseconds since 1970.
    pub start: u64,
    /// The end time, in nanoseconds since 1970.
    pub end: u64,
    /// Input and output tokens that no act below it counts; 0 if none are stated.
    pub tokens: [u64; 2],
    /// The cost and its currency.
    pub cost: Option<(f64, Name)>,
    /// The error type, if it failed.
    pub error: Option<Name>,
    /// The id of the election that authorized it, from its span, an ancestor or a link:
    /// `planner/main/7`.
    pub election: Option<Name>,
    /// Links to the spans in other traces that caused it. Entries with the trace id 0 are no span
    /// links: they hold the results of methods such as [`Act::job`] and [`Act::shows_loss`].
    pub links: Box<[Link]>,
}

/// A span link from an agent's operation ([`Act`]) to a span of another trace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    /// `triggered_by`, `resumed_from`, `delegated_by` or `authorized_by`; or `same_call` for a
    /// second span of this call.
    pub relation: Name,
    /// The trace id.
    pub trace: u128,
    /// The span id.
    pub id: u64,
}

/// The kind of an [`Act`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// A task was announced.
    Announced,
    /// A step was assigned to a worker.
    Awarded,
    /// A task stalled, or an agent waited.
    Waited,
    /// A new leader resumed a task.
    Resumed,
    /// A task's outcome was reported.
    Reported,
    /// An agent worked, or a workflow ran.
    Worked,
    /// An agent called another agent.
    Asked,
    /// A model was called.
    Model,
    /// A tool was called, or a data source or a memory.
    Tool,
}

impl Act {
    /// Whether this operation is a successful model call whose spans state no input tokens.
    #[must_use]
    pub fn lacks_usage(&self) -> bool {
        self.kind == Kind::Model && self.error.is_none() && self.tokens[0] == 0
    }

    /// Whether it is work or a call, as opposed to an event of a task or a wait.
    fn is_work(&self) -> bool {
        matches!(self.kind, Kind::Worked | Kind::Asked | Kind::Model | Kind::Tool)
    }

    /// Whether the task as a whole waited, as opposed to one agent.
    fn is_stall(&self) -> bool {
        self.kind == Kind::Waited && self.by.is_none()
    }

    fn is_leaderless(&self) -> bool {
        self.is_stall() && self.about.as_deref() == Some("leader")
    }

    fn is_local_step(&self) -> bool {
        self.kind == Kind::Worked && self.detail.is_some()
    }

    /// Whether it failed, and not because its leadership ended.
    fn has_own_error(&self) -> bool {
        let is_interruption =
            |it| matches!(it, "dropped" | "lease_lost" | "fence_refused" | "stopped");
        self.error.as_deref().is_some_and(|error| !is_interruption(error))
    }

    fn group(&self) -> Option<&str> {
        Some(self.election.as_ref()?.rsplit_once('/')?.0)
    }

    /// The term of its leader, as text.
    pub(super) fn term(&self) -> Option<&str> {
        self.election.as_ref()?.rsplit('/').next()
    }

    fn key(&self) -> (u128, u64) {
        (self.trace, self.id)
    }

    fn step(&self) -> Option<&Name> {
        self.detail.as_ref().filter(|_| matches!(self.kind, Kind::Worked | Kind::Asked))
    }

    /// Returns the duration.
    #[must_use]
    pub fn took(&self) -> Duration {
        Duration::from_nanos(self.end.saturating_sub(self.start))
    }
}

/// Looks up the acts that enclose an act. A workflow is no caller, and is left out.
pub(super) struct Ancestors<'a> {
    acts: &'a [Act],
    /// Built on first use, because most acts have the answer themselves.
    by_key: OnceCell<HashMap<(u128, u64), usize>>,
}

impl<'a> Ancestors<'a> {
    pub(super) fn of(acts: &'a [Act]) -> Ancestors<'a> {
        Ancestors { acts, by_key: OnceCell::new() }
    }

    /// Returns the first value that `select` gives for `act` or, going upwards, an ancestor.
    pub(super) fn find<T>(&self, act: &'a Act, select: impl Fn(&'a Act) -> Option<T>) -> Option<T> {
        select(act).or_else(|| self.chain(act).skip(1).find_map(select))
    }

    fn chain(&self, act: &'a Act) -> impl Iterator<Item = &'a Act> {
        std::iter::successors(Some(act), |act| self.parent(act)).take(DEPTH_MAX)
    }

    fn parent(&self, act: &Act) -> Option<&'a Act> {
        let index = || {
            let callers = self.acts.iter().zip(0..).filter(|(act, _)| !act.is_workflow());
            callers.map(|(act, at)| (act.key(), at)).collect()
        };
        self.by_key.get_or_init(index).get(&(act.trace, act.parent)).map(|at| &self.acts[*at])
    }
}

/// Returns the length of the union of these intervals, in nanoseconds.
fn covered(spans: &mut [(u64, u64)]) -> u64 {
    spans.sort_unstable();
    let (mut covered, mut until) = (0, 0);
    for &(start, end) in spans.iter().filter(|(start, end)| start < end) {
        covered = u64::saturating_add(covered, end.saturating_sub(start.max(until)));
        until = until.max(end);
    }
    covered
}
