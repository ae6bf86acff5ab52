//! The questions that the automatic handovers in `settle/` share.

use super::Group;
use crate::member::driver::policy::succession::{self, all_are_reachable};
use crate::raft::types::{NodeId, Time};

impl Group {
    /// Whether this member leads, and no handover has begun or follows from failed work.
    pub(in crate::member::driver) fn may_hand_over(&self) -> bool {
        self.node.lease().is_some_and(|lease| !lease.revoked)
            && !self.node.is_transferring()
            && !self.work.has_unhandled_failure(&self.node)
    }

    /// Like [`Group::may_hand_over`], for a member that is not on standby.
    pub(in crate::member::driver) fn leads_to_work(&self) -> bool {
        self.may_hand_over() && self.plans.maintenance.standby().is_none()
    }

    /// Returns the member that should try the work next, which is this one if no other can.
    pub(in crate::member::driver) fn successor_after_failure(&self) -> Option<NodeId> {
        // Priorities count only if no other member's failure is known in this term. Otherwise the
        // top two members would pass the work back and forth.
        let is_first_failure = self.plans.maintenance.failure_seen_in != Some(self.node.term());
        succession::after_failure(&self.node, &self.peers, is_first_failure)
    }

    /// Whether to settle for `successor`. A new leader may not have heard from a better one yet, so
    /// it waits unless this one is willing, the time for replies is over, or all have replied.
    pub(in crate::member::driver) fn is_final_choice(
        &self,
        now: Time,
        successor: Option<&NodeId>,
    ) -> bool {
        successor.is_some_and(|to| succession::is_willing(&self.node, &self.peers, to))
            || now >= self.replies_due_at()
            || all_are_reachable(&self.node)
    }

    /// When every reachable member should have replied to a new leader.
    pub(in crate::member::driver) fn replies_due_at(&self) -> Time {
        let established = self.node.lease().map_or(Time::NEVER, |lease| lease.committed_at);

        // The leader has measured only the members that have replied, which may be the near ones.
        let timing = self.node.timing();
        established + timing.round_timeout().max(timing.distance_max())
    }
}
