//! Chooses a leader's successor, by how likely each member is to run the work.

use std::cmp::Reverse;

use crate::member::driver::peers::{Peers, members};
use crate::member::driver::standby::Standby;
use crate::raft::message::Willingness;
use crate::raft::node::Node;
use crate::raft::types::NodeId;

/// A member's likelihood of running the work, from least to most.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Suitability {
    /// Its application is not waiting to lead.
    Idle,
    /// Its application reports itself unhealthy. It runs the work if no other member does.
    Unfit,
    /// It waits to lead, but its work has failed recently.
    Failed,
    Willing,
}

/// Returns the most suitable successor. Among equals, the core's choice wins.
pub(crate) fn best(node: &Node, peers: &Peers) -> Option<NodeId> {
    best_of(node, peers, voters_in_rotation(node))
}

/// Like [`best`], among these voters.
pub(crate) fn best_of<'a>(
    node: &Node,
    peers: &Peers,
    voters: impl Iterator<Item = &'a NodeId>,
) -> Option<NodeId> {
    // Without a target, `can_transfer` returns the core's choice, if a transfer can begin.
    let by_core = node.can_transfer(None).ok()?;
    let able = voters.filter_map(|name| {
        let rank = (suitability(node, peers, name)?, *name == by_core);
        Some((rank, name))
    });
    able.max().map(|(_, name)| name.clone())
}

/// Returns the successor after failed work, or this member if no other can run the work.
///
/// Members rotate in the order of the member list, so that each is tried before any is tried twice,
/// even if the previous failure was forgotten during a long run. Priority counts only if this
/// failure `is_first`: later it would pass the work back and forth between the top two.
pub(crate) fn after_failure(node: &Node, peers: &Peers, is_first: bool) -> Option<NodeId> {
    let able = voters_in_rotation(node).enumerate().filter_map(|(position, name)| {
        let rank = suitability(node, peers, name).filter(|rank| *rank > Suitability::Idle)?;
        let priority = match peers.last_state(name) {
            Some(state) if is_first => state.priority,
            _ => 0,
        };
        Some(((rank, priority, Reverse(position)), name))
    });
    if let Some((_, name)) = able.max() {
        return Some(name.clone());
    }

    // No reachable member can run the work. One that is cut off from this leader might, and could
    // get the leadership by way of a member on standby. So this member names itself only if it
    // reaches all voters, and otherwise names no successor.
    if all_are_reachable(node) { Some(node.config().node.clone()) } else { None }
}

pub(crate) fn is_willing(node: &Node, peers: &Peers, name: &NodeId) -> bool {
    suitability(node, peers, name) == Some(Suitability::Willing)
}

/// Whether the member asks to lead, even if its work has failed recently.
pub(crate) fn wants_work(node: &Node, name: &NodeId) -> bool {
    node.willingness_of(name).is_some_and(Willingness::is_willing)
}

/// Whether the member would run the work if it led.
pub(crate) fn can_work(node: &Node, peers: &Peers, name: &NodeId) -> bool {
    suitability(node, peers, name) > Some(Suitability::Idle)
}

fn is_on_standby(node: &Node, name: &NodeId) -> bool {
    Standby::of(node.willingness_of(name)).is_some()
}

/// Returns `None` if the member cannot take over, or is on standby (drained or a witness).
fn suitability(node: &Node, peers: &Peers, name: &NodeId) -> Option<Suitability> {
    if !peers.can_lead(node, name) || is_on_standby(node, name) {
        return None;
    }

    Some(match node.willingness_of(name) {
        Some(Willingness::Willing) => Suitability::Willing,
        Some(Willingness::WorkFailed) => Suitability::Failed,
        Some(Willingness::Unfit) => Suitability::Unfit,
        _ => Suitability::Idle,
    })
}

/// Returns the other voters: those after this member in the member list, then those before it.
pub(crate) fn voters_in_rotation(node: &Node) -> impl Iterator<Item = &NodeId> {
    let me = &node.config().node;
    let voters = members(node).filter(|(_, votes)| *votes).map(|(name, _)| name);
    let after = voters.clone().skip_while(move |name| *name != me).skip(1);
    after.chain(voters.take_while(move |name| *name != me))
}

pub(crate) fn all_are_reachable(node: &Node) -> bool {
    voters_in_rotation(node).all(|name| node.reaches(name))
}
