//! The result of one export, and the pause after one that has failed.

use std::time::Duration;

/// A request that the collector accepted, perhaps in part.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::telemetry) struct Accepted {
    /// The number of spans or data points that the collector discarded.
    pub(in crate::telemetry) rejected: u64,
    /// The collector's explanation or warning; may be empty.
    pub(in crate::telemetry) message: String,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub(in crate::telemetry) struct Failure {
    pub(in crate::telemetry) kind: FailureKind,
    pub(in crate::telemetry) reason: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::telemetry) enum FailureKind {
    /// The request may be sent again after this delay, which is zero if the collector named none.
    Retryable(Duration),
    /// No response arrived in time. The request may be sent again.
    Timeout,
    /// The request exceeds the collector's size limit. A smaller batch may be accepted.
    TooLarge,
    /// The collector has no such service or path.
    NotFound,
    /// The application's exporter has failed, and does not say whether a retry can help.
    Unknown,
    /// Any other failure. The request is not sent again.
    Permanent,
}

pub(in crate::telemetry) type ExportResult = Result<Accepted, Failure>;

/// The pause before the next attempt, after `failures` in a row: 100 ms, doubling up to 5 s, less a
/// random part so that members do not retry in step.
pub(in crate::telemetry) fn backoff(failures: u32) -> Duration {
    let pause = Duration::from_millis(100 << failures.saturating_sub(1).min(6));
    pause.min(Duration::from_secs(5)).mul_f64(rand::random_range(0.75..=1.0))
}
