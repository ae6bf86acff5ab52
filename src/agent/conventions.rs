//! Every span, event, metric and attribute of agents, and where its name comes from. A test compares the
//! table with what is exported, and the page below is made of it.
//!
#![doc = include_str!("conventions.md")]

use std::fmt::Write as _;

use crate::telemetry::registry::Instrument;

pub use super::metrics::METRICS;

/// The release of OpenTelemetry's conventions for generative AI whose names are used here. They are in
/// development: a later release may rename them, and then this module does, in a release of its own.
pub const GENAI_VERSION: &str = "0.1.0";
/// The release of OpenTelemetry's general conventions.
pub const GENERAL_VERSION: &str = "1.45.0";

/// Who has agreed on a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// OpenTelemetry's conventions for generative AI.
    GenAi,
    /// OpenTelemetry's general conventions.
    General,
    /// Nobody: no convention has a name for it, and this one is the library's.
    Own,
}

/// A span or an event, and what its attributes are.
#[derive(Debug, Clone, Copy)]
pub struct Entry {
    /// Its name, or how its name begins.
    pub name: &'static str,
    /// Who says so.
    pub origin: Origin,
    /// What it covers, or when it happens.
    pub when: &'static str,
    /// The attributes that it can have, beside those that any span can have.
    pub attributes: &'static [&'static str],
}

/// A metric.
#[derive(Debug, Clone, Copy)]
pub struct Metric {
    /// Its name.
    pub name: &'static str,
    /// Who says so.
    pub origin: Origin,
    /// How it is measured.
    pub instrument: Instrument,
    /// Its unit, as UCUM writes it.
    pub unit: &'static str,
    /// The upper ends of a histogram's buckets, in that unit.
    pub buckets: &'static [f64],
    /// The attributes that it can have.
    pub attributes: &'static [&'static str],
    /// What is measured.
    pub says: &'static str,
}

/// An attribute.
#[derive(Debug, Clone, Copy)]
pub struct Attribute {
    /// Its name.
    pub name: &'static str,
    /// Who says so.
    pub origin: Origin,
    /// What it says.
    pub says: &'static str,
}

const AGENT: &[&str] = &["gen_ai.agent.name", "gen_ai.agent.version", "agent.role"];

/// Every span.
pub const SPANS: &[Entry] = &[
    genai(
        "invoke_agent",
        "an agent at work (INTERNAL), or a request to one elsewhere (CLIENT)",
        &["gen_ai.agent.name", "gen_ai.agent.version", "gen_ai.agent.id", "agent.role"],
    ),
    genai("invoke_workflow", "work that several agents share", &["gen_ai.agent.name"]),
    genai("plan", "an agent makes a plan", AGENT),
    genai(
        "execute_tool",
        "a call of a tool",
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
        "a question to a model",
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
    own("wait", "an agent waits, and does nothing else", &["agent.wait.for", "gen_ai.agent.name"]),
    own("task.announce", "a task begins its trace", &["agent.task.id"]),
    own(
        "task.award",
        "a step of it is given to a worker, or begins at the leader",
        &["agent.task.id", "agent.task.step", "agent.task.worker"],
    ),
    own(
        "task.step",
        "the leader runs a step (INTERNAL), or waits for the worker that does (CLIENT)",
        &["agent.task.id", "agent.task.step", "agent.task.worker"],
    ),
    own(
        "task.resume",
        "a leader goes on with what another one has begun",
        &["agent.task.id", "agent.task.resumed_from"],
    ),
    own("task.wait", "nobody went on with it", &["agent.task.id", "agent.wait.for"]),
    own("task.report", "it is over", &["agent.task.id", "agent.task.outcome"]),
];

/// What any span can have.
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

/// What [`Agent::resource`](super::Agent::resource) puts on the resource.
pub const RESOURCE: &[&str] = &[
    "gen_ai.main_agent.name",
    "gen_ai.main_agent.id",
    "gen_ai.agent.name",
    "gen_ai.agent.id",
    "gen_ai.agent.version",
    "agent.role",
];

/// Every event of a span.
pub const EVENTS: &[Entry] = &[
    own("agent.planned", "a plan was made", &["agent.plan.steps"]),
    own(
        "agent.tool.called",
        "a tool was called that has no span",
        &["gen_ai.tool.name", "gen_ai.tool.call.id"],
    ),
    own(
        "agent.tool.answered",
        "it answered",
        &["gen_ai.tool.name", "gen_ai.tool.call.id", "error.type"],
    ),
    own("agent.reflected", "an agent judged its own work", &["agent.verdict"]),
    own(
        "agent.state.changed",
        "an agent is something else than before",
        &["agent.state", "agent.state.previous"],
    ),
    own("agent.failed", "something failed, and the work went on", &["error.type"]),
];

/// Every attribute, each once.
pub const ATTRIBUTES: &[Attribute] = &[
    of_genai("gen_ai.operation.name", "what is done: the first word of the span's name"),
    of_genai("gen_ai.agent.name", "the agent, or the workflow; also on the resource"),
    of_genai(
        "gen_ai.agent.version",
        "its version; also on the resource. The conventions ask for it on CLIENT spans only",
    ),
    of_genai("gen_ai.main_agent.name", "on the resource: the agent that the process is"),
    of_genai("gen_ai.main_agent.id", "on the resource: its id"),
    of_genai("gen_ai.conversation.id", "the conversation, if the application names one"),
    of_genai(
        "gen_ai.agent.id",
        "what tells it from all others for good: on the resource, and on requests to it",
    ),
    of_genai("gen_ai.provider.name", "who runs the model"),
    of_genai("gen_ai.request.model", "the model that was asked for"),
    of_genai("gen_ai.usage.input_tokens", "the tokens of the question"),
    of_genai("gen_ai.usage.output_tokens", "the tokens of the answer"),
    of_genai("gen_ai.usage.cache_read.input_tokens", "those of the question from a cache"),
    of_genai("gen_ai.usage.cache_write.input_tokens", "those of the question written to a cache"),
    Attribute {
        name: "gen_ai.usage.cache_creation.input_tokens",
        origin: Origin::GenAi,
        says: "the same under its former name, which Phoenix reads",
    },
    of_genai("gen_ai.response.finish_reasons", "why the answer ended: an array of strings"),
    of_genai("gen_ai.usage.reasoning.output_tokens", "those of the answer that are reasoning"),
    of_genai(
        "gen_ai.token.modality",
        "on a metric: `unknown`, since nobody says what tokens stand for",
    ),
    of_genai("gen_ai.tool.name", "the tool"),
    of_genai("gen_ai.tool.call.id", "tells a call of it from others"),
    of_genai(
        "gen_ai.input.messages",
        "the question, as far as the application's rule lets it pass: a JSON list of messages",
    ),
    of_genai("gen_ai.output.messages", "the answer, likewise"),
    of_genai("gen_ai.system_instructions", "the instructions, likewise: a JSON list of parts"),
    of_genai("gen_ai.tool.call.arguments", "what a tool was called with, likewise: a JSON object"),
    of_genai("gen_ai.tool.call.result", "what it returned, likewise"),
    Attribute { name: "error.type", origin: Origin::General, says: "the kind of failure" },
    of_own("agent.role", "the agent's part in the group; also on the resource"),
    of_own("agent.plan.steps", "how many steps a plan has"),
    of_own("agent.verdict", "what an agent thinks of its work"),
    of_own("agent.state", "what it is now"),
    of_own("agent.state.previous", "what it was before"),
    of_own("agent.wait.for", "what is waited for"),
    of_own("agent.cost.amount", "what it cost, by the application's own prices"),
    of_own("agent.cost.currency", "the currency of that, by ISO 4217"),
    of_own("agent.link.type", "on a link: what the other span is to this one"),
    of_own("agent.link.triggered_by", "the trace of a link of that type"),
    of_own("agent.link.resumed_from", "the trace of a link of that type"),
    of_own("agent.link.delegated_by", "the trace of a link of that type"),
    of_own("agent.task.id", "the task"),
    of_own("agent.task.step", "the step of it"),
    of_own("agent.task.worker", "who does the step"),
    of_own("agent.task.resumed_from", "who went on with it before, and how far"),
    of_own("agent.task.outcome", "how it ended"),
    of_own(
        "agent.task.phase",
        "on a metric: `work` while a worker has a step of the task, else `coordination`: queue, bids, awards, the store, no leader",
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
    fn shown(self) -> String {
        match self {
            Origin::GenAi => format!("GenAI {GENAI_VERSION}"),
            Origin::General => format!("OpenTelemetry {GENERAL_VERSION}"),
            Origin::Own => "hustings".to_owned(),
        }
    }
}

/// The table as Markdown: `conventions.md` beside the sources is this text.
#[must_use]
pub fn page() -> String {
    let mut page = String::from("# Conventions\n");
    for (title, entries) in [("Spans", SPANS), ("Events of spans", EVENTS)] {
        let _ =
            write!(page, "\n## {title}\n\n| name | by | when | attributes |\n|---|---|---|---|\n");
        for Entry { name, origin, when, attributes } in entries {
            let _ =
                writeln!(page, "| `{name}` | {} | {when} | {} |", origin.shown(), list(attributes));
        }
    }
    let _ = writeln!(page, "\nAny span can have {} as well.", list(ANY_SPAN));
    let _ = writeln!(page, "\nThe resource has {}.", list(RESOURCE));
    metric_rows(&mut page);
    page.push_str("\n## Attributes\n\n| name | by | says |\n|---|---|---|\n");
    for Attribute { name, origin, says } in ATTRIBUTES {
        let _ = writeln!(page, "| `{name}` | {} | {says} |", origin.shown());
    }
    page
}

fn metric_rows(page: &mut String) {
    page.push_str("\n## Metrics\n\n| name | by | instrument | unit | says | attributes |\n");
    page.push_str("|---|---|---|---|---|---|\n");
    for Metric { name, origin, instrument, unit, attributes, says, .. } in METRICS {
        let (by, kind, attributes) = (origin.shown(), instrument.code(), list(attributes));
        let _ = writeln!(page, "| `{name}` | {by} | {kind} | {unit} | {says} | {attributes} |");
    }
    page.push_str("\n| buckets up to | of |\n|---|---|\n");
    let mut known: Vec<&[f64]> = vec![&[]];
    for Metric { buckets, .. } in METRICS {
        if !known.contains(buckets) {
            known.push(buckets);
            let ends: Vec<String> = buckets.iter().map(ToString::to_string).collect();
            let of = METRICS.iter().filter(|metric| metric.buckets == *buckets);
            let of: Vec<&str> = of.map(|metric| metric.name).collect();
            let _ = writeln!(page, "| {} | {} |", ends.join(", "), list(&of));
        }
    }
}

fn list(names: &[&str]) -> String {
    names.iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(" ")
}
