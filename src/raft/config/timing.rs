//! The protocol's intervals and timeouts, the lease that follows from them, and their validation.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{ConfigError, LATENESS_MAX};
use crate::raft::types::{Millis, nanos};

/// The protocol's intervals and timeouts. Give all members the same values.
///
/// While a rolling restart changes them, every member follows its leader's timing. Members that
/// keep no state on disk (`Config::volatile`) refuse messages from a member with other values:
/// after a restart they could not know how long their earlier lease grants last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Timing {
    /// The interval between two heartbeats. It should be at least four round trips: a recently
    /// responsive follower that does not answer within a quarter of the interval gets the heartbeat
    /// again, so that a lost message does not look like a dead node. Default 50 ms, which is long
    /// enough for timers on a busy machine.
    pub heartbeat: Duration,
    /// The shortest time without a heartbeat after which a follower campaigns (paper §5.2). Default
    /// 150 ms, three heartbeats: two may be lost.
    pub election_timeout_min: Duration,
    /// The longest election timeout that is drawn. Default 300 ms, twice the shortest: the range is
    /// much wider than a round trip, so that two nodes without a succession rank seldom collide.
    pub election_timeout_max: Duration,
    /// The length of a lease grant: how long a follower refuses other candidates after each
    /// heartbeat. The leader's lease is derived from it. Default 150 ms, the shortest election
    /// timeout: with a longer promise voters would refuse a candidate whose timeout has expired,
    /// and a shorter one only shortens the lease.
    pub promise: Duration,
    /// The longest promise that a leader may ever ask for. A node that restarts, or starts on a new
    /// disk, waits this long to vote, in case it gave one. Default: [`Timing::promise`].
    pub promise_max: Duration,
    /// The round trip that the lease allows for, beside the margins ([`Timing::margin`]) and timer
    /// lateness ([`LATENESS_MAX`]). Default 20 ms.
    ///
    /// With a tolerance, leave it as it is: the leader measures the distance, but adapts the waits
    /// of an election only to one above this value.
    pub round_trip_max: Duration,
    /// The delay between the campaigns of consecutive successors when the leader is gone. It covers
    /// a round trip, a write and a margin. Default 15 ms. A member with many groups uses at least
    /// 0.2 ms per group.
    pub succession_slot: Duration,
    /// The maximum clock drift, in parts per million. Default 10,000 (1 %): a hundred times the
    /// error of a quartz oscillator, at the cost of 2 % of the lease.
    pub drift_ppm: u32,
    /// The pause that this timing was chosen to survive: see [`Timing::tolerating`]. A member with
    /// a tolerance waits out a refused connection, instead of campaigning at once. Members do not
    /// exchange this value. Default `None`.
    #[serde(skip)]
    pub tolerance: Option<Duration>,
}

impl Default for Timing {
    fn default() -> Self {
        Timing::of(Duration::from_millis(50))
    }
}

impl Timing {
    /// Returns the default timing, scaled to the interval `heartbeat`. Election timeouts last 3 to
    /// 6 intervals, and a follower's lease grant to its leader (`promise`) lasts 3.
    #[must_use]
    pub fn of(heartbeat: Duration) -> Timing {
        Timing {
            heartbeat,
            election_timeout_min: heartbeat.saturating_mul(3),
            election_timeout_max: heartbeat.saturating_mul(6),
            promise: heartbeat.saturating_mul(3),
            promise_max: heartbeat.saturating_mul(3),
            round_trip_max: heartbeat.saturating_mul(2) / 5,
            succession_slot: heartbeat.saturating_mul(3) / 10,
            drift_ppm: 10_000,
            tolerance: None,
        }
    }

    /// Returns this timing with another heartbeat interval. The election timeouts, the promise and
    /// the round trip scale with it; `promise_max` and `succession_slot` do not.
    #[must_use]
    pub(crate) fn with_heartbeat(&self, heartbeat: Duration) -> Timing {
        let (to, from) = (nanos(heartbeat), nanos(self.heartbeat));
        Timing {
            heartbeat,
            election_timeout_min: scaled(self.election_timeout_min, to, from, true),
            election_timeout_max: scaled(self.election_timeout_max, to, from, true),
            promise: scaled(self.promise, to, from, false),
            round_trip_max: scaled(self.round_trip_max, to, from, false),
            ..self.clone()
        }
    }

    /// Returns the default fastest heartbeat: a fifth of the interval, and at least 10 ms. It cuts
    /// the wait after a crash to a fifth, at the cost of more CPU. `None` if that interval is
    /// no faster, or its timing is invalid.
    pub(crate) fn default_fastest(&self) -> Option<Duration> {
        let fastest = (self.heartbeat / 5).max(LATENESS_MAX * 2);
        (fastest < self.heartbeat && self.with_heartbeat(fastest).validate().is_ok())
            .then_some(fastest)
    }

    /// Returns the lease that a lease grant gives the leader, on the leader's clock.
    ///
    /// It is `promise x (1-rho)/(1+rho)` for the drift `rho`, because the follower's clock may run
    /// fast and the leader's slow.
    #[must_use]
    pub fn lease_of(&self, promise: Duration) -> Duration {
        let drift = u64::from(self.drift_ppm);
        scaled(promise, MILLION.saturating_sub(drift), MILLION + drift, false)
    }

    /// Returns how long a node must wait on its own clock until `lease` has passed on every other
    /// clock. The inverse of `lease_of`.
    #[must_use]
    pub fn outlasting(&self, lease: Duration) -> Duration {
        let drift = u64::from(self.drift_ppm);
        scaled(lease, MILLION + drift, MILLION.saturating_sub(drift), true)
    }

    /// Returns how long before its lease expires a leader's application code must have ended: 1/32
    /// of the lease, between 1 ms and 50 ms. The code is asked to stop two margins before expiry.
    #[must_use]
    pub fn margin(&self) -> Duration {
        margin_of(self.lease_of(self.promise))
    }

    /// Returns the longest time between two lease renewals: a late heartbeat and its round trip.
    pub(super) fn renewal_time(&self) -> Duration {
        self.heartbeat.saturating_add(self.round_trip_max).saturating_add(LATENESS_MAX)
    }

    /// Returns the longest round trip with which a lease is renewed before its guard is revoked.
    pub(crate) fn round_trip_limit(&self) -> Duration {
        let reserved = self.margin() * 2 + self.heartbeat + LATENESS_MAX;
        self.lease_of(self.promise).saturating_sub(reserved)
    }

    /// Returns a pause tolerance, in whole seconds, with which a leader is elected at `round_trip`,
    /// and survives the same pause as with this timing on a near network.
    pub(crate) fn tolerance_at(&self, round_trip: Duration) -> Duration {
        // After a pause, three round trips make a new connection, and one renews the lease.
        let for_pause = self.tolerated_pause().saturating_add(round_trip.saturating_mul(4));
        let needed = for_pause.max(round_trip.saturating_mul(5));
        Duration::from_secs(needed.as_secs().saturating_add(1))
    }

    /// Returns the heartbeat interval for which [`Timing::of`] allows `round_trip`, in 10 ms steps.
    pub(crate) fn heartbeat_for(round_trip: Duration) -> Duration {
        const STEP: u64 = 10;
        let needed = round_trip.saturating_mul(5) / 2;
        let steps = nanos(needed).div_ceil(STEP * 1_000_000);
        Duration::from_millis(steps.saturating_mul(STEP))
    }

    /// Returns a promise whose usable lease exceeds the renewal time by half a heartbeat.
    fn sufficient_promise(&self) -> Duration {
        let renewal = self.renewal_time();
        let margins = (renewal / 15).clamp(MARGIN_MIN * 2, MARGIN_MAX * 2);
        self.outlasting(renewal.saturating_add(margins).saturating_add(self.heartbeat / 2))
    }

    /// Returns a hash of the timing values, which members compare to detect a mismatch.
    #[must_use]
    pub fn fingerprint(&self) -> u32 {
        let parts = [
            nanos(self.heartbeat),
            nanos(self.election_timeout_min),
            nanos(self.election_timeout_max),
            nanos(self.promise),
            nanos(self.promise_max),
            u64::from(self.drift_ppm),
        ];
        let bytes: Vec<u8> = parts.iter().flat_map(|part| part.to_be_bytes()).collect();
        crc32fast::hash(&bytes)
    }

    /// Checks that the timing stays valid when heartbeats speed up to `fastest`.
    pub(crate) fn check_fastest(&self, fastest: Duration) -> Result<(), ConfigError> {
        if fastest > self.heartbeat {
            return Err(ConfigError::Clash {
                what: "heartbeats only become faster",
                smaller: ("heartbeat", Millis(self.heartbeat)),
                larger: ("fastest_heartbeat", Millis(fastest)),
                suggestion: Millis(fastest),
            });
        }
        self.with_heartbeat(fastest).validate()
    }

    pub(crate) fn validate(&self) -> Result<(), ConfigError> {
        let clash = |what,
                     smaller: (&'static str, Duration),
                     larger: (&'static str, Duration),
                     suggestion| {
            Err(ConfigError::Clash {
                what,
                smaller: (smaller.0, Millis(smaller.1)),
                larger: (larger.0, Millis(larger.1)),
                suggestion: Millis(suggestion),
            })
        };
        if self.heartbeat < Duration::from_millis(1) || self.election_timeout_max > HOUR {
            return Err(ConfigError::Range {
                heartbeat: Millis(self.heartbeat),
                election_timeout_max: Millis(self.election_timeout_max),
            });
        }
        // The other checks bound every duration but these two, whose sums must not overflow.
        for (what, given) in
            [("promise_max", self.promise_max), ("succession_slot", self.succession_slot)]
        {
            if given > HOUR {
                return Err(ConfigError::TooLong { what, given: Millis(given) });
            }
        }
        if self.drift_ppm > 200_000 {
            return Err(ConfigError::Drift { drift_ppm: self.drift_ppm });
        }
        if self.election_timeout_max <= self.election_timeout_min {
            return clash(
                "election_timeout_max must be larger than election_timeout_min, or split votes repeat",
                ("election_timeout_max", self.election_timeout_max),
                ("election_timeout_min", self.election_timeout_min),
                self.election_timeout_min.saturating_mul(2),
            );
        }
        if self.promise > self.election_timeout_min {
            return clash(
                "promise must not be larger than election_timeout_min, or voters refuse a candidate whose election timeout has expired",
                ("election_timeout_min", self.election_timeout_min),
                ("promise", self.promise),
                self.promise,
            );
        }
        if self.promise_max < self.promise {
            return clash(
                "promise_max must be at least promise",
                ("promise_max", self.promise_max),
                ("promise", self.promise),
                self.promise,
            );
        }
        let margins = self.margin() * 2;
        let usable = self.lease_of(self.promise).saturating_sub(margins);
        if usable <= self.renewal_time() {
            return Err(ConfigError::ShortLease {
                promise: Millis(self.promise),
                usable: Millis(usable),
                heartbeat: Millis(self.heartbeat),
                round_trip_max: Millis(self.round_trip_max),
                suggestion: Millis(self.sufficient_promise()),
            });
        }
        Ok(())
    }
}

const MARGIN_MIN: Duration = Duration::from_millis(1);
const MARGIN_MAX: Duration = Duration::from_millis(50);
pub(super) const MILLION: u64 = 1_000_000;
const HOUR: Duration = Duration::from_hours(1);

/// Returns the [`Timing::margin`] for a lease of this length.
pub(crate) fn margin_of(lease: Duration) -> Duration {
    (lease / 32).clamp(MARGIN_MIN, MARGIN_MAX)
}

pub(super) fn scaled(duration: Duration, numerator: u64, denominator: u64, ceil: bool) -> Duration {
    let product = u128::from(nanos(duration)) * u128::from(numerator);
    let divisor = u128::from(denominator.max(1));
    let quotient = if ceil { product.div_ceil(divisor) } else { product / divisor };
    Duration::from_nanos(u64::try_from(quotient).unwrap_or(u64::MAX))
}
