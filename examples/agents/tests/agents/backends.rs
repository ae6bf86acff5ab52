//! Reads the programs' telemetry back from real Jaeger, Tempo, collector and Prometheus servers.

use std::collections::BTreeSet;
use std::process::Command;

use crate::support::backends::program::{escaped, get, get_json};
use crate::support::backends::prometheus::Prometheus;
use crate::support::backends::{jaeger, servers};
use hustings_trace::Reader;
use hustings_trace::agents::{Act, Cascades, Kind, Request, requests};

use crate::support::waiting::wait_for;

/// Runs 100 tasks while leaders and workers are killed.
fn delegate(endpoint: &str) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_delegation"));
    command.args(["--tasks", "100", "--kills", "4"]);
    run_quietly(command.env("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint));
}

fn run_quietly(program: &mut Command) {
    super::programs::run_alone(program.env("RUST_LOG", "off"));
}

fn read_all(traces: &[impl ToString]) -> Vec<Act> {
    read(Vec::from_iter(traces.iter().map(ToString::to_string)).join("\n").as_bytes())
}

fn read(answer: &[u8]) -> Vec<Act> {
    let mut reader = Reader::new().with_acts();
    reader.read("an answer", answer, &mut |read| drop(read.expect("it can be read")));
    reader.take_acts()
}

/// Whether a later leader resumed the request, and its spans from start to end have arrived.
fn is_complete_and_resumed(request: &Request) -> bool {
    let has = |kind| request.acts.iter().any(|act| act.kind == kind);
    request.resumed > 0 && has(Kind::Announced) && has(Kind::Worked) && has(Kind::Reported)
}

/// Asserts that the request's trace shows work, waiting, its resumption and a link to an election.
fn assert_shows_failover(request: &Request) {
    let leaders: BTreeSet<_> =
        request.acts.iter().filter_map(|act| act.election.as_ref()).collect();
    assert!(!leaders.is_empty(), "{request}");
    assert!(!request.waited.is_zero() && !request.worked.is_zero(), "{request}");
    assert!(request.to_string().contains(", resumed by "), "{request}");
}

#[test]
#[ignore = "needs jaeger"]
fn jaeger_shows_one_trace_for_a_task_with_two_leaders() {
    let (_jaeger, query_address, [endpoint, _]) = servers::jaeger();
    delegate(&endpoint);
    let request = wait_for("a task with two leaders", || {
        (0..3).find_map(|index| {
            let service = format!("orchestrator-{index}");
            let acts = read_all(&jaeger::search(&query_address, &service, Some("task.resume"))?);
            requests(&acts).into_iter().find(is_complete_and_resumed)
        })
    });
    assert_shows_failover(&request);

    // A click leads from the task to the election that allowed it.
    let trace =
        jaeger::trace(&query_address, &format!("{:032x}", request.trace)).expect("the trace");
    let link = |span| jaeger::attributes(span).remove("raft.link.authorized_by");
    let election = jaeger::spans(&trace).find_map(link).expect("a link");
    wait_for("the election", || {
        let found = jaeger::trace(&query_address, &election)?;
        jaeger::spans(&found).any(|span| span["name"] == "raft.election.won").then_some(())
    });
}

/// The tasks come in batches of four, and every fifth twice. The model refuses every tenth three times.
///
/// The counts are exact only under one leader, because a failover interrupts steps and repeats them.
/// So nothing is killed, and the members tolerate the pauses of a busy machine.
#[test]
#[ignore = "needs jaeger"]
fn jaeger_has_the_counts_of_the_ledger_and_the_model() {
    let (_jaeger, query_address, [endpoint, _]) = servers::jaeger();
    let mut command = Command::new(env!("CARGO_BIN_EXE_delegation"));
    command.args(["--tasks", "40", "--kills", "0"]).env("TOLERATE_PAUSES_SECONDS", "5");
    run_quietly(command.env("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint));

    // Jaeger stores the spans in batches. A model call can be assigned to its task only when the
    // spans above it have arrived too. There are 88 attempts: 80 steps and 8 retries.
    let expected_counts = [
        (Kind::Announced, 48),
        (Kind::Awarded, 88),
        (Kind::Asked, 88),
        (Kind::Worked, 88),
        (Kind::Model, 88),
        (Kind::Reported, 40),
    ];
    let count = |acts: &[Act], kind| acts.iter().filter(|act| act.kind == kind).count();
    let acts = wait_for("all spans", || {
        let search = |index| jaeger::search(&query_address, &format!("orchestrator-{index}"), None);
        let acts = read_all(&(0..3).map(search).collect::<Option<Vec<_>>>()?.concat());
        let is_complete = expected_counts.iter().all(|&(kind, least)| count(&acts, kind) >= least);
        is_complete.then_some(acts)
    });

    let tasks = requests(&acts);
    assert_eq!(tasks.len(), 40);
    assert_eq!(tasks.iter().map(|task| task.trace).collect::<BTreeSet<_>>().len(), 10);
    for task in &tasks {
        assert_eq!(task.resumed, 0, "the leader changed: {task}");
        let tokens: u64 = task.acts.iter().flat_map(|act| act.tokens).sum();
        let is_refused = task.task.as_ref().is_some_and(|id| id.ends_with('9'));
        let expected = if is_refused { (Some("failed"), 4, 1360) } else { (Some("done"), 2, 1910) };
        let outcome = task.outcome().map(|outcome| &**outcome);
        assert_eq!((outcome, count(&task.acts, Kind::Model), tokens), expected, "{task}");
        let shares = task.shares();
        assert_eq!(shares.queued + shares.no_leader + shares.working + shares.other, task.lasted);
    }

    let origins = Cascades::of(&acts).to_json()["error_origins"].take();
    let errors = origins.as_array().expect("a list").iter().map(|origin| origin["errors"].as_u64());
    assert_eq!(errors.sum::<Option<u64>>(), Some(12), "{origins}");
}

#[test]
#[ignore = "needs tempo"]
fn live_tempo_finds_the_requests_that_met_a_change_of_leader() {
    let (_tempo, query_address, endpoint) = servers::tempo();
    delegate(&endpoint);
    let request = wait_for("a task with two leaders", || {
        let query = escaped("{ name = \"task.resume\" }");
        let found = get_json(&query_address, &format!("/api/search?limit=100&q={query}"))?;
        found["traces"].as_array()?.iter().find_map(|trace| {
            let id = trace["traceID"].as_str()?;
            let acts = read(&get(&query_address, &format!("/api/v2/traces/{id}"))?);
            requests(&acts).into_iter().find(is_complete_and_resumed)
        })
    });
    assert_shows_failover(&request);
}

/// The sampling rate for uneventful requests is set to 0 %.
#[test]
#[ignore = "needs otelcol"]
fn the_collector_keeps_every_request_that_met_a_change_of_leader() {
    let (collector, [endpoint, _]) = servers::otelcol(&["otelcol.yaml"], "0", None);
    delegate(&endpoint);
    let file = collector.folder().join("traces.jsonl");
    let kept = wait_for("a task with two leaders", || {
        let text = std::fs::read(&file).ok()?;
        // The last line may still be under way.
        let end = text.iter().rposition(|byte| *byte == b'\n')?;
        let acts = read(&text[..end]);
        let kept = requests(&acts);
        kept.iter().any(is_complete_and_resumed).then_some(kept)
    });

    // A killed leader that restarts and wins again resumes its tasks without recording a wait.
    let matches_policy =
        |act: &Act| matches!(act.kind, Kind::Resumed | Kind::Waited) || act.error.is_some();
    let is_selected = |request: &&Request| request.acts.iter().any(matches_policy);
    // The collector keeps whole traces, and a batch of tasks shares one.
    let traces: BTreeSet<u128> =
        kept.iter().filter(is_selected).map(|request| request.trace).collect();
    let others = kept.iter().filter(|request| !traces.contains(&request.trace));
    let others: Vec<String> = others.map(ToString::to_string).collect();
    assert!(others.is_empty(), "{}", others.join("\n"));
}

/// The bounds are loose, because a killed process loses its last measurements.
#[test]
#[ignore = "needs prometheus"]
fn prometheus_shows_task_waiting_times_and_usage() {
    let prometheus = Prometheus::start(1);
    let mut variables = prometheus.variables();
    // Metrics must also work with the trace export off.
    variables.push(("OTEL_TRACES_EXPORTER", "none".to_owned()));
    variables.push(("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:9".to_owned()));
    let mut command = Command::new(env!("CARGO_BIN_EXE_delegation"));
    // Enough tasks that the lost measurements are a small share.
    run_quietly(command.args(["--tasks", "400", "--kills", "4"]).envs(variables));

    let sum = |metric: &str| {
        let query = format!("sum({metric})");
        wait_for(&query, || prometheus.answer(&query))[0]
    };
    let done = sum("agent_task_duration_seconds_count{agent_task_outcome=\"done\"}");
    assert!((200.0..=400.0).contains(&done), "{done} tasks were done");
    assert!(sum("agent_task_assignments_total") >= done);
    assert!(sum("agent_task_scheduling_duration_seconds_count") >= done);
    assert!(sum("agent_task_resumptions_total") >= 1.0);
    let input = sum("gen_ai_client_inference_usage_input_tokens_total");
    assert!((200.0 * 1632.0..=410.0 * 1680.0).contains(&input), "{input} tokens");
    let coordination = sum("agent_task_time_seconds_total{agent_task_phase=\"coordination\"}");
    assert!(coordination > 0.0 && sum("agent_task_time_seconds_total") > coordination);
}

/// The slow agent's callers also take longer, but must not trigger the alert.
#[test]
#[ignore = "needs prometheus"]
fn the_alert_names_only_the_slow_agent() {
    let prometheus = Prometheus::start(20);
    let variables = prometheus.variables();
    run_quietly(Command::new(env!("CARGO_BIN_EXE_cascade")).envs(variables));

    let named = |agent: &str| {
        let of =
            format!("alertname=\"AgentSlow\", gen_ai_agent_name{agent}, alertstate=\"firing\"");
        prometheus.answer(&format!("last_over_time(ALERTS{{{of}}}[1h])"))
    };
    assert!(named("=\"researcher\"").is_some(), "it was not named");
    assert_eq!(named("!=\"researcher\""), None, "somebody was accused");
}
