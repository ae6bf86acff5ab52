//! Selects the timing in force (E10 in `src/properties.md`).
//!
//! A term uses its leader's timing. Heartbeats carry it to members with another configuration, so
//! that a rolling restart can change the timing of a running cluster. Leases do not depend on it:
//! each lease grant states its length, and the leader counts only what was granted.
//!
//! For example, a rolling restart lengthens the heartbeat interval from 50 to 200 ms. `a` leads
//! with the new timing, and `b` still has the old one. `b`'s own election timeout can be as short
//! as 150 ms, so `b` could campaign between two heartbeats. Instead `b` uses the timing that `a`
//! sends.
//!
//! The bound on clock drift is independent of the leader: the largest one seen applies.
//!
//! `config.timing` is this node's configuration, and `timing` the one in force. That may be faster
//! than any configured one, because a leader can shorten its heartbeat interval. Its waits for
//! replies may be longer, because the members are far apart (`leader/distance.rs`).

use std::sync::Arc;
use std::time::Duration;

use super::common::Common;
use crate::raft::config::Timing;
use crate::raft::event::PersistCause;

/// The longest wait for disks that are known to be slow, unless the timing is slower still.
const SLOW_DISK_WAIT: Duration = Duration::from_mins(1);

impl Common {
    /// Adopts the leader's timing, and returns whether the timing changed. `has_same`: both nodes
    /// are configured with the same timing. `received` is the timing in the heartbeat. The leader
    /// omits it if it uses its configured timing, and knows that this node has the same.
    pub(super) fn follow_timing(&mut self, has_same: bool, received: Option<&Timing>) -> bool {
        let fallback = if has_same { &self.config.timing } else { &*self.timing };
        let leader_timing = received.unwrap_or(fallback);
        self.drift_ppm = self.drift_ppm.max(leader_timing.drift_ppm);

        // The tolerance is not on the wire, and is no reason to draw another timeout.
        let adopted = Timing { tolerance: self.timing.tolerance, ..leader_timing.clone() };
        if adopted == *self.timing {
            return false;
        }
        self.timing = Arc::new(adopted);
        true
    }

    /// The grant length to report. The leader computes its lease with its own drift bound, so a
    /// node that knows a larger bound reports a shorter grant to compensate.
    #[inline]
    pub(super) fn promise_to_report(&self, given: Duration) -> Duration {
        if self.drift_ppm <= self.timing.drift_ppm {
            return given;
        }
        // `lease_of` shortens the grant to the lease that is safe under the larger bound.
        // `outlasting` is its inverse: the grant from which the leader computes that lease.
        self.timing.outlasting(self.own_timing().lease_of(given)).min(given)
    }

    /// The timing to lead with: the configured one, with the largest known drift bound.
    pub(super) fn own_timing(&self) -> Timing {
        Timing { drift_ppm: self.drift_ppm, ..self.config.timing.clone() }
    }

    /// Drops a faster timing before a campaign. Votes wait for disk writes, which the heartbeats
    /// that justified that timing did not measure.
    ///
    /// Story: `campaign_configured_timing`.
    pub(super) fn restore_configured_timing(&mut self) {
        if self.timing.heartbeat < self.config.timing.heartbeat {
            self.use_own_timing_at(self.known_distance());
        }
    }

    /// The round trip to which the timing in force was stretched; zero if it was not.
    pub(super) fn known_distance(&self) -> Duration {
        let allowed = self.timing.round_trip_max;
        if allowed > self.config.timing.round_trip_max { allowed } else { Duration::ZERO }
    }

    /// Stretches the timing to a round trip that this node has measured while it has no leader.
    pub(super) fn allow_for(&mut self, round_trip: Duration) {
        if round_trip > self.timing.round_trip_max {
            self.timing = Arc::new(self.timing.at_distance(round_trip));
        }
    }

    /// The timeout for the votes of this attempt. It doubles with each attempt, up to an election
    /// timeout, to allow for slow links.
    ///
    /// No reply may have arrived in time to measure the distance. Story:
    /// `campaign_longer_attempts`.
    pub(super) fn attempt_timeout(&self) -> Duration {
        let earlier = u32::try_from(self.history.attempts.saturating_sub(1)).unwrap_or(u32::MAX);
        let doubled = self.timing.round_timeout().saturating_mul(2_u32.saturating_pow(earlier));
        doubled.min(self.timing.election_timeout_min)
    }

    /// The longest wait for the votes, and for the no-op. A disk that hangs for good looks like a
    /// slow one, and another term may succeed without it.
    pub(super) fn slow_disk_timeout(&self) -> Duration {
        SLOW_DISK_WAIT.max(self.config.timing.election_timeout_min * 16)
    }

    /// The longest time that a commit takes if no disk stalls. The record may queue behind one
    /// other write, and neither has to last long enough to stall.
    pub(super) fn commit_timeout(&self) -> Duration {
        let writes = self.config.storage_stall.saturating_mul(2);
        self.timing.election_timeout_min.saturating_add(writes).min(self.slow_disk_timeout())
    }

    /// The timeout of each handover step. It covers disk writes, so it uses the configured timing.
    pub(super) fn handover_timeout(&self) -> Duration {
        self.config.timing.election_timeout_min / 2
    }

    /// Uses this node's own timing, for members that are `round_trip` apart.
    pub(super) fn use_own_timing_at(&mut self, round_trip: Duration) {
        let timing = self.own_timing().at_distance(round_trip);
        if timing != *self.timing {
            self.timing = Arc::new(timing);
        }
    }

    /// Keeps the stored `promise_max` at or above every lease grant in force, since a restart must
    /// wait that long (E3). It rises before a longer grant is given, and falls once none remains.
    /// `asked` is the length of the grant that the leader requests.
    pub(super) fn adjust_promise_max(&mut self, asked: Duration) {
        let stored = self.hard.promise_max;
        let permitted = self.timing.promise_max;
        let needed = if asked > stored {
            asked.min(permitted).max(stored)
        } else if permitted < stored && self.promises.end() <= self.now + permitted {
            permitted
        } else {
            stored
        };

        if needed != stored {
            self.hard.promise_max = needed;
            self.storage.changed(PersistCause::PromiseMax);
        }
    }
}
