//! The peer table: one row for each other node of a group. Only the loop writes it, mostly in
//! `step/record.rs`. Policies and monitors read it.
//!
//! The parts of a row differ in which messages count as contact, and in how long they are kept:
//!
//! | part | counts as contact | used for |
//! |---|---|---|
//! | `state` | any message from a member | status, the choice of a successor |
//! | `contact` | a reply, also from a non-member | readiness, conditions |
//! | `reach` | a reply, or a request of the current leader | reports of lost peers |
//! | `gauges` | a reply to `AppendEntries`, while this node leads | metrics |
//! | `signs` | a message from a disk that the record does not list | noticing a second process |
//! | `streak` | an acknowledgement from a member that can run the work | failback |
//!
//! This file only stores the rows. `peers/state.rs`, `contact.rs` and `reach.rs` maintain the part
//! of their name, `followers.rs` the gauges and streaks, and `second_process.rs` the signs.
//! `links.rs` reads what followers report of each other, and `admission.rs` decides whose disk has
//! a vote. The functions at the end list the members.

mod admission;
mod contact;
mod followers;
pub(super) mod links;
mod reach;
mod second_process;
mod state;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub(super) use admission::Admission;
pub(super) use reach::{ContactChange, ROUND_TRIPS_MAX};
pub(crate) use state::PeerHistory;

use crate::observe::gauges::PeerGauges;
use crate::raft::config::{TOLERANCE_RECOMMENDED, Timing};
use crate::raft::message::RequestId;
use crate::raft::node::Node;
use crate::raft::types::{NodeId, Term, Time};

#[derive(Debug, Default)]
pub(super) struct Peers {
    /// Rows with a `reach` are in the order in which they got it. Reports list them in that order.
    rows: Vec<Peer>,
    /// Shared by all groups.
    addresses: Arc<BTreeMap<NodeId, Arc<str>>>,
    /// The leader that this node follows.
    leader: Option<NodeId>,
    /// The term for which this leader keeps its followers' gauges.
    led_term: Option<Term>,
    /// When this node last resumed after a stall. Silence before then says nothing about a peer.
    resumed_at: Time,
    /// A `contact` has changed in a way that can affect readiness or conditions.
    contact_changed: bool,
    /// A peer may have been lost or regained since the last [`Peers::review`].
    needs_review: bool,
    /// The last request that the core has sent. Their ids rise.
    newest_request: RequestId,
    /// On a follower: a digest of the record's disk ids, to notice an admission.
    listed_disks: Option<u128>,
}

#[derive(Debug)]
struct Peer {
    node: NodeId,
    state: Option<state::LastState>,
    /// The latest unanswered request that carries a record. Its reply times the peer's disk.
    pending_append: Option<RequestId>,
    contact: Option<contact::Contact>,
    reach: Option<reach::Reach>,
    gauges: Option<Arc<PeerGauges>>,
    streak: Option<followers::Streak>,
    /// Boxed, because few rows ever have any.
    signs: Option<Box<second_process::Signs>>,
}

impl Peers {
    pub(super) fn new(addresses: Arc<BTreeMap<NodeId, Arc<str>>>) -> Peers {
        Peers { addresses, ..Peers::default() }
    }

    fn row(&self, name: &NodeId) -> Option<&Peer> {
        self.rows.iter().find(|peer| peer.node == *name)
    }

    fn row_mut(&mut self, name: &NodeId) -> Option<&mut Peer> {
        self.rows.iter_mut().find(|peer| peer.node == *name)
    }

    fn row_or_insert(&mut self, name: &NodeId) -> &mut Peer {
        let at = self.index_or_insert(name);
        &mut self.rows[at]
    }

    /// Returns the index of the node's row. Empty rows are dropped before one is added.
    fn index_or_insert(&mut self, name: &NodeId) -> usize {
        if let Some(at) = self.rows.iter().position(|peer| peer.node == *name) {
            return at;
        }

        self.rows.retain(|peer| !peer.is_empty());
        self.rows.reserve_exact(1);
        self.rows.push(Peer {
            node: name.clone(),
            state: None,
            pending_append: None,
            contact: None,
            reach: None,
            gauges: None,
            streak: None,
            signs: None,
        });
        self.rows.len() - 1
    }
}

impl Peer {
    fn is_empty(&self) -> bool {
        // Signs concern only members, and the row of a member has a `reach`.
        let Peer { node: _, state, pending_append, contact, reach, gauges, streak, signs: _ } =
            self;
        state.is_none()
            && pending_append.is_none()
            && contact.is_none()
            && reach.is_none()
            && gauges.is_none()
            && streak.is_none()
    }
}

/// Returns each member and whether it votes, from the latest record or else the configuration.
pub(super) fn members(node: &Node) -> impl Iterator<Item = (&NodeId, bool)> + Clone {
    let record = node.hard_state().record.as_ref();
    let configured = if record.is_none() { &node.config().members[..] } else { &[] };
    let recorded = record.map_or(&[][..], |record| &record.members);
    let recorded = recorded.iter().map(|member| (&member.node, member.voter));
    recorded.chain(configured.iter().map(|name| (name, true)))
}

pub(super) fn other_members(node: &Node) -> impl Iterator<Item = &NodeId> {
    members(node).map(|(name, _)| name).filter(|name| **name != node.config().node)
}

/// Returns the election timeout by which this member's pauses and writes are judged.
///
/// A sole voter has short timeouts so that it starts quickly. Its lease never lapses, so it is
/// judged like a member with the default tolerance.
pub(super) fn judged_timeout(node: &Node) -> Duration {
    let own = node.timing().election_timeout_min;
    let voters = members(node).filter(|(_, votes)| *votes).map(|(name, _)| name);
    if !voters.eq([&node.config().node]) {
        return own;
    }
    Timing::tolerating(TOLERANCE_RECOMMENDED).map_or(own, |it| own.max(it.election_timeout_min))
}

pub(super) fn is_member(node: &Node, name: &NodeId) -> bool {
    members(node).any(|(member, _)| member == name)
}
