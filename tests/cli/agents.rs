//! `costs`, `graph` and `request` on the traces of other libraries.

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
fn nothing_usable_is_an_error_that_names_the_conventions() {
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
