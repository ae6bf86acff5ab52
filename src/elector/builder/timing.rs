//! The builder's timing settings: an explicit timing, a pause tolerance, or the defaults.

use std::time::Duration;

use super::ElectorBuilder;
use crate::config::{Config, ConfigError, Timing};
use crate::driver::OnStall;
use crate::elector::groups;

/// The time that a write may take, beyond a tolerated pause, before it counts as stalled.
const WRITE_AFTER_PAUSE: Duration = Duration::from_millis(500);

impl ElectorBuilder {
    /// Sets the heartbeat interval and the timeouts. Give every member the same. The default is
    /// [`Timing::default`]. With more than 200 [groups](ElectorBuilder::start_groups), it is
    /// [`Timing::of`] a heartbeat interval of 50 ms for every 200 groups, rounded up.
    ///
    /// A timing that you give is kept: heartbeats speed up only if you also set
    /// [`fastest_heartbeat`](ElectorBuilder::fastest_heartbeat). To survive pauses, use
    /// [`tolerate_pauses`](ElectorBuilder::tolerate_pauses) instead.
    pub fn timing(mut self, timing: Timing) -> Self {
        self.timing = Some(timing);
        self
    }

    /// Sets the shortest interval for adaptive heartbeats. A leader switches to it once nothing on
    /// its host or in the network has been late for ten seconds; the other durations of
    /// [`timing`](ElectorBuilder::timing) shrink in proportion. Work then fails over from a killed
    /// leader sooner: see [the measurements](crate::guide::performance).
    ///
    /// Heartbeats cost CPU in proportion, and the lease is shorter: a leader that pauses for 17 ms
    /// may lose its leadership. After a delay, heartbeats return to the configured interval, and
    /// stay there for longer each time, up to an hour.
    ///
    /// Default: 10 ms. With a [`timing`](ElectorBuilder::timing), with
    /// [`tolerate_pauses`](ElectorBuilder::tolerate_pauses) or with several groups, the interval
    /// never changes by default.
    pub fn fastest_heartbeat(mut self, interval: Duration) -> Self {
        self.fastest_heartbeat = Some(interval);
        self
    }

    /// Keeps the leader and its work through pauses of up to this length: of the leader's process,
    /// of followers, of all members, or of the network. Two seconds suit most services. Give all
    /// members the same value; a rolling restart changes it.
    ///
    /// The timing becomes [`Timing::tolerating`], and heartbeats never speed up. Liveness,
    /// readiness and the limits for a stalled disk tolerate the same pause. It is added to
    /// [`work_timeout`](ElectorBuilder::work_timeout) and
    /// [`remove_after`](ElectorBuilder::remove_after).
    ///
    /// A hand-over, and the election after a crashed process, take milliseconds as before.
    /// Exclusive work then waits for the crashed leader's lease, which is longer than the
    /// tolerance: 2.6 s for 2 s. Fenced work need not wait: see
    /// [`start_when`](ElectorBuilder::start_when). A lost host looks like a pause, and is replaced
    /// after those 2.6 s.
    ///
    /// The start fails if the tolerance is below [`TOLERANCE_MIN`](crate::config::TOLERANCE_MIN) or
    /// above [`TOLERANCE_MAX`](crate::config::TOLERANCE_MAX), or if a
    /// [`timing`](ElectorBuilder::timing) or
    /// [`fastest_heartbeat`](ElectorBuilder::fastest_heartbeat) is set that cannot tolerate the
    /// pause. A timing that can is kept.
    pub fn tolerate_pauses(mut self, longest: Duration) -> Self {
        self.tolerance = Some(longest);
        self
    }

    pub(super) fn apply_timing(&self, configs: &mut [Config]) -> Result<(), ConfigError> {
        let count = configs.len();
        let timing = match (&self.timing, self.tolerance) {
            (Some(given), _) => given.clone(),
            (None, Some(pause)) => groups::tolerant_timing(pause, count)?,
            (None, None) => Timing::of(groups::default_heartbeat(count)),
        };
        if let Some(pause) = self.tolerance {
            timing.check_tolerance(pause, self.fastest_heartbeat)?;
        }
        // Several groups share a thread, and each would add the CPU cost of faster heartbeats.
        let adapts = self.timing.is_none() && self.tolerance.is_none() && count == 1;
        let fastest =
            self.fastest_heartbeat.or_else(|| timing.default_fastest().filter(|_| adapts));
        let stall = timing.tolerated_pause().saturating_add(WRITE_AFTER_PAUSE);
        for config in configs {
            config.timing = timing.clone();
            config.fastest_heartbeat = fastest;
            config.storage_stall = config.storage_stall.max(stall);
        }
        Ok(())
    }

    /// Returns the work timeout plus the pause tolerance: paused work cannot report progress.
    pub(super) fn tolerant_work_timeout(&self) -> Option<(Duration, OnStall)> {
        self.work_timeout.map(|(limit, then)| (self.plus_tolerance(limit), then))
    }

    pub(super) fn plus_tolerance(&self, limit: Duration) -> Duration {
        limit.saturating_add(self.tolerance.unwrap_or_default())
    }

    /// Returns the longest reconnect backoff. It is below half an election timeout, so that a
    /// returning peer hears from the leader before it campaigns.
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

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn config_of(builder: ElectorBuilder) -> Config {
        let builder = builder.cluster("test").node("a").members(["a"]);
        let mut configs = [builder.config().expect("complete")];
        builder.apply_timing(&mut configs).expect("valid");
        configs[0].clone()
    }

    #[test]
    fn only_the_default_timing_speeds_up_by_itself() {
        let (new, given) =
            (ElectorBuilder::new, || ElectorBuilder::new().timing(Timing::of(SECOND)));
        assert_eq!(config_of(new()).fastest_heartbeat, Some(SECOND / 100));
        assert_eq!(config_of(new().tolerate_pauses(SECOND)).fastest_heartbeat, None);
        assert_eq!(config_of(given()).fastest_heartbeat, None);
        let adaptive = config_of(given().fastest_heartbeat(SECOND / 2));
        assert_eq!(adaptive.fastest_heartbeat, Some(SECOND / 2));
    }

    #[test]
    fn the_tolerance_extends_the_storage_and_work_timeouts() {
        let builder = ElectorBuilder::new().work_timeout(SECOND, OnStall::HandOver);
        let builder = builder.tolerate_pauses(SECOND * 2);
        assert_eq!(builder.tolerant_work_timeout(), Some((SECOND * 3, OnStall::HandOver)));
        assert!(config_of(builder).storage_stall > SECOND * 5 / 2);
        assert_eq!(config_of(ElectorBuilder::new()).storage_stall, SECOND);
    }
}
