//! Tests how agent reports count calls and tokens in handmade traces, with shapes that the recorded
//! samples lack: nested, duplicated or missing spans, and older attribute names.
//!
//! The first two arguments of each builder are the ids of the span and its parent. `rows` ends each
//! line with the input and output tokens, and `chat` has a tenth as many output as input tokens.

use hustings_trace::Reader;
use hustings_trace::agents::{Act, requests};
use hustings_trace::internal::agents::{Costs, Graph, TaskStats};
use serde_json::{Value, json};

use super::libraries::{edges, rows};

/// Starts at `id` seconds, and ends before its parent if that has a lower id.
fn span(id: u64, parent: u64, name: &str, attributes: Value) -> Value {
    let Value::Object(pairs) = attributes else { panic!("attributes are an object") };
    let pairs = pairs.iter().map(|(key, value)| json!({ "key": key, "value": { "value": value } }));
    json!({ "traceId": "ab", "spanId": format!("{id:x}"), "parentSpanId": format!("{parent:x}"),
        "name": name, "attributes": pairs.collect::<Vec<_>>(),
        "startTimeUnixNano": id * 1_000_000_000, "endTimeUnixNano": (1000 - id) * 1_000_000_000 })
}

fn agent(id: u64, parent: u64, name: &str) -> Value {
    span(id, parent, &format!("invoke_agent {name}"), json!({ "gen_ai.agent.name": name }))
}

fn chat(id: u64, parent: u64, model: &str, input: u64) -> Value {
    let mut attributes = json!({ "gen_ai.request.model": model });
    if input > 0 {
        attributes["gen_ai.usage.input_tokens"] = json!(input);
        attributes["gen_ai.usage.output_tokens"] = json!(input / 10);
    }
    span(id, parent, "chat", attributes)
}

fn with(mut span: Value, key: &str, value: Value) -> Value {
    span[key] = value;
    span
}

fn failed(span: Value) -> Value {
    with(span, "status", json!({ "code": "STATUS_CODE_ERROR", "message": "overloaded\ntrace" }))
}

fn read(spans: &[Value]) -> Vec<Act> {
    let (mut reader, text) = (Reader::new().with_acts(), json!({ "spans": spans }).to_string());
    reader.read("spans", text.as_bytes(), &mut |read| drop(read.expect("it can be read")));
    reader.take_acts()
}

#[test]
fn each_attempt_inside_a_call_counts_and_their_sum_does_not() {
    let attempts = [failed(chat(3, 2, "m", 0)), chat(4, 2, "m", 100), chat(5, 2, "m", 200)];
    let acts = read(&[&[agent(1, 0, "a"), chat(2, 1, "router", 300)], &attempts[..]].concat());
    assert_eq!(rows(&acts), ["a m: 3 calls, 1 failed, 300/30"]);
}

#[test]
fn usage_counts_whichever_of_two_nested_spans_states_it() {
    for (outer, inner) in [(100, 0), (0, 100)] {
        let between = span(3, 2, "POST", json!({}));
        let acts =
            read(&[agent(1, 0, "a"), chat(2, 1, "m", outer), between, chat(4, 3, "m", inner)]);
        assert_eq!(rows(&acts), ["a m: 1 calls, 0 failed, 100/10"]);
        assert!(!acts.iter().any(Act::lacks_usage));
    }
}

#[test]
fn another_model_with_other_usage_is_another_call() {
    let acts = read(&[agent(1, 0, "a"), chat(2, 1, "m", 100), chat(3, 2, "guard", 20)]);
    assert_eq!(rows(&acts), ["a guard: 1 calls, 0 failed, 20/2", "a m: 1 calls, 0 failed, 100/10"]);
}

#[test]
fn a_success_after_a_failed_attempt_counts_without_a_span_of_its_own() {
    let acts = read(&[agent(1, 0, "a"), chat(2, 1, "m", 100), failed(chat(3, 2, "m", 0))]);
    assert_eq!(rows(&acts), ["a m: 2 calls, 1 failed, 100/10"]);
}

#[test]
fn equal_calls_at_once_are_two_unless_two_instrumentations_recorded_them() {
    let [a, one, other] = [agent(1, 0, "a"), chat(2, 1, "m", 100), chat(3, 1, "m", 100)];
    let twin = with(other.clone(), "name", json!("openai.chat"));
    assert_eq!(rows(&read(&[a.clone(), one.clone(), other])), ["a m: 2 calls, 0 failed, 200/20"]);
    assert_eq!(rows(&read(&[a, one, twin])), ["a m: 1 calls, 0 failed, 100/10"]);
}

#[test]
fn an_agents_usage_counts_only_if_no_call_states_any() {
    let usage = json!({ "gen_ai.agent.name": "a", "gen_ai.usage.input_tokens": 100 });
    let total = span(1, 0, "invoke_agent a", usage);
    assert_eq!(Costs::of(&read(std::slice::from_ref(&total))).tokens(), [100, 0]);
    let acts = read(&[total, chat(2, 1, "m", 100)]);
    assert_eq!(rows(&acts), ["a m: 1 calls, 0 failed, 100/10"]);
}

#[test]
fn two_spans_of_one_agent_or_tool_are_one_call() {
    let tool = json!({ "traceloop.span.kind": "tool", "traceloop.entity.name": "t" });
    let acts = read(&[
        agent(1, 0, "a"),
        span(2, 1, "agent_run [a]", json!({})),
        span(3, 2, "execute_tool t", json!({})),
        failed(span(4, 3, "t.tool", tool)),
    ]);
    assert_eq!((acts.len(), rows(&acts)), (2, vec!["a t: 1 calls, 1 failed, 0/0".to_owned()]));
    assert_eq!(acts[1].error.as_deref(), Some("overloaded"));
}

#[test]
fn a_caller_is_found_through_many_spans_and_a_missing_one_is_unknown() {
    let mut spans = vec![chat(200, 199, "m", 100), chat(300, 299, "m", 200), agent(1, 0, "a")];
    spans.extend((2..200).map(|id| span(id, id - 1, "wait for it", json!({}))));
    assert_eq!(edges(&read(&spans)), ["(unknown) -> m: 1", "a -> m: 1"]);
}

#[test]
fn a_link_to_a_span_around_an_agent_still_leads_to_it() {
    let link = json!([{ "traceId": "ab", "spanId": "2",
        "attributes": [{ "key": "agent.link.type", "value": { "stringValue": "triggered_by" } }] }]);
    let around = span(2, 1, "react", json!({}));
    let later = with(agent(4, 0, "c"), "links", link);
    let acts = read(&[agent(1, 0, "a"), around, agent(3, 2, "b"), later]);
    assert_eq!(edges(&acts), ["a -> b: 1", "b -> c: 1"]);
}

#[test]
fn older_names_are_read() {
    for attributes in [
        json!({ "gen_ai.system": "m", "gen_ai.usage.prompt_tokens": 100,
            "gen_ai.usage.completion_tokens": 10 }),
        json!({ "llm.request.type": "chat", "llm.request.model": "m",
            "llm.usage.prompt_tokens": 100, "llm.usage.completion_tokens": 10 }),
    ] {
        let created = span(3, 1, "create_agent b", json!({ "gen_ai.request.model": "m" }));
        let run = span(1, 0, "agent run", json!({ "agent_name": "a" }));
        let acts = read(&[run, span(2, 1, "completion", attributes), created]);
        assert_eq!(rows(&acts), ["a m: 1 calls, 0 failed, 100/10"]);
    }
}

#[test]
fn jaeger_marks_a_failure_by_a_tag() {
    let acts = read(&[json!({ "operationName": "execute_tool t", "traceID": "ab", "spanID": "1",
        "startTime": 1, "duration": 1, "tags": [{ "key": "error", "value": true }] })]);
    assert_eq!(acts[0].error.as_deref(), Some("error"));
}

#[test]
fn a_task_with_unknown_usage_has_no_token_figure() {
    let other = with(chat(1, 0, "m", 0), "traceId", json!("cd"));
    let found = requests(&read(&[chat(1, 0, "m", 100), other]));
    let tokens = TaskStats::of(&found.iter().collect::<Vec<_>>()).tokens;
    assert_eq!((tokens.len(), tokens.percentile(1)), (1, Some(110)));
}

#[test]
fn names_are_escaped_in_every_output() {
    let name = "<b>x</b>\u{1b}[31m\n\u{202e}`#lt;";
    let acts = read(&[agent(1, 0, name), chat(2, 1, &format!("{name}2"), 100)]);
    let (graph, request) = (Graph::of(&acts), requests(&acts)[0].to_string());
    for text in [graph.mermaid(), graph.dot(), graph.svg(), request, graph.findings().concat()] {
        assert!(text.contains("[31m\\") && !text.contains(['\u{1b}', '\u{202e}']), "{text}");
    }
    assert_eq!(graph.mermaid().lines().count(), 4);
    assert!(graph.mermaid().contains(r"#60;b#62;x#60;/b#62;\u{1b}[31m\n\u{202e}#96;#35;lt;"));
}
