//! The state of a group's shutdown, from the command that begins it.

use std::time::Duration;

use crate::raft::node::Node;
use crate::raft::types::Time;

#[derive(Debug)]
pub(crate) struct Shutdown {
    /// Set between the command and `has_begun`, while the application keeps the member.
    pub(crate) stay: Option<StayTimes>,
    pub(crate) has_begun: bool,
    /// The group stops then, even if its work has not ended.
    pub(crate) deadline: Time,
    /// The shutdown waits until then for the admission of a disk.
    pub(crate) deferred_until: Option<Time>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct StayTimes {
    pub(crate) since: Time,
    pub(crate) until: Time,
}

impl Shutdown {
    pub(super) const NOT_BEGUN: Shutdown =
        Shutdown { stay: None, has_begun: false, deadline: Time::NEVER, deferred_until: None };

    pub(crate) fn was_ordered(&self) -> bool {
        self.has_begun || self.stay.is_some()
    }

    pub(crate) fn stay(&mut self, now: Time, limit: Duration) {
        self.stay = Some(StayTimes { since: now, until: now + limit });
    }

    /// Sets the deadline: the drain limit for the work, plus time for the handover.
    pub(crate) fn begin(&mut self, now: Time, node: &Node, drain_limit: Duration) {
        let limit = drain_limit.saturating_add(node.slowest_timing().election_timeout_max * 2);
        self.has_begun = true;
        self.deadline = self.deadline.min(now + limit);

        // A member's new disk that is being admitted would stay without a vote, which may cost the
        // quorum. Half the drain limit remains for the work.
        if node.is_admitting_disk() {
            self.deferred_until.get_or_insert(now + drain_limit / 2);
        }
    }

    /// Returns `true` once, when the shutdown no longer needs to wait for the admission.
    pub(crate) fn resumes(&mut self, now: Time, node: &Node) -> bool {
        let is_over = |until: &mut Time| now >= *until || !node.is_admitting_disk();
        self.deferred_until.take_if(is_over).is_some()
    }
}
