//! Every way in which the driver changes a node beside [`Node::step`]. None has an output: the next
//! step acts on the change.
//!
//! A simulator of the bare state machine misses whatever it does not call here. The core simulator
//! calls `set_early_election`, and the full-stack simulator runs the driver itself. It has no fault
//! that leads to `abandon_commit`, `set_storage_blocked`, `abandon_work` or `limit_linger`, so only
//! scripted tests of electors reach those.

use super::Node;
use super::bootstrap::Consent;
use super::linger::Linger;
use super::role::Role;
use crate::raft::types::{NodeId, Term, Time};

impl Node {
    /// Sets whether a node without a record may bootstrap. The next tick, due at once, acts on it.
    pub(crate) fn set_consent(&mut self, now: Time, consent: Consent) {
        self.bootstrap.set_consent(&mut self.common, now, consent);
    }

    /// Sets this node's place in the order of a new cluster's first campaigns; 0 is first.
    pub(crate) fn set_first_place(&mut self, place: usize) {
        self.common.first_place = Some(place);
    }

    /// Sets whether this node campaigns as soon as it has evidence, which is the default. Otherwise
    /// it waits for as long as the leader's work could go on. This also applies to a wait that has
    /// begun.
    pub(crate) fn set_early_election(&mut self, is_early: bool) {
        self.common.early_election = is_early;
    }

    /// Sets the member to which this leader hands over if its work fails and that member is ready;
    /// otherwise it resigns. If the member is the leader itself, it resigns and campaigns at once.
    /// The setting lasts for the current leadership.
    pub(crate) fn set_successor_after_failure(&mut self, successor: Option<NodeId>) {
        if let Role::Leader(leader) = &mut self.role {
            leader.successor_after_failure = successor;
        }
    }

    /// Makes this leader step down without waiting for its last record, and campaign last.
    pub(crate) fn abandon_commit(&mut self) {
        if let Role::Leader(leader) = &mut self.role {
            leader.cannot_commit = true;
        }
    }

    /// Sets whether a leader stays although it should yield for a stall.
    pub(crate) fn defer_stall_resignation(&mut self, is_deferred: bool) {
        self.common.defers_stall_resignation = is_deferred;
    }

    /// Sets whether the storage hangs in a call other than a write. That counts as a stalled write.
    pub(crate) fn set_storage_blocked(&mut self, now: Time, is_blocked: bool) {
        let common = &mut self.common;
        common.now = common.now.max(now);
        common.storage.is_blocked = is_blocked;
        self.campaign_after_obstacle();
    }

    /// Lets a shutdown complete although the work of `term` is stuck. That releases no lease grant.
    pub(crate) fn abandon_work(&mut self, term: Term) {
        self.common.abandoned_work = Some(term);
    }

    /// Makes a later shutdown wait for the leader's work, at most until `limit`. `signalled_at` is
    /// when the member was told to stop.
    pub(crate) fn linger_at_shutdown(&mut self, signalled_at: Time, limit: Time) {
        self.common.linger.get_or_insert(Linger::new(signalled_at, limit));
    }

    /// Makes a lingering follower leave by `limit`, because its process is about to exit.
    pub(crate) fn limit_linger(&mut self, limit: Time) {
        if let Some(linger) = &mut self.common.linger {
            linger.leave_by(limit);
        }
    }
}
