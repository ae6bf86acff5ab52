//! Narrows a refusal that names several possible reasons to the one that the leader's status shows.
//!
//! The status is read after the refusal. If it shows none of the reasons, the refusal stays.

use hustings::TransferError;
use hustings::internal::Order;
use hustings::message::Willingness;
use hustings::node::MembershipRefused;
use hustings::status::{MemberStatus, Status};
use hustings::types::{GroupId, NodeId};

use super::AdminClient;
use super::handover::leads;

/// The obstacles of a successor that a leader words as alternatives, after the member's name.
const BAD_DISK: &str = "has a disk that is stalled or has failed";
const IDLE: &str = "is idle, because its application is down, is stopping or does not ask to lead";

/// Returns the reason for which the member at `client.address` has refused `order`.
pub(crate) async fn narrowed(
    client: &AdminClient<'_>,
    order: &Order,
    group: Option<&GroupId>,
    reason: String,
) -> String {
    let is_open = reason.contains(" or ");
    if is_open && let Ok(status) = client.fetch_status(group).await {
        return narrow(&reason, order, &status).unwrap_or(reason);
    }
    reason
}

fn narrow(reason: &str, order: &Order, status: &Status) -> Option<String> {
    let to = if let Order::Transfer { to, .. } = order { to.as_ref() } else { None };

    if reason == TransferError::NotAVoter.to_string() {
        no_successor(to?, status).map(|cause| format!("{cause}. Nothing was changed"))
    } else if reason == TransferError::CalledOff.to_string() {
        let is_successor = |member: &&MemberStatus| {
            member.voter && member.node != status.node && to.is_none_or(|to| *to == member.node)
        };
        let causes = Vec::from_iter(status.members.iter().filter(is_successor).filter_map(delay));
        let causes = Some(causes.join("; ")).filter(|causes| !causes.is_empty())?;
        Some(format!("the successor was not ready in time: {causes}. Try again once it is ready"))
    } else if reason == MembershipRefused::InProgress.to_string() {
        change_in_progress(status).map(|cause| format!("{cause}. Try again when it has ended"))
    } else {
        Some(status.members.iter().fold(reason.to_owned(), with_obstacle))
    }
}

fn no_successor(to: &NodeId, status: &Status) -> Option<String> {
    match status.member(to) {
        _ if *to == status.node => Some(format!("{to} leads already")),
        Some(member) if member.voter => None,
        Some(_) => {
            Some(format!("{to} is not a voter yet: `hustings add-member` gives it its vote"))
        }
        None => {
            let names = Vec::from_iter(status.members.iter().map(|member| member.node.as_str()));
            Some(format!("{to} is not a member: the members are {}", names.join(", ")))
        }
    }
}

/// Says why a voter cannot take over yet.
fn delay(member: &MemberStatus) -> Option<String> {
    let cause = if is_in(member, Willingness::Quarantined) {
        "has just restarted"
    } else if member.disk == "amnesiac" {
        "has a new disk, which is not admitted yet"
    } else if member.lag.is_some_and(|lag| lag > 0) {
        "is behind"
    } else {
        return None;
    };
    Some(format!("{} {cause}", member.node))
}

fn change_in_progress(status: &Status) -> Option<String> {
    let is_stopping = status.work.as_ref().is_some_and(|work| work.state == "stopping");
    if !leads(status) || is_stopping {
        return Some("a handover is in progress".to_owned());
    }

    let added = status.members.iter().find(|member| !member.voter)?;
    Some(format!("another membership change is in progress: {} has no vote yet", added.node))
}

/// Narrows the member's entry in a list of obstacles, which are separated by `; `.
fn with_obstacle(reason: String, member: &MemberStatus) -> String {
    let (open, narrow) = match &member.fault {
        _ if member.disk == "failed" => (BAD_DISK, "has a disk that has failed".to_owned()),
        _ if is_in(member, Willingness::StorageStalled) => {
            (BAD_DISK, "has a disk that is stalled".to_owned())
        }
        Some(fault) => (IDLE, format!("is idle ({}: {})", fault.kind, fault.detail)),
        None => return reason,
    };

    // The space keeps `n1` from matching the end of `an1`.
    let node = &member.node;
    let spaced =
        format!(" {reason}").replace(&format!(" {node} {open}"), &format!(" {node} {narrow}"));
    spaced[1..].to_owned()
}

fn is_in(member: &MemberStatus, willingness: Willingness) -> bool {
    member.willingness.as_deref() == Some(willingness.code())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Narrows `reason` by the status of `a`, in which `b` has these fields.
    fn narrow_with(reason: &str, leader: &str, mut b: Value) -> Option<String> {
        for (field, usual) in
            [("node", json!("b")), ("voter", json!(true)), ("disk", json!("good"))]
        {
            b.as_object_mut().unwrap().entry(field).or_insert(usual);
        }
        let status = json!({
            "version": "0", "cluster": "c", "group": "main", "node": "a", "role": "leader",
            "term": 1, "leader": leader, "health": "ok", "ready": true, "working": "yes",
            "members": [{"node": "a", "voter": true, "disk": "good"}, b],
            "conditions": [], "elections": [],
        });
        let order = Order::Transfer { to: Some("b".parse().unwrap()), waits: true };
        narrow(reason, &order, &serde_json::from_value(status).unwrap())
    }

    #[test]
    fn a_refusal_names_the_reason_that_the_status_shows() {
        let no_voter = &TransferError::NotAVoter.to_string();
        let late = &TransferError::CalledOff.to_string();
        let busy = &MembershipRefused::InProgress.to_string();
        let disk = &format!("ab {BAD_DISK}; b {BAD_DISK}: check");
        let idle = &format!("b {IDLE}: start it");

        for (reason, leader, b, expected) in [
            (no_voter, "a", json!({"voter": false}), "b is not a voter yet"),
            (late, "a", json!({"willingness": "quarantined"}), "b has just restarted."),
            (late, "a", json!({"disk": "amnesiac"}), "b has a new disk"),
            (late, "a", json!({"lag": 2}), "b is behind."),
            (busy, "b", json!({}), "a handover is in progress"),
            (busy, "a", json!({"voter": false}), "change is in progress: b has no vote yet"),
            (disk, "a", json!({"disk": "failed"}), "or has failed; b has a disk that has failed:"),
            (
                disk,
                "a",
                json!({"willingness": "storage_stalled"}),
                "; b has a disk that is stalled:",
            ),
            (idle, "a", json!({"fault": {"kind": "k", "detail": "d"}}), "b is idle (k: d): start"),
        ] {
            let narrow = narrow_with(reason, leader, b).unwrap_or_default();
            assert!(narrow.contains(expected), "{expected}: {narrow}");
        }

        for reason in [no_voter, late, busy] {
            assert_eq!(narrow_with(reason, "a", json!({"lag": 0})), None, "{reason}");
        }
    }
}
