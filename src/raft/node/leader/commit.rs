//! Appending and committing records, establishing the leader, and admitting new disks.
//!
//! A member that lost its disk may have forgotten votes, and so may not vote. To admit its new
//! disk, `replace_lost_disk` appends a record with the disk's id, `record_amnesiac` notes that the
//! disk has stored it, and `notify_admitted_disks` tells the member of the commit.
//!
//! For example, `a` and `b` commit the record that names `c`'s new disk. If `a` crashed before `c`
//! knew of the commit, `c` could not vote, and `b` alone is no quorum. So `a` tells `c` at once,
//! and does not wait for the next heartbeat.

use std::sync::Arc;

use bytes::Bytes;

use super::Leader;
use super::state::Phase;
use crate::raft::event::{EventKind, Outcome, PersistCause, RecordCause};
use crate::raft::message::Reply;
use crate::raft::node::common::Common;
use crate::raft::quorum::quorum;
use crate::raft::record::{PROCLAIMED_LEN_MAX, Record, RecordId};
use crate::raft::types::{NodeId, Time};

impl Leader {
    /// Replaces the record in memory, and sends it to all followers. Its membership takes effect
    /// immediately (dissertation §4.1).
    pub(super) fn append(&mut self, common: &mut Common, record: Record, cause: RecordCause) {
        let Record { id, parent, .. } = record;
        let record = Arc::new(record);
        let old = common.hard.record.replace(record.clone());
        common.storage.changed(PersistCause::OwnRecord);
        if cause != RecordCause::Proclaim {
            self.members_since = Some(id);
        }

        common.emit(EventKind::RecordAppended { id, parent, cause });
        common.announce_members(old.as_deref());

        // Update the followers and the lease to the record's members.
        self.follow_members(common, &record);
        let nodes: Vec<NodeId> = self.followers.iter().map(|f| f.node.clone()).collect();
        for node in nodes {
            self.send_record(common, &node);
        }
    }

    /// Commits the newest record once a quorum of disks holds it. The leader's disk counts too
    /// (L5).
    pub(super) fn advance_commit(&mut self, common: &mut Common) {
        let Some(record) = &common.hard.record else { return };
        let id = record.id;
        // §5.4.2: a leader commits only records of its own term (L4).
        let of_own_term = id.term == common.hard.term;
        if self.committed >= Some(id) || !of_own_term {
            return;
        }

        let own = usize::from(common.storage.durable.last >= Some(id));
        if self.followers.holding(id) + own < quorum(record.voters()) {
            return;
        }

        self.committed = Some(id);
        common.committed = Some(record.clone());
        common.emit(EventKind::Committed { id });

        let queued_proposal = self.queued_proposal.take();
        if !self.is_established() {
            self.establish(common);
        }

        // V17: a new disk or a membership change (`membership.rs`) may have waited for this commit.
        // They go first, because an application may always have another value queued.
        self.replace_lost_disk(common);
        self.proceed_change(common);
        if let Some(value) = queued_proposal {
            self.proclaim(common, value);
        }
    }

    /// Whether a record of this term is committed, so that user code may run (E8).
    pub(super) fn is_established(&self) -> bool {
        self.lease.committed_at < Time::NEVER
    }

    /// The newest record, if it is not committed and not the no-op.
    pub(crate) fn uncommitted(&self, common: &Common) -> Option<RecordId> {
        let last = common.hard.last();
        if self.is_established() && self.committed != last { last } else { None }
    }

    /// See [`Node::lagging_voters`](crate::node::Node::lagging_voters).
    pub(crate) fn lagging_voters(&self, common: &Common) -> Vec<(NodeId, Option<RecordId>)> {
        let last = common.hard.last();
        self.followers
            .iter()
            .filter(|follower| follower.durable < last && follower.is_reachable(common.now))
            .map(|follower| (follower.node.clone(), follower.durable))
            .collect()
    }

    /// Marks the no-op as committed, and reports the election as won, with its durations.
    fn establish(&mut self, common: &mut Common) {
        let now = common.now;
        self.lease.committed_at = now;

        let first_accepted = self.first_accepted.unwrap_or(now);
        let election = &self.election;
        let lost = common.history.lost.clone();
        let leaderless = now.since(common.history.leaderless_since);
        common.emit(EventKind::Established {
            time_to_election: election.won_at.since(election.campaign_started),
            time_to_leadership: first_accepted.since(election.votes_requested),
            leaderless: lost.is_some().then_some(leaderless),
            lost,
        });
        common.emit(election.ended(now, Outcome::Won));

        common.history.attempts = 0;
        common.complete_handover();
        self.announce_exclusive(common);
    }

    /// Emits `BecameExclusive` once no other node can lead or run a former leader's work (E1).
    pub(super) fn announce_exclusive(&mut self, common: &mut Common) {
        if self.exclusive_announced || !self.lease.is_exclusive(common.now) {
            return;
        }

        self.exclusive_announced = true;
        common.emit(EventKind::BecameExclusive { after: common.now.since(self.election.won_at) });
        self.replace_lost_disk(common);
    }

    /// Replaces the proclaimed value. While a record is in flight the newest proposal waits for it.
    /// Work that was asked to stop may still proclaim, to leave a checkpoint for its successor.
    pub(crate) fn proclaim(&mut self, common: &mut Common, value: Bytes) {
        let Some(record) = &common.hard.record else { return };
        if value.len() > PROCLAIMED_LEN_MAX || self.has_handed_over() {
            return;
        }
        if self.committed != Some(record.id) {
            self.queued_proposal = Some(value);
            return;
        }

        let successor = Record { proclaimed: value, ..record.successor(common.hard.term) };
        self.append(common, successor, RecordCause::Proclaim);
        self.advance_commit(common);
    }
}

impl Leader {
    /// Appends a record with the new disk of a member that lost its old one: one member at a time,
    /// and only while exclusive. The member's replies do not count until the new disk is admitted.
    pub(super) fn replace_lost_disk(&mut self, common: &mut Common) {
        let Some(record) = &common.hard.record else { return };
        let Some(lost) = self.member_with_new_disk(record) else { return };

        let settled = self.committed == Some(record.id) && self.phase == Phase::Leading;
        if !settled || !self.lease.is_exclusive(common.now) || self.awaits_admission(common) {
            return;
        }

        // The lost disk's lease grant is forgotten, and the new disk may vote before that grant
        // would have ended. So the lease must hold without it.
        let lease_end = self.followers.promised_by_quorum_without(&lost);
        if lease_end <= common.now + common.timing.heartbeat {
            return;
        }

        let Some(follower) = self.followers.get_mut(&lost) else { return };
        let Some(disk) = follower.new_disk.take() else { return };
        follower.durable = None;
        follower.promised_until = Time::ZERO;

        let mut successor = record.successor(common.hard.term);
        for member in successor.members.iter_mut().filter(|member| member.node == follower.node) {
            member.disk = disk;
        }
        self.append(common, successor, RecordCause::DiskAdmission);
    }

    /// The first member that replies from another disk than the one in `record`, once that disk has
    /// stored the current members.
    ///
    /// An earlier record may have named the disk, before another replaced it. While the disk holds
    /// nothing newer, a late message about that record's commit could admit it too early.
    fn member_with_new_disk(&self, record: &Record) -> Option<NodeId> {
        self.followers
            .iter()
            .filter(|follower| follower.new_disk.is_some())
            .find(|follower| {
                follower.new_disk_holds >= self.members_since
                    && record.member(&follower.node).is_some()
            })
            .map(|follower| follower.node.clone())
    }

    /// Whether a voter in contact has its new disk in the record already, but may not vote yet.
    fn awaits_admission(&self, common: &Common) -> bool {
        let recent = common.now.before(common.timing.promise);
        self.followers.iter().any(|follower| {
            let is_waiting = follower.amnesiac && follower.new_disk.is_none();
            follower.voter && is_waiting && follower.replied_at >= recent
        })
    }

    /// Notes the record that an unadmitted disk has stored, if the newest record names that disk.
    pub(super) fn record_amnesiac(&mut self, common: &Common, reply: &Reply, durable: RecordId) {
        let from = &reply.from;
        let record = common.hard.record.as_ref();
        let named = record.is_some_and(|record| record.has_member(&from.node, from.disk));
        if let Some(follower) = self.followers.get_mut(&from.node) {
            follower.holds_uncommitted = (from.amnesiac && named).then_some(durable);
        }
    }

    /// Tells each new disk at once that the record naming it is committed, which lets it vote. If
    /// the leader crashed before its next heartbeat, no other node could tell it, and the cluster
    /// might permanently lack a quorum.
    pub(super) fn notify_admitted_disks(&mut self, common: &mut Common) {
        let last = common.hard.last();
        if last.is_none() || self.committed != last || self.has_handed_over() {
            return;
        }

        for follower in self.followers.iter().filter(|f| f.holds_uncommitted == last) {
            self.send_heartbeat(common, follower);
        }
        for follower in self.followers.iter_mut() {
            follower.holds_uncommitted.take_if(|holds| Some(*holds) == last);
        }
    }
}
