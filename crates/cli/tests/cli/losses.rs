//! The reports attribute model calls to a leader and a job, and mark a total as a lower bound if
//! spans were lost or sampled. The span builders take `[trace id, span id, parent id]`, with 0 for
//! no parent, and then the start and the end in milliseconds. `chat` takes its input tokens first.
//!
//! `led(1)` attributes a span to the leader `n1` of the election `c/g/1`.

use serde_json::{Value, json};

use super::commands::run;

use crate::support::agent_spans as spans;
use spans::{Span, agent, chat, span};

fn file(text: &str) -> tempfile::TempPath {
    let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
    std::fs::write(&path, text).unwrap();
    path
}

/// Returns the exit status and all output.
fn run_on(spans: &[Span], command: &[&str]) -> (i32, String) {
    let spans: Vec<&Value> = spans.iter().map(|span| &span.0).collect();
    let path =
        file(&json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": spans }] }] }).to_string());
    let (status, out, err) = run(&[command, &[path.to_str().unwrap()]].concat());
    (status, out + &err)
}

/// Returns the name, the input tokens and `lower_bound` of each row.
fn costs(spans: &[Span], by: &str) -> Value {
    let (_, out) = run_on(spans, &["costs", "--json", "--by", by]);
    let report: Value = serde_json::from_str(&out).expect(&out);
    let rows = report["rows"].as_array().unwrap().iter();
    rows.map(|row| json!([row["name"], row["input_tokens"], row["lower_bound"]])).collect()
}

/// Returns the exit code of `stats --slo`: 0 if the objective is met, 1 if it is missed, and 2 if
/// it is invalid or cannot be judged.
fn slo_exit_code(spans: &[Span], objective: &str) -> i32 {
    let path = file(&format!("[limit]\n{objective}"));
    run_on(spans, &["stats", "--slo", path.to_str().unwrap()]).0
}

fn job() -> Span {
    span("raft.job", [1, 1, 0], 0, 32_000).led(1).with("raft.job.name", "digest")
}

fn won_election(term: u64) -> Span {
    span("raft.election.won", [90 + term, 1, 0], 50, 60)
        .led(term)
        .with("raft.election.outcome", "won")
}

#[test]
fn a_call_takes_its_election_from_an_ancestor_or_a_link() {
    let mut linked = span("batch", [2, 1, 0], 70, 90);
    linked.0["links"] = json!([{ "traceId": format!("{:032x}", 92), "spanId": "1" }]);
    let spans = [
        job(),
        span("fetch", [1, 2, 1], 1, 30),
        chat(1, [1, 3, 2], 2, 20),
        span("raft.leadership.resigned", [8, 1, 0], 0, 40).led(1),
        won_election(2),
        linked,
        chat(20, [2, 2, 1], 71, 80),
        // An unrelated request, whose caller exports elsewhere.
        agent("helper", [3, 2, 1], 70, 90),
        chat(300, [3, 3, 2], 71, 80),
    ];

    assert_eq!(
        costs(&spans, "leader"),
        json!([[null, 300, false], ["c/g/1", 1, false], ["c/g/2", 20, false]])
    );
    assert_eq!(costs(&spans, "job"), json!([[null, 320, false], ["digest", 1, false]]));
    assert!(run_on(&spans[..3], &["request"]).1.contains("Leader: n1 (elected in T1), job digest"));
}

#[test]
fn a_call_that_names_its_leader_still_belongs_to_its_agent() {
    let spans = [agent("writer", [1, 1, 0], 0, 9).led(1), chat(5, [1, 2, 1], 1, 8).led(1)];
    assert_eq!(costs(&spans, "agent"), json!([["writer", 5, false]]));
}

#[test]
fn a_request_shows_its_cancelled_job() {
    let spans = [job().with("raft.job.outcome", "timed_out"), chat(5, [1, 2, 1], 1, 8)];
    let (_, out) = run_on(&spans, &["request"]);
    for part in ["n1 runs digest for 32", "FAILED: timed_out", "at least 5 tokens"] {
        assert!(out.contains(part), "{out}");
    }
}

#[test]
fn each_kind_of_loss_makes_the_totals_a_lower_bound() {
    let call = chat(5, [1, 1, 0], 1, 8).led(1);
    let event = |name, term| span(name, [2, 1, 0], 20, 20).led(term);
    let failed = |error| event("raft.work.failed", 1).with("raft.work.error", error);
    let attempt = |term, outcome| event("raft.job.failed", term).with("raft.job.outcome", outcome);
    // Each span is paired with whether it shows that other spans of term 1 may have been lost.
    let evidence = [
        (won_election(1), false),
        (won_election(2), true),
        (failed("no database"), false),
        (failed("the holder's process ended without a release"), true),
        (attempt(1, "failed"), false),
        (attempt(1, "interrupted"), true),
        (attempt(3, "unknown"), true),
        (chat(0, [2, 1, 0], 9, 20).led(1).with("error.type", "RateLimitError"), false),
        (chat(0, [2, 1, 0], 9, 20).led(1).with("error.type", "work_dropped"), true),
        (agent("orphan", [2, 2, 1], 9, 20).led(1), true),
    ];

    for (span, is_loss) in evidence {
        let case = span.0.to_string();
        let spans = [call.clone(), span];
        assert_eq!(costs(&spans, "leader"), json!([["c/g/1", 5, is_loss]]), "{case}");
        for command in ["costs", "graph", "stats"] {
            assert_eq!(
                run_on(&spans, &[command]).1.contains("at least"),
                is_loss,
                "{command} {case}"
            );
        }
        assert_eq!(slo_exit_code(&spans, "tokens = 9"), if is_loss { 2 } else { 0 }, "{case}");
        assert_eq!(slo_exit_code(&spans, "tokens = 4"), 1, "{case}");
    }
}

#[test]
fn a_waiting_task_lasts_until_the_input_ends() {
    let spans =
        [span("task.announce", [1, 1, 0], 0, 0).of("t"), span("other", [2, 1, 0], 0, 40_000)];
    let (_, out) = run_on(&spans, &["request"]);
    assert!(out.contains("still waiting") && out.contains("queued 40"), "{out}");
}

#[test]
fn no_spelling_lets_a_missed_objective_pass() {
    let priced = |trace, currency| {
        chat(5, [trace, 1, 0], 0, 900)
            .with("agent.cost.amount", 0.5)
            .with("agent.cost.currency", currency)
    };
    for (limit, status) in
        [("1 eur", 0), ("0.1 eur", 1), ("0.1 €", 1), ("0.1 EUR each", 2), ("1 USD", 2)]
    {
        assert_eq!(
            slo_exit_code(&[priced(1, "EUR")], &format!("cost = '{limit}'")),
            status,
            "{limit}"
        );
    }
    assert_eq!(slo_exit_code(&[priced(1, "EUR"), priced(2, "USD")], "cost = '1 EUR'"), 2);
    assert_eq!(slo_exit_code(&[priced(1, "EUR")], "leaderless = '1s'"), 2);
}

#[test]
fn concurrent_langchain_calls_with_two_instrumentations_count_once_each() {
    let call = |name, ids, from, to| {
        let call = span(name, ids, from, to).with("openinference.span.kind", "LLM");
        call.with("llm.model_name", "small").with("llm.token_count.prompt", 100)
    };
    let beside_the_agent = [[1, 5, 1], [1, 6, 1]];
    let in_own_traces = [[2, 5, 0], [3, 6, 0]];
    for [first, second] in [beside_the_agent, in_own_traces] {
        let spans = [
            agent("support", [1, 2, 1], 0, 99),
            call("ChatOpenAI", [1, 3, 2], 1, 90),
            call("ChatOpenAI", [1, 4, 2], 2, 50),
            call("ChatCompletion", first, 3, 89),
            call("ChatCompletion", second, 4, 49),
        ];
        assert_eq!(costs(&spans, "agent"), json!([["support", 200, false]]));
        assert!(
            run_on(&spans, &["request", &format!("{:032x}", second[0])]).1.contains("200 tokens")
        );
    }

    // A kill loses the spans between the job and LangChain's call.
    let killed = [
        job().with("raft.job.outcome", "interrupted"),
        call("ChatOpenAI", [1, 3, 2], 1, 90).led(1),
        call("ChatCompletion", [1, 4, 1], 3, 89).led(1),
    ];
    assert_eq!(costs(&killed, "leader"), json!([["c/g/1", 100, true]]));
}

#[test]
fn a_killed_request_outside_the_work_marks_only_its_own_row() {
    let spans = [job(), chat(1, [1, 2, 1], 1, 8), chat(20, [2, 2, 1], 1, 8)];
    assert_eq!(costs(&spans, "leader"), json!([[null, 20, true], ["c/g/1", 1, false]]));
}

#[test]
fn a_vercel_trace_without_elections_is_summed_and_drawn() {
    let tool = span("ai.toolCall", [1, 3, 1], 9, 20).with("ai.toolCall.name", "lookup");
    let spans = [span("ai.generateText", [1, 1, 0], 0, 30), chat(5, [1, 2, 1], 1, 8), tool];
    assert_eq!(costs(&spans, "model"), json!([["lookup", null, false], ["small", 5, false]]));

    let folder = tempfile::tempdir().unwrap();
    let page = folder.path().join("page.html");
    assert_eq!(run_on(&spans, &["render", "-o", page.to_str().unwrap()]).0, 0);
    assert!(std::fs::read_to_string(page).unwrap().contains("calls the tool lookup"));
}

#[test]
fn each_sign_of_sampling_makes_the_totals_a_lower_bound() {
    let call = || chat(5, [1, 1, 0], 1, 8).led(1);
    let marked = |span: Span| span.with("raft.sampling.partial", true);
    let with_state = |state: &str| {
        let mut call = call();
        call.0["traceState"] = state.into();
        call
    };
    let other = || span("item", [2, 1, 0], 1, 8);

    for (spans, is_sampled) in [
        (vec![call()], false),
        (vec![marked(call())], true),
        (vec![with_state("a=b, ot=rv:6e6d1a75832a2f;th:e666")], true),
        (vec![with_state("ot=th:0,not=th:8")], false),
        (vec![call().with("w3c.tracestate", "ot=th:8")], true),
        (vec![call(), marked(other().led(1))], true),
        (vec![call(), marked(other().with("raft.election.id", "other/g/1"))], false),
    ] {
        assert_eq!(costs(&spans, "leader"), json!([["c/g/1", 5, is_sampled]]));

        // A request is judged by its own spans.
        let request = (spans.len() == 1).then_some(("request", "/total"));
        let totals = [("costs", "/total"), ("graph", ""), ("stats", "/tasks")];
        for (command, path) in totals.into_iter().chain(request) {
            let text = run_on(&spans, &[command]).1;
            assert_eq!(text.contains("traces are sampled"), is_sampled, "{text}");
            assert!(!text.contains("killed"), "{text}");

            let json: Value =
                serde_json::from_str(&run_on(&spans, &[command, "--json"]).1).unwrap();
            let total = json.pointer(path).unwrap();
            assert!(total["sampled"] == is_sampled && total["lower_bound"] == is_sampled, "{json}");
        }
    }

    assert!(
        run_on(&[marked(other().led(1))], &["costs"]).1.contains("may have dropped every call")
    );
}

#[test]
fn repeated_gaps_in_a_members_spans_show_sampling() {
    // A member is due to record a sign of life every 5 s, and these arrive at `seconds`. One gap
    // proves nothing, and neither do gaps that a recorded `stall` explains.
    for (seconds, stall, is_sampled) in [
        ([5, 10, 15], 0, false),
        ([5, 10, 60], 0, false),
        ([5, 15, 60], 0, true),
        ([25, 45, 65], 15, false),
    ] {
        let alive = |second: u64| {
            span("raft.alive", [second, 1, 0], second * 1000, second * 1000)
                .led(1)
                .with("raft.group.id", "g")
                .with("raft.node.start", "1f")
                .with("raft.alive.interval", 5)
                .with("raft.driver.lag", stall)
        };
        let spans = [&seconds.map(alive)[..], &[chat(5, [1, 1, 0], 1, 8).led(1)]].concat();

        let text = run_on(&spans, &["costs"]).1;
        assert_eq!(text.contains("at least 5"), is_sampled, "{seconds:?}: {text}");
    }
}
