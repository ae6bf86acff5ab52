//! Which disks vote (D2). A member is a node *and* a disk: a disk that was wiped has forgotten its
//! votes, and counts for nothing until the record names the new one and that record is committed.
//! Until then it is *amnesiac*.

use std::sync::Arc;

use super::common::Common;
use crate::event::{Alarm, EventKind, PersistCause};
use crate::message::Identity;

impl Common {
    /// Whether this disk may not vote yet (D2), or no longer: a newer start of it is known (D1).
    pub(super) fn is_amnesiac(&self) -> bool {
        let durable = &self.storage.durable;
        let replaced = durable.disk != self.hard.disk;
        durable.votes_above.is_none() || replaced || self.newer_start.known_since.is_some()
    }

    /// Admits this disk to vote, once a leader has said that a record of its own term which names
    /// it is committed, and the disk holds that record. It votes only in terms above the record's.
    ///
    /// A record that names the disk as a non-voter's admits it as well. What must not happen is
    /// that an earlier disk of this node voted or acknowledged something, and this one acts as if
    /// it had not. A candidate that needs this disk's vote in a later term holds that record or a
    /// later one, as every leader of such a term does (L3). So the earlier disk counts for nobody
    /// any more, and this one remembers everything since. The quorum that committed the record did
    /// not count this disk, with a vote or without.
    pub(super) fn admit_disk(&mut self) {
        if self.hard.votes_above.is_some() {
            return;
        }
        let (Some(record), Some(committed)) = (&self.hard.record, &self.committed) else { return };
        let is_committed = committed.id == record.id && record.id.term == self.hard.term;
        let durable = &self.storage.durable;
        let held = durable.last == Some(record.id) && durable.disk == self.hard.disk;
        if is_committed && held && record.has_member(&self.config.node, self.identity.disk) {
            self.hard.votes_above = Some(record.id.term);
            self.storage.changed(PersistCause::DiskAdmission);
        }
    }

    /// Rebuilds what this node says of itself. Returns whether its disk votes from now on.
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
        if let (true, Some(floor)) = (admitted, self.storage.durable.votes_above) {
            self.emit(EventKind::DiskAdmitted { votes_above: floor });
        }
        admitted
    }

    /// Tells the operator if the newest record leaves this node or its disk out.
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
