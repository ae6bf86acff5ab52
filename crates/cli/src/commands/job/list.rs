//! `hustings job list`: each job's state, its lost runs, and the latest orders.

use std::io::{self, Write};

use hustings::internal::conditions::{Area, ConditionKind};
use hustings::status::{JobLossStatus, JobOrderStatus, JobOutcome, JobStatus, Status, WaitCode};
use hustings_trace::internal::judge::Problem;
use serde_json::json;

use super::cluster::{Cluster, ordered_run};
use super::{Failure, warn};
use crate::cluster::admin::Target;
use crate::cluster::health::Health;
use crate::cluster::summary::problems;
use crate::cluster::survey::{Group, format_age};
use crate::terminal::table::narrow_table;
use crate::terminal::text::fitted;
use crate::verdict::Verdict;

const JOBS: &[&str] = &[
    "job",
    "schedule",
    "next due",
    "attempt",
    "failures",
    "missed",
    "last success",
    "took",
    "state",
];
const LOSSES: &[&str] = &["job", "due", "reason", "error"];
const ORDERS: &[&str] = &["job", "order", "due", "result", "id", "by", "at"];

pub(super) async fn run(
    target: &Target,
    name: Option<&str>,
    is_json: bool,
    out: &mut dyn Write,
) -> Result<Verdict, Failure> {
    let group = Cluster::connect(target).await?.survey().await;
    let status = best_status(&group).ok_or(Failure::NotDone("no member answers".to_owned()))?;
    let jobs = selected_jobs(status, name)?;
    let orders = status.job_orders.iter().filter(|it| name.is_none_or(|name| name == it.job));

    if is_json {
        for job in jobs {
            let mut object = json!(job);
            object["orders"] =
                json!(Vec::from_iter(orders.clone().filter(|it| it.job == job.name)));
            writeln!(out, "{object}")?;
        }
        return Ok(Verdict::Success);
    }

    let health = Health::of(&group);
    let problems = problems_of_jobs(&group, &health, name);
    if jobs.is_empty() {
        writeln!(out, "group {} has no jobs", status.group)?;
    } else {
        let losses = jobs.iter().flat_map(|job| job.lost.iter().map(|loss| loss_row(job, loss)));
        section("Jobs", JOBS, jobs.iter().map(|job| job_row(job, &health)), out)?;
        section("\nLost runs (up to ten rows for each job)", LOSSES, losses, out)?;

        // Finished orders would push the jobs and their problem off the screen.
        let shows_finished = problems.is_empty() || name.is_some();
        let orders = orders.filter(|order| shows_finished || is_open(order));
        section("\nOrders", ORDERS, orders.map(order_row), out)?;
    }

    if !problems.is_empty() {
        writeln!(out, "\n{}", fitted(&problems.join("\n")))?;
    }
    Ok(Verdict::Success)
}

/// Describes the problems that keep jobs from running, as `hustings status` does. With a `name`,
/// it leaves out those of other jobs.
fn problems_of_jobs(group: &Group, health: &Health, name: Option<&str>) -> Vec<String> {
    let mut entries = health.judgement.entries();
    entries.retain(|entry| entry.problems.iter().any(|it| affects_jobs(health, it, name)));
    entries.iter().map(|entry| problems::describe(group, health, entry)).collect()
}

fn affects_jobs(health: &Health, problem: &Problem, name: Option<&str>) -> bool {
    let jobs = problem.report.as_ref().map_or(&[][..], |report| &report.jobs);
    if let (Some(name), [_, ..]) = (name, jobs) {
        return jobs.iter().any(|job| *job == name);
    }
    problem.area() != Area::Cluster || (health.state.leader.is_none() && problem.severity.is_some())
}

/// Returns the job with this name, or all jobs. Warns if the status may be outdated.
pub(super) fn selected_jobs<'a>(
    status: &'a Status,
    name: Option<&str>,
) -> Result<Vec<&'a JobStatus>, Failure> {
    let jobs =
        Vec::from_iter(status.jobs.iter().filter(|it| name.is_none_or(|name| name == it.name)));
    if let (Some(name), []) = (name, &jobs[..]) {
        let known: Vec<&str> = status.jobs.iter().map(|job| job.name.as_str()).collect();
        let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
        return Err(Failure::NotDone(format!("there is no job {name}. Known jobs: {known}")));
    }

    if status.leader.is_none() {
        warn(&format!("{} knows no leader, so its job table may be outdated", status.node));
    }
    Ok(jobs)
}

/// Returns the leader's status, or else the newest that another member has.
fn best_status(group: &Group) -> Option<&Status> {
    group.statuses.values().max_by_key(|status| {
        let leads = status.leader.as_ref() == Some(&status.node);
        (status.leader.is_some(), status.term, leads)
    })
}

/// Prints a table under a title, unless it has no rows.
fn section(
    title: &str,
    header: &[&str],
    rows: impl Iterator<Item = Vec<String>>,
    out: &mut dyn Write,
) -> io::Result<()> {
    let header = header.iter().copied().map(str::to_owned).collect();
    let rows: Vec<_> = std::iter::once(header).chain(rows).collect();
    if rows.len() == 1 {
        return Ok(());
    }

    writeln!(out, "{title}:")?;
    narrow_table(&rows, out)
}

fn job_row(job: &JobStatus, health: &Health) -> Vec<String> {
    let success = job.last_success.as_ref();
    let will_start = job.declared && job.paused.is_none();
    vec![
        job.name.clone(),
        or_dash(if job.next_due.is_none() { Some("continuous") } else { job.schedule.as_deref() }),
        or_dash(if will_start { job.next_due.as_deref() } else { None }),
        or_dash((job.attempt > 0).then(|| job.attempt.to_string()).as_deref()),
        job.failures.to_string(),
        job.missed.to_string(),
        or_dash(success.map(|success| success.due.as_str())),
        or_dash(success.and_then(|success| success.ran_ms).map(format_age).as_deref()),
        state(job, health),
    ]
}

fn state(job: &JobStatus, health: &Health) -> String {
    let mut parts = Vec::new();
    let mut reports = health.judgement.problems.iter().filter_map(|it| it.report.as_ref());
    if reports
        .any(|it| it.kind == ConditionKind::JobOverdue && it.jobs.iter().any(|it| **it == job.name))
    {
        parts.push("overdue".to_owned());
    }
    if !job.declared {
        parts.push("not declared".to_owned());
    }
    if let Some(pause) = &job.paused {
        parts.push(format!("paused by {} at {}", pause.by, pause.at));
    }
    if job.held && job.running_since.is_none() {
        parts.push("held back, to be made up".to_owned());
    }
    parts.extend(job.ordered.as_ref().map(ordered_run));
    parts.extend(last_attempt(job));

    if parts.is_empty() {
        parts.push("idle".to_owned());
    }
    parts.extend(wait(job));
    parts.join("; ")
}

/// Leaves out the end of a wait that the row shows already.
fn wait(job: &JobStatus) -> Option<String> {
    let code = job.waits_for.as_ref()?;
    let text = format!("waits for: {}", code.replace('_', " "));
    Some(match &job.waits_until {
        Some(until) if *code != WaitCode::DueTime && job.retry_at.is_none() => {
            format!("{text}, until {until}")
        }
        _ => text,
    })
}

/// Describes the job's last attempt. `None` if its run succeeded, even by an operator's retry.
fn last_attempt(job: &JobStatus) -> Option<String> {
    let mut text = job.reason.as_deref().or(job.outcome.as_deref())?.to_owned();
    let repeated = job.last_success.as_ref().is_some_and(|it| Some(&it.due) == job.due.as_ref());
    if job.outcome == Some(JobOutcome::Succeeded.into()) || repeated {
        return None;
    }

    if let Some(since) = &job.running_since {
        text += &format!(" since {since}");
    }
    if let Some(due) = &job.due {
        text += &format!(" (due {due}, attempt {})", job.attempt);
    }
    if job.late {
        text += ", returned late";
    }

    if job.gave_up.is_some() && job.gave_up == job.due {
        text += ", gave up";
    } else if let (Some(at), None) = (&job.retry_at, &job.paused) {
        text += &format!(", retry at {at}");
    }
    if let Some(error) = &job.error {
        text += &format!(", last error: {error}");
    }
    Some(text)
}

fn loss_row(job: &JobStatus, loss: &JobLossStatus) -> Vec<String> {
    let due = match loss.count {
        1 => loss.due.clone(),
        count => format!("{} to {} ({count})", loss.first, loss.due),
    };
    let caveat = if loss.uncertain { ", may have done its work" } else { "" };
    vec![job.name.clone(), due, format!("{}{caveat}", loss.reason), or_dash(loss.error.as_deref())]
}

/// Whether the run that the order starts or cancels has yet to end.
fn is_open(order: &JobOrderStatus) -> bool {
    order.due.is_some() && order.result.is_none()
}

fn order_row(order: &JobOrderStatus) -> Vec<String> {
    let JobOrderStatus { job, action, id, by, at, due, result, .. } = order.clone();
    let result = result.as_deref().or(due.is_some().then_some("open"));
    vec![job, action.to_string(), or_dash(due.as_deref()), or_dash(result), id, by, at]
}

fn or_dash(text: Option<&str>) -> String {
    text.unwrap_or("-").to_owned()
}
