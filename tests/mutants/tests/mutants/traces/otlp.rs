//! Spans as OTLP writes them in JSON.

use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use opentelemetry::trace::SpanKind;
use opentelemetry::{Array, Context, KeyValue, Value};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{Span, SpanData, SpanProcessor};
use serde_json::json;

use super::members::lock;

/// Writes each span that ends on a line of its own.
#[derive(Debug, Clone, Default)]
pub(crate) struct Exporter(Arc<Mutex<String>>);

impl Exporter {
    /// Returns and clears the written lines.
    pub(crate) fn take(&self) -> String {
        std::mem::take(&mut *lock(&self.0))
    }
}

impl SpanProcessor for Exporter {
    fn on_start(&self, _: &mut Span, _: &Context) {}
    fn on_end(&self, span: SpanData) {
        let line = json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": [written(&span)] }] }] });
        *lock(&self.0) += &format!("{line}\n");
    }
    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }
    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
}

fn written(span: &SpanData) -> serde_json::Value {
    let event = |event: &opentelemetry::trace::Event| {
        json!({
            "timeUnixNano": nanos(event.timestamp), "name": event.name,
            "attributes": attributes(&event.attributes),
        })
    };
    let kind = match span.span_kind {
        SpanKind::Server => 2,
        SpanKind::Client => 3,
        _ => 1,
    };
    json!({
        "traceId": span.span_context.trace_id().to_string(),
        "spanId": span.span_context.span_id().to_string(),
        "parentSpanId": span.parent_span_id.to_string(),
        "name": span.name, "kind": kind,
        "startTimeUnixNano": nanos(span.start_time), "endTimeUnixNano": nanos(span.end_time),
        "attributes": attributes(&span.attributes),
        "events": span.events.events.iter().map(event).collect::<Vec<_>>(),
    })
}

fn attributes(attributes: &[KeyValue]) -> Vec<serde_json::Value> {
    let written = |KeyValue { key, value, .. }: &KeyValue| {
        let value = match value {
            Value::Bool(flag) => json!({ "boolValue": flag }),
            Value::I64(number) => json!({ "intValue": number.to_string() }),
            Value::F64(number) => json!({ "doubleValue": number }),
            Value::Array(Array::String(texts)) => {
                let texts = texts.iter().map(|text| json!({ "stringValue": text.as_str() }));
                json!({ "arrayValue": { "values": texts.collect::<Vec<_>>() } })
            }
            other => json!({ "stringValue": other.as_str() }),
        };
        json!({ "key": key.as_str(), "value": value })
    };
    attributes.iter().map(written).collect()
}

fn nanos(wall: SystemTime) -> String {
    let since = wall.duration_since(SystemTime::UNIX_EPOCH).expect("after 1970");
    since.as_nanos().to_string()
}
