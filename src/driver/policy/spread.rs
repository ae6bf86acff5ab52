//! The driver's part in spreading the leaders of a member's groups. `elector::groups` moves them.

use crate::config::Config;
use crate::driver::peers::{PeerHistory, members};
use crate::node::Node;
use crate::observer::CollectiveState;
use crate::types::GroupId;

/// One group's knowledge of the members, for deciding where the group may move.
#[derive(Debug)]
pub(crate) struct GroupReport {
    pub(crate) state: CollectiveState,
    pub(crate) peers: Vec<PeerHistory>,
    /// This member's priority in the group.
    pub(crate) priority: u8,
    /// See [`offset_max`].
    pub(crate) offset_max: usize,
    /// Whether a leader has handed over on request, or to shut down, since this member started.
    pub(crate) was_moved_by_user: bool,
}

/// Returns the most that `start_groups` has added to any member's priority in this group.
pub(crate) fn offset_max(node: &Node) -> usize {
    members(node).count().max(node.config().members.len()).saturating_sub(1)
}

/// Returns this member's place in each group's order of preference; 0 is first. The order rotates
/// from group to group. It does not depend on how a member lists its groups or its peers.
pub(crate) fn places(configs: &[Config]) -> Vec<usize> {
    let mut groups: Vec<_> = configs.iter().map(|config| &config.group).collect();
    groups.sort();

    configs.iter().map(|config| place(config, &groups)).collect()
}

/// The n-th group by name prefers the n-th member by name, and then those after it, in a circle.
fn place(config: &Config, sorted_groups: &[&GroupId]) -> usize {
    let count = config.members.len();
    let me = config.members.iter().filter(|member| **member < config.node).count();
    let first = sorted_groups.binary_search(&&config.group).unwrap_or(0) % count;
    (me + count - first) % count
}
