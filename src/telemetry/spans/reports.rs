//! Records a member's reports as zero-length spans, so that each is exported at once.

use opentelemetry::KeyValue;
use opentelemetry::trace::SpanKind;

use super::trace::Trace;
use crate::observe::reports::{Field, MemberReport, Report, Value};
use crate::telemetry::keys::{self, link};

/// Exports `report` as the only span of a new trace.
pub(super) fn record(trace: &mut Trace, report: &MemberReport) {
    // Each attempt already has the span `raft.job`, which is enough if nothing went wrong. A
    // failure gets a second span, because that one may be unsampled, or lost with its process.
    if let Report::JobAttempt(attempt) = &report.content
        && matches!(&*attempt.outcome, "succeeded" | "stopped")
        && !attempt.gave_up
    {
        return;
    }

    let declaration = report.content.declaration();
    let mut plan = trace.plan_at(&report.who, report.at, declaration.span, SpanKind::Internal);
    plan.attributes.extend(keys::in_term(&report.who, report.term));
    plan.attributes.push(keys::code("raft.role", report.role.code()));
    plan.attributes.extend(report.leader.iter().map(|leader| keys::node("raft.leader.id", leader)));
    plan.attributes.extend(report.content.values().into_iter().filter_map(attribute));
    if report.trigger.is_valid() {
        plan.links.push((link::TRIGGERED_BY, report.trigger));
    }

    let key = trace.tree.root(plan);
    if let Some(error_type) = declaration.error_type {
        let message = match &report.content {
            Report::WorkDropped(dropped) => format!("work dropped: {}", dropped.cause),
            Report::WorkFailed(failed) => failed.failure.text.clone(),
            _ => error_type.to_owned(),
        };
        trace.tree.fail(key, error_type, message);
    }
    trace.tree.end(key, report.at);
}

fn attribute((field, value): (&Field, Option<Value>)) -> Option<KeyValue> {
    let key = Some(field.attribute).filter(|key| !key.is_empty())?;
    Some(match value? {
        Value::Flag(flag) => keys::flag(key, flag),
        Value::Count(count) => keys::count(key, count),
        Value::Signed(number) => KeyValue::new(key, i64::from(number)),
        Value::Duration(duration) => keys::seconds(key, duration),
        Value::Text(text) => KeyValue::new(key, text),
    })
}
