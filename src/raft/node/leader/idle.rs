//! Yielding leadership (E12 in `src/properties.md`). A leader whose application runs no work, or
//! reports itself unfit, hands over to a willing member, and one whose disk is stalled resigns. If
//! no other member is willing, the leader stays, so that members can still be changed and new disks
//! admitted.
//!
//! For example, the witness `a` wins an election, and `b` is waiting to run the work. Raft has no
//! reason to replace a healthy leader, so the work would never start. Here `a` hands over to `b`.

use std::time::Duration;

use super::Leader;
use super::state::Phase;
use crate::raft::event::{EventKind, Revocation, TransferCause};
use crate::raft::message::{HandoverReason, Willingness};
use crate::raft::node::common::Common;
use crate::raft::node::next::Next;
use crate::raft::types::Time;

impl Leader {
    /// Updates the idle time after a change of this node's own willingness.
    pub(crate) fn change_willingness(
        &mut self,
        common: &Common,
        before: Willingness,
        after: Willingness,
    ) {
        let work_running = common.working.is_some();
        let idle_delay = idle_delay(common);
        self.idleness.change_willingness(common.now, before, after, work_running, idle_delay);
    }

    /// Records the start of work, if the leader is established and its guard is not revoked.
    pub(crate) fn start_work(&mut self, common: &mut Common) {
        if common.working.is_none() && self.is_established() && !self.lease.revoked {
            common.working = Some(common.hard.term);
            self.idleness.announced = false;
            common.emit(EventKind::WorkStarted);
        }
    }

    /// Since when this leader has had neither work nor a willing member in contact.
    pub(crate) fn idle_since(&self) -> Option<Time> {
        self.idleness.announced.then_some(self.idleness.since)
    }

    /// Hands over if this leader is idle or unfit and another member is willing. Resigns if its
    /// disk is stalled and a healthy member can take over.
    ///
    /// A handover needs both conditions to last for [`idle_delay`], so that two nodes never pass
    /// leadership back and forth.
    pub(crate) fn yield_if_needed(&mut self, common: &mut Common) -> Next {
        if !self.is_established() || self.phase != Phase::Leading {
            return Next::Stay;
        }

        let willingness = common.willingness();
        if !common.defers_stall_resignation && self.should_yield_for_stall(common) {
            return self.revoke(common, Revocation::StorageStalled);
        }
        let is_deferred = willingness == Willingness::Unfit && common.defers_stall_resignation;
        if !is_idle_or_unfit(common, willingness) || is_deferred {
            return Next::Stay;
        }

        let now = common.now;
        let idle_delay = idle_delay(common);
        // The time before the no-op was committed does not count, since no work could start then.
        let idle_since = self.idleness.since.max(self.lease.committed_at);
        if now.since(idle_since) < idle_delay {
            return Next::Stay;
        }

        // With `None`, `can_transfer` (`ending.rs`) chooses the successor, and prefers a willing
        // one.
        let successor = self.can_transfer(common, None).ok();
        let willing_since = successor
            .as_ref()
            .and_then(|to| self.followers.get(to))
            .map_or(Time::NEVER, |follower| follower.willing_since);
        // `NEVER`: there is no successor, or it is not willing.
        if willing_since == Time::NEVER {
            self.announce_idle(common, willingness, idle_since);
        } else if willing_since + idle_delay <= now {
            let (cause, reason) = match willingness {
                Willingness::Unfit => (TransferCause::Unfit, HandoverReason::Unfit),
                _ => (TransferCause::Idle, HandoverReason::Idle),
            };
            return self.transfer(common, successor.as_ref(), cause, reason);
        }
        Next::Stay
    }

    /// Tests for an overdue write, rather than for `Willingness::StorageStalled`, which also covers
    /// a storage that hangs between writes. Only while a record is being written do the followers
    /// show whether their disks are faster.
    pub(crate) fn should_yield_for_stall(&self, common: &Common) -> bool {
        common.storage.stalled && self.has_healthy_successor(common)
    }

    /// Whether a willing member with a healthy disk can be elected by healthy members alone. An
    /// election that needs a stalled disk would stop the work for as long as the stall lasts.
    fn has_healthy_successor(&self, common: &Common) -> bool {
        // A write may queue behind another, so a slower disk would stall under the new leader too.
        let limit = common.config.storage_stall / 2;
        let mut healthy = self.followers.iter().filter(|follower| {
            // `None`: the follower need not have stored any particular record.
            follower.is_ready(None, common.now) && follower.writes_within(limit, common.now)
        });

        healthy.clone().count() >= common.quorum()
            && healthy.any(|follower| follower.willingness == Willingness::Willing)
    }

    /// Emits `LeaderIdled` once per idle period, unless work is running.
    fn announce_idle(&mut self, common: &mut Common, willingness: Willingness, since: Time) {
        if common.working.is_none() && !self.idleness.announced {
            self.idleness.announced = true;
            common.emit(EventKind::LeaderIdled { willingness, since });
        }
    }
}

/// Whether a leader with this willingness should look for a successor to hand over to.
fn is_idle_or_unfit(common: &Common, willingness: Willingness) -> bool {
    match willingness {
        // After failed work the application still wants to lead. A stalled disk has its own rule.
        Willingness::Willing | Willingness::WorkFailed | Willingness::StorageStalled => false,
        Willingness::Unfit => true,
        // In these states the leader is idle, unless work of this term is still running.
        Willingness::Idle
        | Willingness::WorkRunning
        | Willingness::Quarantined
        | Willingness::Drained
        | Willingness::Witness => common.working != Some(common.hard.term),
    }
}

/// How long a leader must be idle or unfit, and its successor willing, before a handover.
/// Distance does not lengthen it, since no reply is awaited.
fn idle_delay(common: &Common) -> Duration {
    let timing = &common.timing;
    let round_timeout = common.config.timing.round_timeout();
    round_timeout.max(timing.heartbeat * 3).min(timing.election_timeout_min)
}
