//! Converts a span to an act, by the attribute conventions of OpenTelemetry GenAI, OpenLLMetry,
//! OpenInference, LangSmith, the Vercel AI SDK, or the task spans of hustings.

use super::losses::is_cancellation;
use super::workflows::Workflow;
use super::{Act, Kind, Link, marks};
use crate::name::Names;
use crate::span::{self, Attributes, Span};
use crate::value::{Fields, Value};

// In each list, the first attribute present wins.
const OPERATION: &[&str] =
    &["gen_ai.operation.name", "openinference.span.kind", "traceloop.span.kind", "ai.operationId"];
const AGENT: &[&str] = &[
    "gen_ai.agent.name",
    "agent.name",
    "agent_name",
    "traceloop.entity.name",
    "ai.telemetry.functionId",
];
const TOOL: &[&str] =
    &["gen_ai.tool.name", "tool.name", "traceloop.entity.name", "ai.toolCall.name"];
const REQUEST_MODEL: &[&str] =
    &["gen_ai.request.model", "llm.request.model", "llm.request.model_name"];
const RESPONSE_MODEL: &[&str] =
    &["gen_ai.response.model", "llm.model_name", "embedding.model_name", "ai.model.id"];
const PROVIDER: &[&str] = &["gen_ai.provider.name", "gen_ai.system", "llm.system", "llm.vendor"];
const TOKENS: [[&str; 2]; 5] = [
    ["gen_ai.usage.input_tokens", "gen_ai.usage.output_tokens"],
    ["gen_ai.usage.prompt_tokens", "gen_ai.usage.completion_tokens"],
    ["gen_ai.aggregated_usage.input_tokens", "gen_ai.aggregated_usage.output_tokens"],
    ["llm.token_count.prompt", "llm.token_count.completion"],
    ["llm.usage.prompt_tokens", "llm.usage.completion_tokens"],
];
/// The Vercel AI SDK also puts these on the spans around a call, so they do not identify one.
const VERCEL_TOKENS: [[&str; 2]; 3] = [
    ["ai.usage.inputTokens", "ai.usage.outputTokens"],
    ["ai.usage.promptTokens", "ai.usage.completionTokens"],
    ["ai.usage.tokens", "ai.usage.outputTokens"],
];
const COST_USD: &[&str] = &["operation.cost", "llm.cost.total", "gen_ai.usage.cost"];
/// Operations that read or write stored data. They may name a model without calling it.
const RETRIEVALS: [&str; 11] = [
    "retrieval",
    "retriever",
    "RETRIEVER",
    "fetch_response",
    "search_memory",
    "create_memory",
    "update_memory",
    "upsert_memory",
    "delete_memory",
    "create_memory_store",
    "delete_memory_store",
];
/// Operations around other calls, unless their span names an agent.
const CHAINS: [&str; 10] = [
    "CHAIN",
    "chain",
    "prompt",
    "parser",
    "workflow",
    "task",
    "ai.generateText",
    "ai.streamText",
    "ai.generateObject",
    "ai.streamObject",
];
const DATA_SOURCE: &[&str] = &["gen_ai.data_source.id", "gen_ai.memory.store.id"];
/// Each link type, and the span attribute that repeats the target's trace id. The attribute
/// identifies a link that has no type of its own.
const RELATIONS: [(&str, &str); 4] = [
    ("triggered_by", "agent.link.triggered_by"),
    ("resumed_from", "agent.link.resumed_from"),
    ("delegated_by", "agent.link.delegated_by"),
    ("authorized_by", "raft.link.authorized_by"),
];

/// Returns `None` for a span that is not an agent's operation. `fields` is the span's raw JSON,
/// which has its status and links.
pub(super) fn act(span: &Span<'_>, fields: &Fields<'_>, names: &mut Names) -> Option<Act> {
    let (first_word, _) = split_name(span);
    let mut act = act_of_kind(kind(span, first_word)?, span, fields, names);

    // A retrieval's name includes its operation, so that no agent, tool or model has the same.
    if let Some(operation) = retrieval(span, first_word) {
        let source = first(&span.attributes, DATA_SOURCE);
        let name = source.map_or(span.name.to_owned(), |source| format!("{operation} {source}"));
        act.about = Some(names.get(&name));
        act.mark(names.get(marks::RETRIEVAL));
    }

    if span.name == "task.step"
        && let Some(error) = &act.error
        && let Some(message) = status_message(span, fields)
        && error != message
        && !message.is_empty()
    {
        act.mark([marks::MESSAGE, message].concat().as_str().into());
    }
    Some(act)
}

/// Converts a workflow or a chain, for which `act` has returned `None`. It has no usage, because
/// that would be the sum of its calls.
pub(super) fn workflow(
    span: &Span<'_>,
    fields: &Fields<'_>,
    names: &mut Names,
) -> Option<Workflow> {
    let operation = operation(span);
    let is_chain = operation.is_some_and(|operation| CHAINS.contains(&operation));
    if !is_chain && operation.unwrap_or(split_name(span).0) != "invoke_workflow" {
        return None;
    }

    let mut act = act_of_kind(Kind::Worked, span, fields, names);
    (act.by, act.tokens, act.cost) = (None, [0, 0], None);
    if is_chain {
        act.about = Some(names.get(span.name));
    }
    Some(Workflow { act, is_chain })
}

/// By convention a span is named `OPERATION SUBJECT`, as in `execute_tool search`.
fn split_name<'a>(span: &Span<'a>) -> (&'a str, &'a str) {
    let (operation, subject) = span.name.split_once(' ').unwrap_or((span.name, span.name));
    (operation, subject.trim_matches(['[', ']']))
}

fn act_of_kind(kind: Kind, span: &Span<'_>, fields: &Fields<'_>, names: &mut Names) -> Act {
    let attributes = &span.attributes;
    let text = |keys: &[&str]| first(attributes, keys);
    let (operation, subject) = split_name(span);

    // OpenInference has the requested model only among the parameters.
    let parameters = (kind == Kind::Model).then(|| text(&["llm.invocation_parameters"])).flatten();
    let parameters = parameters.and_then(|json| serde_json::from_str::<Fields<'_>>(json).ok());

    // `about` is the subject of the act, and `by` is who performed it.
    let about = match kind {
        Kind::Announced | Kind::Resumed => text(&["agent.task.id"]),
        Kind::Awarded => text(&["agent.task.worker"]),
        Kind::Waited => text(&["agent.wait.for"]),
        Kind::Reported => text(&["agent.task.outcome"]),
        Kind::Worked | Kind::Asked if operation == "task.step" => text(&["agent.task.worker"]),
        Kind::Worked | Kind::Asked => text(AGENT).or(Some(subject)),
        Kind::Tool => text(TOOL).or(Some(subject)),
        Kind::Model => {
            let requested = text(REQUEST_MODEL).or_else(|| parameters.as_ref()?.text("model"));
            requested.or_else(|| text(RESPONSE_MODEL)).or_else(|| text(PROVIDER)).or(Some(subject))
        }
    };
    let by = match kind {
        Kind::Worked => about,
        Kind::Asked if operation == "task.step" => text(&["raft.node.id"]),
        // Unknown from this span: it is the agent of an ancestor span, or else the leader.
        Kind::Asked => None,
        // The task waited as a whole. A leader's name on the span only says who recorded that.
        Kind::Waited if operation == "task.wait" => text(&["gen_ai.agent.name"]),
        Kind::Model | Kind::Tool => text(&["gen_ai.agent.name"]),
        _ => text(&["gen_ai.agent.name", "raft.node.id"]),
    };
    let step = text(&["agent.task.step", "agent.task.resumed_from"]);

    // Only hustings writes task spans, so they need only its own keys for tokens and cost.
    let is_task = !matches!(kind, Kind::Worked | Kind::Asked | Kind::Model | Kind::Tool);
    let (token_keys, prices) =
        if is_task { (&TOKENS[..1], &[][..]) } else { (&TOKENS[..], COST_USD) };
    let dollars = || prices.iter().find_map(|key| attributes.float(key)).zip(Some("USD"));
    let own_cost =
        || Some((attributes.float("agent.cost.amount")?, attributes.text("agent.cost.currency")?));
    let vercel = || (kind == Kind::Model).then(|| tokens(attributes, &VERCEL_TOKENS)).flatten();

    let mut name = |text: Option<&str>| text.map(|text| names.get(text));
    Act {
        kind,
        task: name(text(&["agent.task.id"])),
        by: name(by),
        about: name(about),
        detail: name(step.or((kind == Kind::Model).then_some(span.name))),
        trace: span.trace,
        id: span.id,
        parent: span.parent,
        start: span.start,
        end: span.end,
        tokens: tokens(attributes, token_keys).or_else(vercel).unwrap_or_default(),
        error: name(text(&["error.type", "gen_ai.tool.error.type"]).or(failure(span, fields))),
        election: name(text(&["raft.election.id"])),
        cost: own_cost().or_else(dollars).map(|(amount, currency)| (amount, names.get(currency))),
        links: span::links(fields).filter_map(|to| link(&to, attributes, names)).collect(),
    }
}

/// Converts a cancelled span of a leader's work, or a failed attempt of a job, to a `Worked` act
/// with an error. Returns `None` for any other span.
pub(super) fn unfinished(span: &Span<'_>, fields: &Fields<'_>, names: &mut Names) -> Option<Act> {
    let text = |key| span.attributes.text(key);
    let election = text("raft.election.id")?;
    let errors = [text("raft.job.outcome"), text("error.type"), failure(span, fields)];
    let error = match errors.into_iter().flatten().find(|error| is_cancellation(error)) {
        Some(cancellation) => cancellation,
        None if span.name == "raft.job" => failure(span, fields)?,
        None => return None,
    };

    let leader = text("raft.node.id").map(|leader| names.get(leader));
    let job = text("raft.job.name").filter(|_| span.name == "raft.job");
    Some(Act {
        kind: Kind::Worked,
        task: None,
        by: leader.clone(),
        about: leader,
        detail: Some(names.get(job.unwrap_or(span.name))),
        trace: span.trace,
        id: span.id,
        parent: span.parent,
        start: span.start,
        end: span.end,
        tokens: [0, 0],
        cost: None,
        error: Some(names.get(error)),
        election: Some(names.get(election)),
        links: Box::default(),
    })
}

fn first<'a>(attributes: &Attributes<'a>, keys: &[&str]) -> Option<&'a str> {
    keys.iter().find_map(|key| attributes.text(key).filter(|text| !text.is_empty()))
}

/// Returns the input and output tokens, from the first pair of keys that the span has.
fn tokens(attributes: &Attributes<'_>, keys: &[[&str; 2]]) -> Option<[u64; 2]> {
    keys.iter().find_map(|[input, output]| {
        Some([attributes.number(input)?, attributes.number(output).unwrap_or_default()])
    })
}

/// Classifies a span by its attributes and the first word of its name.
fn kind(span: &Span<'_>, first_word: &str) -> Option<Kind> {
    let has = |keys: &[&str]| first(&span.attributes, keys).is_some();
    let usage = || tokens(&span.attributes, &TOKENS);
    Some(match (first_word, operation(span).unwrap_or(first_word)) {
        ("task.announce", _) => Kind::Announced,
        ("task.award", _) => Kind::Awarded,
        ("task.wait" | "wait", _) if has(&["agent.wait.for"]) => Kind::Waited,
        ("task.step", _) if span.is_client => Kind::Asked,
        ("task.step", _) => Kind::Worked,
        ("task.resume", _) => Kind::Resumed,
        ("task.report", _) => Kind::Reported,
        // ADK adds a span for the merged results of parallel tool calls.
        ("execute_tool", _) if span.name.starts_with("execute_tool (merged") => return None,
        _ if retrieval(span, first_word).is_some() => Kind::Tool,
        (_, "invoke_agent") if span.is_client => Kind::Asked,
        (_, "invoke_agent" | "agent_run" | "AGENT") => Kind::Worked,
        (_, "agent" | "workflow") if has(AGENT) => Kind::Worked,
        (_, "execute_tool" | "tool_call" | "TOOL" | "ai.toolCall") => Kind::Tool,
        (_, "tool" | "running") if has(TOOL) => Kind::Tool,
        (_, "ai.generateText" | "ai.streamText" | "ai.generateObject" | "ai.streamObject")
            if has(AGENT) =>
        {
            Kind::Worked
        }
        (_, operation)
            if operation.starts_with("ai.")
                && operation.contains(".do")
                && has(&["ai.model.id"]) =>
        {
            Kind::Model
        }
        // These may name a model without calling it.
        (_, "create_agent" | "invoke_workflow" | "CHAIN") => return None,
        // In LangSmith any function is a chain. One with usage may be the only span of a call.
        (_, "chain" | "prompt" | "parser") if has(OPERATION) && usage().is_none() => return None,
        (_, "LLM" | "EMBEDDING" | "generate_content" | "text_completion") => Kind::Model,
        (_, "chat" | "embeddings") if has(OPERATION) => Kind::Model,
        _ if has(REQUEST_MODEL) || has(&["llm.request.type"]) => Kind::Model,
        _ => usage().map(|_| Kind::Model)?,
    })
}

/// Returns the operation that the span's attributes name.
fn operation<'a>(span: &Span<'a>) -> Option<&'a str> {
    match span.attributes.text("langsmith.span.kind") {
        // LangSmith exports these as `chat` and `embeddings`, although they call no model.
        Some(kind @ ("prompt" | "retriever")) => Some(kind),
        _ => first(&span.attributes, OPERATION),
    }
}

/// Returns the operation of a span that is one of `RETRIEVALS`. Its name alone does not show that.
fn retrieval<'a>(span: &Span<'a>, first_word: &'a str) -> Option<&'a str> {
    let has = |keys: &[&str]| first(&span.attributes, keys).is_some();
    let operation = operation(span).unwrap_or(first_word);
    let is_retrieval = RETRIEVALS.contains(&operation)
        && (has(OPERATION) || has(DATA_SOURCE) || has(REQUEST_MODEL));
    is_retrieval.then_some(operation)
}

/// If the span's status is an error: the type of its exception, or else the status message.
fn failure<'a>(span: &Span<'a>, fields: &'a Fields<'_>) -> Option<&'a str> {
    let (status, tags) = (fields.get("status").and_then(Value::fields), &span.attributes);
    let code = status.and_then(|status| status.get("code"));
    let code_name = code.and_then(Value::text).or_else(|| tags.text("otel.status_code"));
    let has_failed = code.and_then(Value::number) == Some(2)
        || matches!(code_name, Some("STATUS_CODE_ERROR" | "ERROR"))
        || tags.flag("error") == Some(true);
    has_failed.then(|| {
        let thrown = span.events.iter().rev().find_map(|at| at.attributes.text("exception.type"));
        let message = thrown.or_else(|| status_message(span, fields));
        message.and_then(|message| message.lines().next()).unwrap_or("error")
    })
}

fn status_message<'a>(span: &Span<'a>, fields: &'a Fields<'_>) -> Option<&'a str> {
    let message = fields.get("status").and_then(Value::fields).and_then(|it| it.text("message"));
    message.or_else(|| span.attributes.text("otel.status_description"))
}

fn link(to: &span::SpanLink<'_>, attributes: &Attributes<'_>, names: &mut Names) -> Option<Link> {
    let link_type = first(&to.attributes, &["agent.link.type", "raft.link.type"]);
    let (relation, _) = RELATIONS.iter().find(|(relation, mirror)| match link_type {
        Some(link_type) => *relation == link_type,
        None => attributes.has_text(mirror, &format!("{:032x}", to.trace)),
    })?;
    Some(Link { relation: names.get(relation), trace: to.trace, id: to.id })
}
