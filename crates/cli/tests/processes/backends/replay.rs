//! A recording that is replayed into the real Jaeger reads like its file.

use serde_json::{Value, json};

use super::tool::run;
use crate::support::backends::servers::jaeger;
use crate::support::samples;
use crate::support::waiting::poll;

/// The number of `raft.alive` spans, which fill more than two pages of search results.
const ALIVE_SPANS: u64 = 2_500;
const RECORDED: [&str; 4] = ["--since", "2026-12-20T11:00:00Z", "--until", "2026-12-20T16:00:00Z"];

/// `jaeger.yaml` has Jaeger adjust clock skew, which must not reach the answers.
#[test]
#[ignore = "needs jaeger"]
fn jaeger_gives_every_span_once_and_with_its_own_clock() {
    let mut exports: Vec<Value> = samples::plain("otlp.jsonl.gz")
        .lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
        .collect();
    for batch in exports.iter_mut().flat_map(|it| it["resourceSpans"].as_array_mut()).flatten() {
        if batch["resource"].to_string().contains("demo/b") {
            set_ahead(batch);
        }
    }
    exports.push(signs_of_life());

    let file = tempfile::NamedTempFile::new().expect("a file");
    let text: String = exports.iter().map(|export| format!("{export}\n")).collect();
    std::fs::write(&file, &text).expect("it is written");

    let (_jaeger, address, [_, otlp]) = jaeger();
    for export in text.lines() {
        let post = || ureq::post(format!("{otlp}/v1/traces")).content_type("application/json");
        poll("Jaeger to take spans", || post().send(export).ok());
    }

    let lines = |source: &[&str]| {
        let output = run(&[&["merge"], source].concat());
        let text = String::from_utf8(output.stdout).expect("UTF-8");
        // `merge` does not ask for heartbeats.
        let lines = text.lines().filter(|line| !line.contains("no heartbeat for"));
        let mut lines: Vec<String> = lines.map(str::to_owned).collect();
        lines.sort();
        lines
    };
    let expected = lines(&[file.path().to_str().expect("UTF-8")]);
    assert!(expected.len() as u64 > ALIVE_SPANS, "{expected:?}");

    let source = [&["--jaeger", &address][..], &RECORDED].concat();
    let is_complete = |found: &Vec<String>| found.len() >= expected.len();
    assert_eq!(
        poll("Jaeger to store all spans", || Some(lines(&source)).filter(is_complete)),
        expected
    );
}

/// Adds two seconds to every timestamp in an OTLP value.
fn set_ahead(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(set_ahead),
        Value::Object(fields) => fields.iter_mut().for_each(|(name, value)| {
            let nanos = value.as_str().and_then(|text| text.parse::<u64>().ok());
            match nanos.filter(|_| name.ends_with("UnixNano")) {
                Some(nanos) => *value = json!((nanos + 2_000_000_000).to_string()),
                None => set_ahead(value),
            }
        }),
        _ => {}
    }
}

/// Returns an OTLP export of `raft.alive` spans of member `a`, five seconds apart.
fn signs_of_life() -> Value {
    let pair =
        |key: &str, kind: &str, value: Value| json!({ "key": key, "value": { kind: value } });
    let texts =
        [("cluster.id", "demo"), ("group.id", "main"), ("node.id", "a"), ("role", "follower")];
    let groups = [
        ("intValue", json!("1"), &["node.incarnation", "term"][..]),
        ("doubleValue", json!(5.0), &["alive.interval", "timeout.min", "driver.lag"]),
        ("boolValue", json!(false), &["alive.exclusive", "work.running"]),
    ];
    let texts = texts.map(|(key, text)| pair(&format!("raft.{key}"), "stringValue", json!(text)));
    let mut attributes = texts.to_vec();
    for (kind, value, keys) in groups {
        attributes.extend(keys.iter().map(|key| pair(&format!("raft.{key}"), kind, value.clone())));
    }

    let span = |at: u64| {
        let time = ((1_797_765_300 + 5 * at) * 1_000_000_000).to_string();
        json!({
            "traceId": format!("{at:032x}"), "spanId": format!("{at:016x}"), "name": "raft.alive",
            "startTimeUnixNano": time, "endTimeUnixNano": time, "attributes": attributes,
        })
    };

    let resource = json!({ "attributes": [pair("service.name", "stringValue", json!("demo/a"))] });
    let scope = json!({ "spans": (1..=ALIVE_SPANS).map(span).collect::<Value>() });
    json!({ "resourceSpans": [{ "resource": resource, "scopeSpans": [scope] }] })
}
