//! Formats recorded prompts, answers and tool calls as the JSON that the GenAI conventions require.
//! The JSON is a string, since OpenTelemetry's Rust API has no structured span attributes.

use serde_json::{Value, json};

use super::Content;

/// The finish reason of an answer whose caller has not stated one. Phoenix, a trace viewer, drops
/// an output message that has none.
pub(super) const UNKNOWN: &str = "unknown";

/// The structural fields of messages and parts, which are never shortened.
const STRUCTURE: &[&str] =
    &["role", "type", "finish_reason", "id", "name", "modality", "mime_type"];

impl Content {
    pub(super) fn attribute(self) -> &'static str {
        match self {
            Content::Prompt => "gen_ai.input.messages",
            Content::Answer => "gen_ai.output.messages",
            Content::Arguments => "gen_ai.tool.call.arguments",
            Content::Result => "gen_ai.tool.call.result",
            Content::Instructions => "gen_ai.system_instructions",
        }
    }

    /// The attribute's value, within the length limit of attributes. `None` if nothing valid fits.
    pub(super) fn json(self, text: &str, finish_reason: &str) -> Option<String> {
        let limit = length_limit();

        // Text that is already JSON of the required shape is used. Any other is wrapped in it.
        let given = serde_json::from_str(text).ok().filter(|value| self.has_shape(value));
        let given = given.and_then(|mut value| {
            if self == Content::Answer {
                add_finish_reason(&mut value, finish_reason);
            } else if text.len() <= limit {
                // As written: parsing reorders keys and rounds long numbers.
                return Some(text.to_owned());
            }
            fit_to_limit(&value, limit)
        });
        given.or_else(|| fit_to_limit(&self.wrap(text, finish_reason), limit))
    }

    /// Whether `value` has the structure that the conventions require for this kind of content.
    fn has_shape(self, value: &Value) -> bool {
        let list_of = |is_item: fn(&Value) -> bool| {
            value.as_array().is_some_and(|list| !list.is_empty() && list.iter().all(is_item))
        };
        match self {
            Content::Prompt | Content::Answer => list_of(is_message),
            Content::Instructions => list_of(is_part),
            Content::Arguments | Content::Result => value.is_object(),
        }
    }

    fn wrap(self, text: &str, finish_reason: &str) -> Value {
        let parts = || json!([{ "type": "text", "content": text }]);
        match self {
            Content::Prompt => json!([{ "role": "user", "parts": parts() }]),
            Content::Answer => {
                json!([{ "role": "assistant", "parts": parts(), "finish_reason": finish_reason }])
            }
            Content::Instructions => parts(),
            Content::Arguments | Content::Result => json!({ "value": text }),
        }
    }
}

fn is_message(message: &Value) -> bool {
    message["role"].is_string()
        && (message["name"].is_string() || message["name"].is_null())
        && message["parts"].as_array().is_some_and(|parts| parts.iter().all(is_part))
}

fn is_part(part: &Value) -> bool {
    match part["type"].as_str() {
        Some("text" | "reasoning") => part["content"].is_string(),
        Some("tool_call") => part["name"].is_string(),
        kind => kind.is_some(),
    }
}

fn add_finish_reason(messages: &mut Value, finish_reason: &str) {
    let messages = messages.as_array_mut().into_iter().flatten();
    for message in messages.filter(|message| !message["finish_reason"].is_string()) {
        message["finish_reason"] = finish_reason.into();
    }
}

/// Returns the attribute length limit. An exporter's truncation would leave invalid JSON.
fn length_limit() -> usize {
    ["OTEL_SPAN_ATTRIBUTE_VALUE_LENGTH_LIMIT", "OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT"]
        .iter()
        .find_map(|name| std::env::var(name).ok()?.trim().parse().ok())
        .unwrap_or(usize::MAX)
}

/// The JSON in at most `limit` bytes, with its longest texts shortened as little as possible.
fn fit_to_limit(value: &Value, limit: usize) -> Option<String> {
    let fitting = |value: &Value| Some(value.to_string()).filter(|json| json.len() <= limit);
    fitting(value).or_else(|| {
        // Binary search for the most characters per text with which the JSON fits.
        let (mut best, mut low, mut high) = (None, 0, limit);
        while low < high {
            let (middle, mut short) = (low.midpoint(high), value.clone());
            shorten(&mut short, middle);
            match fitting(&short) {
                Some(json) => (best, low) = (Some(json), middle + 1),
                None => high = middle,
            }
        }
        best
    })
}

/// Cuts each text after `chars` characters, and marks the cut.
fn shorten(value: &mut Value, chars: usize) {
    match value {
        Value::String(text) => {
            let cut = text.char_indices().nth(chars).map(|(at, _)| at);
            if let Some(at) = cut.filter(|at| at + '…'.len_utf8() < text.len()) {
                text.replace_range(at.., "…");
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| shorten(item, chars)),
        Value::Object(fields) => fields
            .iter_mut()
            .filter(|(key, _)| !STRUCTURE.contains(&key.as_str()))
            .for_each(|(_, field)| shorten(field, chars)),
        _ => {}
    }
}
