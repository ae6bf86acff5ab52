//! Reads the status of a span, which OTLP has as a field and Jaeger as tags.

use crate::agents::error_types;
use crate::span::Span;
use crate::value::{Fields, Value};

/// OTLP's number for `STATUS_CODE_ERROR`.
const ERROR_CODE: u64 = 2;

/// If the span's status is an error: the type of its exception, or else the status message.
pub(super) fn failure<'a>(span: &Span<'a>, fields: &'a Fields<'_>) -> Option<&'a str> {
    if !has_failed(span, fields) {
        return None;
    }

    let thrown = span.events.iter().rev().find_map(|at| at.attributes.text("exception.type"));
    let text = thrown.or_else(|| message(span, fields));
    Some(text.and_then(|text| text.lines().next()).unwrap_or(error_types::UNSPECIFIED))
}

pub(super) fn message<'a>(span: &Span<'a>, fields: &'a Fields<'_>) -> Option<&'a str> {
    let message = fields.get("status").and_then(Value::fields).and_then(|it| it.text("message"));
    message.or_else(|| span.attributes.text("otel.status_description"))
}

fn has_failed(span: &Span<'_>, fields: &Fields<'_>) -> bool {
    let tags = &span.attributes;
    let code = fields.get("status").and_then(Value::fields).and_then(|status| status.get("code"));
    let code_name = code.and_then(Value::text).or_else(|| tags.text("otel.status_code"));

    code.and_then(Value::number) == Some(ERROR_CODE)
        || matches!(code_name, Some("STATUS_CODE_ERROR" | "ERROR"))
        || tags.flag("error") == Some(true)
}
