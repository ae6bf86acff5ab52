//! Judges members that could not be queried, as the leader sees them, or else another member that
//! replied.

use hustings::NodeId;
use hustings::message::{CallError, Willingness};
use hustings::observer::{ConditionKind, Severity};
use hustings::status::{FaultStatus, MemberStatus, Status};
use hustings_trace::internal::printable;

use super::disks;
use super::problem::{Problem, inferred};
use crate::cluster::survey::{Group, format_age};
use crate::terminal::text::listed;

pub(super) const UNREADY_REMEDY: &str =
    "If this lasts, repair the other problems first, and then read that member's log.";

/// A member counts as in contact for three heartbeat intervals, and for at least this long.
pub(super) const CONTACT_WINDOW_MS_MIN: u64 = 1_000;

/// Whether the reporting member is in contact with another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Contact {
    Recent,
    Lost,
    /// Followers do not talk to each other.
    Unknown,
}

pub(crate) fn contact(group: &Group, node: &NodeId) -> Contact {
    let Some((reporter, member)) = member_view(group, node) else { return Contact::Unknown };
    let limit =
        reporter.heartbeat_ms.unwrap_or_default().saturating_mul(3).max(CONTACT_WINDOW_MS_MIN);

    // Heartbeats show contact only if one of the two is the leader.
    if !reporter.leader.as_ref().is_some_and(|leader| leader == node || *leader == reporter.node) {
        Contact::Unknown
    } else if member.heard_ms.is_some_and(|ms| ms <= limit) {
        Contact::Recent
    } else {
        Contact::Lost
    }
}

pub(crate) fn member_view<'g>(
    group: &'g Group,
    node: &NodeId,
) -> Option<(&'g Status, &'g MemberStatus)> {
    let reporter = group.reporter()?;
    Some((reporter, reporter.member(node)?))
}

/// Lists the members that replied.
pub(crate) fn sources(group: &Group) -> String {
    group.statuses.keys().map(NodeId::as_str).collect::<Vec<_>>().join(", ")
}

/// Returns the problem that the reporter sees in a member that could not be queried.
pub(super) fn problem(group: &Group, node: &NodeId) -> Option<Problem> {
    let (Status { node: by, .. }, member) = member_view(group, node)?;
    let silence = match (contact(group, node), member.heard_ms) {
        (Contact::Unknown, _) => return None,
        (Contact::Recent, _) => return problem_in_contact(group, member),
        (Contact::Lost, Some(ms)) => format!("for {}", format_age(ms)),
        (Contact::Lost, None) => format!("since {by} started"),
    };

    let text = format!("{by} has not heard from {node} {silence}");
    Some(Problem::outage("unreachable", Some(node), text).with_remedy(&unreachable_remedy(group)))
}

/// Returns one remedy for all members that do not answer, or that the reporter does not hear.
pub(super) fn unreachable_remedy(group: &Group) -> String {
    let is_lost = |node: &&NodeId| group.partial.is_none() || contact(group, node) == Contact::Lost;
    let nodes = Vec::from_iter(group.absent().into_iter().filter(is_lost).map(NodeId::as_str));
    let (names, object) = (listed(&nodes), if nodes.len() == 1 { "it" } else { "them" });

    // The host of a member that has exited refuses connections.
    let is_silent = |(_, error): &(String, CallError)| *error == CallError::Timeout;
    let remedy = match group.partial.is_none() && group.unreachable.values().any(is_silent) {
        true => format!(
            "Check the process and the host of {names}: resume or start it if it is frozen or \
             down. Otherwise repair the network."
        ),
        false => format!("Start {names}, or repair the network to {object}."),
    };
    printable(&remedy).into_owned()
}

fn problem_in_contact(group: &Group, member: &MemberStatus) -> Option<Problem> {
    let MemberStatus { node, disk, .. } = member;
    let without_vote = format!("{node} does not vote: its disk is {disk}");
    let text = match disk.as_str() {
        "amnesiac" => {
            // The general remedy is to wait, and the leader's condition has a better one.
            let mut problem =
                inferred(group, ConditionKind::DiskNotAdmitted, Some(node), without_vote);
            problem.remedy.take_if(|_| disks::leader_reports_replaced(group));
            return Some(problem);
        }
        "failed" => {
            return Some(inferred(group, ConditionKind::StorageFailed, Some(node), without_vote));
        }
        _ if !member.voter => format!("{node} is not a voter yet"),
        _ if member.willingness.as_deref() == Some("work_running") => {
            format!("{node} still runs work of an earlier term: restart it if that lasts")
        }
        _ => return reported_condition(group, member),
    };
    Some(Problem::unsettled("unready", node, text).with_remedy(UNREADY_REMEDY))
}

/// Returns the condition that the member has reported to its leader.
fn reported_condition(group: &Group, member: &MemberStatus) -> Option<Problem> {
    let node = &member.node;
    if let Some(FaultStatus { kind: code, detail, .. }) = &member.fault
        && let Some(kind) = [ConditionKind::CommandFailing, ConditionKind::WorkAbsent]
            .into_iter()
            .find(|kind| kind.code() == code)
    {
        let text = format!("{node} cannot take over the work: [{code}] {}", printable(detail));
        let mut problem = inferred(group, kind, Some(node), text);

        // Nothing depends on the application of a drained member, which rates its condition so too.
        if member.willingness.as_deref() == Some(Willingness::Drained.code()) {
            (problem.severity, problem.blocks_rollout) = (Some(Severity::Ticket), false);
        }
        return Some(problem);
    }

    let jobs = printable(member.undeclared_jobs.as_deref()?);
    let text = format!("{node} declares a job that the leader does not run ({jobs})");
    Some(inferred(group, ConditionKind::JobUndeclared, Some(node), text))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_failing_command_blocks_a_rollout_unless_its_member_is_drained() {
        for (willingness, rating) in
            [("idle", (Severity::Page, true)), ("drained", (Severity::Ticket, false))]
        {
            let member = json!({
                "node": "e", "voter": true, "disk": "good", "willingness": willingness,
                "fault": { "kind": "command_failing", "detail": "exit status 3" },
            });

            let problem =
                reported_condition(&Group::default(), &serde_json::from_value(member).unwrap())
                    .unwrap();

            assert_eq!((problem.severity.unwrap(), problem.blocks_rollout), rating);
        }
    }
}
