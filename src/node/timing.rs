//! Whose timing is in force (E10).
//!
//! A term has the timing of its leader: its heartbeats carry it to whoever is configured otherwise,
//! so that a rolling restart may change the timing of a cluster that goes on working. A promise
//! names its own length, and a leader counts what it was given, so that leases do not depend on it.
//!
//! How far clocks may drift is no matter of who leads: the largest bound that was heard holds.

use std::sync::Arc;
use std::time::Duration;

use super::common::Common;
use crate::config::Timing;
use crate::event::PersistCause;

impl Common {
    /// Goes by the timing of the leader that has just been heard. `told` is absent where the leader
    /// goes by what it is configured for, and knows whether this node has the same. Returns whether
    /// the timing is another one now.
    pub(super) fn follow_timing(&mut self, has_same: bool, received: Option<&Timing>) -> bool {
        let fallback = if has_same { &self.config.timing } else { &*self.timing };
        let leader_timing = received.unwrap_or(fallback);
        self.drift_ppm = self.drift_ppm.max(leader_timing.drift_ppm);
        if *leader_timing == *self.timing {
            return false;
        }
        self.timing = Arc::new(leader_timing.clone());
        true
    }

    /// The leader turns a promise into a lease with its own bound on drift. A node that knows a
    /// larger bound reports a shorter promise, so that the lease is what that bound permits.
    #[inline]
    pub(super) fn promise_to_report(&self, given: Duration) -> Duration {
        if self.drift_ppm <= self.timing.drift_ppm {
            return given;
        }
        self.timing.outlasting(self.own_timing().lease_of(given)).min(given)
    }

    /// What this node leads by.
    pub(super) fn own_timing(&self) -> Timing {
        Timing { drift_ppm: self.drift_ppm, ..self.config.timing.clone() }
    }

    /// A campaign has at least the time that is configured: its votes wait for disks, which no
    /// heartbeat has measured.
    pub(super) fn restore_configured_timing(&mut self) {
        if self.timing.heartbeat < self.config.timing.heartbeat {
            self.use_own_timing();
        }
    }

    /// How long this attempt waits for votes. Each further one waits twice as long, up to an election
    /// timeout, so that slow disks and long paths get their time.
    pub(super) fn attempt_timeout(&self) -> Duration {
        let earlier = u32::try_from(self.history.attempts.saturating_sub(1)).unwrap_or(u32::MAX);
        let doubled = self.timing.round_timeout().saturating_mul(2_u32.saturating_pow(earlier));
        doubled.min(self.timing.election_timeout_min)
    }

    /// How long each step of a hand-over may take. It waits for disks, so it does not follow the pace.
    pub(super) fn handover_timeout(&self) -> Duration {
        self.config.timing.election_timeout_min / 2
    }

    /// This node leads, and its own timing is that of the term.
    pub(super) fn use_own_timing(&mut self) {
        self.timing = Arc::new(self.own_timing());
    }

    /// The disk remembers the longest promise that may be in force, since a restart has to wait for
    /// its end (E3). It is told of a longer one before that is given, and of a shorter one once
    /// nothing lasts longer.
    pub(super) fn adjust_promise_max(&mut self, asked: Duration) {
        let (stored, permitted) = (self.hard.promise_max, self.timing.promise_max);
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
