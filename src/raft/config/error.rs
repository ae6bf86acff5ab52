//! The errors of an invalid configuration.

use super::{FENCE_FLOOR_MAX, LATENESS_MAX, TOLERANCE_MIN};
use crate::raft::codes::codes;
use crate::raft::record::MEMBERS_MAX;
use crate::raft::types::{Millis, NodeId};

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
    /// The lease is too short to be renewed in time, and would lapse without any fault.
    #[error(
        "promise {promise} is too small: after clock drift and margins the lease lasts {usable}, and it must \
         outlast heartbeat {heartbeat} + round_trip_max {round_trip_max} + {} of scheduling delay, or it \
         lapses without any fault; promise {suggestion} would work, with an election_timeout_min that is no \
         smaller. To change the heartbeat, use Timing::of({}), which scales all timeouts with it",
        Millis(LATENESS_MAX),
        Millis(heartbeat.0.max(LATENESS_MAX))
    )]
    ShortLease {
        /// The configured lease grant.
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
    /// The member list is longer than [`MEMBERS_MAX`].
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
        /// The configured member list.
        members: Vec<NodeId>,
    },
    /// `fence_floor`, the lower bound of a new cluster's terms, is above `FENCE_FLOOR_MAX`.
    #[error(
        "fence_floor {given} is more than {FENCE_FLOOR_MAX}: terms cannot go that high. If another system \
         issued the earlier fencing tokens, reset the token that the resource has stored"
    )]
    FenceFloor {
        /// The given value.
        given: u64,
    },
    /// `tolerate_pauses`, the pause that a leader must survive, is not within 10 ms to 5 minutes.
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
        remedy(*.borne)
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

codes! {
    impl ConfigError {
        Clash => "timing_clash",
        ShortLease => "short_lease",
        Range => "timing_range",
        TooLong => "time_too_long",
        Drift => "drift_range",
        TooManyMembers => "too_many_members",
        MemberTwice => "member_twice",
        NotAMember => "not_a_member",
        FenceFloor => "fence_floor_range",
        ToleranceRange => "tolerance_range",
        ToleranceAndTiming => "tolerance_clash",
        ToleranceAndFastestHeartbeat => "tolerance_clash",
    }
}

/// Returns the advice for a tolerance above `borne`, the longest pause that the timing tolerates.
fn remedy(borne: Millis) -> String {
    let remove = "remove the timing, so that the tolerance determines it";
    match borne.0 >= TOLERANCE_MIN {
        true => format!("{remove}; with this timing, tolerate_pauses {borne} would work"),
        false => remove.to_owned(),
    }
}
