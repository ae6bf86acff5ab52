//! Lists the attributes in which the conventions record each fact. In each list, the first
//! attribute present wins.

use crate::span::Attributes;

pub(super) const OPERATION: &[&str] =
    &["gen_ai.operation.name", "openinference.span.kind", "traceloop.span.kind", "ai.operationId"];
pub(super) const AGENT: &[&str] = &[
    "gen_ai.agent.name",
    "agent.name",
    "agent_name",
    "traceloop.entity.name",
    "ai.telemetry.functionId",
];
pub(super) const TOOL: &[&str] =
    &["gen_ai.tool.name", "tool.name", "traceloop.entity.name", "ai.toolCall.name"];
pub(super) const REQUEST_MODEL: &[&str] =
    &["gen_ai.request.model", "llm.request.model", "llm.request.model_name"];
pub(super) const RESPONSE_MODEL: &[&str] =
    &["gen_ai.response.model", "llm.model_name", "embedding.model_name", "ai.model.id"];
pub(super) const PROVIDER: &[&str] =
    &["gen_ai.provider.name", "gen_ai.system", "llm.system", "llm.vendor"];
/// The keys of input and output tokens. hustings writes the first pair.
pub(super) const TOKENS: [[&str; 2]; 5] = [
    ["gen_ai.usage.input_tokens", "gen_ai.usage.output_tokens"],
    ["gen_ai.usage.prompt_tokens", "gen_ai.usage.completion_tokens"],
    ["gen_ai.aggregated_usage.input_tokens", "gen_ai.aggregated_usage.output_tokens"],
    ["llm.token_count.prompt", "llm.token_count.completion"],
    ["llm.usage.prompt_tokens", "llm.usage.completion_tokens"],
];
/// The Vercel AI SDK also puts these on the spans around a call, so they do not identify one.
pub(super) const VERCEL_TOKENS: [[&str; 2]; 3] = [
    ["ai.usage.inputTokens", "ai.usage.outputTokens"],
    ["ai.usage.promptTokens", "ai.usage.completionTokens"],
    ["ai.usage.tokens", "ai.usage.outputTokens"],
];
pub(super) const COST_USD: &[&str] = &["operation.cost", "llm.cost.total", "gen_ai.usage.cost"];
pub(super) const DATA_SOURCE: &[&str] = &["gen_ai.data_source.id", "gen_ai.memory.store.id"];

/// Returns the first text that is not empty.
pub(super) fn first<'a>(attributes: &Attributes<'a>, keys: &[&str]) -> Option<&'a str> {
    keys.iter().find_map(|key| attributes.text(key).filter(|text| !text.is_empty()))
}

/// Returns the input and output tokens, from the first pair of keys that the span has.
pub(super) fn tokens(attributes: &Attributes<'_>, keys: &[[&str; 2]]) -> Option<[u64; 2]> {
    keys.iter().find_map(|[input, output]| {
        Some([attributes.number(input)?, attributes.number(output).unwrap_or_default()])
    })
}
