//! Encodes spans as OTLP JSON, the format of the OpenTelemetry Collector's file exporter.

use std::time::{SystemTime, UNIX_EPOCH};

use opentelemetry::trace::{SpanKind, Status};
use opentelemetry::{Array, KeyValue, Value};
use opentelemetry_sdk::trace::SpanData;
use serde_json::{Value as Json, json};

/// Encodes spans as one line of OTLP JSON. Use it to save the spans of a test for
/// `hustings explain`, or to pass them to a [`Reader`](crate::Reader).
#[must_use]
pub fn to_json(spans: &[SpanData]) -> String {
    let spans: Vec<Json> = spans.iter().map(span).collect();
    json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": spans }] }] }).to_string()
}

fn span(span: &SpanData) -> Json {
    let event = |event: &opentelemetry::trace::Event| {
        json!({
            "name": event.name,
            "timeUnixNano": nanos(event.timestamp),
            "attributes": attributes(&event.attributes),
        })
    };
    let link = |link: &opentelemetry::trace::Link| {
        json!({
            "traceId": link.span_context.trace_id().to_string(),
            "spanId": link.span_context.span_id().to_string(),
            "attributes": attributes(&link.attributes),
        })
    };

    // OTLP's JSON encoding gives enums as their protobuf numbers.
    let kind = match span.span_kind {
        SpanKind::Internal => 1,
        SpanKind::Server => 2,
        SpanKind::Client => 3,
        SpanKind::Producer => 4,
        SpanKind::Consumer => 5,
    };
    let status = match &span.status {
        Status::Unset => json!({}),
        Status::Ok => json!({ "code": 1 }),
        Status::Error { description } => json!({ "code": 2, "message": description }),
    };

    json!({
        "traceId": span.span_context.trace_id().to_string(),
        "spanId": span.span_context.span_id().to_string(),
        "parentSpanId": span.parent_span_id.to_string(),
        "name": span.name,
        "kind": kind,
        "status": status,
        "startTimeUnixNano": nanos(span.start_time),
        "endTimeUnixNano": nanos(span.end_time),
        "attributes": attributes(&span.attributes),
        "events": span.events.iter().map(event).collect::<Vec<_>>(),
        "links": span.links.iter().map(link).collect::<Vec<_>>(),
    })
}

/// Formats Unix nanoseconds as a string, because not every JSON parser has 64-bit integers.
fn nanos(at: SystemTime) -> String {
    at.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos().to_string()
}

fn attributes(attributes: &[KeyValue]) -> Vec<Json> {
    let pair = |pair: &KeyValue| json!({ "key": pair.key.as_str(), "value": value(&pair.value) });
    attributes.iter().map(pair).collect()
}

fn value(value: &Value) -> Json {
    let array = |array: &Array| -> Vec<Json> {
        match array {
            Array::Bool(all) => all.iter().map(|one| json!({ "boolValue": one })).collect(),
            Array::I64(all) => {
                all.iter().map(|one| json!({ "intValue": one.to_string() })).collect()
            }
            Array::F64(all) => all.iter().map(|one| json!({ "doubleValue": one })).collect(),
            Array::String(all) => {
                all.iter().map(|one| json!({ "stringValue": one.as_str() })).collect()
            }
            _ => Vec::new(),
        }
    };
    match value {
        Value::Bool(value) => json!({ "boolValue": value }),
        Value::I64(value) => json!({ "intValue": value.to_string() }),
        Value::F64(value) => json!({ "doubleValue": value }),
        Value::Array(value) => json!({ "arrayValue": { "values": array(value) } }),
        value => json!({ "stringValue": value.as_str() }),
    }
}
