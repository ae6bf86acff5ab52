//! The notes of `hustings status`: facts that leave the verdict as it is.

use std::collections::BTreeMap;

use hustings::status::Status;
use hustings::trace::printable;

use crate::cluster::survey::{Group, format_age};

/// Lists past failures, exits, kills and dropped log lines. None is a fault.
pub(super) fn of_work(group: &Group) -> Vec<String> {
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

/// Returns a line for each reason that elections are not exported, with the affected members. These
/// do not make a cluster unhealthy.
pub(super) fn missing_traces(group: &Group) -> Vec<String> {
    let mut members: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for status in group.statuses.values() {
        if let Some(telemetry) = status.telemetry.as_ref().filter(|it| it.exported == Some(false)) {
            members.entry(&telemetry.message).or_default().push(status.node.as_str());
        }
    }
    let line = |(reason, members): (&str, Vec<&str>)| {
        format!("elections of {} are not exported: {}", members.join(", "), printable(reason))
    };
    members.into_iter().map(line).collect()
}
