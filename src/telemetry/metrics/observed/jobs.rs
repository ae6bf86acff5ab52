//! The gauges of jobs, which each member reads from its copy of the job table. A group without jobs
//! exports none of them. Only a scheduled job has a `next` due time.

use std::collections::BTreeMap;

use super::Registrar;
use crate::host::clock;
use crate::observe::conditions::ConditionKind;
use crate::observe::gauges::JobSummary;
use crate::observe::job_table::{Entry, Reason};
use crate::telemetry::keys;

pub(super) fn observe(register: &Registrar<'_>) {
    observe_conditions(register);
    observe_runs(register);
}

fn observe_conditions(register: &Registrar<'_>) {
    for (metric, kind, needs_schedule) in [
        ("raft.job.gave_up", ConditionKind::JobGaveUp, true),
        ("raft.job.overdue", ConditionKind::JobOverdue, true),
        ("raft.job.retrying", ConditionKind::JobRetrying, true),
        ("raft.job.failing", ConditionKind::JobFailing, false),
    ] {
        register_per_job(register, metric, move |jobs, name, job| {
            (job.next.is_some() || !needs_schedule).then(|| f64::from(jobs.has(kind, name)))
        });
    }

    register.gauge("raft.job.undeclared", |node, report| {
        let jobs = node.gauges.jobs();
        for name in node.gauges.own_jobs() {
            let holds = jobs.has(ConditionKind::JobUndeclared, &name);
            report.put_with(f64::from(holds), &[keys::text("raft.job.name", &name)]);
        }
    });

    register.gauge("raft.job.fault", |node, fault| {
        let jobs = node.gauges.jobs();
        for kind in [ConditionKind::JobClock, ConditionKind::JobTable] {
            let holds = jobs.problem(kind).is_some();
            // Report 0 only for a group that has a job table.
            if holds || jobs.stored.is_some() {
                fault.put_with(f64::from(holds), &[keys::code("raft.condition.kind", kind.code())]);
            }
        }
    });
}

fn observe_runs(register: &Registrar<'_>) {
    register_per_job(register, "raft.job.missed", |_, _, job| {
        job.next.is_some().then_some(job.missed as f64)
    });
    register_per_job(register, "raft.job.paused", |_, _, job| {
        Some(f64::from(job.pause().is_some()))
    });
    register_per_job(register, "raft.job.last_success.time", |_, _, job| {
        Some(job.last_success()?.at.0 as f64 / 1000.0)
    });
    register_per_job(register, "raft.job.last_success.duration", |_, _, job| {
        Some(job.last_success()?.ran_ms? as f64 / 1000.0)
    });
    register_per_job(register, "raft.job.last_gave_up.time", |_, _, job| {
        use Reason::{Crashed, Failed, PlannedStop, TimedOut};
        let mut losses = job.lost.iter();
        let last =
            losses.rfind(|it| matches!(it.reason, Failed | TimedOut | Crashed | PlannedStop));
        job.next.is_some().then(|| last.map_or(0.0, |loss| loss.due.0 as f64 / 1000.0))
    });
    register_per_job(register, "raft.job.attempt.age", |jobs, _, job| {
        Some(jobs.attempt_age(job, clock::now()).unwrap_or_default().as_secs_f64())
    });

    register.gauge("raft.job.lost", |node, report| {
        let jobs = node.gauges.jobs();
        let mut counts = BTreeMap::<_, f64>::new();
        for (name, job) in jobs.declared() {
            for loss in &job.lost {
                *counts.entry((name, loss.reason.code())).or_default() += loss.count as f64;
            }
        }

        for ((name, reason), count) in counts {
            let labels = [keys::text("raft.job.name", name), keys::code("raft.job.reason", reason)];
            report.put_with(count, &labels);
        }
    });
}

/// Registers a gauge with a point for each declared job for which `value` returns one.
fn register_per_job(
    register: &Registrar<'_>,
    metric: &str,
    value: impl Fn(&JobSummary, &str, &Entry) -> Option<f64> + Send + Sync + 'static,
) {
    register.gauge(metric, move |node, report| {
        let jobs = node.gauges.jobs();
        for (name, job) in jobs.declared() {
            if let Some(value) = value(&jobs, name, job) {
                report.put_with(value, &[keys::text("raft.job.name", name)]);
            }
        }
    });
}
