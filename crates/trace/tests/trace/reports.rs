//! Reports that have codes, and those of older releases, which have only messages.

use hustings_trace::{Fact, Reader};
use serde_json::json;

use crate::support::samples;

#[test]
fn stored_journals_keep_their_reasons() {
    let files = ["a", "b", "c"].map(|node| {
        format!("../../../../../tests/storage/formats/journal-v2-reasons/{node}.journal.gz")
    });

    let (records, flaws) = samples::read(&files.each_ref().map(String::as_str));

    let reasons = records.iter().filter_map(|record| match &record.fact {
        Fact::Stopping { reason, .. } | Fact::StartFailed { reason, .. } => Some(&**reason),
        _ => None,
    });
    assert_eq!(Vec::from_iter(reasons), ["signal", "signal", "signal", "transport", "signal"]);
    assert_eq!(flaws, []);
}

#[test]
fn the_messages_of_older_releases_give_the_same_facts_as_codes() {
    let condition = |kind, text| json!({ "condition": kind, "holds": true, "peers": "b=clock", "text": text, "term": 1 });
    let attempt = |error| json!({ "jobs_term": 1, "job": "sync", "attempt": 1, "outcome": "failed", "error": error });
    let overdue = "overdue (job mail, due 02:30; job sync, due 02:30, waits for the run before)";
    let cases = [
        (condition("job_overdue", overdue), r#"jobs: ["mail", "sync"], blocked_jobs: ["sync"]"#),
        (condition("job_gave_up", ""), "severity: Page, blocks_rollout: false"),
        (condition("certificate_expiring", "tls.crt has expired"), r#"Some("expired")"#),
        (condition("work_absent", "(its socket cannot be made again)"), "socket_lost"),
        (condition("clocks_differ", "b: its clock is 90ms behind"), r#"[("b", -90)]"#),
        (attempt("signal 9, SIGKILL"), "has_died: true"),
        (attempt("it showed no progress for 4s"), "has_died: false, silent_for: Some(4s)"),
        (attempt("it showed no progress for 4s, and cannot be stopped"), "Some(14s)"),
    ];

    for (mut line, expected) in cases {
        line["role"] = "leader".into();
        line["run"] = json!({
            "cluster": "shop", "group": "main", "node": "a", "incarnation": 1, "wall_unix_ns": 1, "at": 1,
        });
        // A journal is recognized by its first key.
        let text = line.to_string().replacen('{', r#"{"v":2,"#, 1);

        let mut facts = Vec::new();
        Reader::new().read("old", text.as_bytes(), &mut |read| facts.push(read.unwrap().fact));

        assert!(format!("{facts:?}").contains(expected), "{expected}: {facts:?}");
    }
}
