//! Defines [`Act`], the operation of an agent from which every report on agents is built.

use std::time::Duration;

use super::intervals::Interval;
use super::{election_id, error_types};
use crate::Name;
use crate::span::Span;

/// One operation of an AI agent, such as a model or tool call, read from the spans that record it.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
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
    /// Links to the spans in other traces that caused it.
    pub links: Box<[Link]>,
    /// Whether a span above it was not exported, so that its caller is unknown.
    pub(crate) is_orphan: bool,
    /// Whether spans below it, or of the step that it assigns, were not exported.
    pub(super) has_lost_spans: bool,
    /// Whether its process died.
    pub(super) has_died: bool,
    /// Whether the sampler that kept its span drops others.
    pub(super) is_sampled: bool,
    /// Whether it calls a data source or a memory, and no tool that a model asked for.
    pub(super) is_retrieval: bool,
    pub(super) workflow: WorkflowRole,
    /// Boxed, because many acts have no label.
    pub(super) labels: Option<Box<Labels>>,
}

// A reader holds up to a million acts, and `requests` copies them.
const _: () = assert!(size_of::<Act>() <= 160);

/// The place of an act relative to an outermost workflow or chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WorkflowRole {
    Outside,
    /// The act is the workflow itself, and no agent.
    Outermost,
    /// The act is below the workflow, which decides the request's length and outcome.
    Inside,
}

/// The optional texts of an act.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Labels {
    pub(super) job: Option<Name>,
    /// Set on the topmost acts of work outside tasks, and on calls whose span names no agent.
    pub(super) leader: Option<Name>,
    /// The error and causes of a failed step.
    pub(super) error_message: Option<Name>,
}

/// The identity of a span. A span id is unique only within its trace.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) struct SpanKey {
    pub(super) trace: u128,
    pub(super) id: u64,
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

/// The values of [`Link::relation`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Relation {
    TriggeredBy,
    ResumedFrom,
    DelegatedBy,
    AuthorizedBy,
    SameCall,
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
    /// Returns the duration.
    #[must_use]
    pub fn took(&self) -> Duration {
        Duration::from_nanos(self.end.saturating_sub(self.start))
    }

    /// Returns the name of the job in which this operation ran.
    #[must_use]
    pub fn job(&self) -> Option<&str> {
        self.labels.as_ref()?.job.as_deref()
    }

    /// Returns the error and causes of a failed step, if its span has more than the error type.
    #[must_use]
    pub fn error_message(&self) -> Option<&str> {
        self.labels.as_ref()?.error_message.as_deref()
    }

    /// Whether this operation is a successful model call whose spans state no input tokens.
    #[must_use]
    pub fn lacks_usage(&self) -> bool {
        self.kind == Kind::Model && self.error.is_none() && self.input_tokens() == 0
    }

    /// Whether spans of this operation's work are missing, because it was killed or cancelled, or
    /// has not ended. A total that includes it is a lower bound.
    #[must_use]
    pub fn shows_loss(&self) -> bool {
        self.is_orphan || self.has_lost_spans || self.is_cut_short()
    }

    /// Whether the sampler that kept this operation may have dropped others. A total that includes
    /// it is a lower bound.
    #[must_use]
    pub fn is_sampled(&self) -> bool {
        self.is_sampled
    }

    /// Returns an act with the ids and times of `span`, and no other facts.
    pub(super) fn new(kind: Kind, span: &Span<'_>) -> Act {
        Act {
            kind,
            task: None,
            by: None,
            about: None,
            detail: None,
            trace: span.trace,
            id: span.id,
            parent: span.parent,
            start: span.start,
            end: span.end,
            tokens: [0, 0],
            cost: None,
            error: None,
            election: None,
            links: Box::default(),
            is_orphan: false,
            has_lost_spans: false,
            has_died: false,
            is_sampled: false,
            is_retrieval: false,
            workflow: WorkflowRole::Outside,
            labels: None,
        }
    }

    pub(crate) fn key(&self) -> SpanKey {
        SpanKey { trace: self.trace, id: self.id }
    }

    pub(crate) fn parent_key(&self) -> SpanKey {
        SpanKey { trace: self.trace, id: self.parent }
    }

    pub(super) fn interval(&self) -> Interval {
        Interval { start: self.start, end: self.end }
    }

    pub(super) fn input_tokens(&self) -> u64 {
        let [input, _] = self.tokens;
        input
    }

    /// Returns the `cluster/group` of its leader.
    pub(crate) fn group(&self) -> Option<&str> {
        election_id::group(self.election.as_ref()?)
    }

    /// Returns the term of its leader, as text.
    pub(crate) fn term(&self) -> Option<&str> {
        self.election.as_deref().map(election_id::term)
    }

    /// Returns the term of its leader, if the election id has a number for it.
    pub(crate) fn term_number(&self) -> Option<u64> {
        self.term()?.parse().ok()
    }

    /// Returns the leader that had the task before this resumption. The span has it as
    /// `planner-0/fence 4`.
    pub(crate) fn former_leader(&self) -> Option<&str> {
        if self.kind != Kind::Resumed {
            return None;
        }
        self.detail.as_deref()?.split('/').next()
    }

    pub(super) fn leader(&self) -> Option<&Name> {
        self.labels.as_ref()?.leader.as_ref()
    }

    pub(super) fn labels_mut(&mut self) -> &mut Labels {
        self.labels.get_or_insert_default()
    }

    /// Returns the step's name, if this is a leader's span of a step.
    pub(super) fn step(&self) -> Option<&Name> {
        match self.kind {
            Kind::Worked | Kind::Asked => self.detail.as_ref(),
            _ => None,
        }
    }

    /// Returns the links to the work that caused this act.
    pub(super) fn causes(&self) -> impl Iterator<Item = &Link> {
        self.links.iter().filter(|link| link.is_cause())
    }

    /// Whether it is work or a call, as opposed to an event of a task or a wait.
    pub(super) fn is_work(&self) -> bool {
        matches!(self.kind, Kind::Worked | Kind::Asked | Kind::Model | Kind::Tool)
    }

    pub(super) fn is_model_or_tool(&self) -> bool {
        matches!(self.kind, Kind::Model | Kind::Tool)
    }

    pub(super) fn is_workflow(&self) -> bool {
        self.workflow == WorkflowRole::Outermost
    }

    /// Whether the task as a whole waited, as opposed to one agent.
    pub(crate) fn is_stall(&self) -> bool {
        self.kind == Kind::Waited && self.by.is_none()
    }

    /// Whether the task waited for a leader.
    pub(super) fn is_leaderless(&self) -> bool {
        self.is_stall() && self.about.as_deref() == Some("leader")
    }

    /// Whether it is the span of a step that the leader ran itself.
    pub(super) fn is_local_step(&self) -> bool {
        self.kind == Kind::Worked && self.detail.is_some()
    }

    /// Whether the leader assigned a step to itself.
    pub(super) fn is_local_award(&self) -> bool {
        self.kind == Kind::Awarded && self.by == self.about
    }

    /// Whether it failed, and not because its leadership ended.
    pub(super) fn has_own_error(&self) -> bool {
        self.error.as_deref().is_some_and(|error| !error_types::is_end_of_leadership(error))
    }

    /// Whether this operation ended early, so that a model call may be billed without a record.
    pub(super) fn is_cut_short(&self) -> bool {
        let Some(error) = &self.error else { return false };
        match self.kind {
            Kind::Model => self.input_tokens() == 0 && !error_types::is_refusal(error),
            // It assigned a step to another agent, which goes on and exports its own spans.
            Kind::Asked if self.step().is_some() => false,
            _ => self.is_work() && (error_types::is_cancellation(error) || self.has_died),
        }
    }
}

impl Labels {
    /// Takes from `other` the labels that are not set.
    pub(super) fn fill_from(&mut self, other: Labels) {
        let Labels { job, leader, error_message } = other;
        self.job = self.job.take().or(job);
        self.leader = self.leader.take().or(leader);
        self.error_message = self.error_message.take().or(error_message);
    }
}

impl Link {
    pub(crate) fn target(&self) -> SpanKey {
        SpanKey { trace: self.trace, id: self.id }
    }

    pub(crate) fn is(&self, relation: Relation) -> bool {
        self.relation == relation.code()
    }

    fn is_cause(&self) -> bool {
        // An SDK may export a link to an invalid span context, whose trace id is 0.
        self.trace != 0 && !self.is(Relation::AuthorizedBy) && !self.is(Relation::SameCall)
    }
}

impl Relation {
    pub(crate) fn code(self) -> &'static str {
        match self {
            Relation::TriggeredBy => "triggered_by",
            Relation::ResumedFrom => "resumed_from",
            Relation::DelegatedBy => "delegated_by",
            Relation::AuthorizedBy => "authorized_by",
            Relation::SameCall => "same_call",
        }
    }
}
