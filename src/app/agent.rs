//! Tracing and metrics for AI agents: plans, model and tool calls, costs, and tasks that a leader
//! assigns.
//!
//! A thin layer over `tracing` that follows OpenTelemetry's semantic conventions for generative AI.
//! It needs the `tracing-opentelemetry` layer in the application's subscriber; without it
//! everything here does nothing. If a log filter hides the target `hustings::agent` from that layer, a warning says
//! so once.
//!
//! ```
//! use hustings::agent::{Agent, AgentSpan, Usage};
//! use tracing::Instrument;
//!
//! # async fn ask_the_model() {}
//! # async fn example() {
//! let writer = Agent::new("writer").version("1.4");
//! async {
//!     let chat = writer.chat("openai", "small");
//!     ask_the_model().instrument(chat.clone()).await;
//!     chat.used(Usage { input_tokens: 900, output_tokens: 120, ..Usage::default() });
//! }
//! .instrument(writer.invoke())
//! .await;
//! # }
//! ```
//!
//! | for | use |
//! |---|---|
//! | an agent's operations | [`Agent`], and [`AgentSpan`] for their results |
//! | a message between agents | [`inject`] and [`Sender`] |
//! | work that outlives its leader | [`Task`]: [`attempt_stored`](Task::attempt_stored) for each step, [`take_over`](Task::take_over) after a failover |
//! | the number of open tasks | [`Backlog`] |
//! | an agent's state | [`AgentState`]; [`Agent::publish`] for a worker that is no member |
//! | a service that obeys the newest leader only | [`FenceLayer`], [`FenceGate`](crate::elector::FenceGate), [`FencedResource`](crate::FencedResource) |
//!
//! Prompts, responses, tool arguments and tool results are recorded only if [`Agent::recording`]
//! sets a rule.
//!
//! The spans also produce metrics, and so does each [`Task`]: its time in waiting, work and
//! coordination. Metrics go to the global meter provider. Unless that is the application's own,
//! each `Service` also serves them on `/metrics`. Span metrics need a subscriber that is built on
//! the `tracing-subscriber` registry and enables the spans of the target `hustings::agent`; sampling does not affect
//! them.
//!
//! [The reference](crate::guide::agent_reference) lists every span, event, metric and attribute, and where its name comes from.
//! In Tempo, `{ name = "task.resume" }` finds the tasks that saw a failover, and
//! `{ name = "task.award" && span.raft.election.id = "planner/main/7" }` the steps of term 7.

mod backlog;
mod content;
pub(crate) mod conventions;
mod costs;
mod failures;
mod http;
mod instruments;
mod measurement;
mod message;
mod progress;
mod publisher;
mod recording;
mod retry;
mod setup;
mod state;
mod step;
mod stored_attempt;
mod takeover;
mod task;

use crate::host::debug::debug_in_one_line;
use std::fmt;
use std::sync::Arc;

use opentelemetry::{Array, Value};
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;

use measurement::{Measurement, Operation};

pub use backlog::Backlog;
pub use costs::{Cost, Price, PriceError, Prices, Usage};
pub use http::{FenceLayer, Fenced, Superseded};
pub use message::{Sender, inject};
pub use publisher::StatePublisher;
pub use recording::{AgentSpan, Happening, Relation};
pub use retry::{Attempt, Retry};
pub use state::{Activity, AgentState};
pub use step::{Step, StepError};
pub use task::Task;

/// The `tracing` target of all spans of this module, for use in log filters.
pub(crate) const TARGET: &str = "hustings::agent";

/// An agent's identity, from which its spans are created. Clones are cheap.
#[derive(Clone)]
pub struct Agent {
    name: Arc<str>,
    id: Option<Arc<str>>,
    version: Option<Arc<str>>,
    role: Option<Arc<str>>,
    conversation: Option<Arc<str>>,
    rule: Option<RedactionRule>,
}

debug_in_one_line!(Agent, |it| name: it.name);

/// The kind of content that is exchanged with a model or a tool.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Content {
    /// The input of a model.
    Prompt,
    /// The response of a model.
    Answer,
    /// The arguments of a tool call.
    Arguments,
    /// The result of a tool call.
    Result,
    /// The system instructions of a model.
    Instructions,
}

#[derive(Clone)]
struct RedactionRule(Arc<Redaction>);

type Redaction = dyn Fn(Content, &str) -> Option<String> + Send + Sync;

impl fmt::Debug for RedactionRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Rule")
    }
}

impl Agent {
    /// Creates an agent with a human-readable name, such as `writer`. All replicas share the name.
    pub fn new(name: impl Into<Arc<str>>) -> Agent {
        Agent {
            name: name.into(),
            id: None,
            version: None,
            role: None,
            conversation: None,
            rule: None,
        }
    }

    /// Sets the agent's unique, stable id (`gen_ai.agent.id`), if it has one.
    #[must_use]
    pub fn id(self, id: impl Into<Arc<str>>) -> Agent {
        Agent { id: Some(id.into()), ..self }
    }

    /// Sets the agent's version.
    #[must_use]
    pub fn version(self, version: impl Into<Arc<str>>) -> Agent {
        Agent { version: Some(version.into()), ..self }
    }

    /// Sets the agent's role in the group, such as `orchestrator` or `worker`.
    #[must_use]
    pub fn role(self, role: impl Into<Arc<str>>) -> Agent {
        Agent { role: Some(role.into()), ..self }
    }

    /// Sets the conversation (session, thread) that the spans belong to: `gen_ai.conversation.id`,
    /// by which viewers group traces. Use a clone for each: `writer.clone().conversation(id)`.
    #[must_use]
    pub fn conversation(self, id: impl Into<Arc<str>>) -> Agent {
        Agent { conversation: Some(id.into()), ..self }
    }

    /// Turns on the recording of prompts, answers and tool data on spans. `rule` gets each text and
    /// its kind, and returns it redacted, or `None` to omit it. By default no content is recorded.
    #[must_use]
    pub fn recording(
        self,
        rule: impl Fn(Content, &str) -> Option<String> + Send + Sync + 'static,
    ) -> Agent {
        Agent { rule: Some(RedactionRule(Arc::new(rule))), ..self }
    }

    /// Returns the agent's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the agent's resource attributes. Pass each pair to `telemetry::Init::attribute`, or
    /// to `KeyValue::new` for a provider of your own.
    pub fn resource(&self) -> impl Iterator<Item = (&'static str, String)> + use<> {
        let pairs = [
            ("gen_ai.agent.name", Some(&self.name)),
            ("gen_ai.agent.id", self.id.as_ref()),
            ("gen_ai.agent.version", self.version.as_ref()),
            ("agent.role", self.role.as_ref()),
            ("gen_ai.main_agent.name", Some(&self.name)),
            ("gen_ai.main_agent.id", self.id.as_ref()),
        ];
        pairs.map(|(key, value)| Some((key, value?.to_string()))).into_iter().flatten()
    }

    /// Returns the span `invoke_agent <agent name>`, to cover this agent's handling of a request.
    pub fn invoke(&self) -> Span {
        let span = self.operation("invoke_agent", &self.name, "internal");
        self.set_identity(&span);
        let attributes =
            [("gen_ai.operation.name", "invoke_agent"), ("gen_ai.agent.name", &*self.name)];
        Measurement::begin(&span, Operation::Invocation, &attributes);
        span
    }

    /// Returns the client span `invoke_agent <agent name>`, to cover a remote call to this agent.
    pub fn call(&self) -> Span {
        let span = self.operation("invoke_agent", &self.name, "client");
        self.set_identity(&span);
        set(&span, "gen_ai.agent.id", self.id.as_deref());
        let attributes =
            [("gen_ai.operation.name", "invoke_agent"), ("gen_ai.agent.name", &*self.name)];
        Measurement::begin(&span, Operation::Call, &attributes);
        span
    }

    /// Returns the span `invoke_workflow <name>`, to cover a job in which several agents take part.
    /// `name` is the workflow's name, such as `trip`; the span records it in place of this agent's.
    /// Run the agents' spans inside it. Its duration is recorded as a metric when it closes.
    pub fn workflow(&self, name: &str) -> Span {
        let span = self.operation("invoke_workflow", name, "internal");
        set(&span, "gen_ai.agent.name", Some(name));
        let attributes =
            [("gen_ai.operation.name", "invoke_workflow"), ("gen_ai.agent.name", name)];
        Measurement::begin(&span, Operation::Workflow, &attributes);
        span
    }

    /// Returns the span `plan <agent name>`, to cover the time in which this agent makes a plan.
    pub fn plan(&self) -> Span {
        let span = self.operation("plan", &self.name, "internal");
        self.set_identity(&span);
        span
    }

    /// Returns the span `execute_tool <tool>`, to cover a tool call. `call` identifies the call:
    /// the model's id for it, or [`Task::key`].
    pub fn tool(&self, tool: &str, call: &str) -> Span {
        let span = self.operation("execute_tool", tool, "internal");
        set(&span, "gen_ai.tool.name", Some(tool));
        set(&span, "gen_ai.tool.call.id", Some(call));
        set(&span, "gen_ai.agent.name", Some(&self.name));
        let attributes = [("gen_ai.tool.name", tool), ("gen_ai.agent.name", &self.name)];
        Measurement::begin(&span, Operation::Tool, &attributes);
        span
    }

    /// Returns the span `chat <model>`, to cover a model call. For `provider`, use OpenTelemetry's
    /// name if there is one: `openai`, `anthropic`.
    pub fn chat(&self, provider: &str, model: &str) -> Span {
        let span = self.operation("chat", model, "client");
        set(&span, "gen_ai.provider.name", Some(provider));
        set(&span, "gen_ai.request.model", Some(model));
        set(&span, "gen_ai.agent.name", Some(&self.name));
        let attributes = [
            ("gen_ai.operation.name", "chat"),
            ("gen_ai.provider.name", provider),
            ("gen_ai.request.model", model),
        ];
        Measurement::begin(&span, Operation::Inference, &attributes);
        span
    }

    /// Returns the span `wait <what>`, for idle time in which this agent waits for `what`: a
    /// person, a reply or a leader. Viewers and `hustings costs` then tell waiting from working.
    pub fn wait(&self, what: &str) -> Span {
        let span = self.operation("wait", what, "internal");
        set(&span, "agent.wait.for", Some(what));
        set(&span, "gen_ai.agent.name", Some(&self.name));
        Measurement::begin(&span, Operation::Wait, &[]);
        span
    }

    /// Records `text` on `span` as the JSON that the GenAI conventions require, after the rule of
    /// `recording` has redacted it. Without a rule it does nothing. JSON of this shape is kept:
    ///
    /// | content | shape | other text becomes |
    /// |---|---|---|
    /// | `Prompt` | messages: `[{"role": .., "parts": [..]}]` | one message of the `user` |
    /// | `Answer` | the same, with `finish_reason` | one message of the `assistant` |
    /// | `Instructions` | parts: `[{"type": "text", "content": ..}]` | one part |
    /// | `Arguments`, `Result` | an object | `{"value": ..}` |
    ///
    /// An answer's finish reason is `unknown` unless you use [`answered`](Agent::answered). Texts
    /// are cut inside the JSON to fit `OTEL_SPAN_ATTRIBUTE_VALUE_LENGTH_LIMIT` or
    /// `OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT`. A limit below about 100 leaves no room for a message.
    pub fn said(&self, span: &Span, content: Content, text: &str) {
        self.record(span, content, text, content::UNKNOWN);
    }

    /// Records a model's answer on `span` like [`said`](Agent::said), and why it ended: `stop`,
    /// `length`, `tool_call`, `content_filter` or `error`. The reason is recorded even if content
    /// recording is off.
    pub fn answered(&self, span: &Span, text: &str, finish_reason: &str) {
        let reasons = Array::String(vec![finish_reason.to_owned().into()]);
        span.set_attribute("gen_ai.response.finish_reasons", Value::Array(reasons));
        self.record(span, Content::Answer, text, finish_reason);
    }

    /// Records how many of the [input tokens](Usage::input_tokens) of a [`chat`](Agent::chat) the
    /// provider wrote to its cache. [`Prices::cost_with_cache_write`] prices them.
    pub fn wrote_cache(&self, span: &Span, tokens: u64) {
        Measurement::wrote_cache(span, tokens);
        if tokens > 0 {
            let tokens = i64::try_from(tokens).unwrap_or(i64::MAX);
            span.set_attribute("gen_ai.usage.cache_write.input_tokens", tokens);
            span.set_attribute("gen_ai.usage.cache_creation.input_tokens", tokens);
        }
    }

    fn record(&self, span: &Span, content: Content, text: &str, finish_reason: &str) {
        let Some(RedactionRule(rule)) = self.rule.as_ref().filter(|_| !span.is_disabled()) else {
            return;
        };
        if let Some(json) = rule(content, text).and_then(|text| content.json(&text, finish_reason))
        {
            span.set_attribute(content.attribute(), json);
        }
    }

    fn set_identity(&self, span: &Span) {
        set(span, "gen_ai.agent.name", Some(&self.name));
        set(span, "gen_ai.agent.version", self.version.as_deref());
        set(span, "agent.role", self.role.as_deref());
    }

    /// Creates a span named `<operation> <subject>`, as the GenAI conventions require.
    fn operation(&self, operation: &'static str, subject: &str, kind: &'static str) -> Span {
        let span = tracing::info_span!(
            target: TARGET,
            "agent",
            otel.name = %format_args!("{operation} {subject}"),
            otel.kind = kind,
        );
        setup::set_first(&span, "gen_ai.operation.name", operation);
        crate::member::work::current::fail_if_dropped(&span);
        #[cfg(feature = "jobs")]
        crate::telemetry::attribute_to_job(&span);
        set(&span, "gen_ai.conversation.id", self.conversation.as_deref());
        span
    }
}

fn set(span: &Span, key: &'static str, value: Option<&str>) {
    if let Some(value) = value {
        span.set_attribute(key, value.to_owned());
    }
}
