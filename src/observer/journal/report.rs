//! Serializes a member report (liveness, peer contact, work outcome) for the journal. It becomes a
//! `run` line, the header that identifies a node, with extra fields that earlier releases ignore.
//! Default values are omitted, because these lines are all that an idle member writes.
//!
//! `observer/report.rs` defines the reports and their fields. An `Anchor` converts their monotonic
//! time to wall-clock time.

use std::time::{Duration, SystemTime};

use serde::Serialize;

use super::JOURNAL_VERSION;
use super::reader::Run;
use super::status::Status;
use super::summary::Summary;
use crate::clock::Anchor;
use crate::event::Role;
use crate::message::Identity;
use crate::observer::report::{ALIVE_INTERVAL, causes_text, conditions_text, peers_text};
use crate::observer::{MemberReport, PeerCause, ReportKind, SignOfLife, WorkFailure};
use crate::status::{JobLossStatus, JobOrderStatus};
use crate::types::{NodeId, Term, Time};

#[derive(Serialize)]
pub(super) struct ReportLine<'a> {
    v: u64,
    run: RunWithStartId,
    #[serde(flatten)]
    body: Body<'a>,
    /// The time since the work's first progress, its last progress, and the last lease renewal by
    /// the socket client that runs it.
    #[serde(skip_serializing_if = "Option::is_none")]
    ago_ms: Option<[Option<u64>; 3]>,
    #[serde(flatten)]
    term: TermField,
    /// Omitted by the leader itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<&'a NodeId>,
    /// Omitted if it equals the leader, or if there is neither a vote nor a leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    vote: Option<&'a Option<NodeId>>,
}

/// The line that replaces the events of a routine commit of the job table: see `summary.rs`.
#[derive(Serialize)]
pub(super) struct SummaryLine<'a> {
    v: u64,
    run: RunWithStartId,
    #[serde(flatten)]
    summary: &'a Summary,
}

/// The line for the application's status text. It has no term, so earlier releases take it for a
/// plain header.
#[derive(Serialize)]
pub(super) struct StatusLine<'a> {
    v: u64,
    run: RunWithStartId,
    status: &'a str,
}

/// The term's field name. An older reader complains of an unknown report if it recognizes the
/// term's field, and otherwise skips it. So newer kinds of report use a new name: release 0.1.0
/// (commit b7a8ccd) knows only `term`.
#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
enum TermField {
    Term(Term),
    InTerm(Term),
    /// For the kinds added after release 0.1.1, which knows `in_term`. Readers skip an unknown
    /// report with this name.
    AtTerm(Term),
}

#[derive(Serialize)]
struct RunWithStartId {
    #[serde(flatten)]
    run: Run,
    start: String,
}

/// The fields of each kind of report. There is no tag: a reader knows the kind by the first field.
#[derive(Serialize)]
#[serde(untagged)]
enum Body<'a> {
    Alive {
        alive: &'static str,
        #[serde(skip_serializing_if = "Option::is_none")]
        exclusive: Option<bool>,
        #[serde(skip_serializing_if = "Option::is_none")]
        working: Option<bool>,
        #[serde(skip_serializing_if = "Option::is_none")]
        idle: Option<&'static str>,
        #[serde(skip_serializing_if = "Option::is_none")]
        interval_s: Option<u64>,
        timeout_ms: u64,
        stall_ms: u64,
        peers: String,
        #[serde(skip_serializing_if = "String::is_empty")]
        conditions: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        custom_transport: Option<bool>,
    },
    PeerLost {
        peer_lost: &'a NodeId,
        cause: &'static str,
        silent_ms: Option<u64>,
        role: &'static str,
    },
    PeerRegained {
        peer_regained: &'a NodeId,
        role: &'static str,
    },
    Condition {
        condition: &'static str,
        holds: bool,
        peers: String,
        text: String,
        role: &'static str,
    },
    WorkDropped {
        work_dropped: &'static str,
        work_term: Term,
        drain_limit_ms: u64,
        role: &'static str,
    },
    WorkFinished {
        work: &'static str,
        work_term: Term,
        ran_ms: u64,
        role: &'static str,
    },
    WorkFailed {
        work: &'static str,
        work_term: Term,
        ran_ms: u64,
        #[serde(flatten)]
        failure: FailureFields,
        role: &'static str,
    },
    WorkStalled {
        work: &'static str,
        work_term: Term,
        silent_ms: u64,
        role: &'static str,
    },
    CommandStarted {
        command: &'static str,
        role: &'static str,
    },
    CommandExited {
        command: &'static str,
        ran_ms: u64,
        #[serde(flatten)]
        exit: FailureFields,
        role: &'static str,
    },
    StepLost {
        step_lost: &'a str,
        task: &'a str,
        attempt: u32,
        gave_up: bool,
        role: &'static str,
    },
    JobLost {
        job_lost: &'a str,
        #[serde(flatten)]
        loss: &'a JobLossStatus,
        role: &'static str,
    },
    JobOrdered {
        job_order: &'a JobOrderStatus,
        role: &'static str,
    },
    Handover {
        handover: &'static str,
        role: &'static str,
    },
    HandoverReceived {
        handover_from: &'a NodeId,
        reason: &'static str,
        stalled: bool,
        role: &'static str,
    },
}

#[derive(Serialize)]
struct FailureFields {
    failure: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    exit_status: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    signal: Option<i32>,
    text: String,
}

impl FailureFields {
    fn of(failure: &WorkFailure) -> FailureFields {
        FailureFields {
            failure: failure.code(),
            exit_status: failure.exit_status(),
            signal: failure.signal(),
            text: failure.to_string(),
        }
    }
}

impl RunWithStartId {
    fn new(who: &Identity, at: Time, anchor: Anchor) -> RunWithStartId {
        let run = Run::new(who, Anchor { wall: anchor.wall(at), at });
        RunWithStartId { run, start: format!("{:016x}", who.start_id.0) }
    }
}

impl TermField {
    fn of(kind: &ReportKind, term: Term) -> TermField {
        match kind {
            ReportKind::WorkOutcome { .. }
            | ReportKind::WorkStalled { .. }
            | ReportKind::Handover { .. }
            | ReportKind::HandoverReceived { .. } => TermField::InTerm(term),
            ReportKind::CommandStarted
            | ReportKind::CommandExited { .. }
            | ReportKind::JobLost { .. }
            | ReportKind::JobOrdered { .. }
            | ReportKind::StepLost { .. } => TermField::AtTerm(term),
            _ => TermField::Term(term),
        }
    }
}

impl StatusLine<'_> {
    pub(super) fn of(status: &Status, anchor: Anchor) -> StatusLine<'_> {
        let run = RunWithStartId::new(&status.who, status.at, anchor);
        StatusLine { v: JOURNAL_VERSION, run, status: &status.text }
    }
}

impl SummaryLine<'_> {
    pub(super) fn of(summary: &Summary, anchor: Anchor) -> SummaryLine<'_> {
        let run = RunWithStartId::new(&summary.who, summary.at, anchor);
        SummaryLine { v: JOURNAL_VERSION, run, summary }
    }
}

impl ReportLine<'_> {
    /// Returns `None` for an attempt of a job, which goes into a [`SummaryLine`].
    pub(super) fn of(report: &MemberReport, anchor: Anchor) -> Option<ReportLine<'_>> {
        let MemberReport { at, who, term, leader, voted_for, .. } = report;
        let role = report.role.code();
        let body = match &report.kind {
            ReportKind::JobAttempt(_) => return None,
            ReportKind::Alive(sign) => alive_body(report, sign),
            ReportKind::PeerLost { peer, cause, silent_for } => {
                let silent_ms = silent_for.map(millis);
                Body::PeerLost { peer_lost: peer, cause: cause.code(), silent_ms, role }
            }
            ReportKind::PeerRegained { peer } => Body::PeerRegained { peer_regained: peer, role },
            ReportKind::Condition { condition, holds } => Body::Condition {
                condition: condition.kind.code(),
                holds: *holds,
                peers: causes_text(condition),
                text: condition.to_string(),
                role,
            },
            &ReportKind::WorkDropped { work_term, cause, drain_limit } => {
                let drain_limit_ms = millis(drain_limit);
                Body::WorkDropped { work_dropped: cause, work_term, drain_limit_ms, role }
            }
            &ReportKind::WorkOutcome { work_term, ran, failure: None, .. } => {
                Body::WorkFinished { work: "finished", work_term, ran_ms: millis(ran), role }
            }
            ReportKind::WorkOutcome { work_term, ran, failure: Some(failure), .. } => {
                Body::WorkFailed {
                    work: "failed",
                    work_term: *work_term,
                    ran_ms: millis(*ran),
                    failure: FailureFields::of(failure),
                    role,
                }
            }
            &ReportKind::WorkStalled { work_term, silent_for, holds, .. } => {
                let work = if holds { "stalled" } else { "resumed" };
                Body::WorkStalled { work, work_term, silent_ms: millis(silent_for), role }
            }
            ReportKind::CommandStarted => Body::CommandStarted { command: "started", role },
            ReportKind::CommandExited { ran, exit } => {
                let exit = FailureFields::of(exit);
                Body::CommandExited { command: "exited", ran_ms: millis(*ran), exit, role }
            }
            ReportKind::StepLost { task, step, attempt, gave_up } => {
                Body::StepLost { step_lost: step, task, attempt: *attempt, gave_up: *gave_up, role }
            }
            ReportKind::JobLost { job, loss } => Body::JobLost { job_lost: job, loss, role },
            ReportKind::JobOrdered { order, .. } => Body::JobOrdered { job_order: order, role },
            ReportKind::Handover { reason } => Body::Handover { handover: reason.code(), role },
            ReportKind::HandoverReceived { from, reason, has_stalled } => {
                let (reason, stalled) = (reason.code(), *has_stalled);
                Body::HandoverReceived { handover_from: from, reason, stalled, role }
            }
        };

        Some(ReportLine {
            v: JOURNAL_VERSION,
            run: RunWithStartId::new(who, *at, anchor),
            body,
            ago_ms: report.kind.progress().to_millis(),
            term: TermField::of(&report.kind, *term),
            leader: leader.as_ref().filter(|_| report.role != Role::Leader),
            vote: (voted_for != leader).then_some(voted_for),
        })
    }
}

/// Returns the fields of a sign of life, the report that a member writes periodically.
fn alive_body<'a>(report: &MemberReport, sign: &SignOfLife) -> Body<'a> {
    // A leader is exclusive and working by default, so only a leader's `false` is written.
    let lacks = |has: bool| (report.role == Role::Leader && !has).then_some(false);

    // Omit the leader's entry if it has only default values: the line names the leader anyway.
    let peers = match sign.peers.split_first() {
        Some((first, others))
            if report.leader.as_ref() == Some(&first.node)
                && (first.votes, first.round_trip) == (true, None)
                && first.cause == PeerCause::Answers =>
        {
            others
        }
        _ => &sign.peers,
    };
    Body::Alive {
        alive: report.role.code(),
        exclusive: lacks(sign.is_exclusive),
        working: lacks(sign.is_working),
        idle: sign.idle,
        interval_s: (sign.interval != ALIVE_INTERVAL).then_some(sign.interval.as_secs()),
        timeout_ms: millis(sign.election_timeout),
        stall_ms: millis(sign.stall),
        peers: peers_text(peers),
        conditions: conditions_text(&sign.conditions),
        custom_transport: sign.has_custom_transport.then_some(true),
    }
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the length in bytes of the report's journal line.
pub(crate) fn line_len(report: &MemberReport) -> usize {
    // Any realistic wall time has the same number of digits.
    let wall = SystemTime::UNIX_EPOCH + Duration::from_secs(2_000_000_000);
    let line = ReportLine::of(report, Anchor { wall, at: report.at });
    serde_json::to_vec(&line).map_or(0, |line| line.len() + 1)
}
