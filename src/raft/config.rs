//! The Raft core's parameters, set in code; `settings` reads files, the environment and flags.

mod error;
mod timing;
mod tolerance;

use std::time::Duration;

use crate::raft::record::MEMBERS_MAX;
use crate::raft::types::{ClusterId, GroupId, NodeId};

pub use error::ConfigError;
pub use timing::Timing;
pub(crate) use timing::margin_of;
#[cfg(feature = "grpc")]
pub(crate) use tolerance::RECONNECT_BACKOFF;
pub(crate) use tolerance::{TOLERANCE_RECOMMENDED, tolerance_for};

/// The longest time by which a timer is expected to fire late. A leader's lease must allow for it.
pub const LATENESS_MAX: Duration = Duration::from_millis(5);
/// The shortest process or network pause that [`Timing::tolerating`] accepts as its argument.
pub const TOLERANCE_MIN: Duration = Duration::from_millis(10);
/// The longest process or network pause that [`Timing::tolerating`] accepts as its argument.
pub const TOLERANCE_MAX: Duration = Duration::from_secs(300);
/// The largest valid [`Config::fence_floor`], the number above which a new cluster's terms begin.
/// It is limited because a member at term 0 refuses a message that is 2^32 terms ahead as damaged.
pub const FENCE_FLOOR_MAX: u64 = 1 << 31;

/// The configuration of one member of one group. Every entry point of the library validates it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// The cluster's name.
    pub cluster: ClusterId,
    /// The group's name; default `main`.
    pub group: GroupId,
    /// This member's name.
    pub node: NodeId,
    /// The members that bootstrap the cluster, including this one. A node that joins later lists
    /// the current members and itself. After that the stored membership replaces this list.
    pub members: Vec<NodeId>,
    /// The intervals and timeouts; see [`Timing`].
    pub timing: Timing,
    /// Among successors that are equally up to date, the one with the largest priority campaigns
    /// first. A low priority delays a campaign and never forbids it. Default 100.
    pub priority: u8,
    /// The shortest heartbeat interval that this member adapts to as leader, while the machine and
    /// the network are fast and steady. Default `None`: always [`Timing::heartbeat`].
    pub fastest_heartbeat: Option<Duration>,
    /// Whether the leader resends an unanswered heartbeat within the interval, up to three times,
    /// so that message loss does not end its lease. Default `true`.
    pub repeat_heartbeats: bool,
    /// Whether the storage loses its state at a restart. All members must agree. Default `false`.
    pub volatile: bool,
    /// Whether this node only joins an existing cluster. It never bootstraps one, and waits until
    /// the leader has added it or admitted its new disk. Ignored once the node has stored a
    /// membership. Default `false`.
    ///
    /// Set it on every node once the members have changed. Otherwise a node that lost its disk, and
    /// still lists the members of the first start, might form a second cluster with them.
    pub join_existing: bool,
    /// Whether a refused connection proves that the leader's process is dead, so that its followers
    /// are released from their lease grants at once. Default `false`: a proxy or sidecar that has
    /// stopped, a firewall's REJECT and a service without ready endpoints refuse connections as
    /// well, and then two leaders are exclusive at once.
    pub trust_connection_refused: bool,
    /// The time after which a write counts as stalled. The node then does not campaign, and as
    /// leader hands over to a member with a healthy disk. Members may differ. Default 1 s: a
    /// healthy disk under load takes a tenth of that. An elector raises it to at least half a
    /// second more than the longest pause that its timing tolerates.
    pub storage_stall: Duration,
    /// The terms of a new cluster, and so its fencing tokens, begin above this number. Ignored by a
    /// node that has stored a membership, or receives one from others. Default 0; at most
    /// [`FENCE_FLOOR_MAX`].
    pub fence_floor: u64,
}

impl Config {
    /// Returns the defaults for `node` in `cluster`. `members` lists all members, including `node`.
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

#[cfg(test)]
mod tests {
    use super::timing::HOUR;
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
    fn scaled_defaults_are_valid() {
        config().validate().expect("the defaults");
        for ms in [5, 50, 500, 600_000] {
            let timing = Timing::of(Duration::from_millis(ms));
            Config { timing, ..config() }.validate().expect("scaled defaults");
        }
    }

    /// The lease must also cover the guard's two margins, or it lapses without any fault.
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
            let at_least_promise = |duration: Duration| duration.max(promise);
            let timing = Timing {
                promise,
                promise_max: at_least_promise(timing.promise_max),
                election_timeout_min: at_least_promise(timing.election_timeout_min),
                election_timeout_max: at_least_promise(timing.election_timeout_max) * 2,
                ..timing
            };
            Config { timing, ..config() }.validate().expect("what the error proposed");
        }
    }

    /// A configuration in which the lease would lapse without a fault is refused.
    #[test]
    fn a_short_lease_is_refused_with_a_valid_suggestion() {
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
    fn each_invalid_value_gives_its_error_code() {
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

    #[test]
    fn values_at_a_bound_are_valid_and_beyond_it_invalid() {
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
        // 80 ms less two margins of 2.5 ms leave 75 ms: heartbeat, round trip and lateness.
        let spent = Duration::from_millis(80);
        assert!(with(spent).validate().is_err() && with(spent + STEP * 2).validate().is_ok());
    }

    #[test]
    fn more_than_the_maximum_of_members_is_refused() {
        let of = |members: usize| {
            let names =
                (0..members).map(|at| NodeId::new(format!("n{at}")).expect("a name")).collect();
            Config { node: NodeId::new("n0").expect("a name"), members: names, ..config() }
                .validate()
        };
        of(MEMBERS_MAX).expect("permitted");
        assert_eq!(of(MEMBERS_MAX + 1).expect_err("one too many").code(), "too_many_members");
    }

    #[test]
    fn each_shared_timing_value_changes_the_fingerprint() {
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

    /// Regression test: the sums and products in the validation must not overflow.
    #[test]
    fn maximal_values_are_refused_without_overflow() {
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
            assert_eq!(timing.default_fastest(), None);
            config.validate().expect_err("too long");
        }
    }

    #[test]
    fn drift_shortens_the_lease_and_outlasting_inverts_that() {
        let timing = Timing { drift_ppm: 200_000, ..Timing::default() };
        let promise = Duration::from_millis(120);
        assert_eq!(timing.lease_of(promise), Duration::from_millis(80));
        assert_eq!(timing.outlasting(timing.lease_of(promise)), promise);
    }
}
