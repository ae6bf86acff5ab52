//! The notes of `hustings status`: facts that leave the verdict as it is.

use hustings::observer::ConditionKind;
use hustings::status::{FailureStatus, Status};
use hustings_trace::internal::advice::Command;
use hustings_trace::internal::explain::Moment;
use hustings_trace::internal::printable;

use super::jobs::relative;
use crate::cluster::health::Health;
use crate::cluster::jobs::losses;
use crate::cluster::summary::{jobs, problems};
use crate::cluster::survey::{Group, format_age};
use crate::terminal::text::{grouped, listed};

/// Lists the orders about jobs, and their errors and lost runs unless a problem has them.
pub(super) fn of_jobs(group: &Group, health: &Health, now: Moment) -> Vec<String> {
    let table = crate::cluster::jobs::of(group);
    let mut lines = if problems::has_job_errors(health) { Vec::new() } else { jobs::errors(group) };

    let last = table.iter().flat_map(losses).map(|loss| &loss.due).max();
    if let Some((lost, last)) = jobs::lost(table).zip(last)
        && !problems::has_lost_runs(health)
    {
        let list = health.filled_in(&Command::on_group("job list").into());
        lines.push(format!("{lost}, the last due {}: see {list}", relative(last, now)));
    }

    let orders =
        table.iter().flat_map(|job| jobs::orders(job).into_iter().map(|it| (it, &job.name)));
    lines.extend(grouped(orders).iter().map(|(order, jobs)| format!("{}: {order}", listed(jobs))));
    lines.iter().map(|line| printable(line).into_owned()).collect()
}

/// Lists past failures, exits, kills and dropped log lines. None is a fault.
pub(super) fn of_work(group: &Group, health: &Health) -> Vec<String> {
    // A condition about repeated failures has said the same.
    let mut lines = failures(group, "the work failed", |status| {
        if jobs::explains_last_failure(group, status) || has(health, ConditionKind::WorkFailing) {
            return None;
        }
        let work = status.work.as_ref()?;
        Some((work.failures, work.last_failure.as_ref()?))
    });
    lines.extend(failures(group, "the command exited", |status| {
        if has(health, ConditionKind::CommandFailing) {
            return None;
        }
        let command = status.work.as_ref()?.command.as_ref()?;
        Some((command.exits, command.last_exit.as_ref()?))
    }));

    for Status { node, work, log_lines_dropped: dropped, .. } in group.statuses.values() {
        if let Some(ago) = work.as_ref().and_then(|work| work.killed_ago_ms).map(format_age) {
            lines.push(format!(
                "the work was cut off on {node} {ago} ago: it did not stop within the drain_limit or the lease"
            ));
        }
        if *dropped > 0 {
            lines.push(format!(
                "{node} has dropped {dropped} log lines: check what reads its standard error"
            ));
        }
    }
    lines
}

fn has(health: &Health, kind: ConditionKind) -> bool {
    health.judgement.problems.iter().any(|problem| problem.condition() == Some(kind))
}

/// Returns a line for each distinct message. `of` returns a member's count and its last failure.
fn failures(
    group: &Group,
    what: &str,
    of: impl Fn(&Status) -> Option<(u64, &FailureStatus)>,
) -> Vec<String> {
    let each = group.statuses.values().filter_map(|status| {
        let (count, last) = of(status)?;
        Some((&last.message, (status.node.as_str(), count, last.ago_ms)))
    });
    let line = |(message, members): (&String, Vec<(&str, u64, u64)>)| {
        let nodes = listed(&Vec::from_iter(members.iter().map(|it| it.0)));
        let ago = format_age(members.iter().map(|it| it.2).min().unwrap_or_default());
        let count = match members.iter().map(|it| it.1).fold(0, u64::saturating_add) {
            1 => "once,".to_owned(),
            count => format!("{count} times, last"),
        };
        format!("{what} on {nodes} {count} {ago} ago: {}", printable(message))
    };
    grouped(each).into_iter().map(line).collect()
}

/// Returns a line for each reason that elections are not exported, with the affected members.
pub(super) fn missing_traces(group: &Group) -> Vec<String> {
    let reasons = group.statuses.values().filter_map(|status| {
        let telemetry = status.telemetry.as_ref().filter(|it| it.exported == Some(false))?;
        Some((printable(&telemetry.message), status.node.as_str()))
    });
    let line = |(reason, members): (_, Vec<&str>)| match members.len() == group.members().len() {
        true => format!("no traces from any member: {reason}"),
        false => format!("no traces from {}: {reason}", listed(&members)),
    };
    grouped(reasons).into_iter().map(line).collect()
}
