//! Logs that the server cannot accept connections, rate-limited. Callers see only a timeout.

use std::io::{self, ErrorKind};
use std::time::Duration;

use tokio::time::Instant;

const LOG_INTERVAL: Duration = Duration::from_mins(1);

#[derive(Debug, Default)]
pub(super) struct AcceptLog {
    logged_at: Option<Instant>,
}

impl AcceptLog {
    /// Logs a failure, unless the caller caused it by leaving.
    pub(super) fn record_failure(&mut self, error: io::Error) {
        let has_left =
            matches!(error.kind(), ErrorKind::ConnectionAborted | ErrorKind::ConnectionReset);
        if has_left || self.logged_at.is_some_and(|logged_at| logged_at.elapsed() < LOG_INTERVAL) {
            return;
        }
        self.logged_at = Some(Instant::now());

        crate::host::logging::defer(move || {
            tracing::warn!(
                target: "hustings::transport", %error,
                "this member cannot accept connections: check its limit of open files"
            );
        });
    }
}
