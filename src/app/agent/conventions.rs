//! Every span, event, metric and attribute of agents, and the convention that defines its name. A
//! test compares these tables with the exported telemetry, and `conventions.md` is generated from
//! them and from `conventions/other_libraries.md`.

pub(super) mod metrics;

use std::fmt::Write as _;

use crate::telemetry::registry::Instrument;

pub use metrics::METRICS;

/// The release of OpenTelemetry's GenAI conventions whose names are used here. They are not stable:
/// a later release of this crate may follow their renames.
pub(crate) const GENAI_VERSION: &str = "0.1.0";
/// The release of OpenTelemetry's general (not GenAI) semantic conventions that agents follow.
pub(crate) const GENERAL_VERSION: &str = "1.45.0";

/// The source of a span, metric or attribute name: an OpenTelemetry convention, or this library.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// OpenTelemetry's conventions for generative AI.
    GenAi,
    /// OpenTelemetry's general conventions.
    General,
    /// This library, because no convention has a name for it.
    Own,
}

/// The definition of a span or a span event.
#[derive(Debug, Clone, Copy)]
pub struct Entry {
    /// The name, or its prefix.
    pub name: &'static str,
    /// The convention that defines the name.
    pub origin: Origin,
    /// The operation that the span covers, or the trigger of the event.
    pub when: &'static str,
    /// The attributes that it can have, beside those that any span can have.
    pub attributes: &'static [&'static str],
}

/// The definition of a metric that agents or tasks export.
#[derive(Debug, Clone, Copy)]
pub struct Metric {
    /// The name.
    pub name: &'static str,
    /// The convention that defines the name.
    pub origin: Origin,
    /// The kind of instrument.
    pub instrument: Instrument,
    /// The unit, in UCUM notation.
    pub unit: &'static str,
    /// The upper bounds of a histogram's buckets, in that unit.
    pub buckets: &'static [f64],
    /// The attributes that it can have.
    pub attributes: &'static [&'static str],
    /// The description.
    pub says: &'static str,
}

/// The definition of an attribute on the spans, events, metrics or resource of agents.
#[derive(Debug, Clone, Copy)]
pub struct Attribute {
    /// The name.
    pub name: &'static str,
    /// The convention that defines the name.
    pub origin: Origin,
    /// The description.
    pub says: &'static str,
}

const AGENT: &[&str] = &["gen_ai.agent.name", "gen_ai.agent.version", "agent.role"];

/// The definitions of all spans that agents and tasks emit.
pub const SPANS: &[Entry] = &[
    genai(
        "invoke_agent",
        "an agent handles a request (INTERNAL), or calls a remote agent (CLIENT)",
        &["gen_ai.agent.name", "gen_ai.agent.version", "gen_ai.agent.id", "agent.role"],
    ),
    genai("invoke_workflow", "work that several agents share", &["gen_ai.agent.name"]),
    genai("plan", "an agent makes a plan", AGENT),
    genai(
        "execute_tool",
        "a tool call",
        &[
            "gen_ai.tool.name",
            "gen_ai.tool.call.id",
            "gen_ai.agent.name",
            "gen_ai.tool.call.arguments",
            "gen_ai.tool.call.result",
        ],
    ),
    genai(
        "chat",
        "a model call",
        &[
            "gen_ai.provider.name",
            "gen_ai.request.model",
            "gen_ai.agent.name",
            "gen_ai.usage.input_tokens",
            "gen_ai.usage.output_tokens",
            "gen_ai.usage.cache_read.input_tokens",
            "gen_ai.usage.reasoning.output_tokens",
            "gen_ai.usage.cache_write.input_tokens",
            "gen_ai.usage.cache_creation.input_tokens",
            "gen_ai.response.finish_reasons",
            "gen_ai.system_instructions",
            "gen_ai.input.messages",
            "gen_ai.output.messages",
        ],
    ),
    own("wait", "an agent is idle while it waits", &["agent.wait.for", "gen_ai.agent.name"]),
    own("task.announce", "a task is created; the root of its trace", &["agent.task.id"]),
    own(
        "task.award",
        "the leader assigns a step to a worker, or starts it itself",
        &["agent.task.id", "agent.task.step", "agent.task.worker", "agent.task.compensates"],
    ),
    own(
        "task.step",
        "the leader runs a step (INTERNAL), or waits for a worker to run it (CLIENT)",
        &["agent.task.id", "agent.task.step", "agent.task.worker"],
    ),
    own(
        "task.resume",
        "a leader resumes a task that another leader started",
        &["agent.task.id", "agent.task.resumed_from"],
    ),
    own("task.wait", "the task was stalled", &["agent.task.id", "agent.wait.for"]),
    own("task.report", "the task is finished", &["agent.task.id", "agent.task.outcome"]),
    own(
        "agent.state",
        "a worker that is no member publishes its state, repeats it or withdraws it",
        &["gen_ai.agent.name", "agent.instance", "agent.status", "agent.status.interval"],
    ),
];

/// The attributes that any span can have.
pub const ANY_SPAN: &[&str] = &[
    "gen_ai.operation.name",
    "gen_ai.conversation.id",
    "error.type",
    "agent.cost.amount",
    "agent.cost.currency",
    "agent.link.triggered_by",
    "agent.link.resumed_from",
    "agent.link.delegated_by",
];

/// The attributes that [`Agent::resource`](super::Agent::resource) returns.
pub const RESOURCE: &[&str] = &[
    "gen_ai.main_agent.name",
    "gen_ai.main_agent.id",
    "gen_ai.agent.name",
    "gen_ai.agent.id",
    "gen_ai.agent.version",
    "agent.role",
];

/// The definitions of all span events that agents emit.
pub const EVENTS: &[Entry] = &[
    own("agent.planned", "a plan was made", &["agent.plan.steps"]),
    own(
        "agent.tool.called",
        "a tool without its own span was called",
        &["gen_ai.tool.name", "gen_ai.tool.call.id"],
    ),
    own(
        "agent.tool.answered",
        "that tool returned",
        &["gen_ai.tool.name", "gen_ai.tool.call.id", "error.type"],
    ),
    own("agent.reflected", "an agent evaluated its own work", &["agent.verdict"]),
    own(
        "agent.state.changed",
        "an agent's state changed",
        &["agent.state", "agent.state.previous"],
    ),
    own("agent.failed", "an operation failed, and the work continued", &["error.type"]),
];

/// The definitions of all attributes in the telemetry of agents, each listed once.
pub const ATTRIBUTES: &[Attribute] = &[
    of_genai("gen_ai.operation.name", "the operation, which is the first word of the span name"),
    of_genai("gen_ai.agent.name", "the name of the agent or workflow; also on the resource"),
    of_genai(
        "gen_ai.agent.version",
        "the agent's version; also on the resource. The conventions request it only on CLIENT spans",
    ),
    of_genai("gen_ai.main_agent.name", "on the resource: the name of the process's main agent"),
    of_genai("gen_ai.main_agent.id", "on the resource: the id of the process's main agent"),
    of_genai("gen_ai.conversation.id", "the conversation id, if the application sets one"),
    of_genai(
        "gen_ai.agent.id",
        "the agent's unique, stable id; on the resource, and on calls to the agent",
    ),
    of_genai("gen_ai.provider.name", "the model provider"),
    of_genai("gen_ai.request.model", "the requested model"),
    of_genai("gen_ai.usage.input_tokens", "input tokens"),
    of_genai("gen_ai.usage.output_tokens", "output tokens"),
    of_genai("gen_ai.usage.cache_read.input_tokens", "input tokens read from a cache"),
    of_genai("gen_ai.usage.cache_write.input_tokens", "input tokens written to a cache"),
    Attribute {
        name: "gen_ai.usage.cache_creation.input_tokens",
        origin: Origin::GenAi,
        says: "the former name of `cache_write.input_tokens`, which Phoenix reads",
    },
    of_genai(
        "gen_ai.response.finish_reasons",
        "why the model stopped generating, as an array of strings",
    ),
    of_genai("gen_ai.usage.reasoning.output_tokens", "output tokens used for reasoning"),
    of_genai(
        "gen_ai.token.modality",
        "on metrics: always `unknown`, because the modality is not reported",
    ),
    of_genai("gen_ai.tool.name", "the tool's name"),
    of_genai("gen_ai.tool.call.id", "the id of the tool call"),
    of_genai("gen_ai.input.messages", "the prompt after redaction, as a JSON list of messages"),
    of_genai("gen_ai.output.messages", "the response after redaction, as a JSON list of messages"),
    of_genai(
        "gen_ai.system_instructions",
        "the system instructions after redaction, as a JSON list of parts",
    ),
    of_genai(
        "gen_ai.tool.call.arguments",
        "the tool's arguments after redaction, as a JSON object",
    ),
    of_genai("gen_ai.tool.call.result", "the tool's result after redaction, as JSON"),
    Attribute { name: "error.type", origin: Origin::General, says: "the kind of failure" },
    of_own("agent.role", "the agent's role in the group; also on the resource"),
    of_own("agent.plan.steps", "the number of steps in the plan"),
    of_own("agent.verdict", "the agent's evaluation of its own work"),
    of_own("agent.state", "the agent's new state"),
    of_own("agent.state.previous", "the agent's previous state"),
    of_own("agent.instance", "a random id of one publisher of an agent's state"),
    of_own("agent.status", "the published `AgentState` as text; absent when it is withdrawn"),
    of_own("agent.status.interval", "the seconds after which an unchanged state is repeated"),
    of_own("agent.wait.for", "what the agent or task waits for"),
    of_own("agent.cost.amount", "the cost, from the application's price list"),
    of_own("agent.cost.currency", "the currency of the cost, as an ISO 4217 code"),
    of_own("agent.link.type", "on a link: the type of the link"),
    of_own("agent.link.triggered_by", "the trace id of the link of this type"),
    of_own("agent.link.resumed_from", "the trace id of the link of this type"),
    of_own("agent.link.delegated_by", "the trace id of the link of this type"),
    of_own("agent.task.id", "the task id"),
    of_own("agent.task.step", "the name of the step"),
    of_own("agent.task.worker", "the worker that runs the step"),
    of_own("agent.task.compensates", "the step that this step undoes"),
    of_own("agent.task.resumed_from", "the leader that had the task before, and how far it got"),
    of_own("agent.task.outcome", "the outcome of the task"),
    of_own(
        "agent.task.phase",
        "on metrics: `work` while a worker runs a step, otherwise `coordination` (queueing, bids, assignment, storage, time without a leader)",
    ),
];

const fn genai(
    name: &'static str,
    when: &'static str,
    attributes: &'static [&'static str],
) -> Entry {
    Entry { name, origin: Origin::GenAi, when, attributes }
}

const fn own(name: &'static str, when: &'static str, attributes: &'static [&'static str]) -> Entry {
    Entry { name, origin: Origin::Own, when, attributes }
}

const fn of_genai(name: &'static str, says: &'static str) -> Attribute {
    Attribute { name, origin: Origin::GenAi, says }
}

const fn of_own(name: &'static str, says: &'static str) -> Attribute {
    Attribute { name, origin: Origin::Own, says }
}

impl Origin {
    fn label(self) -> String {
        match self {
            Origin::GenAi => format!("GenAI {GENAI_VERSION}"),
            Origin::General => format!("OpenTelemetry {GENERAL_VERSION}"),
            Origin::Own => "hustings".to_owned(),
        }
    }
}

/// Returns the agent telemetry reference as Markdown. `conventions.md` is generated from this.
#[must_use]
pub fn page() -> String {
    let mut page = String::from("# Agent telemetry reference\n");
    for (title, entries) in [("Spans", SPANS), ("Span events", EVENTS)] {
        let _ = write!(
            page,
            "\n## {title}\n\n| name | defined by | when | attributes |\n|---|---|---|---|\n"
        );
        for Entry { name, origin, when, attributes } in entries {
            let _ =
                writeln!(page, "| `{name}` | {} | {when} | {} |", origin.label(), list(attributes));
        }
    }
    let _ = writeln!(page, "\nAny span can have {} as well.", list(ANY_SPAN));
    let _ = writeln!(page, "\nThe resource has {}.", list(RESOURCE));
    metric_rows(&mut page);
    page.push_str("\n## Attributes\n\n| name | defined by | meaning |\n|---|---|---|\n");
    for Attribute { name, origin, says } in ATTRIBUTES {
        let _ = writeln!(page, "| `{name}` | {} | {says} |", origin.label());
    }

    page.push('\n');
    page.push_str(include_str!("conventions/other_libraries.md"));
    page
}

fn metric_rows(page: &mut String) {
    page.push_str(
        "\n## Metrics\n\n| name | defined by | instrument | unit | meaning | attributes |\n",
    );
    page.push_str("|---|---|---|---|---|---|\n");
    for Metric { name, origin, instrument, unit, attributes, says, .. } in METRICS {
        let (by, kind, attributes) = (origin.label(), instrument.code(), list(attributes));
        let _ = writeln!(page, "| `{name}` | {by} | {kind} | {unit} | {says} | {attributes} |");
    }
    page.push_str("\n| bucket upper bounds | metrics |\n|---|---|\n");

    // One row for each set of buckets. The empty set counts as known, so it gets no row.
    let mut known: Vec<&[f64]> = vec![&[]];
    for Metric { buckets, .. } in METRICS {
        if !known.contains(buckets) {
            known.push(buckets);
            let bounds: Vec<String> = buckets.iter().map(ToString::to_string).collect();
            let names = METRICS.iter().filter(|metric| metric.buckets == *buckets);
            let names: Vec<&str> = names.map(|metric| metric.name).collect();
            let _ = writeln!(page, "| {} | {} |", bounds.join(", "), list(&names));
        }
    }
}

fn list(names: &[&str]) -> String {
    names.iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(" ")
}
