//! The options of a running member.
//!
//! The builder's methods set them, and its `start` shares them with every group and every
//! `Elector`. What the core reads is in its `Config`, and what only the start needs is in the
//! builder.

use std::sync::Arc;
use std::time::Duration;

use crate::member::work::choices::{OnStall, StartWhen};

/// The default [`drain_limit`](crate::ElectorBuilder::drain_limit): how long work may take to stop.
pub const DRAIN_LIMIT: Duration = Duration::from_secs(10);
/// The default of [`heartbeats_per_trace`](crate::ElectorBuilder::heartbeats_per_trace): one
/// heartbeat round in this many is traced, which is one every 25 seconds at the default tolerance.
pub const HEARTBEATS_PER_TRACE: u32 = 100;

/// The options that all groups of a member share. They never change once it has started.
#[derive(Debug, Clone)]
pub(crate) struct Options {
    pub(crate) start_when: StartWhen,
    /// The time that work gets to end once leadership is given up.
    pub(crate) drain_limit: Duration,
    /// The work's stall timeout, and the action on a stall. The start adds the pause tolerance.
    pub(crate) work_timeout: Option<(Duration, OnStall)>,
    /// Campaign at the first evidence of the leader's crash, whatever work waits. The start also
    /// sets this if another setting implies it.
    pub(crate) early_election: bool,
    pub(crate) is_witness: bool,
    /// How long a member of higher priority must have been healthy before it gets leadership.
    pub(crate) failback_after: Option<Duration>,
    /// How long a member must have been able to work before it gets groups.
    pub(crate) rebalance_after: Option<Duration>,
    /// Each member's priority includes an offset below the member count, which differs by group so
    /// that the groups get different leaders (policy/spread.rs).
    pub(crate) is_spread: bool,
    /// The value that this member advertises while it leads.
    pub(crate) advertised: Option<Arc<str>>,
    /// Accept plaintext beyond loopback, and unauthenticated requests.
    pub(crate) insecure: bool,
    /// One in this many heartbeat rounds is sampled for the observers.
    pub(crate) heartbeats_per_trace: u32,
    /// Run the driver as a task of the caller's runtime, and not on a thread of its own.
    pub(crate) on_current_runtime: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            start_when: StartWhen::default(),
            drain_limit: DRAIN_LIMIT,
            work_timeout: None,
            early_election: false,
            is_witness: false,
            failback_after: None,
            rebalance_after: None,
            is_spread: false,
            advertised: None,
            insecure: false,
            heartbeats_per_trace: HEARTBEATS_PER_TRACE,
            on_current_runtime: false,
        }
    }
}
