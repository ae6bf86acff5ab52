//! Traces that other libraries recorded. The expected figures are what the mock model served: see
//! `samples/libraries/README.md`.

use hustings_trace::Reader;
use hustings_trace::agents::{Act, Kind, requests};
use hustings_trace::internal::agents::{Costs, Graph, TaskStats};
use serde_json::{Value, json};

use crate::support::samples;

/// Returns a sorted line for each agent and each model or tool that it called. A line ends with the
/// input and output tokens: `planner gpt-4o: 2 calls, 0 failed, 2050/205`.
pub(super) fn rows(acts: &[Act]) -> Vec<String> {
    let mut rows = Vec::new();
    for row in Costs::of(acts).rows {
        let (agent, cost) = (row.agent.as_deref().unwrap_or("?"), &row.cost);
        let (calls, failed, [input, output]) = (cost.calls, cost.failed, cost.tokens);
        rows.push(format!("{agent} {}: {calls} calls, {failed} failed, {input}/{output}", row.of));
    }
    rows.sort();
    rows
}

pub(super) fn edges(acts: &[Act]) -> Vec<String> {
    let edges = Graph::of(acts).edges.into_iter();
    edges.map(|((from, to), edge)| format!("{from} -> {to}: {}", edge.cost.calls)).collect()
}

/// Reads a sample, and checks that neither the order of its spans nor their repetition matters.
fn acts(sample: &str) -> Vec<Act> {
    let text = samples::plain(&format!("libraries/{sample}.json.gz"));
    let file: Value = serde_json::from_str(&text).expect("JSON");
    let list = |value: &Value| value.as_array().expect("a list").clone();
    let scopes = list(&file["resourceSpans"][0]["scopeSpans"]);
    let spans = scopes.iter().flat_map(|scope| list(&scope["spans"]));
    let lines: Vec<_> =
        spans.rev().map(|span| format!("{}\n", json!({ "spans": [span] }))).collect();
    let [acts, reversed] = [text, lines.concat().repeat(2)].map(|text| {
        let mut reader = Reader::new().with_acts();
        reader.read(sample, text.as_bytes(), &mut |read| drop(read.expect("it can be read")));
        let mut acts = reader.take_acts();
        acts.sort_by_key(|act| act.id);
        acts
    });
    assert_eq!(acts, reversed, "{sample}");
    acts
}

#[test]
fn pydantic_ai_counts_the_same_with_a_second_instrumentation() {
    for second in ["", "-openllmetry", "-openinference"] {
        let acts = acts(&format!("pydantic-ai-delegation{second}"));
        let expected = [
            "planner gpt-4o: 2 calls, 0 failed, 2100/210",
            "planner research: 1 calls, 0 failed, 0/0",
            "researcher gpt-4o-mini: 1 calls, 0 failed, 1040/104",
        ];
        assert_eq!(rows(&acts), expected, "{second}");
        let expected = [
            "planner -> gpt-4o: 2",
            "planner -> research: 1",
            "planner -> researcher: 1",
            "researcher -> gpt-4o-mini: 1",
        ];
        assert_eq!(edges(&acts), expected, "{second}");
        let request = &requests(&acts)[0];
        assert!(request.summary().ends_with("; 3454 tokens, 0.007568 USD"), "{request}");
        assert_eq!(TaskStats::of(&[request]).tokens.percentile(50), Some(3454));
    }
}

#[test]
fn a_streamed_call_counts_once() {
    let rows = rows(&acts("pydantic-ai-stream-openllmetry"));
    assert_eq!(rows[0], "planner gpt-4o: 2 calls, 0 failed, 2050/205");
}

#[test]
fn a_fallback_is_one_failed_call_and_one_that_succeeded() {
    let expected = [
        "planner gpt-4o-mini: 1 calls, 1 failed, 0/0",
        "planner gpt-4o: 1 calls, 0 failed, 1040/104",
    ];
    assert_eq!(rows(&acts("pydantic-ai-fallback-openinference")), expected);
}

#[test]
fn a_tool_that_raises_fails_the_request() {
    for sample in ["pydantic-ai-failing", "adk-failing", "adk-1-failing"] {
        let acts = acts(sample);
        let rows = rows(&acts);
        assert!(rows[0].ends_with(": 1 calls, 0 failed, 1010/101"), "{sample}: {rows:?}");
        assert_eq!(rows[1..], ["planner research: 1 calls, 1 failed, 0/0"], "{sample}");
        let request = &requests(&acts)[0];
        assert_eq!(request.error().map(|error| &**error), Some("RuntimeError"), "{sample}");
        assert_eq!(TaskStats::of(&[request]).outcomes.get("failed"), Some(&1));
        let of = |kind| acts.iter().find(|act| act.kind == kind).expect("an act");
        assert!(of(Kind::Model).end <= of(Kind::Tool).start, "the tool's time is not the model's");
    }
}

#[test]
fn missing_usage_is_not_zero() {
    let request = requests(&acts("pydantic-ai-no-usage"))[0].to_string();
    assert!(request.contains("tokens unknown") && request.contains("at least 1111 t"), "{request}");
}

#[test]
fn openllmetry_and_openinference_are_read_alone() {
    for sample in ["openllmetry", "openinference"] {
        let acts = acts(sample);
        let expected = [
            "planner gpt-4o-mini: 1 calls, 0 failed, 1090/109",
            "planner gpt-4o: 2 calls, 1 failed, 1040/104",
            "planner research: 1 calls, 0 failed, 0/0",
        ];
        assert_eq!(rows(&acts), expected, "{sample}");
        assert_eq!(requests(&acts)[0].error(), None, "the retry succeeded");
    }
}

#[test]
fn adk_counts_the_same_with_a_second_instrumentation() {
    for sample in ["adk", "adk-openllmetry", "adk-openinference"] {
        let acts = acts(sample);
        let expected = [
            "planner gemini-2.5-pro: 2 calls, 0 failed, 2100/210",
            "planner research: 1 calls, 0 failed, 0/0",
            "planner researcher: 1 calls, 0 failed, 0/0",
            "researcher gemini-2.5-flash: 1 calls, 0 failed, 1040/104",
        ];
        assert_eq!(rows(&acts), expected, "{sample}");
        assert!(edges(&acts).contains(&"planner -> researcher: 1".to_owned()), "{sample}");
    }
}

/// Each call has three spans, and the second agent runs inside the first call.
#[test]
fn adk_1_nests_agents_in_model_calls() {
    let acts = acts("adk-1-transfer-openinference");
    let expected = [
        "planner gemini-2.5-pro: 1 calls, 0 failed, 1010/101",
        "planner transfer_to_agent: 1 calls, 0 failed, 0/0",
        "writer gemini-2.5-flash: 1 calls, 0 failed, 1040/104",
    ];
    assert_eq!(rows(&acts), expected);
    assert!(edges(&acts).contains(&"planner -> writer: 1".to_owned()));
}

#[test]
fn rig_is_read() {
    let expected = [
        "planner book: 1 calls, 1 failed, 0/0",
        "planner gpt-4o: 2 calls, 0 failed, 2100/210",
        "planner researcher: 1 calls, 0 failed, 0/0",
        "researcher gpt-4o-mini: 1 calls, 0 failed, 1040/104",
    ];
    assert_eq!(rows(&acts("rig")), expected);
}
