//! How far a lease or a session has ended. First the work is asked to stop, and then it loses the
//! lease. Neither stage is ever undone, and each keeps its first cause.
//!
//! Each method is a single operation. `LeaseCell` and `Session` decide their order, on which readers
//! in other threads rely: for example, a cause is set before its token is cancelled.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio_util::sync::CancellationToken;

use super::loss_cause::LossCause;

#[derive(Debug, Default)]
pub(super) struct EndState {
    /// Latched, so that a late renewal cannot revive what was once seen to be invalid (E6).
    over: AtomicBool,
    stop_cause: OnceLock<LossCause>,
    stop_token: CancellationToken,
    loss: OnceLock<LossCause>,
    loss_token: CancellationToken,
}

impl EndState {
    /// Returns a state that has not ended, whose tokens are also cancelled with the given ones.
    pub(super) fn below(stop: &CancellationToken, loss: &CancellationToken) -> EndState {
        EndState {
            over: AtomicBool::new(false),
            stop_cause: OnceLock::new(),
            stop_token: stop.child_token(),
            loss: OnceLock::new(),
            loss_token: loss.child_token(),
        }
    }

    #[inline]
    pub(super) fn is_over(&self) -> bool {
        self.over.load(Ordering::Acquire)
    }

    #[inline]
    pub(super) fn set_over(&self) {
        self.over.store(true, Ordering::Release);
    }

    #[inline]
    pub(super) fn stop_cause(&self) -> Option<LossCause> {
        self.stop_cause.get().copied()
    }

    /// Returns whether this is the first cause.
    pub(super) fn set_stop_cause(&self, cause: LossCause) -> bool {
        self.stop_cause.set(cause).is_ok()
    }

    #[inline]
    pub(super) fn stop_token(&self) -> &CancellationToken {
        &self.stop_token
    }

    #[inline]
    pub(super) fn loss(&self) -> Option<LossCause> {
        self.loss.get().copied()
    }

    /// Returns whether this is the first cause.
    pub(super) fn set_loss(&self, cause: LossCause) -> bool {
        self.loss.set(cause).is_ok()
    }

    #[inline]
    pub(super) fn loss_token(&self) -> &CancellationToken {
        &self.loss_token
    }
}
