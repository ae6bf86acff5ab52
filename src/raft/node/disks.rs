//! Disk admission (D2 in `src/properties.md`). A member is a node *and* a disk. A wiped disk has
//! lost its votes, so it does not count until a committed record names its new id.
//!
//! Admission sets `votes_above`, the term above which the disk may vote, and takes effect once that
//! is durable.

use std::sync::Arc;

use super::common::Common;
use crate::raft::event::{Alarm, EventKind, PersistCause};
use crate::raft::message::Identity;

impl Common {
    /// Whether this disk may not vote yet (D2), or no longer: a later process has used it (D1).
    pub(super) fn is_amnesiac(&self) -> bool {
        let durable = &self.storage.durable;
        // The node has taken a new disk id (`starts.rs`), which is not stored yet.
        let replaced = durable.disk != self.hard.disk;
        durable.votes_above.is_none() || replaced || self.newer_start.known_since.is_some()
    }

    /// Admits this disk to vote, once the leader has reported a record of its own term committed
    /// that names the disk and is stored on it. The disk votes only in terms above the record's.
    ///
    /// A record that lists the disk as a non-voter also admits it. The hazard is that this disk
    /// contradicts a vote or acknowledgement of the node's earlier disk. A candidate that needs
    /// this disk's vote in a later term holds that record or a later one, as does every leader of
    /// such a term (L3). So no such node counts the earlier disk, and this disk has stored
    /// everything since. The quorum that committed the record did not count this disk, voter or
    /// not.
    pub(super) fn admit_disk(&mut self) {
        if self.hard.votes_above.is_some() {
            return;
        }
        let Some(record) = &self.hard.record else { return };
        let Some(committed) = &self.committed else { return };

        let is_committed = committed.id == record.id && record.id.term == self.hard.term;
        let durable = &self.storage.durable;
        let is_stored = durable.last == Some(record.id) && durable.disk == self.hard.disk;
        if is_committed && is_stored && record.has_member(&self.config.node, self.identity.disk) {
            self.hard.votes_above = Some(record.id.term);
            self.storage.changed(PersistCause::DiskAdmission);
        }
    }

    /// Updates the identity sent in messages. Returns whether the disk has just been admitted.
    pub(super) fn refresh_identity(&mut self) -> bool {
        let identity = Identity {
            cluster_hash: self.hard.cluster_hash,
            amnesiac: self.is_amnesiac(),
            disk: self.storage.durable.disk,
            incarnation: self.hard.incarnation,
            ..Identity::clone(&self.identity)
        };
        if identity == *self.identity {
            return false;
        }

        let admitted = self.identity.amnesiac && !identity.amnesiac;
        self.identity = Arc::new(identity);
        if admitted && let Some(votes_above) = self.storage.durable.votes_above {
            self.emit(EventKind::DiskAdmitted { votes_above });
        }
        admitted
    }

    /// Raises an alarm if the newest record omits this node or its disk.
    pub(super) fn warn_if_not_voting(&mut self) {
        let Some(record) = &self.hard.record else { return };
        let me = self.config.node.clone();
        match record.member(&me) {
            None => self.alarm(Alarm::NotAMember, Some(me)),
            Some(member) if member.disk != self.identity.disk => {
                self.alarm(Alarm::Amnesiac, Some(me));
            }
            Some(_) => {}
        }
    }
}
