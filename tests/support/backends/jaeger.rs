//! Queries Jaeger through its API v3, the only one that its newest releases have.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};

use super::program::{escaped, get_json};

/// The in-memory storage refuses a depth of its `max_traces` or more.
const SEARCH_DEPTH: &str = "50000";

pub fn services(address: &str) -> Option<Vec<String>> {
    serde_json::from_value(get_json(address, "/api/v3/services")?["services"].take()).ok()
}

/// Returns one trace as OTLP JSON.
pub fn trace(address: &str, id: &str) -> Option<Value> {
    Some(get_json(address, &format!("/api/v3/traces/{id}"))?["result"].take())
}

/// Returns the service's traces of the hours around now, newest first, each as OTLP JSON.
pub fn search(address: &str, service: &str, operation: Option<&str>) -> Option<Vec<Value>> {
    let hour = Duration::from_hours(1);
    let [from, until] = [SystemTime::now() - hour, SystemTime::now() + hour]
        .map(|time| humantime::format_rfc3339_seconds(time).to_string());

    // Jaeger 2.19 has renamed the parameters. Each release ignores the names that it lacks.
    let parameters = [
        (["service_name", "serviceName"], service),
        (["operation_name", "operationName"], operation.unwrap_or_default()),
        (["start_time_min", "startTimeMin"], &from),
        (["start_time_max", "startTimeMax"], &until),
        (["num_traces", "searchDepth"], SEARCH_DEPTH),
    ];
    let mut query = Vec::new();
    for (names, value) in parameters.into_iter().filter(|(_, value)| !value.is_empty()) {
        query.extend(names.map(|name| format!("query.{name}={}", escaped(value))));
    }

    let found = get_json(address, &format!("/api/v3/traces?{}", query.join("&")))?;
    Some(by_trace(&found["result"]))
}

/// The spans of a document in OTLP JSON.
pub fn spans(document: &Value) -> impl Iterator<Item = &Value> {
    let scopes =
        list(&document["resourceSpans"]).flat_map(|resource| list(&resource["scopeSpans"]));
    scopes.flat_map(|scope| list(&scope["spans"]))
}

/// The attributes of a span or an event, each value as text.
pub fn attributes(owner: &Value) -> BTreeMap<String, String> {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let pair = |pair: &Value| {
        let value = pair["value"].as_object()?.values().next()?;
        Some((text(&pair["key"]), text(value)))
    };
    list(&owner["attributes"]).filter_map(pair).collect()
}

pub fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn by_trace(document: &Value) -> Vec<Value> {
    let mut traces = BTreeMap::<&str, Vec<Value>>::new();
    for resource in list(&document["resourceSpans"]) {
        for scope in list(&resource["scopeSpans"]) {
            for span in list(&scope["spans"]) {
                let scopes = json!([{ "scope": scope["scope"], "spans": [span] }]);
                let part = json!({ "resource": resource["resource"], "scopeSpans": scopes });
                traces.entry(span["traceId"].as_str().expect("an id")).or_default().push(part);
            }
        }
    }

    let mut traces = Vec::from_iter(traces.into_values().map(|it| json!({ "resourceSpans": it })));
    let start = |span: &Value| span["startTimeUnixNano"].as_str()?.parse::<u64>().ok();
    traces.sort_by_cached_key(|trace| std::cmp::Reverse(spans(trace).filter_map(start).min()));
    traces
}
