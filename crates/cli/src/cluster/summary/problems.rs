//! The entries that describe a group's problems: each problem once, with its members and remedy.

use std::collections::BTreeSet;

use hustings::internal::conditions::{Area, Subject};
use hustings::observer::ConditionKind::{
    JobFailing, JobGaveUp, JobMissed, JobRetrying, WorkFailing,
};
use hustings_trace::internal::judge::{Entry, Problem, ProblemKind, describe_rating};

use super::{jobs, rounded};
use crate::cluster::health::Health;
use crate::cluster::survey::{Group, format_age};
use crate::terminal::text::{grouped, listed};

/// An entry quotes this many distinct messages, and counts the rest.
const MESSAGES_MAX: usize = 3;

/// Returns the entries, the worst first. Problems with the same remedy share one.
pub(crate) fn entries(group: &Group, health: &Health) -> Vec<String> {
    let entries = health.judgement.entries();
    entries.iter().map(|entry| describe(group, health, entry)).collect()
}

/// Whether an entry has the errors of the job table, in place of the conditions' messages.
pub(crate) fn has_job_errors(health: &Health) -> bool {
    health.judgement.problems.iter().any(is_of_failures)
}

/// Whether an entry counts the lost runs of the job table.
pub(crate) fn has_lost_runs(health: &Health) -> bool {
    health.judgement.problems.iter().any(is_of_losses)
}

fn is_of_failures(problem: &Problem) -> bool {
    matches!(problem.condition(), Some(WorkFailing | JobFailing | JobRetrying))
}

/// Every member reads these from the job table, wherever the job ran.
fn is_of_job_table(problem: &Problem) -> bool {
    problem.area() == Area::Jobs && problem.condition().map(Subject::of) == Some(Subject::Group)
}

fn is_of_losses(problem: &Problem) -> bool {
    matches!(problem.condition(), Some(JobGaveUp | JobMissed))
}

/// Returns a heading, each distinct message, and the remedy.
pub(crate) fn describe(group: &Group, health: &Health, entry: &Entry<'_>) -> String {
    let of_members = entry.problems.iter().filter(|problem| !is_of_job_table(problem));
    let members = BTreeSet::from_iter(of_members.filter_map(|it| it.node.as_deref()));
    let mut text = heading(entry, &members, group.is_single());

    let messages = messages(group, health, entry, members.len());
    match &messages[..] {
        [only] if members.is_empty() => text += &format!(": {only}"),
        all => text.extend(all.iter().map(|message| format!("\n  {message}"))),
    }

    if let Some(remedy) = entry.remedy {
        text += &format!("\n  Do: {}", health.filled_in(remedy));
    }
    text
}

/// `no_quorum, unreachable (page, blocks a rollout) on a, b and c, for 12s`
fn heading(entry: &Entry<'_>, members: &BTreeSet<&str>, is_single: bool) -> String {
    let rated = entry.problems.iter().map(|problem| {
        (
            describe_rating(problem.severity, problem.blocks_rollout && !is_single),
            problem.kind.code(),
        )
    });
    let codes = grouped(rated).into_iter().map(|(rating, codes)| match rating.is_empty() {
        true => codes.join(", "),
        false => format!("{} ({rating})", codes.join(", ")),
    });

    let mut text = Vec::from_iter(codes).join(", ");
    if !members.is_empty() {
        text += &format!(" on {}", listed(&Vec::from_iter(members)));
    }
    if let Some(lasted) = entry.problems.iter().filter_map(|it| it.lasted).max() {
        text += &format!(", for {}", format_age(lasted.as_millis().try_into().unwrap_or(u64::MAX)));
    }
    text
}

/// The messages of failing jobs lack the error or repeat it. So the job table's errors and lost runs
/// take their place, in the first entry that has such a problem.
fn messages(group: &Group, health: &Health, entry: &Entry<'_>, members: usize) -> Vec<String> {
    let errors = jobs::errors(group);
    let lost = jobs::lost(crate::cluster::jobs::of(group));

    let mut own = entry.described();
    own.retain(|problem| {
        let is_restated =
            (is_of_failures(problem) && !errors.is_empty() && is_in_table(group, problem))
                || (is_of_losses(problem) && lost.is_some());
        !is_restated
    });

    let mut lines = Vec::new();
    if has_first(health, entry, is_of_failures) {
        lines.extend(errors);
    }
    for (message, nodes) in grouped(own.iter().map(|it| (message(it), it.node.as_deref()))) {
        let nodes = Vec::from_iter(nodes.into_iter().flatten());
        let names_itself = own.iter().any(|it| {
            it.kind == ProblemKind::Unreachable && it.node.as_deref() == nodes.first().copied()
        });
        let is_of_all = nodes.is_empty() || members == 0 || nodes.len() == members;
        lines.push(match is_of_all || names_itself {
            true => message,
            false => format!("{}: {message}", listed(&nodes)),
        });
    }

    if lines.len() > MESSAGES_MAX + 1 {
        let rest = lines.split_off(MESSAGES_MAX).len();
        lines.push(format!("{rest} more messages are in --json"));
    }
    if has_first(health, entry, is_of_losses) {
        lines.extend(lost);
    }
    lines
}

/// Whether the problem names jobs, and its member has no other error for them than the job table.
fn is_in_table(group: &Group, problem: &Problem) -> bool {
    let Some(report) = problem.report.as_ref().filter(|it| !it.jobs.is_empty()) else {
        return false;
    };
    if problem.condition() != Some(WorkFailing) {
        return true;
    }

    let status = group.statuses.values().find(|status| report.node == status.node.as_str());
    let Some(work) = status.and_then(|status| status.work.as_ref()) else { return true };
    let table = crate::cluster::jobs::of(group);
    report
        .jobs
        .iter()
        .filter_map(|job| work.jobs.get(&**job)?.error.as_ref())
        .all(|own| table.iter().any(|job| job.error.as_ref() == Some(own)))
}

/// Whether the entry has the group's first problem of that sort.
fn has_first(health: &Health, entry: &Entry<'_>, is_of_sort: fn(&Problem) -> bool) -> bool {
    let first = health.judgement.problems.iter().find(|problem| is_of_sort(problem));
    first.is_some_and(|first| entry.problems.contains(&first))
}

/// Rounds the durations in a problem's text, unless it may quote the application.
fn message(problem: &Problem) -> String {
    match problem.area() {
        Area::Cluster => rounded(&problem.text),
        Area::Work | Area::Jobs => problem.text.clone(),
    }
}
