//! Notices that this process was paused, from a deadline that is served much too late.
//!
//! A paused node cannot know whether its leader was silent: the leader's calls have timed out, and
//! the connection may be closed. So a follower first waits for the next heartbeat.

use crate::member::driver::peers::judged_timeout;
use crate::raft::event::Role;
use crate::raft::node::{Input, Node, Output};
use crate::raft::types::Time;

/// At most this many groups check for stalls: in an outage each wakes the loop twice a timeout.
const WATCHED_GROUPS_MAX: usize = 16;

#[derive(Debug)]
pub(crate) struct Pause {
    /// The core has been given `Input::Paused` for the current pause.
    is_reported: bool,
    /// A follower's election timeout is deferred until then.
    listen_until: Time,
    is_watched: bool,
    /// An extra deadline, whose only purpose is to detect a stall of the driver.
    pub(super) stall_check_at: Time,
}

impl Pause {
    pub(super) fn new(group: usize) -> Pause {
        Pause {
            is_reported: false,
            listen_until: Time::ZERO,
            is_watched: group < WATCHED_GROUPS_MAX,
            stall_check_at: Time::NEVER,
        }
    }

    /// When the core wants its next tick. After a pause a follower listens first.
    pub(super) fn node_deadline(&self, node: &Node) -> Time {
        match node.role() {
            Role::Follower => node.deadline().max(self.listen_until),
            _ => node.deadline(),
        }
    }

    /// Whether this is a follower that still waits for a heartbeat after a pause.
    pub(crate) fn is_listening(&self, now: Time, node: &Node) -> bool {
        now < self.listen_until && node.role() == Role::Follower
    }

    /// Gives the core `Input::Paused`, once per pause. Returns whether it did.
    pub(crate) fn notice(
        &mut self,
        now: Time,
        deadline: Time,
        node: &mut Node,
        out: &mut Output,
    ) -> bool {
        self.schedule_stall_check(now, node);
        if self.is_reported || !is_late(now, deadline, node) {
            return false;
        }

        self.is_reported = true;
        node.step(now, Input::Paused(now.since(deadline)), out);
        let timing = node.timing();
        self.listen_until = now + timing.heartbeat + timing.round_trip_max;
        true
    }

    /// Once the group has caught up, the next late deadline is a new pause.
    pub(crate) fn record_deadline(&mut self, now: Time, deadline: Time) {
        self.is_reported &= deadline <= now;
    }

    /// Sets an extra deadline, because a stall is noticed only as a missed deadline. A follower's
    /// own is up to two election timeouts away. This one reveals every stall longer than one
    /// timeout. Each heartbeat postpones it, so it never wakes an idle member.
    fn schedule_stall_check(&mut self, now: Time, node: &Node) {
        if self.is_watched {
            let timing = node.timing();
            // `is_late` allows half a lease grant, so the two add up to one election timeout.
            let silence = timing.election_timeout_min.saturating_sub(timing.promise / 2);
            self.stall_check_at = now + silence.max(timing.heartbeat + timing.heartbeat / 4);
        }
    }
}

/// Whether `deadline` is so far past that the driver must have been paused.
pub(crate) fn is_late(now: Time, deadline: Time, node: &Node) -> bool {
    let lag = now.since(deadline);
    let timing = node.timing();
    if lag <= timing.promise / 2 {
        return false;
    }

    let judged = judged_timeout(node);
    judged == timing.election_timeout_min || lag > judged / 2
}
