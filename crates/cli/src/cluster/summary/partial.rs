//! The words for members that could not be queried.

use hustings::NodeId;

use crate::cluster::health::contact::{Contact, contact, sources};
use crate::cluster::survey::{Group, PartialView};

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
