//! How a leader appends and commits records, and what the first commit of its term permits.

use std::sync::Arc;

use bytes::Bytes;

use super::Leader;
use super::followers::Progress;
use super::state::Phase;
use crate::event::{EventKind, Outcome, PersistCause, RecordCause};
use crate::message::Reply;
use crate::node::common::Common;
use crate::quorum::quorum;
use crate::record::{PROCLAIMED_LEN_MAX, Record, RecordId};
use crate::types::{NodeId, Time};

impl Leader {
    /// The new record replaces the old one in memory, and goes to everybody at once. Its members
    /// are in force from here on (dissertation §4.1).
    pub(super) fn append(&mut self, common: &mut Common, record: Record, cause: RecordCause) {
        let (id, parent) = (record.id, record.parent);
        let record = Arc::new(record);
        let old = common.hard.record.replace(record.clone());
        common.storage.changed(PersistCause::OwnRecord);
        common.emit(EventKind::RecordAppended { id, parent, cause });
        common.announce_members(old.as_deref());
        self.follow_members(common, &record);
        let nodes: Vec<NodeId> = self.followers.iter().map(|f| f.node.clone()).collect();
        for node in nodes {
            self.send_record(common, &node);
        }
    }

    /// Commits the newest record once a quorum of disks holds it, the leader's own among them (L5).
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
        if let Some(value) = queued_proposal {
            self.proclaim(common, value);
        }
        self.proceed_change(common);
    }

    /// Whether a record of this term is committed, so that user code may run (E8).
    pub(super) fn is_established(&self) -> bool {
        self.lease.committed_at < Time::NEVER
    }

    fn establish(&mut self, common: &mut Common) {
        let now = common.now;
        self.lease.committed_at = now;
        let first_accepted = self.first_accepted.unwrap_or(now);
        let election = &self.election;
        let lost = common.history.lost.clone();
        common.emit(EventKind::Established {
            time_to_election: election.won_at.since(election.campaign_started),
            time_to_leadership: first_accepted.since(election.votes_requested),
            leaderless: lost.is_some().then(|| now.since(common.history.leaderless_since)),
            lost,
        });
        common.emit(election.ended(now, Outcome::Won));
        common.history.attempts = 0;
        common.complete_handover();
        self.announce_exclusive(common);
    }

    /// Says so once no other node can lead, or run work of a former leadership (E1).
    pub(super) fn announce_exclusive(&mut self, common: &mut Common) {
        if self.exclusive_announced || !self.lease.is_exclusive(common.now) {
            return;
        }
        self.exclusive_announced = true;
        common.emit(EventKind::BecameExclusive { after: common.now.since(self.election.won_at) });
        self.replace_lost_disk(common);
    }

    /// Replaces the proclaimed value. While a record is in flight the newest proposal waits for it.
    pub(crate) fn proclaim(&mut self, common: &mut Common, value: Bytes) {
        let Some(record) = &common.hard.record else { return };
        if value.len() > PROCLAIMED_LEN_MAX || self.phase != Phase::Leading {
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

/// Disks (D2).
impl Leader {
    /// A member answers from a new disk: its old one is lost. The leader puts the new disk into the
    /// record, one at a time and only while it is exclusive. Until the new disk is admitted its
    /// answers count for nothing.
    pub(super) fn replace_lost_disk(&mut self, common: &mut Common) {
        let Some(record) = &common.hard.record else { return };
        let is_lost = |f: &&Progress| f.new_disk.is_some() && record.member(&f.node).is_some();
        let Some(lost) = self.followers.iter().find(is_lost).map(|lost| lost.node.clone()) else {
            return;
        };
        let settled = self.committed == Some(record.id) && self.phase == Phase::Leading;
        if !settled || !self.lease.is_exclusive(common.now) {
            return;
        }
        let recent = common.now.before(common.timing.promise);
        let being_admitted = self.followers.iter().any(|follower| {
            let waits = follower.amnesiac && follower.new_disk.is_none();
            follower.voter && waits && follower.replied_at >= recent
        });
        if being_admitted {
            return;
        }
        // What the lost disk promised is forgotten, and the new one may vote before it would have
        // ended: from here on the lease does without it.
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

    /// A disk that may not vote yet holds the record.
    pub(super) fn record_amnesiac(&mut self, common: &Common, reply: &Reply, durable: RecordId) {
        let from = &reply.from;
        let record = common.hard.record.as_ref();
        let named = record.is_some_and(|record| record.has_member(&from.node, from.disk));
        if let Some(follower) = self.followers.get_mut(&from.node) {
            follower.holds_uncommitted = (from.amnesiac && named).then_some(durable);
        }
    }

    /// A new disk hears at once that the record which names it is committed, and votes from then
    /// on. If the leader died before its next heartbeat, nobody else could tell the disk, and a
    /// quorum might be missing for good.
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
