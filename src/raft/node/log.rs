//! The replicated log: a single entry, the record, which holds the membership. Every new record
//! replaces the one before, so that there is nothing to compact and no snapshot to install.

use std::sync::Arc;

use super::common::Common;
use super::request::PendingRequest;
use crate::raft::event::{Alarm, EventKind, PersistCause};
use crate::raft::message::Identity;
use crate::raft::record::{Record, RecordId};
use crate::raft::types::{ClusterHash, Term};

impl Common {
    /// Accepts a record from the current leader, which is never older than one that a quorum holds
    /// (L2, L3). Returns whether it was new.
    pub(super) fn accept_record(&mut self, record: &Arc<Record>, request: &PendingRequest) -> bool {
        let last = self.hard.last();
        if Some(record.id) < last || record.id.term > self.hard.term {
            return false;
        }
        if Some(record.id) == last {
            // L1: records with the same term and index must be equal.
            if self.hard.record.as_ref().is_some_and(|own| **own != **record) {
                self.alarm(Alarm::Equivocation, Some(request.from.node.clone()));
            }
            return false;
        }

        if last.is_none() {
            self.join_cluster(request.from.cluster_hash);
        }
        let old = self.hard.record.replace(record.clone());
        self.storage.changed(PersistCause::Record { call: request.call });

        let from = request.from.node.clone();
        self.emit(EventKind::RecordAccepted { id: record.id, parent: record.parent, from });
        self.announce_members(old.as_deref());
        true
    }

    /// A1 (learn before lead): adopts a strictly newer record from a refusal, and advances to at
    /// least the sender's term. Only a pre-candidate or a follower without a leader may do so.
    pub(super) fn adopt_record(&mut self, record: &Arc<Record>, term: Term, from: &Identity) {
        if Some(record.id) <= self.hard.last() {
            return;
        }

        let term = term.max(record.id.term);
        if term > self.hard.term {
            self.advance_term(term);
        }

        let old = self.hard.record.replace(record.clone());
        self.storage.changed(PersistCause::Adoption);
        self.emit(EventKind::RecordAdopted { id: record.id, from: from.node.clone() });
        self.announce_members(old.as_deref());
        self.warn_if_not_voting();
    }

    /// Marks the local record committed if the leader reports its id. Any other id is ignored,
    /// since this node lacks that record's content.
    #[inline]
    pub(super) fn learn_committed(&mut self, committed: Option<RecordId>) {
        let Some(record) = &self.hard.record else { return };
        let id = record.id;
        if committed != Some(id) || self.committed.as_ref().is_some_and(|known| known.id >= id) {
            return;
        }

        self.committed = Some(record.clone());
        self.emit(EventKind::Committed { id });
        if !self.is_member(&self.config.node) {
            self.alarm(Alarm::NotAMember, Some(self.config.node.clone()));
        }
    }

    /// Applies the commit of the local record, before the leader's `next` replaces it. Under steady
    /// checkpoints, every message that reports a commit also carries an uncommitted record (V17).
    pub(super) fn settle_record_before(&mut self, next: &Record, committed: Option<RecordId>) {
        if committed >= Some(next.id) {
            return;
        }

        // A leader appends only to a committed record, so a later commit of its term implies this one.
        let is_implied = |held: &RecordId| held.term == next.id.term && Some(*held) <= committed;
        self.learn_committed(self.hard.last().filter(is_implied));

        if next.has_member(&self.config.node, self.hard.disk) {
            self.admit_disk();
        }
    }

    /// Binds this node permanently to the cluster whose first record has this hash (S11).
    pub(super) fn join_cluster(&mut self, cluster_hash: ClusterHash) {
        if self.hard.cluster_hash.0 == 0 && cluster_hash.0 != 0 {
            self.hard.cluster_hash = cluster_hash;
            // Earlier requests lacked the hash, so their refusals do not indicate another cluster.
            self.joined_at = self.next_request;
            self.refresh_identity();
        }
    }

    /// Emits `MembersChanged` and forgets removed peers, if the members differ from those of `old`.
    pub(super) fn announce_members(&mut self, old: Option<&Record>) {
        let Some(old) = old else { return };
        let Some(record) = self.hard.record.clone() else { return };
        if record.has_members_of(old) {
            return;
        }

        if record.member(&self.config.node).is_some() {
            self.clear_alarm(Alarm::NotAMember);
        }
        self.peers.retain(|peer| record.member(&peer.newest.node).is_some());

        let mut voters = Vec::new();
        let mut non_voters = Vec::new();
        for member in &record.members {
            let list = if member.voter { &mut voters } else { &mut non_voters };
            list.push(member.node.clone());
        }
        self.emit(EventKind::MembersChanged { id: record.id, voters, non_voters });
    }
}
