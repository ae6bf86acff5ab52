//! Records an agent's results on its span: usage, cost, errors, events and links.

use opentelemetry::KeyValue;
use opentelemetry::trace::Status;
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;

use super::measurement::Measurement;
use super::{Cost, Usage};
use crate::host::secrets::without_passwords;
use crate::raft::types::TraceContext;
use crate::telemetry::{self, LinkOutcome};

/// The type of a span link, which joins two traces.
///
/// Links to an election (`authorized_by`) are added by
/// [`Leadership::link`](crate::elector::Leadership::link), and at the receiver of a message by
/// [`Sender::authorizes`](super::Sender::authorizes).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Relation {
    /// The linked span triggered this one, and did not wait for it: a queue message, a blackboard
    /// entry.
    TriggeredBy,
    /// The linked span began the work, and did not finish it.
    ResumedFrom,
    /// The linked span delegated the work.
    DelegatedBy,
}

impl Relation {
    /// The link type's name in the trace.
    #[must_use]
    pub fn code(self) -> &'static str {
        self.keys().name
    }

    fn keys(self) -> telemetry::Relation {
        let (name, mirror) = match self {
            Relation::TriggeredBy => ("triggered_by", "agent.link.triggered_by"),
            Relation::ResumedFrom => ("resumed_from", "agent.link.resumed_from"),
            Relation::DelegatedBy => ("delegated_by", "agent.link.delegated_by"),
        };
        telemetry::Relation { key: "agent.link.type", name, mirror }
    }
}

/// An event in an agent's run, such as a plan or a tool call, to be recorded on a span.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Happening<'a> {
    /// A plan was made.
    Planned {
        /// The number of steps.
        steps: u32,
    },
    /// A tool was called that has no span of its own.
    ToolCalled {
        /// The tool's name.
        tool: &'a str,
        /// The id of the call.
        call: &'a str,
    },
    /// A tool that has no span of its own returned.
    ToolAnswered {
        /// The tool's name.
        tool: &'a str,
        /// The id of the call.
        call: &'a str,
        /// The error type, if the call failed.
        error: Option<&'a str>,
    },
    /// The agent evaluated its own work.
    Reflected {
        /// The result, as a low-cardinality label such as `good` or `retry`, not free text.
        verdict: &'a str,
    },
    /// The agent's state changed.
    StateChanged {
        /// The previous state.
        from: &'a str,
        /// The new state.
        to: &'a str,
    },
    /// Something failed, and the work goes on.
    Failed {
        /// The kind of failure: `timeout`.
        error: &'a str,
    },
}

impl Happening<'_> {
    fn event(self) -> (&'static str, Vec<KeyValue>) {
        let text = |key: &'static str, value: &str| KeyValue::new(key, value.to_owned());
        match self {
            Happening::Planned { steps } => {
                ("agent.planned", vec![KeyValue::new("agent.plan.steps", i64::from(steps))])
            }
            Happening::ToolCalled { tool, call } => (
                "agent.tool.called",
                vec![text("gen_ai.tool.name", tool), text("gen_ai.tool.call.id", call)],
            ),
            Happening::ToolAnswered { tool, call, error } => {
                let error = error.map(error_type);
                let about = [text("gen_ai.tool.name", tool), text("gen_ai.tool.call.id", call)];
                ("agent.tool.answered", about.into_iter().chain(error).collect())
            }
            Happening::Reflected { verdict } => {
                ("agent.reflected", vec![text("agent.verdict", verdict)])
            }
            Happening::StateChanged { from, to } => (
                "agent.state.changed",
                vec![text("agent.state.previous", from), text("agent.state", to)],
            ),
            Happening::Failed { error } => ("agent.failed", vec![error_type(error)]),
        }
    }
}

/// The application should pass a kind of failure, but may pass the error's text.
fn error_type(error: &str) -> KeyValue {
    KeyValue::new("error.type", without_passwords(error))
}

/// An extension trait that records results on an open span.
pub trait AgentSpan {
    /// Records the token counts of a model call.
    fn used(&self, usage: Usage);
    /// Records the cost of the span's operation, such as a model call.
    fn cost(&self, cost: &Cost);
    /// Marks the span as failed. `error` is a low-cardinality error type, such as `timeout`.
    fn failed(&self, error: &str);
    /// Adds `happening` to the span as a span event.
    fn tell(&self, happening: Happening<'_>);
    /// Links this span to the one that caused it: [`Sender::context`](super::Sender::context), or a
    /// stored context. Do not use it on a root span: Jaeger would report the trace as incomplete.
    fn relate(&self, relation: Relation, to: TraceContext) -> LinkOutcome;
}

impl AgentSpan for Span {
    fn used(&self, usage: Usage) {
        Measurement::used(self, usage);
        let counts = [
            ("gen_ai.usage.input_tokens", Some(usage.input_tokens)),
            ("gen_ai.usage.output_tokens", Some(usage.output_tokens)),
            ("gen_ai.usage.cache_read.input_tokens", nonzero(usage.cached_input_tokens)),
            ("gen_ai.usage.reasoning.output_tokens", nonzero(usage.reasoning_tokens)),
        ];
        for (key, count) in counts {
            if let Some(count) = count {
                self.set_attribute(key, i64::try_from(count).unwrap_or(i64::MAX));
            }
        }
    }

    fn cost(&self, cost: &Cost) {
        self.set_attribute("agent.cost.amount", cost.amount());
        self.set_attribute("agent.cost.currency", cost.currency().to_owned());
    }

    fn failed(&self, error: &str) {
        let error = without_passwords(error);
        Measurement::failed(self, &error);
        self.set_attribute("error.type", error.clone());
        self.set_status(Status::error(error));
    }

    fn tell(&self, happening: Happening<'_>) {
        if !self.is_disabled() {
            let (name, attributes) = happening.event();
            self.add_event(name, attributes);
        }
    }

    fn relate(&self, relation: Relation, to: TraceContext) -> LinkOutcome {
        match to.is_valid() {
            true => telemetry::relate(self, to, relation.keys(), Vec::new()),
            false => LinkOutcome::NoContext,
        }
    }
}

/// The conventions ask for optional token counts only if they are not zero.
fn nonzero(count: u64) -> Option<u64> {
    Some(count).filter(|count| *count > 0)
}
