//! Writes the log lines and the reports of jobs. Lines are deferred, so that a blocked log delays no run.

use std::collections::BTreeMap;

use super::machine::Report;
use super::plan::Plan;
use super::short_error;
use crate::host::error_text::one_line;
use crate::member::work::link::Message;
use crate::member::work::session::Session;
use crate::observe::job_table::{Loss, OrderRecord, Outcome, Reason, Table, WallTime};
use crate::observe::reports::{JobAttempt, JobDeclared, JobLost, JobOrdered};
use crate::observe::status::{JobLossStatus, JobOrderStatus};
use crate::raft::types::{Millis, TraceContext, whole_millis};

pub(super) fn warn(session: &Session, text: String) {
    let (who, term) = (session.who.clone(), session.lease.term.0);
    crate::host::logging::defer(move || {
        tracing::warn!(target: "hustings::jobs", group = %who.group, node = %who.node, term, "{}", one_line(&text));
    });
}

pub(super) fn info(session: &Session, text: String) {
    let (who, term) = (session.who.clone(), session.lease.term.0);
    crate::host::logging::defer(move || {
        tracing::info!(target: "hustings::jobs", group = %who.group, node = %who.node, term, "{}", one_line(&text));
    });
}

/// Names an attempt, as in `job report (due 2026-01-01T02:30:00Z, attempt 2)`.
pub(super) fn describe(job: &str, due: Option<WallTime>, attempt: u32) -> String {
    match due {
        Some(due) => format!("job {job} (due {due}, attempt {attempt})"),
        None => format!("job {job} (attempt {attempt})"),
    }
}

/// Reports the end of an attempt to the observers.
pub(super) fn attempt(session: &Session, report: &Report) {
    session.report(JobAttempt {
        job: report.job.clone(),
        due: report.due.map(|due| due.to_string()),
        attempt: report.attempt.into(),
        outcome: report.outcome.code().into(),
        ran: report.duration.map(whole_millis),
        error: report.error.as_deref().map(short_error),
        gave_up: report.gave_up,
        missed: (report.missed > 0).then_some(report.missed),
        reason: Some(report.reason.code().into()),
        late: report.is_late,
        order: report.order.clone(),
        has_died: report.error.is_some().then_some(report.has_died),
        silent_for: report.silent_for.map(whole_millis),
    });
}

/// Reports due times that did not succeed.
pub(super) fn loss(session: &Session, job: &str, loss: &Loss) {
    let Loss { first, due, count, reason, .. } = loss;
    let runs = match count {
        1 => format!("the run due {due}"),
        _ => format!("{count} runs, due {first} to {due}"),
    };
    let remedy = match loss.uncertain {
        true => "It may have done its work, so `hustings job retry` needs --force to repeat it",
        false => "`hustings job retry` repeats a lost run",
    };
    let text = format!("job {job} lost {runs}: {}. {remedy}", reason.code());
    match reason {
        Reason::Paused | Reason::Cancelled => info(session, text),
        _ => warn(session, text),
    }

    let JobLossStatus { first, due, count, reason, uncertain, error } = JobLossStatus::new(loss);
    let reason = reason.to_string();
    session.report(JobLost { job: job.to_owned(), first, due, count, reason, uncertain, error });
}

/// Reports a committed order. `context` is the span in which it was given.
pub(super) fn order(session: &Session, order: &OrderRecord, context: TraceContext) {
    let OrderRecord { id, job, by, action, .. } = order;
    let due = order.due.map(|due| format!(", due {due}")).unwrap_or_default();
    info(session, format!("order {id} by {by:?}: {} job {job}{due}", action.code()));

    let JobOrderStatus { id, job, action, by, at, due, result, error } = JobOrderStatus::new(order);
    let action = action.to_string();
    let result = result.map(|reason| reason.to_string());
    let report = JobOrdered { id, job, action, by, at: Some(at), due, result, error };
    session.send(Message::Report { content: Box::new(report.into()), trigger: context });
}

/// Logs how an attempt ended.
pub(super) fn outcome(session: &Session, report: &Report) {
    let mut attempt = describe(&report.job, report.due, report.attempt);
    attempt.extend(report.order.iter().map(|id| format!(" of order {id}")));

    let after = report.duration.map(|ran| format!(" after {}", Millis(ran))).unwrap_or_default();
    let error = report.error.as_deref().unwrap_or_default();
    let mut text = match (report.outcome, report.reason) {
        (Outcome::Succeeded | Outcome::Stopped | Outcome::Running, _) => {
            return info(session, format!("{attempt} {}{after}", report.outcome.code()));
        }
        (_, Reason::Cancelled) => format!("{attempt} was cancelled{after} by an operator"),
        (_, Reason::PlannedStop) if report.gave_up => {
            format!("{attempt} was interrupted{after}: {error}")
        }
        (_, Reason::PlannedStop) => format!("{attempt} was interrupted{after} by a planned stop"),
        (Outcome::Failed, _) => format!("{attempt} failed{after}: {error}"),
        (Outcome::TimedOut, _) => format!("{attempt} timed out: {error}"),
        (Outcome::Interrupted, _) => format!("{attempt} was interrupted{after}"),
        (Outcome::Unknown, _) => {
            format!("{attempt} has an unknown outcome: its leader committed none")
        }
    };

    if report.is_late {
        text += ". It returned late, so it may have done its work";
    }
    if report.gave_up {
        text += ". The run gave up";
    }
    warn(session, text);
}

/// Warns of the jobs that the leader before declared, and this one does not.
pub(super) fn dropped_jobs(session: &Session, table: &Table, plan: &Plan) {
    let declared = table.jobs.iter().filter(|(_, entry)| entry.undeclared.is_none());
    let mut dropped: Vec<&str> = declared.map(|(name, _)| name.as_str()).collect();
    dropped.retain(|name| plan.names().all(|own| own != *name));

    if !dropped.is_empty() {
        let text = format!(
            "this leader does not declare {dropped:?}, which the leader before did. Those jobs do not run now. Unless a \
             deploy removes them, declare all jobs in one list, in every process"
        );
        warn(session, text);
    }
}

/// Reports how this leader's jobs differ from those of the leader before, if there was one.
pub(super) fn changed_schedules(session: &Session, table: &Table, plan: &Plan) {
    let text = |schedule: Option<&String>| schedule.map_or("continuous", |text| text).to_owned();
    let declared = table.jobs.iter().filter(|(_, entry)| entry.undeclared.is_none());
    let mut former: BTreeMap<_, _> =
        declared.map(|(name, entry)| (name.clone(), text(entry.schedule.as_ref()))).collect();
    let report = |job, schedule, before| session.report(JobDeclared { job, schedule, before });

    for spec in plan.jobs.iter().filter(|_| !table.jobs.is_empty()) {
        let schedule = Some(text(spec.schedule.as_ref().map(|schedule| &schedule.text)));
        let before = former.remove(&spec.name);
        if schedule != before {
            report(spec.name.clone(), schedule, before);
        }
    }
    former.into_iter().for_each(|(job, before)| report(job, None, Some(before)));
}

/// Warns if a job without a timeout is due so rarely that a hang would long go unnoticed.
pub(super) fn unlimited_run(session: &Session, job: &super::plan::Spec) {
    if job.schedule.as_ref().is_some_and(super::plan::is_always_rare) {
        let text = format!(
            "job {} has no timeout, so if this run hangs, nothing shows that before the next is due. Set one",
            job.name
        );
        warn(session, text);
    }
}
