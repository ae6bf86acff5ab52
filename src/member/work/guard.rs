//! The guard: a reference-counted token that all of the application's work in one term holds. The
//! driver sends it to each API call that waits to lead, and a call *claims* it by accepting it.
//!
//! When the last holder drops it, the driver learns that the work has ended, and may give up the
//! leadership. A call that is cancelled before it accepts the guard has run no work, and must not
//! have that effect. So the guard travels in a `Delivery`, which hands it back if it is dropped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::lease_cell::LeaseCell;
use crate::raft::message::Identity;
use crate::raft::types::Term;

/// The channel back to the group that has issued a guard.
pub(crate) trait Issuer: std::fmt::Debug + Send + Sync {
    /// The last holder has dropped the guard of that term.
    fn end_work(&self, term: Term);
    /// The guard has not reached the call that waited for it.
    fn take_back(&self, guard: Arc<Guard>);
}

/// Identifies one of the sessions that share a guard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SessionId {
    pub(crate) term: Term,
    number: u64,
}

/// Shared by all work of one term. Dropping it tells the driver that the work has ended.
#[derive(Debug)]
pub(crate) struct Guard {
    pub(crate) who: Arc<Identity>,
    pub(crate) lease: Arc<LeaseCell>,
    issuer: Arc<dyn Issuer>,
    claimed: AtomicBool,
    sessions: AtomicU64,
    /// The drop does not report the end of the work. Set by `take_back` if no call claimed it.
    is_disarmed: bool,
}

impl Guard {
    pub(crate) fn new(who: Arc<Identity>, lease: Arc<LeaseCell>, issuer: Arc<dyn Issuer>) -> Guard {
        Guard {
            who,
            lease,
            issuer,
            claimed: AtomicBool::new(false),
            sessions: AtomicU64::new(0),
            is_disarmed: false,
        }
    }

    pub(super) fn next_session_id(&self) -> SessionId {
        SessionId { term: self.lease.term, number: self.sessions.fetch_add(1, Ordering::Relaxed) }
    }

    /// Drops the guard. Returns `true`, and keeps the leadership, if no call ever claimed it.
    pub(crate) fn take_back(mut self) -> bool {
        self.is_disarmed = !self.claimed.load(Ordering::Acquire);
        self.is_disarmed
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        if self.is_disarmed {
            return;
        }
        // Every run of the work holds the guard, so none acts any more. This message queues behind
        // the commands that the work has sent.
        self.issuer.end_work(self.lease.term);
    }
}

/// A guard in transit to a waiting call. If dropped, it returns the guard to the driver.
#[derive(Debug)]
pub(crate) struct Delivery(Option<Arc<Guard>>);

impl Delivery {
    pub(crate) fn of(guard: Arc<Guard>) -> Delivery {
        Delivery(Some(guard))
    }

    /// Waits briefly for the election's trace context. Returns at once unless the observers lag.
    pub(crate) async fn election_known(&self) {
        if let Some(guard) = &self.0 {
            guard.lease.election_known().await;
        }
    }

    /// Claims the guard. Never returns `None`, since it consumes the delivery.
    pub(crate) fn accept(mut self) -> Option<Arc<Guard>> {
        let guard = self.0.take()?;
        guard.claimed.store(true, Ordering::Release);
        Some(guard)
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        if let Some(guard) = self.0.take() {
            guard.issuer.clone().take_back(guard);
        }
    }
}
