//! Agents in the trace: what they plan, ask, call and pay for, and the work that a leader gives them.
//!
//! A thin layer over `tracing`, with the names that OpenTelemetry has agreed on for agents and
//! models. It takes the layer of `tracing-opentelemetry` in the application's subscriber; without it
//! everything here does nothing.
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
//! | for | take |
//! |---|---|
//! | what an agent does | [`Agent`], and [`AgentSpan`] for what comes of it |
//! | a message between agents | [`inject`] and [`Sender`] |
//! | work that outlives its leader | [`Task`] |
//! | how much work waits | [`Backlog`] |
//! | what the group knows of an agent | [`AgentState`] |
//! | a service that obeys the newest leader only | [`FenceLayer`], [`FenceGate`](crate::elector::FenceGate), [`Fence::ENTER_SQL`](crate::elector::Fence::ENTER_SQL) |
//!
//! Nothing is recorded of what was said to a model or a tool, or by it, unless
//! [`Agent::recording`] says how.
//!
//! What these spans cover is measured, too, and so is the way of a [`Task`]: how long it waited, worked
//! and was coordinated. Metrics go to the global meter provider. Those of spans need a subscriber with
//! the registry of `tracing-subscriber` that wants the spans of [`TARGET`]; whether they are sampled
//! makes no difference.
//!
//! [`conventions`] lists every span, event, metric and attribute, and where its name comes from.

mod backlog;
pub mod conventions;
mod costs;
mod http;
mod instruments;
mod measuring;
mod message;
mod metrics;
mod progress;
mod recording;
mod state;
mod task;

use std::fmt;
use std::sync::Arc;

use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;

use measuring::{Covers, Measuring};

pub use backlog::Backlog;
pub use costs::{Cost, Price, PriceError, Prices, Usage};
pub use http::{FenceLayer, Fenced, Superseded};
pub use message::{Sender, inject};
pub use recording::{AgentSpan, Happening, Relation};
pub use state::{Activity, AgentState};
pub use task::Task;

/// The target of all spans of this module, for filters.
pub const TARGET: &str = "hustings::agent";

/// An agent, as its spans name it. Clones are cheap.
#[derive(Debug, Clone)]
pub struct Agent {
    name: Arc<str>,
    id: Option<Arc<str>>,
    version: Option<Arc<str>>,
    role: Option<Arc<str>>,
    rule: Option<Rule>,
}

/// What was said to a model or a tool, or by it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Content {
    /// What a model was asked.
    Prompt,
    /// What it answered.
    Answer,
    /// What a tool was called with.
    Arguments,
    /// What it returned.
    Result,
}

/// What may be recorded of a content.
#[derive(Clone)]
struct Rule(Arc<Redaction>);

type Redaction = dyn Fn(Content, &str) -> Option<String> + Send + Sync;

impl fmt::Debug for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Rule")
    }
}

impl Agent {
    /// An agent of that name: what people call it, such as `writer`. All replicas share it.
    pub fn new(name: impl Into<Arc<str>>) -> Agent {
        Agent { name: name.into(), id: None, version: None, role: None, rule: None }
    }

    /// What tells this agent from all others for good, where there is such a thing.
    #[must_use]
    pub fn id(self, id: impl Into<Arc<str>>) -> Agent {
        Agent { id: Some(id.into()), ..self }
    }

    /// Its version.
    #[must_use]
    pub fn version(self, version: impl Into<Arc<str>>) -> Agent {
        Agent { version: Some(version.into()), ..self }
    }

    /// Its part in the group: `orchestrator`, `worker`.
    #[must_use]
    pub fn role(self, role: impl Into<Arc<str>>) -> Agent {
        Agent { role: Some(role.into()), ..self }
    }

    /// Records what is said to models and tools, and by them, as far as `rule` lets it pass: with
    /// whatever is secret taken out, or `None` for nothing at all. Without a rule nothing is recorded.
    #[must_use]
    pub fn recording(
        self,
        rule: impl Fn(Content, &str) -> Option<String> + Send + Sync + 'static,
    ) -> Agent {
        Agent { rule: Some(Rule(Arc::new(rule))), ..self }
    }

    /// What the provider's resource should say of this agent: pairs for
    /// `Resource::builder().with_attributes(..)` or `telemetry::Init::attribute`.
    pub fn resource(&self) -> impl Iterator<Item = (&'static str, String)> + use<> {
        let pairs = [
            ("gen_ai.agent.name", Some(&self.name)),
            ("gen_ai.agent.id", self.id.as_ref()),
            ("gen_ai.agent.version", self.version.as_ref()),
            ("agent.role", self.role.as_ref()),
        ];
        pairs.map(|(key, value)| Some((key, value?.to_string()))).into_iter().flatten()
    }

    /// This agent at work on a request: `invoke_agent writer`.
    pub fn invoke(&self) -> Span {
        let span = operation("invoke_agent", &self.name, "internal");
        self.sign(&span);
        Measuring::begin(&span, Covers::Invocation, &[("gen_ai.agent.name", &self.name)]);
        span
    }

    /// A request to this agent, which is elsewhere, as its caller sees it: `invoke_agent writer`.
    pub fn call(&self) -> Span {
        let span = operation("invoke_agent", &self.name, "client");
        self.sign(&span);
        set(&span, "gen_ai.agent.id", self.id.as_deref());
        let about = [("gen_ai.operation.name", "invoke_agent"), ("gen_ai.agent.name", &*self.name)];
        Measuring::begin(&span, Covers::Call, &about);
        span
    }

    /// A piece of work that several agents share: `invoke_workflow trip`.
    pub fn workflow(&self, name: &str) -> Span {
        let span = operation("invoke_workflow", name, "internal");
        set(&span, "gen_ai.agent.name", Some(name));
        span
    }

    /// This agent makes a plan: `plan writer`.
    pub fn plan(&self) -> Span {
        let span = operation("plan", &self.name, "internal");
        self.sign(&span);
        span
    }

    /// A call of a tool: `execute_tool search`. `call` tells it from other calls: the model's id of
    /// it, or [`Task::key`].
    pub fn tool(&self, tool: &str, call: &str) -> Span {
        let span = operation("execute_tool", tool, "internal");
        set(&span, "gen_ai.tool.name", Some(tool));
        set(&span, "gen_ai.tool.call.id", Some(call));
        set(&span, "gen_ai.agent.name", Some(&self.name));
        let about = [("gen_ai.tool.name", tool), ("gen_ai.agent.name", &self.name)];
        Measuring::begin(&span, Covers::Tool, &about);
        span
    }

    /// A question to a model: `chat small`. The provider is one of OpenTelemetry's names where it has
    /// one: `openai`, `anthropic`.
    pub fn chat(&self, provider: &str, model: &str) -> Span {
        let span = operation("chat", model, "client");
        set(&span, "gen_ai.provider.name", Some(provider));
        set(&span, "gen_ai.request.model", Some(model));
        set(&span, "gen_ai.agent.name", Some(&self.name));
        let about = [
            ("gen_ai.operation.name", "chat"),
            ("gen_ai.provider.name", provider),
            ("gen_ai.request.model", model),
        ];
        Measuring::begin(&span, Covers::Inference, &about);
        span
    }

    /// Time in which this agent does nothing but wait: for a person, an answer, a leader. Viewers and
    /// `hustings costs` then tell waiting from working.
    pub fn wait(&self, what: &str) -> Span {
        let span = operation("wait", what, "internal");
        set(&span, "agent.wait.for", Some(what));
        set(&span, "gen_ai.agent.name", Some(&self.name));
        Measuring::begin(&span, Covers::Wait, &[]);
        span
    }

    /// Records what was said, as far as the rule of this agent lets it pass.
    pub fn said(&self, span: &Span, content: Content, text: &str) {
        let Some(Rule(rule)) = &self.rule else { return };
        let key = match content {
            Content::Prompt => "gen_ai.input.messages",
            Content::Answer => "gen_ai.output.messages",
            Content::Arguments => "gen_ai.tool.call.arguments",
            Content::Result => "gen_ai.tool.call.result",
        };
        if !span.is_disabled() {
            set(span, key, rule(content, text).as_deref());
        }
    }

    fn sign(&self, span: &Span) {
        set(span, "gen_ai.agent.name", Some(&self.name));
        set(span, "gen_ai.agent.version", self.version.as_deref());
        set(span, "agent.role", self.role.as_deref());
    }
}

/// A span of the conventions: named by the operation and what it is about.
fn operation(operation: &'static str, about: &str, kind: &'static str) -> Span {
    let span = tracing::info_span!(
        target: TARGET,
        "agent",
        otel.name = %format_args!("{operation} {about}"),
        otel.kind = kind,
    );
    set(&span, "gen_ai.operation.name", Some(operation));
    span
}

/// An attribute that is there, or is not.
fn set(span: &Span, key: &'static str, value: Option<&str>) {
    if let Some(value) = value {
        span.set_attribute(key, value.to_owned());
    }
}
