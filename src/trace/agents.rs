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

mod cascades;
mod collector;
mod conventions;
mod costs;
mod details;
mod graph;
mod grouping;
mod notes;
mod repeated;
mod request;
mod shares;
mod stats;

use std::collections::HashMap;
use std::time::Duration;

use super::Name;

pub use cascades::Cascades;
pub(super) use collector::Collector;
pub use costs::{Cost, Costs, Row};
pub use details::RequestDetails;
pub use graph::{Edge, Graph, Node};
pub use notes::Notes;
pub use repeated::RepeatedStep;
pub use request::{Request, requests};
pub use shares::Shares;
pub use stats::TaskStats;

/// How far a chain of parents is followed: a broken trace may go in circles.
const DEPTH_MAX: usize = 256;

/// One thing that an agent did. Nested spans of one call are one act.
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
    /// The step of a task; of a resumption, the former leader; of a model call, the span's name.
    pub detail: Option<Name>,
    /// The trace. It may hold several tasks.
    pub trace: u128,
    /// The span.
    pub id: u64,
    /// The nearest act that it is part of, or else its parent span; 0 for the first of a trace.
    pub parent: u64,
    /// In nanoseconds since 1970.
    pub start: u64,
    /// Likewise.
    pub end: u64,
    /// Input and output tokens that no act below it counts; 0 if none are stated.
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

/// What kind of thing an agent did.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// A task was announced.
    Announced,
    /// A step of it was given to a worker.
    Awarded,
    /// It stalled, or an agent waited.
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
    /// Whether it is a successful model call whose tokens are unknown.
    #[must_use]
    pub fn lacks_usage(&self) -> bool {
        self.kind == Kind::Model && self.error.is_none() && self.tokens[0] == 0
    }

    /// Whether the task as a whole waited, and not one agent.
    fn is_stall(&self) -> bool {
        self.kind == Kind::Waited && self.by.is_none()
    }

    fn is_leaderless(&self) -> bool {
        self.is_stall() && self.about.as_deref() == Some("leader")
    }

    /// Whether it is the span of a step that the leader ran itself.
    fn is_local_step(&self) -> bool {
        self.kind == Kind::Worked && self.detail.is_some()
    }

    /// Whether it failed, and not because its leadership ended.
    fn has_own_error(&self) -> bool {
        let is_interruption =
            |it| matches!(it, "dropped" | "lease_lost" | "fence_refused" | "stopped");
        self.error.as_deref().is_some_and(|error| !is_interruption(error))
    }

    /// The election group of its leader: `planner/main`.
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

    /// The name of the step, if this is the span of one.
    fn step(&self) -> Option<&Name> {
        self.detail.as_ref().filter(|_| matches!(self.kind, Kind::Worked | Kind::Asked))
    }

    /// How long it took.
    #[must_use]
    pub fn took(&self) -> Duration {
        Duration::from_nanos(self.end.saturating_sub(self.start))
    }
}

/// Finds what an act is part of.
pub(super) struct Ancestors<'a>(HashMap<(u128, u64), &'a Act>);

impl<'a> Ancestors<'a> {
    pub(super) fn of(acts: &'a [Act]) -> Ancestors<'a> {
        Ancestors(acts.iter().map(|act| ((act.trace, act.id), act)).collect())
    }

    /// The first that `tell` says something of: the act itself, what it is part of, and so on.
    pub(super) fn find<T>(&self, act: &'a Act, select: impl Fn(&'a Act) -> Option<T>) -> Option<T> {
        self.chain(act).find_map(select)
    }

    /// The act, its parent, and so on.
    fn chain(&self, act: &'a Act) -> impl Iterator<Item = &'a Act> {
        std::iter::successors(Some(act), |act| self.parent(act)).take(DEPTH_MAX)
    }

    fn parent(&self, act: &Act) -> Option<&'a Act> {
        self.0.get(&(act.trace, act.parent)).copied()
    }
}

/// How much of the time at least one of these spans covers, in nanoseconds.
fn covered(spans: &mut [(u64, u64)]) -> u64 {
    spans.sort_unstable();
    let (mut covered, mut until) = (0, 0);
    for &(start, end) in spans.iter().filter(|(start, end)| start < end) {
        covered = u64::saturating_add(covered, end.saturating_sub(start.max(until)));
        until = until.max(end);
    }
    covered
}
