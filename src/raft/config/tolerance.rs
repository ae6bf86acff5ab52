//! Derives a timing from the longest process or network pause that a leader's lease must tolerate,
//! and the reverse.

use std::time::Duration;

use super::timing::{MILLION, Timing, margin_of, scaled};
use super::{ConfigError, TOLERANCE_MAX, TOLERANCE_MIN};
use crate::raft::types::{Millis, whole_millis};

/// The default tolerance, which suits most services.
pub(crate) const TOLERANCE_RECOMMENDED: Duration = Duration::from_secs(2);
/// The longest derived heartbeat interval: a longer one saves little CPU, and lengthens the lease.
const HEARTBEAT_MAX: Duration = Duration::from_millis(250);
/// The lower bound of [`Timing::round_timeout`], and its value with the default timing.
const ROUND_TIMEOUT_MIN: Duration = Duration::from_millis(150);
/// The longest reconnect backoff at the default timing.
pub(crate) const RECONNECT_BACKOFF: Duration = Duration::from_millis(60);
/// The round trips of a new connection: TCP, TLS and the transport's handshake.
const HANDSHAKE_ROUND_TRIPS: u32 = 3;

impl Timing {
    /// Returns a timing with which a leader keeps its lease through a `pause` of its own process,
    /// its followers or the network. Votes take no longer than by default, but election timeouts
    /// do. [`ElectorBuilder::tolerate_pauses`](crate::ElectorBuilder::tolerate_pauses) uses it.
    ///
    /// The heartbeat interval is an eighth of the pause, between 50 and 250 ms. A follower's lease
    /// grant (`promise`) and the shortest election timeout cover the pause, one heartbeat interval,
    /// a reconnection, a resent heartbeat, clock drift and twice `Timing::margin`.
    ///
    /// ```
    /// use std::time::Duration;
    /// use hustings::config::Timing;
    ///
    /// let timing = Timing::tolerating(Duration::from_secs(2))?;
    /// assert_eq!(timing.heartbeat, Duration::from_millis(250));
    /// assert_eq!(timing.promise, Duration::from_millis(2635));
    /// # Ok::<(), hustings::config::ConfigError>(())
    /// ```
    ///
    /// # Errors
    /// [`ConfigError::ToleranceRange`] below [`TOLERANCE_MIN`] and above [`TOLERANCE_MAX`].
    pub fn tolerating(pause: Duration) -> Result<Timing, ConfigError> {
        check_range(pause)?;
        let heartbeat = whole_millis(pause / 8).clamp(Timing::default().heartbeat, HEARTBEAT_MAX);
        Ok(Timing::for_pause(pause, heartbeat, heartbeat / 4))
    }

    /// Returns a timing that tolerates `pause`, if a lost heartbeat is resent within `resend`.
    pub(crate) fn for_pause(pause: Duration, heartbeat: Duration, resend: Duration) -> Timing {
        let base = Timing { heartbeat, ..Timing::default() };
        let reconnect = RECONNECT_BACKOFF + base.round_trip_max * HANDSHAKE_ROUND_TRIPS;
        let silence = pause + reconnect + resend + base.renewal_time();
        let usable = scaled(silence, MILLION + u64::from(base.drift_ppm), MILLION, true);
        // Two margins are 1/16 of the lease, so the lease is about 16/15 of its usable part.
        let lease = usable + margin_of(usable * 16 / 15) * 2;
        let promise = whole_millis(base.outlasting(lease)) + Duration::from_millis(1);
        Timing {
            election_timeout_min: promise,
            election_timeout_max: promise + ROUND_TIMEOUT_MIN,
            promise,
            promise_max: promise,
            tolerance: Some(pause),
            ..base
        }
    }

    /// Returns how long the leader's work goes on after the last heartbeat that was answered.
    pub(crate) fn usable_lease(&self) -> Duration {
        self.lease_of(self.promise).saturating_sub(self.margin() * 2)
    }

    /// Returns the longest pause that the lease survives, if the pause begins just before a
    /// heartbeat and the leader's clock runs fast.
    pub(crate) fn tolerated_pause(&self) -> Duration {
        let usable =
            scaled(self.usable_lease(), MILLION, MILLION + u64::from(self.drift_ppm), false);
        whole_millis(usable.saturating_sub(self.renewal_time()))
    }

    /// Returns the time that a vote may take, the base for election retries and reconnect backoff.
    /// With [`Timing::of`] it is the shortest election timeout; a tolerance does not raise it.
    pub(crate) fn round_timeout(&self) -> Duration {
        let votes = self.succession_slot.saturating_mul(10);
        let travel = self.round_trip_max.saturating_mul(15) / 2;
        votes.max(travel).max(ROUND_TIMEOUT_MIN).min(self.election_timeout_min)
    }

    /// Whether a round times out sooner than a follower does, which it does not with [`Timing::of`].
    pub(crate) fn has_short_rounds(&self) -> bool {
        self.round_timeout() < self.election_timeout_min
    }

    /// Returns the longest round trip with which an election is guaranteed to end (V1).
    pub(crate) fn distance_max(&self) -> Duration {
        self.election_timeout_min / 5
    }

    /// Returns this timing for members that are `round_trip` apart, up to [`Timing::distance_max`].
    /// The succession slot and the round timeout grow; the lease and the heartbeats do not.
    ///
    /// A timing from [`Timing::of`] is returned as it is: its waits already suit that distance.
    pub(crate) fn at_distance(&self, round_trip: Duration) -> Timing {
        let round_trip = round_trip.min(self.distance_max());
        let stretched = Timing {
            round_trip_max: round_trip.max(self.round_trip_max),
            // A pre-vote takes a round trip, and the vote request that follows takes half of one.
            succession_slot: round_trip * 3 / 4,
            ..self.clone()
        };

        let is_needed = self.has_short_rounds() && stretched.succession_slot > self.succession_slot;
        // Followers refuse a heartbeat with an invalid timing.
        if is_needed && stretched.validate().is_ok() { stretched } else { self.clone() }
    }

    /// Checks that this timing tolerates `pause`, also at its fastest heartbeat.
    pub(crate) fn check_tolerance(
        &self,
        pause: Duration,
        fastest_heartbeat: Option<Duration>,
    ) -> Result<(), ConfigError> {
        check_range(pause)?;
        self.validate()?;
        let (tolerance, borne) = (Millis(pause), self.tolerated_pause());
        if borne < pause {
            return Err(ConfigError::ToleranceAndTiming { tolerance, borne: Millis(borne) });
        }
        match fastest_heartbeat {
            Some(fastest)
                if fastest > self.heartbeat
                    || self.with_heartbeat(fastest).tolerated_pause() < pause =>
            {
                let (fastest, heartbeat) = (Millis(fastest), Millis(self.heartbeat));
                Err(ConfigError::ToleranceAndFastestHeartbeat { tolerance, fastest, heartbeat })
            }
            _ => Ok(()),
        }
    }
}

/// Returns a tolerance above `pause`, in whole seconds; `None` above [`TOLERANCE_MAX`]. It is at
/// least the recommended one, because the next pause of a busy host may well be longer.
pub(crate) fn tolerance_for(pause: Duration) -> Option<Duration> {
    let above = Duration::from_secs(pause.as_secs().saturating_add(1));
    (above <= TOLERANCE_MAX).then_some(above.max(TOLERANCE_RECOMMENDED))
}

fn check_range(pause: Duration) -> Result<(), ConfigError> {
    match (TOLERANCE_MIN..=TOLERANCE_MAX).contains(&pause) {
        true => Ok(()),
        false => Err(ConfigError::ToleranceRange { given: Millis(pause) }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn a_derived_timing_covers_its_pause_and_a_reconnect() {
        let pauses = (10..3_000).chain([10_000, 300_000]).map(ms);
        for pause in pauses {
            let timing = Timing::tolerating(pause).expect("in range");
            timing.check_tolerance(pause, None).expect("its own timing");
            assert_eq!(timing.tolerance, Some(pause));
            assert!(timing.tolerated_pause() >= pause + ms(120), "{pause:?}: {timing:?}");
            assert_eq!((timing.round_timeout(), timing.succession_slot), (ms(150), ms(15)));
        }
    }

    #[test]
    fn the_round_timeout_of_scaled_defaults_is_the_election_timeout() {
        for timing in [5, 50, 500, 600_000].map(ms).map(Timing::of) {
            assert_eq!(timing.round_timeout(), timing.election_timeout_min);
            assert_eq!(timing.tolerance, None);
        }
    }
}
