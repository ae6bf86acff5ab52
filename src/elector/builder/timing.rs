//! Settles the timing from what the user gave: a timing, a tolerance for pauses, or neither.

use std::time::Duration;

use super::{ElectorBuilder, groups};
use crate::config::{Config, ConfigError, Timing};

/// What a write may take on top of a pause until it counts as stalled.
const WRITE_AFTER_PAUSE: Duration = Duration::from_millis(500);

impl ElectorBuilder {
    /// Keeps the leader and its work through pauses of up to this length: of the leader's process,
    /// of followers, of all members, or of the network. Two seconds suit most services. Give all
    /// members the same; a rolling restart changes it.
    ///
    /// The timing becomes [`Timing::tolerating`], and heartbeats never speed up. Liveness, readiness,
    /// the limits for a stalled disk and [`work_timeout`](ElectorBuilder::work_timeout) bear the same
    /// pause.
    ///
    /// A hand-over, and the election after a crashed process, take milliseconds as before. Exclusive
    /// work then waits for the crashed leader's lease, which is longer than the tolerance: 2.6 s for
    /// 2 s. Fenced work need not wait: see [`start_when`](ElectorBuilder::start_when). A lost host
    /// looks like a pause, and is replaced after those 2.6 s.
    ///
    /// The start fails if the tolerance is below [`TOLERANCE_MIN`](crate::config::TOLERANCE_MIN) or
    /// above [`TOLERANCE_MAX`](crate::config::TOLERANCE_MAX), or if a
    /// [`timing`](ElectorBuilder::timing) or [`fastest_heartbeat`](ElectorBuilder::fastest_heartbeat)
    /// is set that does not bear it. A timing that does bear it is kept.
    pub fn tolerate_pauses(mut self, longest: Duration) -> Self {
        self.tolerance = Some(longest);
        self
    }

    /// Gives the groups of this member their timing.
    pub(super) fn settle_timing(&self, configs: &mut [Config]) -> Result<(), ConfigError> {
        let count = configs.len();
        let timing = match (&self.timing, self.tolerance) {
            (Some(given), _) => given.clone(),
            (None, Some(pause)) => groups::tolerating(pause, count)?,
            (None, None) => Timing::of(groups::heartbeat(count)),
        };
        if let Some(pause) = self.tolerance {
            timing.check_tolerance(pause, self.fastest_heartbeat)?;
        }
        // Of several groups each would pay for faster heartbeats, and they share a thread.
        let adapts = self.timing.is_none() && self.tolerance.is_none() && count == 1;
        let fastest = self.fastest_heartbeat.or_else(|| timing.fastest().filter(|_| adapts));
        let stall = timing.pause_borne().saturating_add(WRITE_AFTER_PAUSE);
        for config in configs {
            config.timing = timing.clone();
            config.fastest_heartbeat = fastest;
            config.storage_stall = config.storage_stall.max(stall);
        }
        Ok(())
    }

    /// The longest pause between two attempts to connect. It is below half an election timeout, so
    /// that a peer that was away hears from the leader before it campaigns.
    #[cfg(feature = "grpc")]
    pub(super) fn backoff_max(&self, timing: &Timing) -> Duration {
        let backoff = timing.round_timeout() * 2 / 5;
        match self.tolerance {
            // After a pause of the network, the rest of the lease must suffice to reconnect.
            Some(_) => backoff.min(crate::config::RECONNECT_BACKOFF.max(timing.round_trip_max / 2)),
            None => backoff,
        }
    }
}
