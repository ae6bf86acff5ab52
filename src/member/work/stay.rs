//! A *stay*: a member that was told to stop goes on as a follower, because the application still
//! has answers to finish. `driver/settle/stay.rs` carries it out.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::Duration;

/// The application's claims on a member. The driver sets `has_begun` before its last reading of
/// `holders`, and the last holder does the reverse. So at least one of them notices the end.
#[derive(Debug, Default)]
pub(crate) struct Stay {
    holders: AtomicUsize,
    limit_ns: AtomicU64,
    has_begun: AtomicBool,
}

impl Stay {
    /// Begins the stay, if the member is held. Returns its longest duration.
    pub(crate) fn begin(&self) -> Option<Duration> {
        if !self.is_held() {
            return None;
        }
        self.has_begun.store(true, SeqCst);
        Some(Duration::from_nanos(self.limit_ns.load(SeqCst)))
    }

    pub(crate) fn is_held(&self) -> bool {
        self.holders.load(SeqCst) > 0
    }
}

#[cfg(feature = "jobs")]
impl Stay {
    pub(crate) fn has_begun(&self) -> bool {
        self.has_begun.load(SeqCst)
    }

    pub(crate) fn set_limit(&self, limit: Duration) {
        self.limit_ns.store(crate::raft::types::nanos(limit), SeqCst);
    }

    pub(crate) fn hold(&self) {
        self.holders.fetch_add(1, SeqCst);
    }

    /// Returns whether this has ended the stay, which the driver must then be told.
    pub(crate) fn release(&self) -> bool {
        self.holders.fetch_sub(1, SeqCst) == 1 && self.has_begun()
    }
}
