//! Tells whether the members that replied are in contact with one that could not be queried.

use hustings::NodeId;
use hustings::status::{MemberStatus, Status};

use crate::cluster::survey::Group;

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
