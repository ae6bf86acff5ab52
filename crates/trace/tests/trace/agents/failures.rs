//! Failed jobs, failed model calls and lost steps, in requests and totals.
//!
//! The builders of `spans.rs` take `[trace, span, parent]` ids, and a start and an end in
//! milliseconds. `of` names a span's task, and `led` the term of its leader.

use hustings_trace::agents::{Act, requests};
use hustings_trace::internal::agents::{RequestDetails, TaskStats};

use super::spans::{Span, agent, chat, read, span};

fn attempt(job: &str, trace: u64) -> Span {
    span("raft.job", [trace, 1, 0], 0, 100).led(1).with("raft.job.name", job)
}

fn agent_run(trace: u64) -> [Span; 2] {
    [agent("writer", [trace, 2, 1], 10, 90), chat(100, [trace, 3, 2], 20, 80).led(1)]
}

fn stats(spans: &[Span]) -> TaskStats {
    TaskStats::of(&Vec::from_iter(&requests(&read(spans).0)))
}

#[test]
fn a_job_that_fails_before_or_after_its_agent_is_a_failed_request() {
    let mut spans = vec![
        attempt("digest", 1),
        attempt("digest", 2).failed("KeyError"),
        attempt("digest", 3).failed("ImportError"),
        attempt("without_agents", 4).failed("OSError"),
    ];
    spans.extend([1, 2].into_iter().flat_map(agent_run));

    let stats = stats(&spans);

    assert_eq!(stats.to_json()["outcomes"], serde_json::json!({ "done": 1, "failed": 2 }));
    assert!(!stats.is_lower_bound());
}

#[test]
fn a_run_whose_agent_span_is_lost_is_not_done() {
    let [_, call] = agent_run(1);

    let stats = stats(&[call]);

    assert_eq!((stats.outcomes.len(), stats.untold), (0, 1));
}

#[test]
fn a_failed_call_without_usage_is_free_only_if_it_was_refused() {
    for (error, may_be_billed) in [
        ("APIConnectionError", true),
        ("GeneratorExit", true),
        ("ValidationError at column 429", true),
        ("timeout", true),
        ("429", false),
        ("openai.RateLimitError", false),
        ("Error code: 503 - busy", false),
    ] {
        let (acts, _) = read(&[chat(0, [1, 1, 0], 0, 10).failed(error)]);
        assert_eq!(acts.iter().any(Act::shows_loss), may_be_billed, "{error}");
    }
}

#[test]
fn a_request_shows_an_attempt_that_left_no_span() {
    let report = span("raft.step.lost", [2, 1, 0], 51, 51).led(2).with("raft.step.task", "fatal");
    let (acts, notes) = read(&[
        span("task.announce", [1, 1, 0], 0, 0).of("fatal"),
        span("task.resume", [1, 2, 1], 50, 50).of("fatal").led(2),
        report.with("raft.step.name", "research").with("raft.step.attempt", 1),
    ]);

    let text = RequestDetails::of(&requests(&acts), 0, &acts, &notes).to_string();

    assert!(text.contains("n2 finds that attempt 1 of research was cut off"), "{text}");
    assert!(text.contains("tokens unknown"), "{text}");
    assert_eq!(notes.losses[0].election.as_deref(), Some("c/g/1"));
}

#[test]
fn a_request_shows_the_error_of_a_failed_step() {
    for (error_type, status, shown) in [
        ("error", "cannot ask:\n500", "FAILED: cannot ask:\\n500\n"),
        ("panic", "it panicked: a bug", "FAILED: panic (it panicked: a bug)\n"),
        ("error", "error", "FAILED: error\n"),
        ("lease_lost", "lease_lost", "FAILED: lease_lost\n"),
    ] {
        let step = span("task.step", [1, 2, 1], 0, 9).of("trip").step("write", "n1").led(1);
        let (acts, _) = read(&[step.with("error.type", error_type).failed(status)]);

        let text = requests(&acts)[0].to_string();

        assert!(text.contains(shown), "{text}");
        assert_eq!(acts[0].error.as_deref(), Some(error_type));
    }
}
