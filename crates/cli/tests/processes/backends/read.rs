//! Parses the traces of Jaeger, Tempo, Zipkin and the collector into one span type.

use serde_json::Value;

/// A span as a backend shows it. Attribute values carry their type in front: `int 3`, `text ok`.
#[derive(Debug, Clone)]
pub(crate) struct Span {
    pub(crate) trace: String,
    pub(crate) id: String,
    pub(crate) parent: Option<String>,
    /// The service name, without its `<cluster>/` prefix.
    pub(crate) service: String,
    pub(crate) name: String,
    /// In nanoseconds, or in microseconds from Zipkin.
    pub(crate) start: u64,
    pub(crate) end: u64,
    attributes: Vec<(String, String)>,
}

impl Span {
    /// Whether the span is called `name`, with or without an outcome suffix.
    pub(crate) fn is_a(&self, name: &str) -> bool {
        self.name.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    }

    fn attribute(&self, key: &str) -> Option<&str> {
        self.attributes.iter().find(|(k, _)| k == key).map(|(_, value)| value.as_str())
    }

    pub(crate) fn text(&self, key: &str) -> Option<&str> {
        self.attribute(key)?.strip_prefix("text ")
    }

    pub(crate) fn int(&self, key: &str) -> Option<i64> {
        self.attribute(key)?.strip_prefix("int ")?.parse().ok()
    }

    pub(crate) fn is_true(&self, key: &str) -> bool {
        self.attribute(key) == Some("bool true")
    }

    /// The type under which an attribute arrived.
    pub(crate) fn kind_of(&self, key: &str) -> Option<&str> {
        Some(self.attribute(key)?.split_once(' ')?.0)
    }
}

/// Parses a trace of Tempo's API, which is OTLP JSON with another envelope and base64 ids.
pub(crate) fn of_tempo(id: &str, trace: &Value) -> Vec<Span> {
    let mut spans = Vec::new();
    for batch in list(&trace["batches"]) {
        collect(batch, "scopeSpans", &mut spans);
    }
    for span in &mut spans {
        // Span ids can stay in base64: they are only compared within this trace.
        id.clone_into(&mut span.trace);
    }
    spans
}

/// Parses a trace of Zipkin's API. Names are lowercase and all tags are strings, so a tag that
/// parses as an integer counts as one.
pub(crate) fn of_zipkin(trace: &Value) -> Vec<Span> {
    let typed = |value: String| match value.parse::<i64>() {
        Ok(number) => format!("int {number}"),
        Err(_) => format!("text {value}"),
    };
    let span = |span: &Value| {
        let start = span["timestamp"].as_u64().unwrap_or_default();
        let tags = span["tags"].as_object().into_iter().flatten();
        Span {
            trace: text(&span["traceId"]),
            id: text(&span["id"]),
            parent: span["parentId"].as_str().map(str::to_owned),
            service: member(text(&span["localEndpoint"]["serviceName"])),
            name: text(&span["name"]),
            start,
            end: start + span["duration"].as_u64().unwrap_or_default(),
            attributes: tags.map(|(key, value)| (key.clone(), typed(text(value)))).collect(),
        }
    };
    list(trace).iter().map(span).collect()
}

/// Parses OTLP JSON: a line of the collector's file, or a trace of Jaeger.
pub(crate) fn of_otlp(line: &Value) -> Vec<Span> {
    let mut spans = Vec::new();
    for resource in list(&line["resourceSpans"]) {
        collect(resource, "scopeSpans", &mut spans);
    }
    spans
}

/// The node of the service `<cluster>/<node>`.
fn member(service: String) -> String {
    service.rsplit_once('/').map(|(_, node)| node.to_owned()).unwrap_or(service)
}

fn collect(resource: &Value, scopes: &str, spans: &mut Vec<Span>) {
    let service = attributes(&resource["resource"]["attributes"]);
    let service =
        service.iter().find(|(key, _)| key == "service.name").map(|(_, value)| value.clone());
    let service = service
        .and_then(|value| value.strip_prefix("text ").map(str::to_owned))
        .map(member)
        .unwrap_or_default();

    for span in list(&resource[scopes]).iter().flat_map(|scope| list(&scope["spans"])) {
        let parent = text(&span["parentSpanId"]);
        spans.push(Span {
            trace: text(&span["traceId"]),
            id: text(&span["spanId"]),
            parent: Some(parent).filter(|parent| !parent.is_empty()),
            service: service.clone(),
            name: text(&span["name"]),
            start: number(&span["startTimeUnixNano"]),
            end: number(&span["endTimeUnixNano"]),
            attributes: attributes(&span["attributes"]),
        });
    }
}

fn attributes(pairs: &Value) -> Vec<(String, String)> {
    let typed = |value: &Value| {
        let Some((kind, value)) = value.as_object().and_then(|value| value.iter().next()) else {
            return String::new();
        };
        let kind = match kind.as_str() {
            "stringValue" => "text",
            "intValue" => "int",
            "doubleValue" => "double",
            "boolValue" => "bool",
            _ => "other",
        };
        // Integers of 64 bits are text in OTLP's JSON.
        let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        format!("{kind} {value}")
    };
    list(pairs).iter().map(|pair| (text(&pair["key"]), typed(&pair["value"]))).collect()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn number(value: &Value) -> u64 {
    value.as_u64().or_else(|| value.as_str()?.parse().ok()).unwrap_or_default()
}
