//! Logs failed inbound TLS handshakes, rate-limited. Otherwise only the client would see the cause.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use tokio::time::Instant;

use super::super::error::tls_failure;
use crate::host::sync::Mutex;

const LOG_INTERVAL: Duration = Duration::from_mins(1);

#[derive(Debug, Default)]
pub(super) struct HandshakeLog(Mutex<Failures>);

#[derive(Debug, Default)]
struct Failures {
    /// The number of failures since the last warning.
    count: u64,
    logged_at: Option<Instant>,
}

impl HandshakeLog {
    /// Counts and logs a failure, unless the client only checked that the port is open.
    pub(super) fn record_failure(&self, address: Option<IpAddr>, error: &io::Error) {
        let has_sent_data =
            matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::Other);
        if !has_sent_data {
            return;
        }
        let Some(reason) = tls_failure(error) else { return };

        let Failures { count, logged_at } = &mut *self.0.lock();
        *count += 1;
        if logged_at.is_some_and(|logged_at| logged_at.elapsed() < LOG_INTERVAL) {
            return;
        }
        *logged_at = Some(Instant::now());

        let refused = std::mem::take(count);
        let from = address.map_or_else(String::new, |address| format!(" from {address}"));
        crate::host::logging::defer(move || {
            tracing::warn!(
                target: "hustings::tls", refused,
                "a connection{from} was refused: {reason}"
            );
        });
    }
}
