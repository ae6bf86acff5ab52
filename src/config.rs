//! A member's protocol parameters, set in code; `settings` reads files, environment and flags.

mod tolerance;

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::record::MEMBERS_MAX;
use crate::types::{ClusterId, GroupId, Millis, NodeId, nanos};

#[cfg(feature = "grpc")]
pub(crate) use tolerance::RECONNECT_BACKOFF;
pub(crate) use tolerance::tolerance_for;
pub use tolerance::{TOLERANCE_MAX, TOLERANCE_MIN};

/// The protocol's intervals and timeouts. Give all members the same values.
///
/// While a rolling restart changes them, every member follows its leader's timing. Members with
/// volatile storage refuse each other instead (E10).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timing {
    /// The interval between two heartbeats. It should be at least four round trips: a recently
    /// responsive follower that does not answer within a quarter of the interval gets the heartbeat
    /// again, so that a lost message does not look like a dead node. Default 50 ms: on a shared
    /// two-core machine, even a busy one, such heartbeats were never more than 1.5 intervals apart.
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
    /// disk, votes only after this time (E3). Default: [`Timing::promise`].
    pub promise_max: Duration,
    /// The longest round trip with which a leader keeps its lease. The margins ([`Timing::margin`])
    /// and timer lateness ([`LATENESS_MAX`]) are allowed for separately. Default 20 ms.
    pub round_trip_max: Duration,
    /// The delay between the campaigns of consecutive successors when the leader is gone. It covers
    /// a round trip, a write and a margin. Default 15 ms. A member with many groups uses at least
    /// 0.2 ms per group.
    pub succession_slot: Duration,
    /// The maximum clock drift, in parts per million. Default 10,000 (1 %): a hundred times the
    /// error of a quartz oscillator, at the cost of 2 % of the lease.
    pub drift_ppm: u32,
}

impl Default for Timing {
    fn default() -> Self {
        Timing::of(Duration::from_millis(50))
    }
}

impl Timing {
    /// The defaults, scaled to another heartbeat interval: timeouts 3 to 6 intervals, promise 3.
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
        }
    }

    /// The same with heartbeats at another interval, and whatever follows from it in proportion. How
    /// long votes and writes take does not.
    #[must_use]
    pub(crate) fn paced(&self, heartbeat: Duration) -> Timing {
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

    /// How quick heartbeats become where the user has not said it: a fifth of the wait after a crash,
    /// for some four times the CPU. `None` where they are quick already, or no lease would outlast that.
    pub(crate) fn fastest(&self) -> Option<Duration> {
        let fastest = (self.heartbeat / 5).max(LATENESS_MAX * 2);
        (fastest < self.heartbeat && self.paced(fastest).validate().is_ok()).then_some(fastest)
    }

    /// Returns the lease that a promise gives the leader, on the leader's clock.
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

    /// Returns how long before the lease expires the user's work must have ended: 1/32 of the
    /// lease, between 1 ms and 50 ms. The work is told to stop two margins before the lease
    /// expires.
    #[must_use]
    pub fn margin(&self) -> Duration {
        margin_of(self.lease_of(self.promise))
    }

    /// How long a lease lasts until it is renewed at the latest: a heartbeat comes late, and takes
    /// a round trip.
    fn renewal_time(&self) -> Duration {
        self.heartbeat.saturating_add(self.round_trip_max).saturating_add(LATENESS_MAX)
    }

    /// The longest round trip with which a leader can renew its lease before its guard says no.
    pub(crate) fn round_trip_limit(&self) -> Duration {
        let spent = self.margin() * 2 + self.heartbeat + LATENESS_MAX;
        self.lease_of(self.promise).saturating_sub(spent)
    }

    /// The heartbeat interval with which [`Timing::of`] allows for such a round trip.
    pub(crate) fn heartbeat_for(round_trip: Duration) -> Duration {
        const STEP: u64 = 10;
        let needed = round_trip.saturating_mul(5) / 2;
        let steps = nanos(needed).div_ceil(STEP * 1_000_000);
        Duration::from_millis(steps.saturating_mul(STEP))
    }

    /// A promise whose lease outlasts its renewal by half a heartbeat.
    fn sufficient_promise(&self) -> Duration {
        let renewal = self.renewal_time();
        let share = (renewal / 15).clamp(MARGIN_MIN * 2, MARGIN_MAX * 2);
        self.outlasting(renewal.saturating_add(share).saturating_add(self.heartbeat / 2))
    }

    /// Returns a hash of the timing values that members must share (E10).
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

    /// Checks that heartbeats may speed up to this interval.
    pub(crate) fn check_fastest(&self, fastest: Duration) -> Result<(), ConfigError> {
        if fastest > self.heartbeat {
            return Err(ConfigError::Clash {
                what: "heartbeats only become faster",
                smaller: ("heartbeat", Millis(self.heartbeat)),
                larger: ("fastest_heartbeat", Millis(fastest)),
                suggestion: Millis(fastest),
            });
        }
        self.paced(fastest).validate()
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
        // The other times are bounded by these checks and the next. These two are bounded by
        // nothing else, and sums with them must not overflow.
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

/// The longest expected timer delay on a healthy machine, including scheduling. A lease must allow
/// for it.
pub const LATENESS_MAX: Duration = Duration::from_millis(5);

const MARGIN_MIN: Duration = Duration::from_millis(1);
const MARGIN_MAX: Duration = Duration::from_millis(50);
const MILLION: u64 = 1_000_000;
const HOUR: Duration = Duration::from_secs(3600);

/// [`Timing::margin`] of a lease of that length.
pub(crate) fn margin_of(lease: Duration) -> Duration {
    (lease / 32).clamp(MARGIN_MIN, MARGIN_MAX)
}

fn scaled(duration: Duration, numerator: u64, denominator: u64, up: bool) -> Duration {
    let product = u128::from(nanos(duration)) * u128::from(numerator);
    let divisor = u128::from(denominator.max(1));
    let quotient = if up { product.div_ceil(divisor) } else { product / divisor };
    Duration::from_nanos(u64::try_from(quotient).unwrap_or(u64::MAX))
}

/// The configuration of one member of one group. Every entry point of the library validates it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// The cluster.
    pub cluster: ClusterId,
    /// The group; default `main`.
    pub group: GroupId,
    /// This member.
    pub node: NodeId,
    /// The members that bootstrap the cluster, including this one. A node that joins later lists
    /// the current members and itself. After that the stored record decides, and this list is
    /// ignored.
    pub members: Vec<NodeId>,
    /// The intervals and timeouts; see [`Timing`].
    pub timing: Timing,
    /// Among successors that are equally up to date, the one with the largest priority campaigns
    /// first. A low priority delays a campaign and never forbids it. Default 100.
    pub priority: u8,
    /// The shortest heartbeat interval that this member adapts to as leader, while the machine and
    /// the network are fast and steady. Default none: always [`Timing::heartbeat`].
    pub fastest_heartbeat: Option<Duration>,
    /// Whether the leader resends an unanswered heartbeat within the interval, up to three times
    /// (V12). Default yes.
    pub repeat_heartbeats: bool,
    /// Whether the storage forgets everything at a restart. All members must agree. Default no.
    pub volatile: bool,
    /// Whether this node only joins an existing cluster. It never bootstraps one, and waits until
    /// the leader has added it or admitted its new disk. Ignored once the node holds a record.
    /// Default no.
    ///
    /// Set it on every node once the members have changed. Otherwise a node that lost its disk, and
    /// still lists the members of the first start, might form a second cluster with them.
    pub join_existing: bool,
    /// Whether a refused connection proves that the leader's process is dead, so that its followers
    /// are free from their promises at once. Default no: a proxy or sidecar that has stopped, a
    /// firewall's REJECT and a service without ready endpoints refuse connections as well, and then
    /// two leaders are exclusive at once.
    pub trust_connection_refused: bool,
    /// The time after which a write counts as stalled. The node then does not campaign, and as
    /// leader hands over to a member with a healthy disk. Members may differ. Default 1 s: a
    /// healthy disk under load takes a tenth of that. An elector raises it to at least half a
    /// second more than the longest pause that its timing tolerates.
    pub storage_stall: Duration,
    /// The terms of a new cluster, and so its fencing tokens, begin above this number. Ignored by a
    /// node that holds a record, or receives one from others. Default 0; at most
    /// [`FENCE_FLOOR_MAX`].
    pub fence_floor: u64,
}

/// The largest [`Config::fence_floor`]. A member at term 0 refuses a message that is 2^32 terms
/// ahead as damaged (S11).
pub const FENCE_FLOOR_MAX: u64 = 1 << 31;

impl Config {
    /// Returns the default configuration for the member `node` of `cluster`.
    #[must_use]
    pub fn new(cluster: ClusterId, node: NodeId, members: Vec<NodeId>) -> Config {
        Config {
            cluster,
            group: GroupId::default(),
            node,
            members,
            timing: Timing::default(),
            priority: 100,
            fastest_heartbeat: None,
            repeat_heartbeats: true,
            volatile: false,
            join_existing: false,
            trust_connection_refused: false,
            storage_stall: Duration::from_secs(1),
            fence_floor: 0,
        }
    }

    /// Checks that the values are in range and consistent with each other.
    ///
    /// # Errors
    /// [`ConfigError`] names the offending values and, for a conflict, suggests one that works.
    pub fn validate(&self) -> Result<(), ConfigError> {
        self.timing.validate()?;
        if let Some(fastest) = self.fastest_heartbeat {
            self.timing.check_fastest(fastest)?;
        }
        if self.members.len() > MEMBERS_MAX {
            return Err(ConfigError::TooManyMembers { members: self.members.len() });
        }
        if let Some((at, twice)) =
            self.members.iter().enumerate().find(|(at, m)| self.members[..*at].contains(m))
        {
            return Err(ConfigError::MemberTwice { member: twice.clone(), at });
        }
        if !self.members.contains(&self.node) {
            return Err(ConfigError::NotAMember {
                node: self.node.clone(),
                members: self.members.clone(),
            });
        }
        if self.fence_floor > FENCE_FLOOR_MAX {
            return Err(ConfigError::FenceFloor { given: self.fence_floor });
        }
        Ok(())
    }
}

/// A configuration that cannot work. Nothing was started.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// Two timing values conflict.
    #[error("{} {} is too small for {} {}: {what}; {} {suggestion} would work", .smaller.0, .smaller.1, .larger.0, .larger.1, .smaller.0)]
    Clash {
        /// The rule that is violated.
        what: &'static str,
        /// The name and value of the parameter that is too small.
        smaller: (&'static str, Millis),
        /// The name and value of the parameter that it conflicts with.
        larger: (&'static str, Millis),
        /// A value of the smaller one that works.
        suggestion: Millis,
    },
    /// The lease would lapse without any fault.
    #[error(
        "promise {promise} is too small: after clock drift and margins the lease lasts {usable}, and it must \
         outlast heartbeat {heartbeat} + round_trip_max {round_trip_max} + {} of scheduling delay, or it \
         lapses without any fault; promise {suggestion} would work, with an election_timeout_min that is no \
         smaller. To change the heartbeat, use Timing::of({}), which scales all timeouts with it",
        Millis(LATENESS_MAX),
        Millis(heartbeat.0.max(LATENESS_MAX))
    )]
    ShortLease {
        /// The promise that was given.
        promise: Millis,
        /// The usable length of its lease, after clock drift and margins.
        usable: Millis,
        /// The heartbeat interval.
        heartbeat: Millis,
        /// The largest round trip.
        round_trip_max: Millis,
        /// A promise that works.
        suggestion: Millis,
    },
    /// The heartbeat interval is below 1 ms, or the longest election timeout is above an hour.
    #[error(
        "heartbeat {heartbeat} must be at least 1ms, and election_timeout_max {election_timeout_max} at most 1h"
    )]
    Range {
        /// The heartbeat interval.
        heartbeat: Millis,
        /// The largest election timeout.
        election_timeout_max: Millis,
    },
    /// `promise_max` or `succession_slot` is longer than an hour. With such a `promise_max`, a node
    /// could not vote for that long after each restart.
    #[error("{what} {given} must be at most 1h")]
    TooLong {
        /// The name of the parameter.
        what: &'static str,
        /// The given value.
        given: Millis,
    },
    /// `drift_ppm` is above 200,000 (20 %).
    #[error("drift_ppm {drift_ppm} is more than 200000 (20 %): the default is 10000 (1 %)")]
    Drift {
        /// The given value.
        drift_ppm: u32,
    },
    /// Too many members.
    #[error("{members} members are more than the maximum of {MEMBERS_MAX}: use 3 or 5")]
    TooManyMembers {
        /// The number of members given.
        members: usize,
    },
    /// A member is listed twice.
    #[error("member {member} is listed twice, again at position {at}: name each member once")]
    MemberTwice {
        /// The member.
        member: NodeId,
        /// The position of the second entry, from 0.
        at: usize,
    },
    /// This node is not in its own member list.
    #[error(
        "node {node} is not among the members {members:?}: list every member, this one included"
    )]
    NotAMember {
        /// This node.
        node: NodeId,
        /// The list.
        members: Vec<NodeId>,
    },
    /// `fence_floor` is above `FENCE_FLOOR_MAX`.
    #[error(
        "fence_floor {given} is more than {FENCE_FLOOR_MAX}: terms cannot go that high. If another system \
         issued the earlier fencing tokens, reset the token that the resource has stored"
    )]
    FenceFloor {
        /// The given value.
        given: u64,
    },
    /// The tolerance for pauses is out of range.
    #[error(
        "tolerate_pauses {given} must be between 10ms and 5 minutes; tolerate_pauses 2000ms would work"
    )]
    ToleranceRange {
        /// The given value.
        given: Millis,
    },
    /// The given timing tolerates only shorter pauses than `tolerate_pauses` requires.
    #[error(
        "tolerate_pauses {tolerance} contradicts the given timing, which tolerates pauses of {borne}: {}",
        tolerance::remedy(*.borne)
    )]
    ToleranceAndTiming {
        /// The tolerance that was given.
        tolerance: Millis,
        /// The longest pause that the timing tolerates.
        borne: Millis,
    },
    /// `fastest_heartbeat` conflicts with `tolerate_pauses`.
    #[error(
        "tolerate_pauses {tolerance} contradicts fastest_heartbeat {fastest}: the lease shrinks with the heartbeat \
         interval, which is {heartbeat} at most. Remove fastest_heartbeat; fastest_heartbeat {heartbeat} would work too"
    )]
    ToleranceAndFastestHeartbeat {
        /// The tolerance that was given.
        tolerance: Millis,
        /// The fastest heartbeat that was given.
        fastest: Millis,
        /// The heartbeat interval of the timing.
        heartbeat: Millis,
    },
}

impl ConfigError {
    /// A stable name for programs.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            ConfigError::Clash { .. } => "timing_clash",
            ConfigError::ShortLease { .. } => "short_lease",
            ConfigError::Range { .. } => "timing_range",
            ConfigError::TooLong { .. } => "time_too_long",
            ConfigError::Drift { .. } => "drift_range",
            ConfigError::TooManyMembers { .. } => "too_many_members",
            ConfigError::MemberTwice { .. } => "member_twice",
            ConfigError::NotAMember { .. } => "not_a_member",
            ConfigError::FenceFloor { .. } => "fence_floor_range",
            ConfigError::ToleranceRange { .. } => "tolerance_range",
            ConfigError::ToleranceAndTiming { .. }
            | ConfigError::ToleranceAndFastestHeartbeat { .. } => "tolerance_clash",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config() -> Config {
        let name = |n: &str| NodeId::new(n).expect("a name");
        Config::new(
            ClusterId::new("test").expect("a name"),
            name("a"),
            vec![name("a"), name("b"), name("c")],
        )
    }

    #[test]
    fn the_defaults_work_at_every_scale() {
        config().validate().expect("the defaults");
        for ms in [5, 50, 500, 600_000] {
            let timing = Timing::of(Duration::from_millis(ms));
            Config { timing, ..config() }.validate().expect("scaled defaults");
        }
    }

    /// Neither leaves the guard's margins room: the one lost 1,747 leaderships in 3 s, the other 34 in
    /// 5 s.
    #[test]
    fn a_lease_without_room_for_its_margins_is_refused() {
        let tight = Timing {
            heartbeat: Duration::from_millis(138),
            round_trip_max: Duration::from_millis(5),
            ..Timing::default()
        };
        for timing in
            [Timing::of(Duration::from_millis(1)), Timing::of(Duration::from_millis(2)), tight]
        {
            let refused =
                Config { timing: timing.clone(), ..config() }.validate().expect_err("no room");
            let ConfigError::ShortLease { suggestion, .. } = &refused else { panic!("{refused}") };
            let promise = suggestion.0;
            let times = |at_least: Duration| at_least.max(promise);
            let timing = Timing {
                promise,
                promise_max: times(timing.promise_max),
                election_timeout_min: times(timing.election_timeout_min),
                election_timeout_max: times(timing.election_timeout_max) * 2,
                ..timing
            };
            Config { timing, ..config() }.validate().expect("what the error proposed");
        }
    }

    /// E10: a configuration in which the lease would lapse without a fault is refused, with numbers
    /// that work.
    #[test]
    fn a_lease_that_cannot_last_is_refused_with_what_works() {
        let mut config = config();
        config.timing.promise = Duration::from_millis(60);
        let error = config
            .validate()
            .expect_err("60 ms cannot outlast a heartbeat of 50 ms and a round trip of 20");
        let ConfigError::ShortLease { suggestion, .. } = &error else { panic!("{error}") };
        assert!(
            error.to_string().contains("heartbeat 50ms + round_trip_max 20ms + 5ms"),
            "{error}"
        );
        config.timing.promise = suggestion.0;
        config.validate().expect("what the error proposed");
    }

    #[test]
    fn every_refusal_names_its_culprit() {
        let refused = |change: fn(&mut Config)| {
            let mut config = config();
            change(&mut config);
            config.validate().expect_err("a bad configuration").code()
        };
        assert_eq!(
            refused(|c| c.timing.election_timeout_max = c.timing.election_timeout_min),
            "timing_clash"
        );
        assert_eq!(refused(|c| c.timing.promise *= 2), "timing_clash");
        assert_eq!(refused(|c| c.timing.promise_max /= 2), "timing_clash");
        assert_eq!(refused(|c| c.timing.heartbeat = Duration::ZERO), "timing_range");
        assert_eq!(refused(|c| c.timing.promise_max = 2 * HOUR), "time_too_long");
        assert_eq!(refused(|c| c.timing.succession_slot = 2 * HOUR), "time_too_long");
        assert_eq!(refused(|c| c.timing.drift_ppm = 300_000), "drift_range");
        assert_eq!(refused(|c| c.members.push(c.node.clone())), "member_twice");
        assert_eq!(refused(|c| c.members.retain(|m| m.as_str() != "a")), "not_a_member");
    }

    /// What is just allowed is allowed, and a nanosecond more is not.
    #[test]
    fn the_bounds_themselves_are_allowed() {
        let valid = |change: fn(&mut Timing)| {
            let mut config = config();
            change(&mut config.timing);
            config.validate().is_ok()
        };
        const STEP: Duration = Duration::from_nanos(1);
        assert!(valid(|t| t.heartbeat = Duration::from_millis(1)));
        assert!(!valid(|t| t.heartbeat = Duration::from_millis(1) - STEP));
        assert!(
            valid(|t| t.election_timeout_max = HOUR)
                && !valid(|t| t.election_timeout_max = HOUR + STEP)
        );
        assert!(valid(|t| t.promise_max = HOUR) && !valid(|t| t.promise_max = HOUR + STEP));
        assert!(valid(|t| t.succession_slot = HOUR) && !valid(|t| t.succession_slot = HOUR + STEP));
        assert!(
            valid(|t| t.promise_max = t.promise) && !valid(|t| t.promise_max = t.promise - STEP)
        );
        let drifting = |drift_ppm| {
            let timing = Timing { drift_ppm, round_trip_max: Duration::ZERO, ..Timing::default() };
            Config { timing, ..config() }.validate().is_ok()
        };
        assert!(drifting(200_000) && !drifting(200_001));
        let with = |promise| Config {
            timing: Timing { drift_ppm: 0, promise, ..Timing::default() },
            ..config()
        };
        // 80 ms less two margins of 2.5 ms each are the 75 ms of a heartbeat, a round trip and the
        // lateness.
        let spent = Duration::from_millis(80);
        assert!(with(spent).validate().is_err() && with(spent + STEP * 2).validate().is_ok());
    }

    #[test]
    fn as_many_members_as_are_permitted_and_no_more() {
        let of = |members: usize| {
            let names =
                (0..members).map(|at| NodeId::new(format!("n{at}")).expect("a name")).collect();
            Config { node: NodeId::new("n0").expect("a name"), members: names, ..config() }
                .validate()
        };
        of(MEMBERS_MAX).expect("permitted");
        assert_eq!(of(MEMBERS_MAX + 1).expect_err("one too many").code(), "too_many_members");
    }

    /// Members compare fingerprints: each time that both sides must agree on is in it.
    #[test]
    fn other_times_have_another_fingerprint() {
        let changes: [fn(&mut Timing); 7] = [
            |_| {},
            |t| t.heartbeat *= 2,
            |t| t.election_timeout_min *= 2,
            |t| t.election_timeout_max *= 2,
            |t| t.promise *= 2,
            |t| t.promise_max *= 2,
            |t| t.drift_ppm *= 2,
        ];
        let fingerprint = |change: &fn(&mut Timing)| {
            let mut timing = Timing::default();
            change(&mut timing);
            timing.fingerprint()
        };
        let all: std::collections::BTreeSet<u32> = changes.iter().map(fingerprint).collect();
        assert_eq!(all.len(), changes.len());
    }

    /// Found by fuzzing: the sums and products of the check itself overflowed.
    #[test]
    fn the_longest_times_are_refused_like_any_other() {
        let changes: [fn(&mut Timing); 7] = [
            |t| *t = Timing::of(Duration::MAX),
            |t| t.heartbeat = Duration::MAX,
            |t| t.election_timeout_min = Duration::MAX,
            |t| t.promise_max = Duration::MAX,
            |t| t.round_trip_max = Duration::MAX,
            |t| t.succession_slot = Duration::MAX,
            |t| t.drift_ppm = u32::MAX,
        ];
        for change in changes {
            let mut config = config();
            change(&mut config.timing);
            let timing = &config.timing;
            assert!(timing.lease_of(timing.promise) <= timing.outlasting(timing.promise));
            assert_eq!(timing.fastest(), None);
            config.validate().expect_err("too long");
        }
    }

    #[test]
    fn drift_shortens_leases_and_lengthens_debts() {
        let timing = Timing { drift_ppm: 200_000, ..Timing::default() };
        let promise = Duration::from_millis(120);
        assert_eq!(timing.lease_of(promise), Duration::from_millis(80));
        assert_eq!(timing.outlasting(timing.lease_of(promise)), promise);
    }
}
