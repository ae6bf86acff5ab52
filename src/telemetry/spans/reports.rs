//! Records a member's reports (liveness, peers, lasting problems, the leader's work, handovers) as
//! zero-length spans, so that each is exported at once.

use opentelemetry::KeyValue;
use opentelemetry::trace::SpanKind;

use super::trace::Trace;
use crate::job_table::WallTime;
use crate::observer::report::{causes_text, conditions_text, peers_text};
use crate::observer::{JobAttempt, MemberReport, Progress, ReportKind, SignOfLife, WorkFailure};
use crate::status::{JobLossStatus, JobOrderStatus};
use crate::telemetry::keys::{self, link, span};

/// Exports `report` as the only span of a new trace. `Trace` (`trace.rs`) holds a group's open
/// spans, and a *plan* describes a span before it starts.
pub(super) fn record(trace: &mut Trace, report: &MemberReport) {
    // Each attempt already has the span `raft.job`, which is enough if nothing went wrong. A
    // failure gets a second span, because that one may be unsampled, or lost with its process.
    if let ReportKind::JobAttempt(attempt) = &report.kind
        && matches!(attempt.outcome, "succeeded" | "stopped")
        && !attempt.gave_up
    {
        return;
    }

    let (name, attributes) = describe(&report.kind);
    let mut plan = trace.plan_at(&report.who, report.at, name, SpanKind::Internal);
    plan.attributes.extend(keys::in_term(&report.who, report.term));
    plan.attributes.push(keys::code("raft.role", report.role.code()));
    plan.attributes.extend(report.leader.iter().map(|leader| keys::node("raft.leader.id", leader)));
    plan.attributes.extend(attributes);
    plan.attributes.extend(progress_attributes(report.kind.progress()));
    if let ReportKind::JobOrdered { context, .. } = report.kind
        && context.is_valid()
    {
        plan.links.push((link::TRIGGERED_BY, context));
    }

    let key = trace.tree.root(plan);
    match &report.kind {
        ReportKind::WorkDropped { cause, .. } => {
            trace.tree.fail(key, keys::WORK_DROPPED, format!("work dropped: {cause}"));
        }
        ReportKind::WorkOutcome { failure: Some(failure), .. } => {
            trace.tree.fail(key, "work_failed", failure.to_string());
        }
        _ => {}
    }
    trace.tree.end(key, report.at);
}

/// Returns the name of the report's span, and the attributes of its kind.
// tidy: a table, one arm each
fn describe(kind: &ReportKind) -> (&'static str, Vec<KeyValue>) {
    match kind {
        ReportKind::Alive(sign) => (span::ALIVE, alive_attributes(sign)),
        ReportKind::JobAttempt(attempt) => ("raft.job.failed", attempt_attributes(attempt)),
        ReportKind::JobLost { job, loss } => ("raft.job.lost", loss_attributes(job, loss)),
        ReportKind::JobOrdered { order, .. } => ("raft.job.ordered", order_attributes(order)),
        ReportKind::PeerLost { peer, cause, silent_for } => {
            let silence = silent_for.map(|silence| keys::seconds("raft.peer.silence", silence));
            let lost =
                [keys::node("raft.peer.id", peer), keys::code("raft.peer.cause", cause.code())];
            (span::PEER_LOST, lost.into_iter().chain(silence).collect())
        }
        ReportKind::PeerRegained { peer } => {
            (span::PEER_REGAINED, vec![keys::node("raft.peer.id", peer)])
        }
        ReportKind::Condition { condition, holds } => (
            span::CONDITION,
            vec![
                keys::code("raft.condition.kind", condition.kind.code()),
                keys::flag("raft.condition.holds", *holds),
                KeyValue::new("raft.condition.text", condition.to_string()),
                KeyValue::new("raft.peers", causes_text(condition)),
            ],
        ),
        ReportKind::WorkDropped { work_term, cause, drain_limit } => (
            span::WORK_DROPPED,
            vec![
                keys::count("raft.term.work", work_term.0),
                keys::code("raft.work.drop_cause", cause),
                keys::seconds("raft.work.drain_limit", *drain_limit),
            ],
        ),
        ReportKind::WorkOutcome { work_term, ran, failure, .. } => {
            let mut attributes = vec![
                keys::count("raft.term.work", work_term.0),
                keys::seconds("raft.work.duration", *ran),
            ];
            let Some(failure) = failure else { return (span::WORK_FINISHED, attributes) };
            attributes.extend(failure_attributes(failure));
            (span::WORK_FAILED, attributes)
        }
        ReportKind::WorkStalled { work_term, silent_for, holds, .. } => (
            if *holds { span::WORK_STALLED } else { span::WORK_RESUMED },
            vec![
                keys::count("raft.term.work", work_term.0),
                keys::seconds("raft.work.silence", *silent_for),
            ],
        ),
        ReportKind::CommandStarted => ("raft.command.started", Vec::new()),
        ReportKind::CommandExited { ran, exit } => {
            let mut attributes = failure_attributes(exit);
            attributes.push(keys::seconds("raft.work.duration", *ran));
            ("raft.command.exited", attributes)
        }
        ReportKind::StepLost { task, step, attempt, gave_up } => (
            "raft.step.lost",
            vec![
                KeyValue::new("raft.step.task", task.clone()),
                KeyValue::new("raft.step.name", step.clone()),
                keys::count("raft.step.attempt", (*attempt).into()),
                keys::flag("raft.step.gave_up", *gave_up),
            ],
        ),
        ReportKind::Handover { reason } => {
            (span::HANDOVER, vec![keys::code("raft.handover.reason", reason.code())])
        }
        ReportKind::HandoverReceived { from, reason, has_stalled } => {
            let sent = [
                keys::node("raft.peer.id", from),
                keys::code("raft.handover.reason", reason.code()),
            ];
            let stall = has_stalled.then(|| keys::code("raft.work.failure", "stalled"));
            (span::HANDOVER_RECEIVED, sent.into_iter().chain(stall).collect())
        }
    }
}

fn progress_attributes(progress: Progress) -> impl Iterator<Item = KeyValue> {
    let ages = [
        ("raft.work.first_progress.age", progress.first_ago),
        ("raft.work.last_progress.age", progress.last_ago),
        ("raft.work.renewal.age", progress.renewed_ago),
    ];
    ages.into_iter().filter_map(|(key, age)| Some(keys::seconds(key, age?)))
}

fn failure_attributes(failure: &WorkFailure) -> Vec<KeyValue> {
    let number = |key, value: Option<i32>| Some(KeyValue::new(key, i64::from(value?)));
    let mut attributes = vec![
        keys::code("raft.work.failure", failure.code()),
        KeyValue::new("raft.work.error", failure.to_string()),
    ];
    attributes.extend(number("raft.work.exit_status", failure.exit_status()));
    attributes.extend(number("raft.work.signal", failure.signal()));
    attributes
}

fn attempt_attributes(attempt: &JobAttempt) -> Vec<KeyValue> {
    let due = attempt.due.map(|due| WallTime::from(due).to_string());
    let mut attributes = vec![
        KeyValue::new("raft.job.name", attempt.job.clone()),
        keys::count("raft.job.attempt", attempt.attempt.into()),
        keys::code("raft.job.outcome", attempt.outcome),
        keys::flag("raft.job.gave_up", attempt.gave_up),
        keys::code("raft.job.reason", attempt.reason),
        keys::flag("raft.job.late", attempt.late),
    ];
    attributes.extend(due.map(|due| KeyValue::new("raft.job.due", due)));
    attributes.extend(attempt.order.iter().map(|id| keys::text("raft.job.order.id", id)));
    attributes.extend(attempt.ran.map(|ran| keys::seconds("raft.work.duration", ran)));
    attributes.extend(attempt.error.clone().map(|error| KeyValue::new("raft.work.error", error)));
    attributes
}

fn loss_attributes(job: &str, loss: &JobLossStatus) -> Vec<KeyValue> {
    let mut attributes = vec![
        keys::text("raft.job.name", job),
        keys::text("raft.job.due", &loss.due),
        keys::text("raft.job.reason", &loss.reason),
        keys::text("raft.job.loss.first", &loss.first),
        keys::count("raft.job.loss.count", loss.count),
        keys::flag("raft.job.loss.uncertain", loss.uncertain),
    ];
    attributes.extend(loss.error.clone().map(|error| KeyValue::new("raft.work.error", error)));
    attributes
}

fn order_attributes(order: &JobOrderStatus) -> Vec<KeyValue> {
    let mut attributes = vec![
        keys::text("raft.job.name", &order.job),
        keys::text("raft.job.order.id", &order.id),
        keys::text("raft.job.order.action", &order.action),
        keys::text("raft.job.order.by", &order.by),
    ];
    attributes.extend(order.due.iter().map(|due| keys::text("raft.job.due", due)));
    attributes
}

fn alive_attributes(sign: &SignOfLife) -> Vec<KeyValue> {
    [
        keys::seconds("raft.alive.interval", sign.interval),
        keys::flag("raft.alive.exclusive", sign.is_exclusive),
        keys::flag("raft.work.running", sign.is_working),
        KeyValue::new("raft.peers", peers_text(&sign.peers)),
        keys::seconds("raft.timeout.min", sign.election_timeout),
        keys::seconds("raft.driver.lag", sign.stall),
        KeyValue::new("raft.conditions", conditions_text(&sign.conditions)),
    ]
    .into_iter()
    .chain(sign.idle.map(|why| keys::code("raft.work.idle", why)))
    .chain(sign.has_custom_transport.then(|| keys::flag("raft.transport.custom", true)))
    .collect()
}
