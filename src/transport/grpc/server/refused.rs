//! Whoever was refused at the greeting, for the log: it has learned why, and the people here should.

use std::io;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::super::error::tls_failure;

/// How often it is told, as long as it goes on.
const TELL: Duration = Duration::from_secs(60);

/// How many were refused since that was told, and when it was.
#[derive(Debug, Default)]
pub(super) struct Refused(Mutex<(u64, Option<Instant>)>);

impl Refused {
    /// Tells why, unless somebody has only looked whether the port is open.
    pub(super) fn note(&self, address: Option<IpAddr>, error: &io::Error) {
        let has_spoken = matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::Other);
        let Some(reason) = tls_failure(error).filter(|_| has_spoken) else { return };
        let (count, told) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *count += 1;
        if told.is_some_and(|told| told.elapsed() < TELL) {
            return;
        }
        *told = Some(Instant::now());
        let refused = std::mem::take(count);
        let from = address.map_or_else(String::new, |address| format!(" from {address}"));
        crate::logging::defer(move || {
            tracing::warn!(
                target: "hustings::tls", refused,
                "a connection{from} was refused: {reason}"
            );
        });
    }
}
