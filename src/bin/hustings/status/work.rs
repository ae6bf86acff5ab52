//! The lines of `hustings status` about the work.

use hustings::status::{FailureStatus, Status};
use hustings::trace::printable;

use super::has_condition;
use crate::survey::{Group, format_age};

/// The words for work that has started, by the condition that says it does not advance.
const STANDSTILLS: [(&str, &str); 6] = [
    ("work_stuck", "work is stuck"),
    ("work_stalled", "work is stalled"),
    ("work_silent", "work is silent"),
    ("commit_stalled", "work cannot commit"),
    ("job_table", "no scheduled job can start"),
    ("job_overdue", "a job is overdue"),
];

/// Describes the work for the headline, from the leader's own status.
pub(super) fn headline(group: &Group, leader: &Status) -> String {
    let state = leader.work.as_ref().map(|work| work.state.as_str());
    let now = match (leader.working.as_str(), state) {
        ("yes", Some("stopping")) => "work is stopping",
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
    // It may be the work's own computation that blocks the runtime.
    let mut stuck = status.conditions.iter().filter(|it| it.kind == "work_stuck");
    if stuck.any(|it| it.severity.as_deref() == Some("ticket")) {
        return "work is running, but its tokio runtime is blocked";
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

/// Lists past failures, exits, kills and dropped log lines. None is a fault.
pub(super) fn notes(group: &Group) -> Vec<String> {
    let failures = |status: &Status| {
        let work = status.work.as_ref()?;
        let last = work.last_failure.as_ref()?;
        let count = how_often(work.failures);
        let (node, message) = (&status.node, printable(&last.message));
        Some(format!(
            "the work failed on {node} {count} {} ago: {message}",
            format_age(last.ago_ms)
        ))
    };
    let killed = |status: &Status| {
        let (node, ago) = (&status.node, format_age(status.work.as_ref()?.killed_ago_ms?));
        Some(format!(
            "the work was killed on {node} {ago} ago: it did not stop within the drain_limit or the lease"
        ))
    };
    let dropped = |status: &Status| {
        let (node, lines) = (&status.node, status.log_lines_dropped);
        (lines > 0).then(|| {
            format!("{node} has dropped {lines} log lines: check what reads its standard error")
        })
    };
    let members = group.statuses.values();
    members
        .flat_map(|status| {
            [failures(status), command_exits(status), killed(status), dropped(status)]
        })
        .flatten()
        .collect()
}

/// Describes the exits of the command that `hustings run --standby` keeps running, if any.
fn command_exits(status: &Status) -> Option<String> {
    let command = status.work.as_ref()?.command.as_ref()?;
    let last = command.last_exit.as_ref()?;
    Some(format!(
        "the command exited on {} {} {} ago: {}",
        status.node,
        how_often(command.exits),
        format_age(last.ago_ms),
        printable(&last.message)
    ))
}

/// Returns the words before an age, as in "failed on a *once,* 5s ago".
fn how_often(count: u64) -> String {
    match count {
        1 => "once,".to_owned(),
        count => format!("{count} times since the member started, last"),
    }
}

/// Returns a warning if one member runs work and all others report that no work waits there.
pub(super) fn no_standby(group: &Group) -> Option<String> {
    let states =
        group.statuses.values().map(|it| Some((&it.node, it.work.as_ref()?.state.as_str())));
    let states: Vec<_> = states.collect::<Option<_>>()?;
    let (idle, busy): (Vec<_>, Vec<_>) = states.into_iter().partition(|it| it.1 == "idle");
    let [(node, "running")] = busy[..] else { return None };
    let all_replied = group.statuses.len() == group.members().len();
    (all_replied && !idle.is_empty())
        .then(|| format!("No other member waits to run the work: it will stop if {node} does."))
}
