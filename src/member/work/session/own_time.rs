//! The *own time* of work: how long it may go on while it only looks hung.
//!
//! A blocking call that takes long looks like one that never returns. Only the user knows which
//! length is normal, and says so with a job's `timeout` or the `work_timeout`. So nothing counts as
//! hung, and nothing is killed, before that has passed.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::watch;

use crate::host::sync::OnceLock;
use crate::member::work::session::Session;
use crate::raft::types::Time;

/// The own time of work without a timeout. It is also the most that cancelled work gets, which may
/// run beside its retry.
pub const OWN_TIME_DEFAULT: Duration = Duration::from_mins(5);

/// The timeout that the user has declared.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Limit {
    /// The longest time from the start to the end.
    #[cfg_attr(not(feature = "jobs"), allow(dead_code))]
    Duration(Duration),
    /// The longest time without a report of progress.
    Silence(Duration),
}

#[derive(Debug)]
pub(super) struct OwnTime {
    limit: Option<Limit>,
    /// When the attempt timed out, or an operator cancelled it. Later progress gains it no time.
    ended_at: OnceLock<Time>,
    /// Until when a run may be what blocks the socket's client, as the nanoseconds of a `Time`.
    blocked_until: AtomicU64,
    /// Whether the socket's client is blocked now.
    is_blocked: watch::Sender<bool>,
}

impl OwnTime {
    pub(super) fn new(limit: Option<Limit>) -> OwnTime {
        OwnTime {
            limit,
            ended_at: OnceLock::new(),
            blocked_until: AtomicU64::new(0),
            is_blocked: watch::Sender::new(false),
        }
    }
}

impl Session {
    /// When the work's timeout passes or has passed. `None` if it has none.
    pub(crate) fn times_out_at(&self) -> Option<Time> {
        if let Some(ended_at) = self.own_time.ended_at.get() {
            return Some(*ended_at);
        }

        Some(match self.own_time.limit? {
            Limit::Duration(limit) => self.began + limit,
            Limit::Silence(limit) => self.liveness.alive_at() + limit,
        })
    }

    /// When the work counts as stuck, if it was cancelled at `cancelled_at` and goes on.
    pub(crate) fn stuck_at(&self, cancelled_at: Time) -> Time {
        let times_out_at = self.times_out_at().unwrap_or(Time::NEVER);
        times_out_at.clamp(cancelled_at, cancelled_at + OWN_TIME_DEFAULT) + self.cancel_limit()
    }

    #[cfg(feature = "jobs")]
    pub(crate) fn end_own_time(&self, now: Time) {
        let _ = self.own_time.ended_at.set(now);
    }

    /// Until when the work's process may fail to respond, because a run has time left.
    pub(crate) fn may_block_until(&self) -> Time {
        Time(self.root().own_time.blocked_until.load(Ordering::Relaxed))
    }

    pub(super) fn allow_block_until(&self, until: Time) {
        self.own_time.blocked_until.store(until.0, Ordering::Relaxed);
    }

    pub(super) fn set_blocked(&self, is_blocked: bool) {
        self.own_time.is_blocked.send_replace(is_blocked);
    }

    #[cfg(feature = "jobs")]
    pub(crate) fn watch_blocked(&self) -> watch::Receiver<bool> {
        self.own_time.is_blocked.subscribe()
    }

    /// Whether the work would have been replaced for its silence by `now`, but for such a run.
    pub(crate) fn is_unresponsive(&self, now: Time) -> bool {
        let silent_until = self.silence_ends_at();
        silent_until <= now && silent_until < self.may_block_until()
    }
}
