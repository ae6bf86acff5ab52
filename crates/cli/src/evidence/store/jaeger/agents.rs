//! Finds out whether a service in Jaeger has agent spans, whatever their names are.
//!
//! Jaeger cannot search for the presence of an attribute, and a shared Jaeger has too many traces
//! to download. So this reads a few traces of each operation, and searches for the usual values.

use std::collections::BTreeSet;

use serde::Deserialize;

use super::{Api, Backend, Batch, Range, Reply, SEARCH_DEPTH_ERROR, Search, StartFilter};
use crate::evidence::store::AGENT_ATTRIBUTES;
use crate::evidence::store::address::percent_encoded;

/// The number of traces that one search reads.
const SAMPLE_SIZE: usize = 20;
/// The name prefixes of agent spans. The suffixes are those of OpenLLMetry and OpenInference.
const AGENT_PREFIXES: [&str; 10] = [
    "task.",
    "invoke_agent",
    "execute_tool",
    "chat ",
    "generate_content",
    "call_llm",
    "agent run",
    "ai.",
    "Chat",
    "embeddings ",
];
const AGENT_SUFFIXES: [&str; 5] = [".agent", ".chat", ".tool", ".workflow", "ChatCompletion"];
/// These find the rare model call among other spans of the same name, such as `POST`.
const MODEL_TAGS: [(&str, &str); 5] = [
    ("gen_ai.operation.name", "chat"),
    ("gen_ai.operation.name", "embeddings"),
    ("gen_ai.operation.name", "generate_content"),
    ("gen_ai.operation.name", "text_completion"),
    ("openinference.span.kind", "LLM"),
];

#[derive(Deserialize)]
struct TaggedSpan {
    #[serde(default, alias = "operationName")]
    name: String,
    #[serde(alias = "tags")]
    attributes: Option<Vec<Tag>>,
}

#[derive(Deserialize)]
struct Tag {
    #[serde(default)]
    key: String,
}

/// Whether `service`, which has these operations, may have agent spans that start in `range`.
pub(super) fn has_agent_spans(
    backend: Backend<'_>,
    service: &str,
    operations: &BTreeSet<String>,
    range: Range,
) -> Result<bool, String> {
    let of_application =
        Vec::from_iter(operations.iter().filter(|name| !name.starts_with("raft.")));
    if of_application.is_empty() {
        return Ok(false);
    }
    if of_application.iter().any(|name| is_agent_name(name)) {
        return Ok(true);
    }

    let starts = StartFilter { range, min_duration: None };
    let path = |api: Api, operation: Option<&str>| {
        api.search(service, Search { operation, starts }, SAMPLE_SIZE)
    };

    // Early releases of Jaeger 2 ignore attributes in v3, and later ones cannot search in v1.
    for (key, value) in MODEL_TAGS {
        let tags = percent_encoded(&format!(r#"{{"{key}":"{value}"}}"#));
        let mut used = Api::V1;
        let mut reply = backend.fetch(&format!("{}&tags={tags}", path(used, None)))?;
        if !(reply.status.is_success() && reply.body.starts_with(b"{")) {
            used = Api::V3;
            reply = backend.fetch(&format!("{}&query.attributes={tags}", path(used, None)))?;
        }
        if shows_agent(used, reply, operations)? {
            return Ok(true);
        }
    }

    for operation in of_application {
        if shows_agent(Api::V3, backend.fetch(&path(Api::V3, Some(operation)))?, operations)? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn is_agent_name(name: &str) -> bool {
    AGENT_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        || AGENT_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
}

/// Whether a search found an agent span of one of `operations`. Its traces span other services too.
fn shows_agent(api: Api, reply: Reply, operations: &BTreeSet<String>) -> Result<bool, String> {
    if super::is_empty_result(&reply) {
        return Ok(false);
    }
    // A store that holds fewer traces than a sample can be read in full.
    if reply.error_contains(SEARCH_DEPTH_ERROR) {
        return Ok(true);
    }

    let reply = reply.success()?;
    for text in api.batches(&reply)? {
        let batch: Batch<TaggedSpan> =
            serde_json::from_str(text.get()).map_err(|error| reply.parse_error(&error))?;
        let own = batch.into_spans().filter(|span| operations.contains(&span.name));
        let mut tags = own.flat_map(|span| span.attributes.unwrap_or_default());
        if tags.any(|tag| AGENT_ATTRIBUTES.contains(&tag.key.as_str())) {
            return Ok(true);
        }
    }
    Ok(false)
}
