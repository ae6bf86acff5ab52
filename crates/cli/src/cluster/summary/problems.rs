//! The entries that describe a group's problems: each problem once, with its members and remedy.

use std::collections::BTreeSet;

use hustings::NodeId;

use super::{jobs, rounded};
use crate::cluster::health::{Health, Problem, describe_rating};
use crate::cluster::survey::{Group, format_age};
use crate::terminal::text::{grouped, listed};

const FAILING: [&str; 3] = ["work_failing", "job_failing", "job_retrying"];
const LOSING: [&str; 2] = ["job_gave_up", "job_missed"];

/// Returns the entries, the worst first. Problems with the same code or remedy share one.
pub(crate) fn entries(group: &Group, health: &Health) -> Vec<String> {
    let mut problems = health.problems.clone();
    restate_failing_jobs(group, &mut problems);

    let mut entries: Vec<Vec<&Problem>> = Vec::new();
    for (_, alike) in grouped(problems.iter().enumerate().map(|(at, it)| (&it.code, at))) {
        let alike = Vec::from_iter(alike.into_iter().map(|at| &problems[at]));
        let has_remedy = |it: &&Problem| it.remedy.is_some() && it.remedy == alike[0].remedy;
        match entries.iter_mut().find(|entry| entry.iter().any(has_remedy)) {
            Some(entry) => entry.extend(alike),
            None => entries.push(alike),
        }
    }
    entries.iter().map(|entry| describe(entry, group.is_single())).collect()
}

/// Failing jobs raise up to five conditions, whose messages lack the error or repeat it. Gives them
/// the texts of the job table: its errors, and its lost runs.
fn restate_failing_jobs(group: &Group, problems: &mut Vec<Problem>) {
    let table = crate::cluster::jobs::of(group);
    let errors = jobs::errors(group);
    let first = problems.iter().position(|it| FAILING.contains(&&*it.code));
    let Some(first) = first.filter(|_| !errors.is_empty()) else { return };

    let failing = table.iter().filter(|job| job.error.is_some()).map(|job| job.name.clone());
    let failing = Vec::from_iter(failing);

    for problem in &mut *problems {
        if FAILING.contains(&&*problem.code) {
            if adds_nothing(group, problem, &failing) {
                problem.text.clear();
            }
        } else if let Some(lost) = jobs::lost(table).filter(|_| LOSING.contains(&&*problem.code)) {
            (problem.node, problem.text) = (None, lost);
        }
    }

    let model = Problem { node: None, ..problems[first].clone() };
    problems.splice(first..first, errors.into_iter().map(|text| Problem { text, ..model.clone() }));
}

/// Whether a condition's message has only the error of a job, or only names of `failing` jobs.
fn adds_nothing(group: &Group, problem: &Problem, failing: &[String]) -> bool {
    let Some(status) = problem.node.as_ref().and_then(|it| group.statuses.get(it)) else {
        return false;
    };
    if problem.code == "work_failing" {
        return jobs::explains_last_failure(group, status);
    }

    let conditions = status.conditions.iter().filter(|it| it.kind == problem.code);
    let named = Vec::from_iter(conditions.flat_map(|it| &it.jobs));
    !named.is_empty() && named.iter().all(|job| failing.contains(job))
}

/// Returns a heading, each distinct text, and each distinct remedy.
fn describe(entry: &[&Problem], is_single: bool) -> String {
    let rating = |it: &Problem| describe_rating(it.severity, it.blocks_rollout && !is_single);
    let codes = grouped(entry.iter().map(|it| (rating(it), it.code.as_str())));
    let codes = codes.iter().map(|(rating, codes)| match rating.as_str() {
        "" => codes.join(", "),
        rating => format!("{} ({rating})", codes.join(", ")),
    });
    let mut text = Vec::from_iter(codes).join(", ");

    let members = entry.iter().filter_map(|it| it.node.as_ref().map(NodeId::as_str));
    let members = Vec::from_iter(BTreeSet::from_iter(members));
    if !members.is_empty() {
        text += &format!(" on {}", listed(&members));
    }
    if let Some(ms) = entry.iter().filter_map(|it| it.for_ms).max() {
        text += &format!(", for {}", format_age(ms));
    }

    let told = entry.iter().filter(|it| !it.text.is_empty());
    let messages = grouped(told.map(|it| (message(it), it.node.as_ref().map(NodeId::as_str))));
    for (message, nodes) in &messages {
        let nodes = Vec::from_iter(nodes.iter().copied().flatten());
        let is_named = matches!(nodes[..], [node] if message.starts_with(&format!("{node} ")));
        text += &if members.is_empty() && messages.len() == 1 {
            format!(": {message}")
        } else if nodes.is_empty() || nodes.len() == members.len() || is_named {
            format!("\n  {message}")
        } else {
            format!("\n  {}: {message}", listed(&nodes))
        };
    }

    for (remedy, _) in grouped(entry.iter().filter_map(|it| Some((it.remedy.as_ref()?, ())))) {
        text += &format!("\n  Do: {remedy}");
    }
    text
}

/// Rounds the durations in a problem's text, unless it quotes the application.
fn message(problem: &Problem) -> String {
    let is_quote = FAILING.contains(&&*problem.code) || problem.code == "command_failing";
    if is_quote { problem.text.clone() } else { rounded(&problem.text) }
}
