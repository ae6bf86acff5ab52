//! Decides which kind of operation a span records.

use super::keys::{AGENT, DATA_SOURCE, OPERATION, REQUEST_MODEL, TOKENS, TOOL, first, tokens};
use crate::agents::Kind;
use crate::span::Span;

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

/// Classifies a span by its attributes and the first word of its name.
pub(super) fn kind(span: &Span<'_>, first_word: &str) -> Option<Kind> {
    Some(match (first_word, operation(span).unwrap_or(first_word)) {
        ("task.announce", _) => Kind::Announced,
        ("task.award", _) => Kind::Awarded,
        ("task.wait" | "wait", _) if has(span, &["agent.wait.for"]) => Kind::Waited,
        ("task.step", _) if span.is_client => Kind::Asked,
        ("task.step", _) => Kind::Worked,
        ("task.resume", _) => Kind::Resumed,
        ("task.report", _) => Kind::Reported,
        // ADK adds a span for the merged results of parallel tool calls.
        ("execute_tool", _) if span.name.starts_with("execute_tool (merged") => return None,
        _ if retrieval(span, first_word).is_some() => Kind::Tool,
        (_, "invoke_agent") if span.is_client => Kind::Asked,
        (_, "invoke_agent" | "agent_run" | "AGENT") => Kind::Worked,
        (_, "agent" | "workflow") if has(span, AGENT) => Kind::Worked,
        (_, "execute_tool" | "tool_call" | "TOOL" | "ai.toolCall") => Kind::Tool,
        (_, "tool" | "running") if has(span, TOOL) => Kind::Tool,
        (_, "ai.generateText" | "ai.streamText" | "ai.generateObject" | "ai.streamObject")
            if has(span, AGENT) =>
        {
            Kind::Worked
        }
        (_, operation) if is_vercel_call(operation) && has(span, &["ai.model.id"]) => Kind::Model,
        // These may name a model without calling it.
        (_, "create_agent" | "invoke_workflow" | "CHAIN") => return None,
        // In LangSmith any function is a chain. One with usage may be the only span of a call.
        (_, "chain" | "prompt" | "parser") if has(span, OPERATION) && !has_tokens(span) => {
            return None;
        }
        (_, "LLM" | "EMBEDDING" | "generate_content" | "text_completion") => Kind::Model,
        (_, "chat" | "embeddings") if has(span, OPERATION) => Kind::Model,
        _ if has(span, REQUEST_MODEL) || has(span, &["llm.request.type"]) => Kind::Model,
        _ if has_tokens(span) => Kind::Model,
        _ => return None,
    })
}

/// Whether the span is a framework's chain: an operation around other calls.
pub(super) fn is_chain(span: &Span<'_>) -> bool {
    operation(span).is_some_and(|operation| CHAINS.contains(&operation))
}

pub(super) fn is_workflow(span: &Span<'_>) -> bool {
    let (first_word, _) = split_name(span);
    operation(span).unwrap_or(first_word) == "invoke_workflow"
}

/// By convention a span is named `OPERATION SUBJECT`, as in `execute_tool search`.
pub(super) fn split_name<'a>(span: &Span<'a>) -> (&'a str, &'a str) {
    let (operation, subject) = span.name.split_once(' ').unwrap_or((span.name, span.name));
    (operation, subject.trim_matches(['[', ']']))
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
pub(super) fn retrieval<'a>(span: &Span<'a>, first_word: &'a str) -> Option<&'a str> {
    let operation = operation(span).unwrap_or(first_word);
    let is_retrieval = RETRIEVALS.contains(&operation)
        && (has(span, OPERATION) || has(span, DATA_SOURCE) || has(span, REQUEST_MODEL));
    is_retrieval.then_some(operation)
}

/// The Vercel AI SDK names its call of the provider like `ai.generateText.doGenerate`.
fn is_vercel_call(operation: &str) -> bool {
    operation.starts_with("ai.") && operation.contains(".do")
}

fn has(span: &Span<'_>, keys: &[&str]) -> bool {
    first(&span.attributes, keys).is_some()
}

fn has_tokens(span: &Span<'_>) -> bool {
    tokens(&span.attributes, &TOKENS).is_some()
}
