//! The words for the state of a group's work.

use hustings::status::{FailureStatus, Status};

use crate::cluster::health::requests;
use crate::cluster::survey::{Group, has_condition};

/// The words for work that has started, by the condition that says it does not advance.
const STANDSTILLS: [(&str, &str); 6] = [
    ("work_stuck", "work is stuck"),
    ("work_stalled", "work is stalled"),
    ("work_silent", "work is silent"),
    ("commit_stalled", "work cannot commit"),
    ("job_table", "scheduled jobs cannot start"),
    ("job_overdue", "a job is overdue"),
];

/// Describes the work for the headline, from the leader's own status.
pub(super) fn headline(group: &Group, leader: &Status) -> String {
    let state = leader.work.as_ref().map(|work| work.state.as_str());
    let now = match (leader.working.as_str(), state) {
        ("yes", Some("stopping")) if requests::refusal(leader).is_none() => "work is stopping",
        ("yes", _) => started(leader),
        ("stalled", _) => "work is stalled",
        (_, Some("finished")) => "no work is running: it has finished",
        (_, Some("failed")) => "no work is running: it has failed",
        (_, Some("killed")) => "no work is running: it was killed",
        _ => "no work is running",
    };
    let failing = failing_members(group);
    match failing.is_empty() {
        true => now.to_owned(),
        false => format!("{now} (repeated failures on {})", failing.join(", ")),
    }
}

/// Describes the work of a member whose `working` is `yes`.
pub(crate) fn started(status: &Status) -> &'static str {
    if let Some(refusal) = requests::refusal(status) {
        return requests::summary(refusal);
    }

    // The code may be healthy, such as a long computation that blocks the runtime.
    let mut stuck = status.conditions.iter().filter(|it| it.kind == "work_stuck");
    if stuck.any(|it| it.severity.as_deref() == Some("ticket")) {
        return "work is running, but some code does not respond";
    }

    let standstill = STANDSTILLS.iter().find(|(kind, _)| has_condition(status, kind));
    standstill.map_or("work is running", |(_, words)| words)
}

/// Returns the members that report repeated failures.
pub(crate) fn failing_members(group: &Group) -> Vec<&str> {
    let failing = group.statuses.values().filter(|status| has_condition(status, "work_failing"));
    failing.map(|status| status.node.as_str()).collect()
}

pub(crate) fn last_failure(group: &Group) -> Option<&FailureStatus> {
    let works = group.statuses.values().filter_map(|status| status.work.as_ref());
    works.filter_map(|work| work.last_failure.as_ref()).min_by_key(|failure| failure.ago_ms)
}
