//! Recorded spans, as the stubs of backends store them.

use serde_json::{Value, json};

use crate::support::samples;

#[derive(Debug, Clone)]
pub(super) struct Span {
    pub(super) service: String,
    pub(super) trace: String,
    pub(super) name: String,
    /// In nanoseconds since 1970.
    pub(super) start: u64,
    pub(super) end: u64,
    /// As OTLP.
    pub(super) json: Value,
}

impl Span {
    pub(super) fn new(service: &str, json: Value) -> Span {
        let text = |field: &str| json[field].as_str().expect(field).to_owned();
        Span {
            service: service.to_owned(),
            trace: text("traceId"),
            name: text("name"),
            start: text("startTimeUnixNano").parse().expect("a time"),
            end: text("endTimeUnixNano").parse().expect("a time"),
            json,
        }
    }

    pub(super) fn attribute(&self, key: &str) -> Option<&Value> {
        attribute(&self.json, key)
    }

    /// An element of `resourceSpans` with only this span.
    pub(super) fn batch(&self) -> String {
        let name = json!({ "key": "service.name", "value": { "stringValue": self.service } });
        let span = &self.json;
        format!(r#"{{"resource":{{"attributes":[{name}]}},"scopeSpans":[{{"spans":[{span}]}}]}}"#)
    }
}

/// The spans of a sample. Without a resource, each member is a service.
pub(super) fn load(sample: &str) -> Vec<Span> {
    samples::plain(sample).lines().flat_map(spans_of).collect()
}

/// The spans of an OTLP export, or of an answer of Jaeger or Tempo.
pub(super) fn spans_of(text: &str) -> Vec<Span> {
    let value: Value = serde_json::from_str(text).expect("JSON");
    let places = ["/resourceSpans", "/result/resourceSpans", "/trace/resourceSpans", "/batches"];
    let mut spans = Vec::new();
    for batch in places.iter().filter_map(|place| value.pointer(place)).flat_map(list) {
        for span in list(&batch["scopeSpans"]).iter().flat_map(|scope| list(&scope["spans"])) {
            let service = attribute(&batch["resource"], "service.name");
            let service = service.or(attribute(span, "raft.node.id")).and_then(Value::as_str);
            spans.push(Span::new(service.expect("a service"), span.clone()));
        }
    }
    spans
}

/// An OTLP export.
pub(super) fn export<'s>(spans: impl IntoIterator<Item = &'s Span>) -> String {
    let batches: Vec<String> = spans.into_iter().map(Span::batch).collect();
    format!(r#"{{"resourceSpans":[{}]}}"#, batches.join(","))
}

fn attribute<'v>(of: &'v Value, key: &str) -> Option<&'v Value> {
    let pair = list(&of["attributes"]).iter().find(|pair| pair["key"] == key)?;
    pair["value"].as_object()?.values().next()
}

pub(super) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
