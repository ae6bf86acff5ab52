//! The words for the state of a group's work.

use hustings::observer::{ConditionKind, Severity};
use hustings::status::{FailureStatus, Status, WorkCode, Working};

use super::requests;
use crate::cluster::survey::{Group, has_condition};

/// The words for work that has started, by the condition that says it does not advance.
const STANDSTILLS: [(ConditionKind, &str); 6] = [
    (ConditionKind::WorkStuck, "work is stuck"),
    (ConditionKind::WorkStalled, "work is stalled"),
    (ConditionKind::WorkSilent, "work is silent"),
    (ConditionKind::CommitStalled, "work cannot commit"),
    (ConditionKind::JobTable, "scheduled jobs cannot start"),
    (ConditionKind::JobOverdue, "a job is overdue"),
];

/// Describes the work for the headline, from the leader's own status.
pub(super) fn headline(group: &Group, leader: &Status) -> String {
    let state = leader.work.as_ref().and_then(|work| work.state.known());
    let now = match (leader.working.known(), state) {
        (Some(Working::Yes), Some(WorkCode::Stopping)) if requests::refusal(leader).is_none() => {
            "work is stopping"
        }
        (Some(Working::Yes), _) => started(leader),
        (Some(Working::Stalled), _) => "work is stalled",
        (_, Some(WorkCode::Finished)) => "no work is running: it has finished",
        (_, Some(WorkCode::Failed)) => "no work is running: it has failed",
        (_, Some(WorkCode::Killed)) => "no work is running: it was killed",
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
    let mut stuck = status.conditions.iter().filter(|it| it.kind == ConditionKind::WorkStuck);
    if stuck.any(|it| it.rating().0 == Severity::Ticket) {
        return "work is running, but some code does not respond";
    }

    let standstill = STANDSTILLS.iter().find(|(kind, _)| has_condition(status, *kind));
    standstill.map_or("work is running", |(_, words)| words)
}

/// Returns the members that report repeated failures.
pub(crate) fn failing_members(group: &Group) -> Vec<&str> {
    let failing =
        group.statuses.values().filter(|status| has_condition(status, ConditionKind::WorkFailing));
    failing.map(|status| status.node.as_str()).collect()
}

pub(crate) fn last_failure(group: &Group) -> Option<&FailureStatus> {
    let works = group.statuses.values().filter_map(|status| status.work.as_ref());
    works.filter_map(|work| work.last_failure.as_ref()).min_by_key(|failure| failure.ago_ms)
}
