//! Writes a sample of every report as a journal line and as a span, and reads both back as `Fact`s,
//! the output of `trace::Reader`. These are unit tests: only this crate can construct reports.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider, SpanData};
use serde_json::{Value as Json, json};

use super::*;
use crate::observe::conditions::*;
use crate::observe::gauges::WorkFailure;
use crate::observe::journal::Journal;
use crate::observe::observer::*;
use crate::observe::reports::PeerContact;
use crate::observe::reports::member::{JobAttempt, SignOfLife};
use crate::observe::reports::progress::Progress;
use crate::raft::config::Config;
use crate::raft::event::{Event, EventKind, Role};
use crate::raft::message::Identity;
use crate::raft::record::HardState;
use crate::raft::types::{ClusterId, DiskId, NodeId, StartId, Term, Time, TraceContext};
use crate::telemetry::Spans;
use crate::tools::trace::{Fact, Reader};

const DUE: &str = "2027-01-15T08:00:00Z";
const PROGRESS: Progress =
    Progress { first_ago: Some(ms(900)), last_ago: Some(ms(80)), renewed_ago: Some(ms(7)) };

#[test]
fn the_samples_set_every_declared_field() {
    let reports = Vec::from_iter(samples().iter().map(|it| it.recorded(Target::Span)));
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

    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/trace/report_lines.txt");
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
    let conditions = ConditionKind::ALL.iter().map(|&kind| {
        let condition = Condition { kind, cause: None, ..condition() };
        leader_report(ReportKind::Condition { condition, holds: true })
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
    let kinds = [member_samples(), work_samples(), job_samples()].concat();
    let mut reports = Vec::from_iter(kinds.into_iter().map(leader_report));

    let mut follower = leader_report(ReportKind::Alive(plain_sign()));
    (follower.role, follower.leader, follower.voted_for) = (Role::Follower, Some(node("b")), None);
    reports.push(follower);
    reports
}

fn member_samples() -> Vec<ReportKind> {
    let full_sign = SignOfLife {
        interval: ms(15_000),
        is_exclusive: true,
        is_working: true,
        idle: Some("drained"),
        peers: vec![
            PeerContact { round_trip: Some(ms(2)), ..contact("b", PeerCause::Answers) },
            PeerContact { votes: false, ..contact("c", PeerCause::Silent) },
        ],
        conditions: vec![ConditionKind::StorageSlow, ConditionKind::WorkFailing],
        minor_conditions: vec![ConditionKind::WorkFailing],
        progress: PROGRESS,
        continuous_jobs: 2,
        requests: Some(("check_failing", Some("no database".into()))),
        has_custom_transport: true,
        settings: vec!["release=0.1.4".into(), "priority=100".into()],
        ..plain_sign()
    };

    let reason = HandoverReason::Failure;
    vec![
        ReportKind::Alive(plain_sign()),
        ReportKind::Alive(full_sign),
        ReportKind::PeerLost { peer: node("b"), cause: PeerCause::Refused, silent_for: None },
        ReportKind::PeerLost {
            peer: node("b"),
            cause: PeerCause::Silent,
            silent_for: Some(ms(201)),
        },
        ReportKind::PeerLost {
            peer: node("b"),
            cause: PeerCause::Tls("expired".into()),
            silent_for: None,
        },
        ReportKind::PeerRegained { peer: node("b") },
        ReportKind::Condition { condition: condition(), holds: true },
        ReportKind::Condition {
            condition: Condition { peers: vec![], ..condition() },
            holds: false,
        },
        ReportKind::Handover { reason },
        ReportKind::HandoverReceived { from: node("b"), reason, has_stalled: true },
        ReportKind::HandoverReceived { from: node("b"), reason, has_stalled: false },
        ReportKind::Stopping { reason: "signal", detail: Some("signal 15, SIGTERM".into()) },
        ReportKind::StartFailed { reason: "transport", error: "cannot listen".into() },
    ]
}

fn work_samples() -> Vec<ReportKind> {
    let (work_term, ran, progress) = (Term(3), ms(1212), PROGRESS);
    let mut kinds = vec![
        ReportKind::WorkDropped { work_term, cause: "drain_limit", drain_limit: ms(10_000) },
        ReportKind::WorkOutcome { work_term, ran, failure: None, progress },
        ReportKind::WorkOutcome {
            work_term,
            ran,
            failure: None,
            progress: Progress { first_ago: None, ..progress },
        },
        ReportKind::WorkStalled { work_term, silent_for: ran, holds: true, progress },
        ReportKind::WorkStalled { work_term, silent_for: ran, holds: false, progress },
        ReportKind::CommandStarted,
        ReportKind::StepLost { task: "t".into(), step: "plan".into(), attempt: 2, gave_up: true },
    ];

    for exit in [WorkFailure::Exit(-3), WorkFailure::Signal(9), WorkFailure::of_error("\"a\"\n")] {
        let failure = Some(exit.clone());
        kinds.push(ReportKind::WorkOutcome { work_term, ran, failure, progress });
        kinds.push(ReportKind::CommandExited { ran, exit });
    }
    for failure in [WorkFailure::HolderDied, WorkFailure::of_error("signal lost")].map(Some) {
        kinds.push(ReportKind::WorkOutcome { work_term, ran, failure, progress });
    }
    kinds
}

fn job_samples() -> Vec<ReportKind> {
    let full_attempt = JobAttempt {
        due: Some(UNIX_EPOCH + Duration::from_secs(1_800_000_000)),
        error: Some("no database".into()),
        gave_up: true,
        missed: 4,
        ran: Some(Duration::from_micros(34_567)),
        reason: "planned_stop",
        late: true,
        order: Some("a1".into()),
        has_died: true,
        silent_for: Some(ms(4000)),
        ..plain_attempt()
    };
    let attempts = [plain_attempt(), full_attempt];
    let mut kinds = Vec::from(attempts.map(|it| ReportKind::JobAttempt(Box::new(it))));

    for text in [None, Some("failed")] {
        let fields = json!({
            "first": DUE, "due": DUE, "count": 2, "reason": "failed", "uncertain": text.is_some(),
            "id": "a1", "job": "sync", "action": "run", "by": "ops", "at": DUE, "result": text,
            "error": text,
        });
        let loss = serde_json::from_value(fields.clone()).expect("a loss");
        let order = serde_json::from_value(fields).expect("an order");
        kinds.push(ReportKind::JobLost { job: "sync".into(), loss });
        kinds.push(ReportKind::JobOrdered { order, context: TraceContext::NONE });
    }
    for until in [None, Some(UNIX_EPOCH + Duration::from_secs(1_800_000_000))] {
        kinds.push(ReportKind::JobWaiting { job: "sync".into(), waits_for: "clock", until });
    }
    for (schedule, before) in [(Some("0 2 * * *".into()), None), (None, Some("5s".into()))] {
        kinds.push(ReportKind::JobDeclared { job: "sync".into(), schedule, before });
    }
    for (state, error) in [("admitted", None), ("check_failing", Some("no database".into()))] {
        kinds.push(ReportKind::Requests { work_term: Term(3), state, error });
    }
    kinds
}

fn plain_sign() -> SignOfLife {
    SignOfLife {
        interval: ms(5000),
        is_exclusive: false,
        is_working: false,
        idle: None,
        peers: vec![contact("b", PeerCause::Answers), contact("c", PeerCause::Untried)],
        election_timeout: ms(150),
        stall: ms(1),
        conditions: Vec::new(),
        minor_conditions: Vec::new(),
        progress: Progress::default(),
        continuous_jobs: 0,
        requests: None,
        has_custom_transport: false,
        settings: Vec::new(),
    }
}

fn plain_attempt() -> JobAttempt {
    JobAttempt {
        job: "sync".into(),
        due: None,
        attempt: 1,
        outcome: "failed",
        error: None,
        gave_up: false,
        missed: 0,
        ran: None,
        reason: "failed",
        late: false,
        order: None,
        has_died: false,
        silent_for: None,
    }
}

fn condition() -> Condition {
    let cause = PeerCause::Clock(ClockOffset::between(ms(900), ms(100)));
    Condition {
        kind: ConditionKind::ClocksDiffer,
        links: Vec::new(),
        since: Time::ZERO,
        peers: vec![PeerState { node: node("b"), address: None, cause }],
        detail: String::new(),
        severity: Severity::Page,
        blocks_rollout: true,
        jobs: vec!["sync".into(), "mail".into()],
        blocked_jobs: vec!["sync".into()],
        cause: Some("expired"),
    }
}

fn contact(name: &str, cause: PeerCause) -> PeerContact {
    PeerContact { node: node(name), votes: true, cause, round_trip: None }
}

fn leader_report(kind: ReportKind) -> MemberReport {
    let config = Config::new(ClusterId::new("shop").expect("a name"), node("a"), vec![node("a")]);
    let who = Arc::new(Identity::of(&config, &HardState::new(DiskId(1), ms(1)), StartId(1)));
    let (leader, voted_for) = (Some(node("a")), Some(node("a")));
    MemberReport {
        at: Time(7_654_321),
        who,
        term: Term(4),
        role: Role::Leader,
        leader,
        voted_for,
        kind,
    }
}

fn node(name: &str) -> NodeId {
    NodeId::new(name).expect("a name")
}

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn line(report: &MemberReport) -> String {
    let (output, input) = std::io::pipe().expect("a pipe");
    let notice = Notice::Report(Box::new(report.clone()));
    Journal::to_writer(input, 1).expect("a journal").notice(&notice);
    std::io::read_to_string(output).expect("text")
}

fn span(report: &MemberReport) -> SpanData {
    let exporter = InMemorySpanExporter::default();
    let provider = SdkTracerProvider::builder().with_simple_exporter(exporter.clone()).build();
    let mut spans = Spans::builder().provider(provider).without_metrics().build();

    // Reports are recorded once an event has introduced the member.
    let MemberReport { at, who, term, role, leader, voted_for, .. } = report.clone();
    let kind = EventKind::WorkStarted {};
    spans.observe(&Event { at, sequence: 1, who, term, role, leader, voted_for, kind });
    spans.notice(&Notice::Report(Box::new(report.clone())));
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
