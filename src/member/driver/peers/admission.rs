//! Decides whether a member's disk has a vote (D2 in `src/properties.md`).
//!
//! Readiness, the condition `disk_not_admitted`, the members' states and the metrics all take the
//! answer from here. A member knows its own, and a leader that of each follower.

use super::{Peers, other_members};
use crate::observe::observer::DiskState;
use crate::raft::event::Role;
use crate::raft::message::Identity;
use crate::raft::node::Node;
use crate::raft::types::{DiskId, NodeId, Time};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Admission {
    Admitted,
    /// The member calls its disk amnesiac, which asks the leader to admit it.
    Pending,
    /// The disk had a vote, and the record has since named another. No leader admits it unless the
    /// member takes a new disk id.
    Replaced,
}

impl Admission {
    /// Judges this node's own disk.
    pub(crate) fn own(node: &Node) -> Admission {
        let me = node.identity();
        let listed = disk_in_record(node, &me.node);

        // A disk is pending only under its new id, once that is stored.
        let has_old_id = !me.amnesiac || node.is_suspended();
        match Admission::new(false, me.disk, listed) {
            Admission::Replaced if has_old_id => Admission::Replaced,
            _ => Admission::new(node.is_amnesiac(), me.disk, listed),
        }
    }

    /// Judges the disk of a message's sender. `listed` is the result of [`listed_disk`].
    pub(super) fn of_peer(node: &Node, from: &Identity, listed: Option<DiskId>) -> Admission {
        // The record says nothing of another cluster's disks. A refusal by the peer's inbox has
        // neither a cluster hash nor a disk id.
        let listed = listed.filter(|_| from.cluster_hash == node.identity().cluster_hash);
        Admission::new(from.amnesiac, from.disk, listed)
    }

    fn new(is_amnesiac: bool, disk: DiskId, listed: Option<DiskId>) -> Admission {
        if is_amnesiac {
            Admission::Pending
        } else if listed.is_some_and(|listed| listed != disk) {
            Admission::Replaced
        } else {
            Admission::Admitted
        }
    }

    /// Returns the state of a disk that has not failed.
    pub(crate) fn disk_state(self) -> DiskState {
        match self {
            Admission::Admitted => DiskState::Good,
            Admission::Pending | Admission::Replaced => DiskState::Amnesiac,
        }
    }
}

impl Peers {
    /// On a leader: the followers in contact that run on a replaced disk.
    pub(crate) fn on_replaced_disks<'n>(&self, now: Time, node: &'n Node) -> Vec<&'n NodeId> {
        if node.role() != Role::Leader {
            return Vec::new();
        }

        let is_replaced = |name: &&NodeId| {
            let state = self.last_state(name);
            state.is_some_and(|it| it.admission == Admission::Replaced && it.is_heard(now, node))
        };
        other_members(node).filter(is_replaced).collect()
    }

    /// Looks up each peer's disk, so that a heartbeat need not. Call after a step with events.
    pub(crate) fn sync_listed_disks(&mut self, node: &Node) {
        for peer in &mut self.rows {
            if let Some(state) = &mut peer.state {
                state.listed_disk = listed_disk(node, &peer.node);
            }
        }
    }
}

/// Returns the disk on which a peer votes, if this node leads. A follower's record may be older
/// than the admission of the peer's disk.
pub(super) fn listed_disk(node: &Node, name: &NodeId) -> Option<DiskId> {
    if node.role() == Role::Leader { disk_in_record(node, name) } else { None }
}

pub(super) fn disk_in_record(node: &Node, name: &NodeId) -> Option<DiskId> {
    Some(node.hard_state().record.as_ref()?.member(name)?.disk)
}
