//! Logs the admin commands that a member receives.
//!
//! A command that waits for a run is repeated for hours. It is logged once.

use std::time::Duration;

use tokio::time::Instant;

use crate::host::sync::Mutex;
use crate::observe::status::Order;

/// A command is a repetition if it arrives this soon after the answer that a run is in progress.
const REPETITION_GAP_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Received {
    pub(super) operator: String,
    pub(super) group: Option<String>,
    pub(super) order: Order,
}

#[derive(Debug, Default)]
pub(super) struct OrderLog {
    /// The commands that are expected again, and since when.
    postponed: Mutex<Vec<(Received, Instant)>>,
}

impl OrderLog {
    pub(super) fn record(&self, received: &Received) {
        if self.take_repetition(received) {
            return;
        }

        let Received { operator, group, order } = received.clone();
        crate::host::logging::defer(move || {
            tracing::info!(target: "hustings::election", operator, group, ?order, "admin command received");
        });
    }

    pub(super) fn expect_repetition(&self, received: Received) {
        self.postponed.lock().push((received, Instant::now()));
    }

    fn take_repetition(&self, received: &Received) -> bool {
        let mut postponed = self.postponed.lock();
        postponed.retain(|(_, since)| since.elapsed() < REPETITION_GAP_MAX);

        let position = postponed.iter().position(|(expected, _)| expected == received);
        position.map(|at| postponed.swap_remove(at)).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn transfer_by(operator: &str) -> Received {
        let order = Order::Transfer { to: None, waits: true };
        Received { operator: operator.to_owned(), group: None, order }
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_same_operators_prompt_repetition_is_left_out() {
        let log = OrderLog::default();
        log.expect_repetition(transfer_by("ann"));
        assert!(!log.take_repetition(&transfer_by("bob")));
        assert!(log.take_repetition(&transfer_by("ann")));
        assert!(!log.take_repetition(&transfer_by("ann")));

        log.expect_repetition(transfer_by("ann"));
        tokio::time::sleep(REPETITION_GAP_MAX).await;
        assert!(!log.take_repetition(&transfer_by("ann")));
    }
}
