//! Describes members that could not be queried, as the leader sees them, or else another member
//! that replied.

use hustings::NodeId;
use hustings::observer::ConditionKind;
use hustings::status::{MemberStatus, Status};
use hustings::trace::printable;
use serde_json::{Value, json};

use super::disks;
use super::health::{Problem, describe_rating};
use crate::survey::{Group, PartialView, format_age};

pub(super) const UNREACHABLE_REMEDY: &str = "Start that member, or repair the network to it.";

/// A member counts as in contact for three heartbeat intervals, and for at least this long.
pub(super) const CONTACT_WINDOW_MS_MIN: u64 = 1_000;

/// Whether the reporting member is in contact with another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Contact {
    Recent,
    Lost,
    /// Followers do not talk to each other.
    Unknown,
}

pub(super) fn contact(group: &Group, node: &NodeId) -> Contact {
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

fn member_view<'g>(group: &'g Group, node: &NodeId) -> Option<(&'g Status, &'g MemberStatus)> {
    let reporter = group.reporter()?;
    Some((reporter, reporter.member(node)?))
}

/// Lists the members that replied.
pub(super) fn sources(group: &Group) -> String {
    group.statuses.keys().map(NodeId::as_str).collect::<Vec<_>>().join(", ")
}

/// Describes a member that did not reply. Without ages, so that `watch` prints only real changes.
pub(crate) fn state(group: &Group, node: &NodeId) -> String {
    let by = group.reporter().map_or("", |reporter| reporter.node.as_str());
    let why = match group.partial {
        Some(PartialView::NotQueried) => "not queried",
        _ => "not reachable from here",
    };
    match contact(group, node) {
        Contact::Recent => format!("{why}; {by} is in contact with it"),
        Contact::Lost => format!("{why}; {by} has lost contact with it"),
        Contact::Unknown => format!("{why}; its state is unknown to {by}"),
    }
}

/// Returns the member's cells in the columns role, term, ready, disk, traces, work and note.
pub(super) fn cells(group: &Group, node: &NodeId) -> Vec<String> {
    let is_in_contact = contact(group, node) == Contact::Recent;
    let member = member_view(group, node).filter(|_| is_in_contact).map(|(_, member)| member);
    let role = member.and_then(|member| member.role.as_deref()).unwrap_or("-");
    let voter = if member.is_none_or(|member| member.voter) { "" } else { " (non-voter)" };
    let disk = member.map_or("-", |member| &member.disk);
    let note_text = match member.and_then(|member| member.says.as_deref()) {
        Some(note_text) if !note_text.is_empty() => format!("{note_text} ({})", state(group, node)),
        _ => format!("({})", state(group, node)),
    };
    [&format!("{role}{voter}"), "-", "-", disk, "-", "-", &note_text].map(str::to_owned).to_vec()
}

/// Returns the JSON line of an unreachable member, extended with the reporter's view of it.
pub(super) fn to_json(group: &Group, node: &NodeId) -> Value {
    let contact = match contact(group, node) {
        Contact::Recent => "heard",
        Contact::Lost => "lost",
        Contact::Unknown => "unknown",
    };
    json!({
        "address": group.address_of(node),
        "error": state(group, node),
        "member": node,
        "contact": contact,
        "seen_by": group.reporter().map(|reporter| &reporter.node),
    })
}

/// Returns a note that says whose view is shown, and how to see more.
pub(crate) fn note(group: &Group) -> Option<String> {
    let why = match group.partial? {
        PartialView::NotQueried => "the other members were not queried",
        PartialView::Forwarded => {
            "the members' addresses are not reachable from here, as with a forwarded port (--alone skips them)"
        }
    };
    let mut note = format!("This is the view of {}: {why}.", sources(group));
    if let Some((leader, _)) = group.leader().filter(|(it, _)| !group.statuses.contains_key(*it)) {
        note += &format!(
            "\n  A follower is in contact only with the leader. To check every member, use the address of {leader}."
        );
    }
    Some(note)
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
    Some(Problem::outage("unreachable", Some(node), text).with_remedy(UNREACHABLE_REMEDY))
}

fn problem_in_contact(group: &Group, member: &MemberStatus) -> Option<Problem> {
    let MemberStatus { node, disk, .. } = member;
    let without_vote = format!("{node} does not vote: its disk is {disk}");
    let text = match disk.as_str() {
        "amnesiac" => {
            // The general remedy is to wait, and the leader's condition has a better one.
            let mut problem = inferred(ConditionKind::DiskNotAdmitted, node, &without_vote);
            problem.remedy.take_if(|_| disks::leader_reports_replaced(group));
            return Some(problem);
        }
        "failed" => return Some(inferred(ConditionKind::StorageFailed, node, &without_vote)),
        _ if !member.voter => format!("{node} is not a voter yet"),
        _ if member.willingness.as_deref() == Some("work_running") => {
            format!("{node} still runs work of an earlier term: restart it if that lasts")
        }
        _ => return marked_condition(node, member.says.as_deref()?),
    };
    Some(Problem::unsettled("unready", node, text))
}

/// Finds the code of a condition, in brackets, in a member's status text, which the leader knows.
fn marked_condition(node: &NodeId, says: &str) -> Option<Problem> {
    let says = printable(says);
    for kind in [ConditionKind::CommandFailing, ConditionKind::WorkAbsent] {
        if says.starts_with(&format!("[{}]", kind.code())) {
            let text = format!("{node} cannot take over the work: {says}");
            return Some(inferred(kind, node, &text));
        }
    }

    let (_, jobs) = says.split_once("[job_undeclared] ")?;
    let text = format!("{node} declares a job that the leader does not run ({jobs})");
    Some(inferred(ConditionKind::JobUndeclared, node, &text))
}

/// Gives a condition the default rating of its kind, since its member cannot be asked or does not
/// report it.
pub(super) fn inferred(kind: ConditionKind, node: &NodeId, text: &str) -> Problem {
    let rating = describe_rating((kind.severity(), kind.blocks_rollout()));
    Problem {
        code: kind.code().to_owned(),
        node: Some(node.clone()),
        severity: Some(kind.severity()),
        blocks_rollout: kind.blocks_rollout(),
        text: format!("{text} [{}: {rating}]", kind.code()),
        remedy: Some(kind.advice().to_owned()),
    }
}
