//! Disk admission (D2 in `src/properties.md`). A member is a node *and* a disk. A wiped disk has
//! lost its votes, so it does not count until a committed record names its new id.
//!
//! For example, `b` votes for `a` in term 5, and loses its disk. If `b` could vote at once, it
//! might vote for `c` in term 5 too, and both `a` and `c` would lead. So `b` waits until a leader
//! has committed a record with the new disk's id. It then votes only in terms above that record's.
//!
//! Admission sets `votes_above`, the term above which the disk may vote, and takes effect once that
//! is durable.
//!
//! A disk that the record has replaced may return. For example, `b` starts on an empty directory by
//! mistake, and that disk is admitted. Later `b` restarts on its original directory. The original
//! disk has missed the votes and acknowledgements of the other one. So it takes a new id, and is
//! admitted like an empty disk.

use std::sync::Arc;

use super::common::Common;
use crate::raft::event::{Alarm, EventKind, PersistCause};
use crate::raft::message::Identity;
use crate::raft::record::Record;
use crate::raft::types::DiskId;

impl Common {
    /// Whether this disk may not vote yet (D2), or no longer: a later process has used it (D1).
    pub(super) fn is_amnesiac(&self) -> bool {
        let durable = &self.storage.durable;
        // The node has taken a new disk id that is not stored yet.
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
        if record.id.term != self.hard.term || !record.has_member(&self.config.node, self.hard.disk)
        {
            self.admitting_record = None;
            return;
        }

        // V17: wait for the first such record. A slow disk may never catch up with the newest.
        let committed = self.committed.as_ref().map(|it| it.id).filter(|id| *id == record.id);
        let first = self.admitting_record.filter(|id| id.term == self.hard.term);
        self.admitting_record = first.or(committed);

        let durable = &self.storage.durable;
        let is_stored = self.admitting_record.is_some_and(|id| durable.last >= Some(id));
        if is_stored && durable.disk == self.hard.disk {
            self.hard.votes_above = Some(record.id.term);
            self.storage.changed(PersistCause::DiskAdmission);
        }
    }

    /// Takes a new disk id if a committed record has replaced this disk. That cannot be undone, so a
    /// follower calls this only when it hears a leader, which can admit the new id.
    pub(super) fn renew_replaced_disk(&mut self) {
        if !self.is_replaced() || self.storage.has_failed() {
            return;
        }

        // Only another running process with this name can replace the disk again. If each answered
        // with a new id, they would displace each other without end.
        if self.renewed_in == Some(self.hard.term) {
            return self.warn_if_not_voting();
        }

        self.renewed_in = Some(self.hard.term);
        self.alarm(Alarm::Outlived, Some(self.config.node.clone()));
        self.take_new_disk_id();
    }

    /// Whether this disk was admitted, and both the committed and the newest record name another.
    #[inline]
    fn is_replaced(&self) -> bool {
        let names_another = |record: &Option<Arc<Record>>| {
            let member = record.as_ref().and_then(|record| record.member(&self.config.node));
            member.is_some_and(|member| member.disk != self.hard.disk)
        };
        names_another(&self.committed)
            && names_another(&self.hard.record)
            && self.hard.votes_above.is_some()
            && !self.config.volatile
    }

    /// Continues as a new disk, which keeps the term and the record but is not admitted.
    pub(super) fn take_new_disk_id(&mut self) {
        self.hard.disk = DiskId(self.draw_id());
        self.hard.votes_above = None;
        self.admitting_record = None;

        // Another process under this name may have given a lease grant this long until just now.
        let permitted = self.timing.promise_max.max(self.config.timing.promise_max);
        let longest = permitted.max(self.hard.promise_max);
        self.hard.promise_max = longest;
        self.promises.quarantine_again(self.now, longest);

        self.newer_start.known_since = None;
        self.newer_start.recheck = None;
        self.reset_storage_for_new_disk();
    }

    /// Updates the identity sent in messages. Returns whether the disk has just been admitted.
    pub(super) fn refresh_identity(&mut self) -> bool {
        // A leader admits any disk that calls itself amnesiac. Until the new id is durable, messages
        // carry the old one, which must never be admitted again.
        let is_renewing = self.storage.durable.disk != self.hard.disk;
        let identity = Identity {
            cluster_hash: self.hard.cluster_hash,
            amnesiac: if is_renewing { self.identity.amnesiac } else { self.is_amnesiac() },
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
            self.clear_alarm(Alarm::Amnesiac);
            self.clear_alarm(Alarm::Outlived);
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
