//! Read-only accessors of a node.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::leader::Leader;
use super::role::Role;
use super::{MembershipRefused, Node, TransferRefused};
use crate::raft::config::{Config, Timing};
use crate::raft::event::{self, Change, StopCause};
use crate::raft::message::{Identity, LeaderHint, Willingness};
use crate::raft::promise::{Lease, Promises};
use crate::raft::record::{HardState, Record, RecordId};
use crate::raft::types::{NodeId, Term, Time};

impl Node {
    /// Returns the node's configuration.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.common.config
    }

    /// Returns the timing in use: that of the current term's leader if known, else this node's own.
    #[must_use]
    pub fn timing(&self) -> &Timing {
        &self.common.timing
    }

    /// Returns the identity that the node sends with its messages.
    #[must_use]
    pub fn identity(&self) -> &Arc<Identity> {
        &self.common.identity
    }

    /// Returns the current role.
    #[must_use]
    pub fn role(&self) -> event::Role {
        self.role.name()
    }

    /// Returns the current term.
    #[must_use]
    pub fn term(&self) -> Term {
        self.common.hard.term
    }

    /// Returns the known leader, which may be this node.
    #[must_use]
    pub fn leader(&self) -> Option<&NodeId> {
        self.common.leader.as_ref()
    }

    /// Returns the leader that a peer named in a vote or pre-vote reply, and the age of the last
    /// contact with it. Returns `None` if no such report is newer than `election_timeout_max`, or
    /// than this node's next pre-vote could be if the members are far apart.
    #[must_use]
    pub fn leader_hint(&self) -> Option<LeaderHint> {
        self.common.leader_hint()
    }

    /// Returns the in-memory hard state; the disk may be behind.
    #[must_use]
    pub fn hard_state(&self) -> &HardState {
        &self.common.hard
    }

    /// Returns the id of the newest membership record that is synced to this node's disk, if any.
    #[must_use]
    pub fn durable(&self) -> Option<RecordId> {
        self.common.storage.durable.last
    }

    pub(crate) fn has_failed_storage(&self) -> bool {
        self.common.storage.has_failed()
    }

    /// Whether a write is overdue.
    pub(crate) fn has_stalled_write(&self) -> bool {
        self.common.storage.stalled
    }

    /// Whether the storage is being reset only to store a new disk id, and no write has failed.
    pub(crate) fn resets_intact_storage(&self) -> bool {
        self.common.storage.failure.as_ref().is_some_and(|reset| !reset.has_failed_write)
    }

    /// Returns the newest membership record known to be committed; `None` at first after a restart.
    #[must_use]
    pub fn committed(&self) -> Option<&Record> {
        self.common.committed.as_deref()
    }

    /// Returns the lease grants that this node has given, which restrict when it may vote.
    #[must_use]
    pub(crate) fn promises(&self) -> &Promises {
        &self.common.promises
    }

    /// Returns the term in which this node started its work, or `None` if that is not running. The
    /// code may still be running after that term has ended.
    #[must_use]
    pub fn working(&self) -> Option<Term> {
        self.common.working
    }

    /// Whether this node is a voter with a working disk, and is not shutting down.
    pub(crate) fn is_promotable(&self) -> bool {
        self.common.is_promotable()
    }

    /// Returns whether this node wants to lead, or the strongest reason why it does not.
    #[must_use]
    pub fn willingness(&self) -> Willingness {
        self.common.willingness()
    }

    /// Whether the node can campaign now. It may still lose.
    #[must_use]
    pub fn can_campaign(&self) -> bool {
        self.common.can_campaign()
    }

    /// Whether the node may not vote because its disk may have lost earlier votes: no committed
    /// membership record lists the disk yet, or it is an outdated copy.
    #[must_use]
    pub fn is_amnesiac(&self) -> bool {
        self.common.is_amnesiac()
    }

    /// Whether the node has found its disk to be outdated, and has not taken a new disk id yet.
    pub(crate) fn is_suspended(&self) -> bool {
        self.common.newer_start.known_since.is_some()
    }

    /// Returns the reason why the node stopped; `None` while it runs.
    #[must_use]
    pub fn stopped(&self) -> Option<StopCause> {
        match self.role {
            Role::Stopped(cause) => Some(cause),
            _ => None,
        }
    }
}

impl Node {
    fn leading(&self) -> Option<&Leader> {
        match &self.role {
            Role::Leader(leader) => Some(leader),
            _ => None,
        }
    }

    /// Returns the lease, during which no other node may lead; `None` unless this node leads.
    #[must_use]
    pub fn lease(&self) -> Option<&Lease> {
        self.leading().map(|leader| &leader.lease)
    }

    /// Returns when this node last began a round of heartbeats, or `None` if it is not the leader.
    #[must_use]
    pub fn heartbeats_sent_at(&self) -> Option<Time> {
        self.leading().map(Leader::heartbeats_sent_at)
    }

    /// Returns the send time of the newest heartbeats that a quorum has acknowledged, or `None` if
    /// this node is not the leader.
    #[must_use]
    pub fn quorum_contact(&self) -> Option<Time> {
        self.leading().map(|leader| leader.quorum_contact(self.common.now))
    }

    /// Returns when this leader became idle: it runs no work, and has found no successor that wants
    /// to lead. Returns `None` unless this node is an idle leader.
    #[must_use]
    pub fn idle_since(&self) -> Option<Time> {
        self.leading().and_then(Leader::idle_since)
    }

    /// Returns whether the member `node` is available to lead, and if not, why. For a peer this is
    /// its last report, or `None` unless this node leads and has had a reply from that peer.
    #[must_use]
    pub fn willingness_of(&self, node: &NodeId) -> Option<Willingness> {
        if *node == self.common.config.node {
            return Some(self.willingness());
        }
        self.leading()?.willingness_of(node)
    }

    /// Whether this node leads and is in contact with a member that has a new disk. Such a member
    /// may not vote until the leader has committed a membership record that lists the disk.
    #[must_use]
    pub(crate) fn is_admitting_disk(&self) -> bool {
        self.leading().is_some_and(|leader| leader.is_admitting_disk(&self.common))
    }

    /// Checks, without starting it, that this node can transfer leadership to `to` now, and returns
    /// the successor. If `to` is `None`, the leader chooses among the reachable voters.
    ///
    /// # Errors
    /// [`TransferRefused`]; nothing was changed.
    pub fn can_transfer(&self, to: Option<&NodeId>) -> Result<NodeId, TransferRefused> {
        let leader = self.leading().ok_or(TransferRefused::NotLeader)?;
        leader.can_transfer(&self.common, to)
    }

    /// Whether the timing in force is stretched to a measured round trip.
    pub(crate) fn is_distant(&self) -> bool {
        !self.common.known_distance().is_zero()
    }

    /// Whether this node, while it had no work to run, has failed to hand over to that member.
    pub(crate) fn has_failed_handover_to(&self, node: &NodeId) -> bool {
        self.common.failed_successors.contains(node)
    }

    /// Whether this node leads, and that voter is in contact and able to campaign. Unlike
    /// [`Node::can_transfer`], this also answers while the work drains.
    pub(crate) fn reaches(&self, voter: &NodeId) -> bool {
        self.leading().is_some_and(|leader| leader.reaches(voter, self.common.now))
    }

    /// The record that this established leader waits to commit.
    pub(crate) fn uncommitted(&self) -> Option<RecordId> {
        self.leading()?.uncommitted(&self.common)
    }

    /// The voters that this leader reaches and that lack its newest record, each with the record
    /// that it has stored.
    pub(crate) fn lagging_voters(&self) -> Vec<(NodeId, Option<RecordId>)> {
        self.leading().map(|leader| leader.lagging_voters(&self.common)).unwrap_or_default()
    }

    /// The longest time that a commit takes if no disk stalls.
    pub(crate) fn commit_timeout(&self) -> Duration {
        self.common.commit_timeout()
    }

    /// Whether `TimeoutNow` was sent, and the outcome is not known yet.
    #[must_use]
    pub(crate) fn is_handing_over(&self) -> bool {
        self.common.handover.is_some()
    }

    /// Whether a transfer has begun whose outcome is not known yet.
    #[must_use]
    pub(crate) fn is_transferring(&self) -> bool {
        self.is_handing_over() || self.leading().is_some_and(Leader::is_transferring)
    }

    /// Checks that this node, as leader, can begin to add or remove `node` now.
    ///
    /// # Errors
    /// [`MembershipRefused`]; nothing was changed.
    pub fn can_change(&self, change: Change, node: &NodeId) -> Result<(), MembershipRefused> {
        let leader = self.leading().ok_or(MembershipRefused::NotLeader)?;
        leader.can_change(&self.common, change, node)
    }

    #[must_use]
    pub(crate) fn is_changing_members(&self) -> bool {
        self.changing_member().is_some()
    }

    pub(crate) fn changing_member(&self) -> Option<&NodeId> {
        self.leading()?.changing_member()
    }

    /// The value that was proclaimed last, committed or not.
    pub(crate) fn newest_proposal(&self) -> Option<&Bytes> {
        let recorded = self.common.hard.record.as_ref().map(|record| &record.proclaimed);
        self.leading()?.queued_proposal().or(recorded)
    }
}
