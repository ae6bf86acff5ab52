//! Recorded incidents get the same answers through the shipped sampling as without it.

use std::collections::BTreeSet;

use hustings::internal::registry;
use hustings::telemetry::ElectionSampler;
use opentelemetry::trace::{
    SpanContext, SpanId, SpanKind, TraceContextExt, TraceFlags, TraceId, TraceState,
};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::trace::{Sampler, SamplingDecision, ShouldSample};
use serde_json::{Value, json};

use super::tool::run;
use crate::support::backends::program::Program;
use crate::support::backends::servers::{otelcol, otelcol_after};
use crate::support::samples;
use crate::support::waiting::poll;

const INCIDENTS: [&str; 7] = [
    "crash_loop",
    "cut_leader",
    "followers_disk_still_fails",
    "kill_follower",
    "kill_leader_restart",
    "pause_follower",
    "power_loss",
];
const GAP: &str = "raft.heartbeat.gap";

/// The worst case: no share of heartbeats or of other spans, and no parent is sampled.
#[test]
#[ignore = "slow: .ci/faults runs it"]
fn the_election_sampler_keeps_the_evidence() {
    let others = Sampler::ParentBased(Box::new(Sampler::TraceIdRatioBased(0.0)));
    let sampler = ElectionSampler::new(others).heartbeats(0.0);
    let is_kept = |span: &&Value| {
        let trace = TraceId::from_hex(text(&span["traceId"])).expect("an id");
        let parent = SpanId::from_hex(span["parentSpanId"].as_str().unwrap_or("0")).expect("an id");
        let parent = SpanContext::new(trace, parent, TraceFlags::default(), true, TraceState::NONE);
        let parent = Context::new().with_remote_span_context(parent);
        let attributes = list(&span["attributes"]).map(|it| text(&it["key"]).to_owned());
        let attributes: Vec<_> = attributes.map(|key| KeyValue::new(key, true)).collect();
        let (name, kind) = (text(&span["name"]), SpanKind::Internal);
        let result = sampler.should_sample(Some(&parent), trace, name, &kind, &attributes, &[]);
        result.decision == SamplingDecision::RecordAndSample
    };

    for incident in INCIDENTS {
        let all = recorded(incident);
        let kept: Vec<Value> = all.iter().filter(is_kept).cloned().collect();
        assert_same_answers(incident, &all, &kept);
    }
    assert_eq!(one_span_of_each_kind().iter().find(|span| !is_kept(span)), None);
}

/// Each incident is followed by more traces of the application than the collector can hold.
#[test]
#[ignore = "needs otelcol"]
fn the_collector_keeps_the_evidence_in_a_burst_of_other_traces() {
    let (collector, [_, otlp]) = otelcol(&["otelcol.yaml"], "0", None);
    let recordings = INCIDENTS.map(recorded);
    for all in &recordings {
        all.chunks(10).for_each(|spans| send(&otlp, spans));
    }
    send(&otlp, &one_span_of_each_kind());
    send(&otlp, &(1..=12_000).map(|trace| span("GET", trace, 1)).collect::<Vec<_>>());

    let exported = flush(&collector, &otlp, 20_000);
    assert!(exported.iter().all(|span| span["name"] != "GET"));
    let is_kept = |span: &Value| exported.iter().any(|it| it["traceId"] == span["traceId"]);
    assert_eq!(one_span_of_each_kind().iter().find(|span| !is_kept(span)), None);

    for (incident, all) in INCIDENTS.iter().zip(&recordings) {
        let traces: BTreeSet<&str> = all.iter().map(|span| text(&span["traceId"])).collect();
        let kept = exported.iter().filter(|span| traces.contains(text(&span["traceId"])));
        assert_same_answers(incident, all, &kept.cloned().collect::<Vec<_>>());
    }
}

/// A paused follower records a heartbeat long after the leader has exported its round.
#[test]
#[ignore = "needs otelcol"]
fn the_collector_keeps_a_gap_that_arrives_after_its_round_was_dropped() {
    let (collector, [_, otlp]) = otelcol(&["otelcol.yaml"], "0", None);
    // Nothing shows that a trace was dropped, so rounds go on for three times the decision wait.
    for trace in 1..=60 {
        send(&otlp, &[span("raft.heartbeat", trace, 1)]);
        std::thread::sleep(std::time::Duration::from_millis(100));
    }

    let mut late = span("raft.heartbeat", 1, 2);
    late["attributes"] = json!([{ "key": GAP, "value": { "doubleValue": 6.0 } }]);
    send(&otlp, &[late]);

    let exported = flush(&collector, &otlp, 100);
    let heartbeats = exported.iter().filter(|span| span["name"] == "raft.heartbeat");
    assert_eq!(heartbeats.map(ends_gap).collect::<Vec<_>>(), [true]);
}

#[test]
#[ignore = "needs otelcol"]
fn the_collector_keeps_its_file_when_it_starts_again() {
    let earlier = export(&[span("raft.election.won", 1, 1)]) + "\n";
    let (collector, [_, otlp]) = otelcol_after(&earlier, &["otelcol.yaml"], "0", None);

    let exported = flush(&collector, &otlp, 2);
    let names = Vec::from_iter(exported.iter().map(|span| text(&span["name"])));
    assert_eq!(names, ["raft.election.won", "task.wait"]);
}

fn assert_same_answers(incident: &str, all: &[Value], kept: &[Value]) {
    assert!(kept.len() < all.len(), "{incident}: routine heartbeats are dropped");
    let gaps = |spans: &[Value]| spans.iter().filter(|span| ends_gap(span)).count();
    assert_eq!(gaps(kept), gaps(all), "{incident}: gaps");

    let [kept, all] = [kept, all].map(|spans| {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, export(spans)).expect("it is written");
        file
    });
    for command in ["why", "terms", "check"] {
        assert_eq!(answer(command, &kept), answer(command, &all), "{incident}: {command}");
    }
}

fn answer(command: &str, file: &tempfile::NamedTempFile) -> Vec<Value> {
    let output = run(&[command, "--json", file.path().to_str().expect("UTF-8")]);
    let values = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
    let mut values: Vec<Value> = values.map(|value| value.expect("JSON")).collect();
    assert!(!values.is_empty(), "{output:?}");

    // `silent_for_s` depends on the current time, so it differs between two commands.
    for silent in values.iter_mut().filter_map(|it| it.pointer_mut("/state/silent_for_s")) {
        silent.take();
    }
    values
}

fn recorded(incident: &str) -> Vec<Value> {
    spans_of(&samples::plain(&format!("incidents/{incident}.spans.gz")))
}

/// A trace for each kind of span but heartbeats, since the recordings lack newer kinds.
fn one_span_of_each_kind() -> Vec<Value> {
    let names = registry::SPANS.iter().map(|span| span.name);
    let names = names.filter(|name| !name.starts_with("raft.heartbeat"));
    names.zip(30_000..).map(|(name, trace)| span(name, trace, 1)).collect()
}

/// Skips a line that is still being written.
fn spans_of(lines: &str) -> Vec<Value> {
    let exports: Vec<Value> = lines.lines().flat_map(serde_json::from_str).collect();
    let resources = exports.iter().flat_map(|export| list(&export["resourceSpans"]));
    let scopes = resources.flat_map(|resource| list(&resource["scopeSpans"]));
    scopes.flat_map(|scope| list(&scope["spans"])).cloned().collect()
}

fn export(spans: &[Value]) -> String {
    let spans = serde_json::to_string(spans).expect("JSON");
    format!(r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":{spans}}}]}}]}}"#)
}

fn send(otlp: &str, spans: &[Value]) {
    let request = ureq::post(format!("{otlp}/v1/traces")).content_type("application/json");
    request.send(export(spans)).expect("the collector takes spans");
}

/// Sends a marker span with this trace id, waits for it, and returns all exported spans.
fn flush(collector: &Program, otlp: &str, trace: u64) -> Vec<Value> {
    send(otlp, &[span("task.wait", trace, 1)]);
    poll("the last span", || {
        let spans =
            spans_of(&std::fs::read_to_string(collector.folder().join("traces.jsonl")).ok()?);
        spans.iter().any(|span| span["name"] == "task.wait").then_some(spans)
    })
}

fn span(name: &str, trace: u64, id: u64) -> Value {
    json!({ "name": name, "traceId": format!("{trace:032x}"), "spanId": format!("{id:016x}") })
}

fn ends_gap(span: &Value) -> bool {
    list(&span["attributes"]).any(|attribute| attribute["key"] == GAP)
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}
