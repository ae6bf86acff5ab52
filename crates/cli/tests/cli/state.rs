//! `hustings state` on the spans of agents.

use super::commands::run;

/// Builds OTLP JSON lines from `(second, node, application status)` triples.
fn spans(states: &[(u64, &str, &str)]) -> String {
    let text = |key: &str, value: &str| serde_json::json!({ "key": key, "value": { "stringValue": value } });
    let line = |(number, (second, node, status)): (u64, &(u64, &str, &str))| {
        let time = (1_797_794_760 + second) * 1_000_000_000;
        let who = [
            text("raft.cluster.id", "demo"),
            text("raft.group.id", "main"),
            text("raft.node.id", node),
            text("raft.node.incarnation", "1"),
        ];
        let event = serde_json::json!({ "name": "raft.collective_state", "timeUnixNano": time,
            "attributes": [text("raft.application.status", status), text("raft.event.sequence", &number.to_string())] });
        let id = format!("{number:016x}");
        let span = serde_json::json!({ "traceId": id, "spanId": id, "name": "raft.transition",
            "startTimeUnixNano": time, "endTimeUnixNano": time, "attributes": who, "events": [event] });
        format!(
            "{}\n",
            serde_json::json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": [span] }] }] })
        )
    };
    (1..).zip(states).map(line).collect()
}

#[test]
fn state_shows_agents_their_deadlock_and_the_diff() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("spans.jsonl");
    let states = [
        (1, "a", "working queue=1 done=7 goal=book"),
        (2, "b", "waiting queue=1 done=3 for=a"),
        (11, "a", "waiting queue=1 done=7 for=b goal=book"),
        (20, "b", "waiting queue=2 done=3 for=a"),
    ];
    std::fs::write(&file, spans(&states)).expect("a file");
    let shown = |flags: &[&str]| {
        let (status, out, err) = run(&[&["state", file.to_str().expect("UTF-8")], flags].concat());
        assert_eq!(status, 0, "{err}");
        out
    };
    let now = shown(&[]);
    assert!(now.contains("  a      waiting   b          1      7     -        book\n"), "{now}");
    let deadlock = "deadlock since 2026-12-20 19:26:11.000: a waits for b (book), b waits for a\n";
    assert!(now.ends_with(deadlock), "{now}");
    let changed = shown(&["--diff", "19:26:05"]);
    assert!(changed.contains("waiting > working  b > -"), "{changed}");
    assert!(changed.contains("2 > 1"), "the queue of b: {changed}");
}
