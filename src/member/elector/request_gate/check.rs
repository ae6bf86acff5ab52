//! The place of a member's one health check, which all its `Requests` share. `app/jobs/health.rs`
//! runs the check.

use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::host::sync::{Arc, Mutex};
use crate::raft::types::Time;

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) enum Health {
    /// The application's first check has not ended.
    Unknown,
    #[default]
    Passing,
    Failing {
        /// The first error, and a later one once `is_lasting`. So this changes at most twice.
        error: String,
        /// The checks have failed for a while, perhaps with short recoveries.
        is_lasting: bool,
        /// The check with that error has timed out.
        hangs: bool,
    },
}

#[derive(Debug, Default)]
pub(crate) struct CheckSlot {
    /// The check ends once this has no receiver.
    pub(crate) health: watch::Sender<Health>,
    /// The checks that the application has given. Only the first runs.
    pub(crate) given: usize,
    /// From when on the call in progress takes clearly longer than a healthy one.
    pub(crate) late_at: Arc<Mutex<Option<Time>>>,
    /// Ends the running check when it is replaced.
    running: Option<DropGuard>,
}

impl CheckSlot {
    /// Returns a receiver of the verdicts. If the last one has been dropped, the slot is empty again.
    pub(crate) fn subscribe(&mut self) -> watch::Receiver<Health> {
        if self.health.is_closed() {
            *self = CheckSlot::default();
        }
        self.health.subscribe()
    }

    pub(crate) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Whether the last call has timed out, or the one in progress is late.
    pub(crate) fn may_hang(&self, now: Time) -> bool {
        matches!(*self.health.borrow(), Health::Failing { hangs: true, .. })
            || self.late_at.lock().is_some_and(|late_at| now >= late_at)
    }

    /// Ends the running check, and returns the token that ends the next.
    pub(crate) fn replace(&mut self) -> CancellationToken {
        let replaced = CancellationToken::new();
        self.running = Some(replaced.clone().drop_guard());
        replaced
    }
}
