//! The builder's timing settings: an explicit timing, a pause tolerance, or the defaults.

use std::time::Duration;

use super::ElectorBuilder;
use crate::member::elector::groups;
use crate::member::work::choices::OnStall;
use crate::raft::config::TOLERANCE_RECOMMENDED;
use crate::raft::config::{Config, ConfigError, Timing};

/// The time that a write may take, beyond a tolerated pause, before it counts as stalled.
const WRITE_AFTER_PAUSE: Duration = Duration::from_millis(500);

impl ElectorBuilder {
    /// Use this instead of [`tolerate_pauses`](Self::tolerate_pauses) to choose each duration
    /// yourself.
    ///
    /// Sets the heartbeat interval and the timeouts. Give every member the same. This turns the
    /// default tolerance off: `.timing(Timing::default())` fails over within a few hundred
    /// milliseconds, and a pause of that length restarts the work.
    ///
    /// A timing that you give is kept: heartbeats speed up only if you also set
    /// [`fastest_heartbeat`](ElectorBuilder::fastest_heartbeat).
    pub fn timing(mut self, timing: Timing) -> Self {
        self.timing = Some(timing);
        self
    }

    /// Use this instead of [`tolerate_pauses`](Self::tolerate_pauses) for the fastest failover, on
    /// hosts that never stall.
    ///
    /// Sets the shortest interval for adaptive heartbeats. A leader switches to it once nothing on
    /// its host or in the network has been late for ten seconds; the other durations of
    /// [`timing`](ElectorBuilder::timing) shrink in proportion. Work then fails over from a killed
    /// leader sooner.
    ///
    /// Faster heartbeats cost more CPU and shorten the lease: at an interval of 10 ms, a pause of
    /// 17 ms may end a leadership. After a delay, heartbeats return to the normal interval, and
    /// stay there for longer each time, up to an hour.
    ///
    /// This turns the default tolerance off. Without a [`timing`](ElectorBuilder::timing), the
    /// normal interval is that of [`Timing::default`], 50 ms, for every 200
    /// [groups](ElectorBuilder::start_groups). By default, the interval never changes.
    pub fn fastest_heartbeat(mut self, interval: Duration) -> Self {
        self.fastest_heartbeat = Some(interval);
        self
    }

    /// Campaigns as soon as the leader's connection closes and a new one is refused, instead of
    /// waiting out [`tolerate_pauses`](Self::tolerate_pauses). The members then know a crashed
    /// leader's successor within milliseconds, but **the restart of a proxy stops the work**.
    /// Exclusive work still waits for the old lease, and gains only with slow disks or links.
    ///
    /// A member always does this without a tolerance, with
    /// [`trust_connection_refused`](Self::trust_connection_refused), and while work waits on it that
    /// [starts at election](Self::start_when).
    pub fn early_election(mut self) -> Self {
        self.options.early_election = true;
        self
    }

    pub(crate) fn elects_early(&self) -> bool {
        self.options.early_election || self.trust_connection_refused || self.tolerance().is_none()
    }

    /// Chooses the fast timing with adaptive heartbeats, for `tolerate_pauses = "off"`.
    pub(crate) fn without_default_tolerance(mut self) -> Self {
        self.default_tolerance = None;
        self
    }

    /// The tolerance in effect: the given one, that of the given timing, or else the default.
    pub(super) fn tolerance(&self) -> Option<Duration> {
        self.tolerance.or(match &self.timing {
            Some(timing) => timing.tolerance,
            None if self.fastest_heartbeat.is_some() => None,
            None => self.default_tolerance,
        })
    }

    /// Sets each group's timing, fastest heartbeat and limit for a stalled write.
    pub(super) fn apply_timing(&self, configs: &mut [Config]) -> Result<(), ConfigError> {
        let count = configs.len();
        let tolerance = self.tolerance();
        let timing = match (&self.timing, tolerance) {
            (Some(given), _) => Timing { tolerance, ..given.clone() },
            (None, Some(pause)) => groups::tolerant_timing(pause, count)?,
            (None, None) => Timing::of(groups::default_heartbeat(count)),
        };
        if let Some(pause) = self.tolerance {
            timing.check_tolerance(pause, self.fastest_heartbeat)?;
        }

        // Several groups share a thread, and each would add the CPU cost of faster heartbeats.
        let adapts = self.timing.is_none() && tolerance.is_none() && count == 1;
        let default_fastest = if adapts { timing.default_fastest() } else { None };
        let fastest = self.fastest_heartbeat.or(default_fastest);

        // A single member has no successor that a shorter limit would bring in sooner.
        let pause_min =
            if self.expected_members == Some(1) { TOLERANCE_RECOMMENDED } else { Duration::ZERO };
        let stall = timing.tolerated_pause().max(pause_min).saturating_add(WRITE_AFTER_PAUSE);
        for config in configs {
            config.timing = timing.clone();
            config.fastest_heartbeat = fastest;
            config.storage_stall = config.storage_stall.max(stall);
        }
        Ok(())
    }

    /// Returns the work timeout plus the pause tolerance: paused work cannot report progress.
    pub(super) fn tolerant_work_timeout(&self) -> Option<(Duration, OnStall)> {
        self.options.work_timeout.map(|(limit, then)| (self.plus_tolerance(limit), then))
    }

    pub(super) fn plus_tolerance(&self, limit: Duration) -> Duration {
        limit.saturating_add(self.tolerance().unwrap_or_default())
    }

    /// Returns the longest reconnect backoff while a lease is at stake. It is below half an election
    /// timeout, so that a returning peer hears from the leader before it campaigns.
    #[cfg(feature = "grpc")]
    pub(super) fn backoff_max(&self, timing: &Timing) -> Duration {
        let backoff = timing.round_timeout() * 2 / 5;
        match timing.tolerance {
            // After a pause of the network, the rest of the lease must suffice to reconnect.
            Some(_) => {
                backoff.min(crate::raft::config::RECONNECT_BACKOFF.max(timing.round_trip_max / 2))
            }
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
    fn only_the_fast_timing_speeds_up_by_itself() {
        let new = ElectorBuilder::new;
        let given = || ElectorBuilder::new().timing(Timing::of(SECOND));

        assert_eq!(config_of(new()).fastest_heartbeat, None);
        let fast = config_of(new().without_default_tolerance());
        assert_eq!(fast.fastest_heartbeat, Some(SECOND / 100));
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
        assert_eq!(
            config_of(ElectorBuilder::new().timing(Timing::default())).storage_stall,
            SECOND
        );
    }

    #[test]
    fn the_default_tolerates_two_seconds_unless_a_timing_is_chosen() {
        let new = ElectorBuilder::new;
        assert_eq!(Ok(config_of(new()).timing), Timing::tolerating(SECOND * 2));
        assert!(!new().elects_early());

        assert_eq!(config_of(new().timing(Timing::default())).timing, Timing::default());
        assert_eq!(config_of(new().fastest_heartbeat(SECOND / 100)).timing, Timing::default());
    }

    #[test]
    fn an_early_election_does_not_depend_on_the_range_of_timeouts() {
        for range in [149, 150, 151].map(Duration::from_millis) {
            let given = Timing { election_timeout_max: SECOND * 3 + range, ..Timing::of(SECOND) };
            let builder = || ElectorBuilder::new().timing(given.clone());
            assert!(builder().elects_early(), "{range:?}");
            assert!(!builder().tolerate_pauses(SECOND).elects_early(), "{range:?}");
        }

        let tolerant = Timing::tolerating(SECOND).expect("in range");
        assert!(!ElectorBuilder::new().timing(tolerant).elects_early());
    }

    #[test]
    fn a_maximal_timing_has_no_fastest_heartbeat() {
        assert_eq!(Timing::of(Duration::MAX).default_fastest(), None);
    }
}
