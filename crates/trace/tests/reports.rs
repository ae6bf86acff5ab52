//! Writes a sample of every report as a journal line and as a span, and reads both back as `Fact`s,
//! the output of `Reader`.

use std::sync::Arc;
use std::time::Duration;

use hustings::event::{Event, EventKind, Role};
use hustings::internal::InternalNotice;
use hustings::internal::reports::*;
use hustings::message::Identity;
use hustings::observer::journal::Journal;
use hustings::observer::{ConditionKind, Notice, Observer};
use hustings::telemetry::Spans;
use hustings::types::{ClusterId, NodeId, Term, Time, TraceContext};
use hustings_trace::{Fact, Reader};
use opentelemetry::KeyValue;
use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider, SpanData};
use serde_json::{Value as Json, json};

const DUE: &str = "2027-01-15T08:00:00Z";
const CLOCKS_DIFFER: &str =
    "the wall clocks of members differ, so their logs and traces may appear out of order";
const PROGRESS: Progress =
    Progress { first_ago: Some(ms(900)), last_ago: Some(ms(80)), renewed_ago: Some(ms(7)) };

#[test]
fn the_samples_set_every_declared_field() {
    let reports = Vec::from_iter(samples().into_iter().map(|it| it.content));
    let unset = [None, Some(Value::Flag(false)), Some(Value::Text(String::new()))];

    for declared in Report::ALL {
        let matching =
            Vec::from_iter(reports.iter().filter(|it| it.declaration().span == declared.span));
        assert!(!matching.is_empty(), "add a sample of {}", declared.span);
        for (at, field) in declared.fields.iter().copied().flatten().enumerate() {
            let is_set = matching.iter().any(|report| !unset.contains(&report.values()[at].1));
            assert!(is_set, "add a sample of {} with {field:?}", declared.span);
        }
    }
}

/// Older releases read these lines, so a change may only add keys and lines.
#[test]
fn journal_lines_keep_their_bytes() {
    let without_run = |report| line(report).split_once("},").expect("a run").1.to_owned();
    let lines: String = samples().iter().map(without_run).collect();

    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/report_lines.txt");
    if std::env::var_os("HUSTINGS_REWRITE").is_some() {
        std::fs::write(path, &lines).expect("a writable file");
    }
    assert_eq!(lines, std::fs::read_to_string(path).expect("the recorded lines"));
}

#[test]
fn journals_and_spans_give_equal_facts() {
    for report in samples() {
        let facts = read(&line(&report));

        assert!(!facts.is_empty(), "{report:?}");
        assert_eq!(facts, read(&otlp_json(&span(&report))));
    }
}

/// The comparison above would miss a field that both readers ignore.
#[test]
fn every_field_of_both_forms_reaches_the_facts() {
    // These are recorded for other tools.
    let is_unread = |tag, key| {
        matches!(
            (tag, key),
            (_, "failure" | "exit_status" | "signal") | ("command", "ran_ms" | "died")
        )
    };
    for declared in Report::ALL {
        let mut spans = Vec::from_iter(samples().iter().map(span));
        spans.retain(|span| span.name == declared.span);

        for field in declared.fields.iter().copied().flatten() {
            let is_read = spans.iter().any(|span| {
                let mut without = span.clone();
                without.attributes.retain(|pair| pair.key.as_str() != field.attribute);
                read(&otlp_json(&without)) != read(&otlp_json(span))
            });
            let is_exempt = field.attribute.is_empty() || is_unread(declared.tag, field.key);
            assert!(is_read || is_exempt, "no fact of {} has {field:?}", declared.span);
        }
    }
}

#[test]
fn no_fact_depends_on_the_wording_of_a_message() {
    let old_wordings = [
        "signal 9, SIGKILL",
        "the holder's process ended without a release",
        "it showed no progress for 9s",
        "b: its clock is 5ms ahead (job x, waits for the run before)",
        "it has expired, and its socket cannot be made again",
    ];
    let conditions = ConditionKind::ALL.iter().map(|kind| {
        leader_report(Condition { kind: kind.code().into(), cause: None, ..condition() }.into())
    });

    for report in samples().into_iter().chain(conditions) {
        let mut line: Json = serde_json::from_str(&line(&report)).expect("JSON");
        let Some(key) = ["text", "error"].into_iter().find(|key| line[key].is_string()) else {
            continue;
        };
        let mut facts_with = |text: &str| {
            line[key] = text.into();
            format!("{:?}", read(&line.to_string())).replace(text, "")
        };

        for text in old_wordings {
            assert_eq!(facts_with(text), facts_with("other words"));
        }
    }
}

fn samples() -> Vec<MemberReport> {
    let contents = [member_samples(), work_samples(), job_samples()].concat();
    let mut reports = Vec::from_iter(contents.into_iter().map(leader_report));

    let mut follower = leader_report(plain_sign().into());
    (follower.role, follower.leader, follower.voted_for) = (Role::Follower, Some(node("b")), None);
    reports.push(follower);
    reports
}

fn member_samples() -> Vec<Report> {
    let full_sign = Alive {
        interval: Some(ms(15_000)),
        is_exclusive: Some(true),
        is_working: Some(true),
        idle: some("drained"),
        peers: words("b=2000 c=non_voter,silent"),
        conditions: words("storage_slow work_failing"),
        minor_conditions: words("work_failing"),
        progress: PROGRESS,
        continuous_jobs: Some(2),
        requests: some("check_failing"),
        check_error: some("no database"),
        has_custom_transport: Some(true),
        settings: words("release=0.1.4 priority=100"),
        cannot_vote: words("b"),
        journal_error: some("disk full"),
        declares_no_job: true,
        ..plain_sign()
    };
    let ended = Condition {
        holds: false,
        peers: Vec::new(),
        text: CLOCKS_DIFFER.into(),
        clocks_ahead_ms: Vec::new(),
        ..condition()
    };
    let lost = |cause: &str, silent_for, error| PeerLost {
        peer: "b".into(),
        cause: cause.into(),
        silent_for,
        error,
    };
    let received = |has_stalled: bool| HandoverReceived {
        from: "b".into(),
        reason: "failure".into(),
        has_stalled: Some(has_stalled),
        failure: has_stalled.then(|| "stalled".into()),
    };

    vec![
        plain_sign().into(),
        full_sign.into(),
        lost("connection_refused", None, None).into(),
        lost("silent", Some(ms(201)), None).into(),
        lost("tls", None, some("TLS: expired")).into(),
        PeerRegained { peer: "b".into() }.into(),
        condition().into(),
        ended.into(),
        Handover { reason: "failure".into() }.into(),
        received(true).into(),
        received(false).into(),
        Stopping { reason: "signal".into(), detail: some("signal 15, SIGTERM") }.into(),
        StartFailed { reason: "transport".into(), error: "cannot listen".into() }.into(),
    ]
}

fn work_samples() -> Vec<Report> {
    let (term, ran, progress) = (3, ms(1212), PROGRESS);
    let mut reports = vec![
        WorkDropped { cause: "drain_limit".into(), term, drain_limit: ms(10_000) }.into(),
        WorkFinished { term, ran, progress }.into(),
        WorkFinished { term, ran, progress: Progress { first_ago: None, ..progress } }.into(),
        WorkStalled { term, silent_for: ran, progress }.into(),
        WorkResumed { term, silent_for: ran, progress }.into(),
        CommandStarted {}.into(),
        HolderKilled { pid: 42, term, jobs: vec!["a".into(), "b".into()], descendants: 2 }.into(),
        HolderKilled { pid: 42, term, jobs: Vec::new(), descendants: 0 }.into(),
        StepLost { task: "t".into(), step: "plan".into(), attempt: 2, gave_up: true }.into(),
    ];

    let exited = Failure { exit_status: Some(-3), ..failure("exit", "exit status -3", false) };
    let killed = Failure { signal: Some(9), ..failure("signal", "signal 9, SIGKILL", true) };
    for exit in [exited, killed, failure("error", "\"a\"\n", false)] {
        reports.push(WorkFailed { term, ran, failure: exit.clone(), progress }.into());
        reports.push(CommandExited { ran: Some(ran), exit }.into());
    }

    let holder_died = failure("error", "the holder's process ended without a release", true);
    for failure in [holder_died, failure("error", "signal lost", false)] {
        reports.push(WorkFailed { term, ran, failure, progress }.into());
    }
    reports
}

fn job_samples() -> Vec<Report> {
    let full_attempt = JobAttempt {
        due: some(DUE),
        error: some("no database"),
        gave_up: true,
        missed: Some(4),
        ran: Some(ms(34)),
        reason: some("planned_stop"),
        late: true,
        order: some("a1"),
        has_died: Some(true),
        silent_for: Some(ms(4000)),
        ..plain_attempt()
    };
    let mut reports = vec![plain_attempt().into(), full_attempt.into()];

    for error in [None, some("failed")] {
        reports.push(Report::JobLost(JobLost {
            job: "sync".into(),
            first: DUE.into(),
            due: DUE.into(),
            count: 2,
            reason: "failed".into(),
            uncertain: error.is_some(),
            error: error.clone(),
        }));
        reports.push(Report::JobOrdered(JobOrdered {
            id: "a1".into(),
            job: "sync".into(),
            action: "run".into(),
            by: "ops".into(),
            at: some(DUE),
            due: some(DUE),
            result: error.clone(),
            error,
        }));
    }
    for until in [None, some(DUE)] {
        reports.push(JobWaiting { job: "sync".into(), waits_for: "clock".into(), until }.into());
    }
    for (schedule, before) in [(some("0 2 * * *"), None), (None, some("5s"))] {
        reports.push(JobDeclared { job: "sync".into(), schedule, before }.into());
    }
    for (state, error) in [("admitted", None), ("check_failing", some("no database"))] {
        reports.push(Requests { state: state.into(), term: 3, error }.into());
    }
    reports
}

fn plain_sign() -> Alive {
    Alive {
        is_exclusive: Some(false),
        is_working: Some(false),
        idle: None,
        interval: Some(ms(5000)),
        election_timeout: ms(150),
        stall: ms(1),
        peers: words("b=ok c"),
        conditions: Vec::new(),
        minor_conditions: Vec::new(),
        has_custom_transport: None,
        settings: Vec::new(),
        continuous_jobs: None,
        requests: None,
        check_error: None,
        cannot_vote: Vec::new(),
        journal_error: None,
        declares_no_job: false,
        progress: Progress::default(),
    }
}

fn plain_attempt() -> JobAttempt {
    JobAttempt {
        job: "sync".into(),
        due: None,
        attempt: 1,
        outcome: "failed".into(),
        ran: None,
        error: None,
        gave_up: false,
        missed: None,
        reason: some("failed"),
        late: false,
        order: None,
        has_died: None,
        silent_for: None,
    }
}

fn condition() -> Condition {
    Condition {
        kind: "clocks_differ".into(),
        holds: true,
        peers: words("b=clock_offset"),
        text: format!("{CLOCKS_DIFFER}: b: its clock is 800ms behind"),
        severity: some("page"),
        blocks_rollout: true,
        lasted: Some(ms(7)),
        cause: some("expired"),
        jobs: words("sync mail"),
        blocked_jobs: words("sync"),
        in_progress: words("mail"),
        until: Some("2027-01-10T12:00:00Z".into()),
        links: words("b=c"),
        clocks_ahead_ms: words("b=-800"),
    }
}

fn failure(code: &str, text: &str, has_died: bool) -> Failure {
    let (code, has_died) = (some(code), Some(has_died));
    Failure { code, exit_status: None, signal: None, text: text.into(), has_died }
}

fn leader_report(content: Report) -> MemberReport {
    MemberReport {
        at: Time(7_654_321),
        who: Arc::new(Identity::new(ClusterId::new("shop").expect("a name"), node("a"))),
        term: Term(4),
        role: Role::Leader,
        leader: Some(node("a")),
        voted_for: Some(node("a")),
        trigger: TraceContext::NONE,
        content,
    }
}

fn some(text: &str) -> Option<String> {
    Some(text.to_owned())
}

fn words(text: &str) -> Vec<String> {
    text.split(' ').map(str::to_owned).collect()
}

fn node(name: &str) -> NodeId {
    NodeId::new(name).expect("a name")
}

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn line(report: &MemberReport) -> String {
    let (output, input) = std::io::pipe().expect("a pipe");
    let notice = Notice::Internal(InternalNotice::Report(Box::new(report.clone())));
    Journal::to_writer(input, 1).expect("a journal").notice(&notice);
    std::io::read_to_string(output).expect("text")
}

fn span(report: &MemberReport) -> SpanData {
    let exporter = InMemorySpanExporter::default();
    let provider = SdkTracerProvider::builder().with_simple_exporter(exporter.clone()).build();
    let mut spans = Spans::builder().provider(provider).without_metrics().build();

    // Reports are recorded once an event has introduced the member.
    let MemberReport { at, who, term, role, leader, voted_for, .. } = report.clone();
    let kind = EventKind::WorkStarted;
    spans.observe(&Event { at, sequence: 1, who, term, role, leader, voted_for, kind });
    spans.notice(&Notice::Internal(InternalNotice::Report(Box::new(report.clone()))));
    exporter.get_finished_spans().expect("spans").pop().expect("a span")
}

fn otlp_json(span: &SpanData) -> String {
    let pair = |pair: &KeyValue| json!({ "key": pair.key.as_str(), "value": pair.value.as_str() });
    let attributes = Json::from_iter(span.attributes.iter().map(pair));
    let ids = &span.span_context;
    let span = json!({
        "traceId": ids.trace_id().to_string(), "spanId": ids.span_id().to_string(),
        "name": span.name, "startTimeUnixNano": 1, "endTimeUnixNano": 1, "attributes": attributes,
    });
    json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": [span] }] }] }).to_string()
}

fn read(text: &str) -> Vec<Fact> {
    let mut facts = Vec::new();
    Reader::new().read("sample", text.as_bytes(), &mut |read| facts.push(read.expect(text).fact));
    facts
}
