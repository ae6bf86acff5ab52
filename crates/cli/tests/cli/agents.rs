//! Tests `hustings costs`, `graph` and `request` on recorded traces of AI agent libraries. The
//! expected figures are those of the recordings in `crates/trace/tests/trace/samples`.

use serde_json::{Value, json};

use super::commands::run;
use crate::support::samples;

/// Runs a command on a sample in which some text is replaced.
fn on(sample: &str, edits: &[(&str, &str)], command: &[&str]) -> (i32, String, String) {
    let text = samples::plain(&format!("libraries/{sample}.json.gz"));
    let file = tempfile::NamedTempFile::new().expect("a file");
    let text = edits.iter().fold(text, |text, (old, new)| text.replace(old, new));
    std::fs::write(&file, text).expect("it is written");
    run(&[command, &[file.path().to_str().expect("UTF-8")]].concat())
}

fn json(sample: &str, command: &str) -> Value {
    let (status, out, err) = on(sample, &[], &[command, "--json"]);
    assert_eq!(status, 0, "{err}");
    serde_json::from_str(&out).expect(&out)
}

#[test]
fn each_command_prints_json() {
    let sample = "pydantic-ai-failing";
    let (costs, request) = (json(sample, "costs"), json(sample, "request"));
    let total = &costs["total"];
    assert_eq!([&total["calls"], &total["failed"], &total["input_tokens"]], [2, 1, 1010]);
    assert_eq!(total["cost"], json!({ "USD": 0.003_535 }));
    assert_eq!(costs["rows"][1]["name"], "research");
    assert_eq!(costs["rows"][1]["input_tokens"], Value::Null);
    assert_eq!((&request["total"], &request["error"]), (total, &json!("RuntimeError")));
    let edge = &json(sample, "graph")["edges"][1];
    assert_eq!([&edge["from"], &edge["to"]], ["planner", "research"]);
    assert_eq!(edge["failed"], 1);
    assert_eq!(on(sample, &[], &["graph", "--json", "--format", "dot"]).0, 2);
}

#[test]
fn unknown_usage_is_shown_as_unknown() {
    let sample = "pydantic-ai-no-usage";
    let (_, out, _) = on(sample, &[], &["costs"]);
    for part in ["input tokens", "1010 + unknown", "No usage is recorded for 1 model call."] {
        assert!(out.contains(part), "{out}");
    }
    assert_eq!(json(sample, "costs")["rows"][0]["calls_without_usage"], 1);
    let (_, out, _) = on(sample, &[("_tokens", "_words")], &["costs"]);
    let cells: Vec<_> = out.lines().nth(1).expect("a row").split_whitespace().collect();
    assert_eq!(cells[..5], ["gpt-4o", "2", "0", "unknown", "unknown"]);
}

#[test]
fn a_name_with_control_characters_takes_one_row() {
    for command in ["costs", "graph", "request"] {
        let (_, plain, _) = on("pydantic-ai-failing", &[], &[command]);
        let (_, out, _) = on("pydantic-ai-failing", &[("research", r"a\u001b[31m\nb")], &[command]);
        assert!(out.contains(r"a\u{1b}[31m\nb") && !out.contains('\u{1b}'), "{out}");
        assert_eq!(out.lines().count(), plain.lines().count());
    }
}

#[test]
fn input_without_agent_spans_is_an_error_that_names_the_conventions() {
    let no_calls = [("\"LLM\"", "\"CHAIN\""), ("\"TOOL\"", "\"CHAIN\"")];
    let (status, _, err) = on("openinference", &no_calls, &["costs"]);
    assert!(status == 2 && err.contains("has 1 agent span "), "{err}");
    assert!(on("openinference", &no_calls, &["graph"]).1.contains("planner: no calls"));
    for command in ["costs", "graph", "request"] {
        let foreign = [("openinference.", "other."), ("llm.", "other.")];
        let (status, out, err) = on("openinference", &foreign, &[command]);
        assert!(status == 2 && out.is_empty() && err.contains("OpenLLMetry"), "{out}{err}");
        assert!(err.contains("6 other spans"), "{err}");
    }
}

/// Jaeger's traces of a service with failing steps, batches and workers. Its own ledger had 47 model
/// calls for 0.05231 EUR.
fn of_service(command: &[&str]) -> String {
    let file = samples::path("service.json.gz");
    let (status, out, err) = run(&[command, &[file.to_str().expect("UTF-8")]].concat());
    assert_eq!(status, 0, "{err}");
    out
}

#[test]
fn request_shows_compensations_plans_repeats_and_triggered_work() {
    for (request, part) in [
        ("saga", "COMPENSATES hotel"),
        ("plan", "w3 reflects: retry"),
        ("b2", "In the same trace: b3"),
        ("d2bbe8ddd531f85481ecc252f9cebc6e", "not counted above: 2 requests, 2200 tokens"),
        // The trace of a repeated submission.
        ("d8d39a6833552eb1c5e9f1354e8641fc", "reports: failed"),
    ] {
        let out = of_service(&["request", request]);
        assert!(out.contains(part), "{out}");
    }
    let spawn: Value = serde_json::from_str(&of_service(&["request", "--json", "spawn"])).unwrap();
    assert_eq!([&spawn["total"]["calls"], &spawn["triggered"][0]["total"]["calls"]], [0, 1]);
}

#[test]
fn costs_graph_and_state_report_shares_origins_and_workers() {
    let costs = of_service(&["costs"]);
    assert!(costs.contains("small  47 ") && costs.contains("0.052310 EUR"), "{costs}");
    assert!(costs.contains("queued 44.75 s (86 %), working 7.14 s (14 %), other"), "{costs}");
    let graph = of_service(&["graph"]);
    assert!(graph.contains("origin of errors: w5 failed 3 times"), "{graph}");
    assert!(graph.contains("in its call of db; that made w3, w4 fail too"), "{graph}");
    let state = |at| of_service(&["state", "--at", at]);
    assert!(state("20:31:02").contains("w5     idle"), "{}", state("20:31:02"));
    assert!(state("20:32:00").contains("w5     gone"), "{}", state("20:32:00"));
}
