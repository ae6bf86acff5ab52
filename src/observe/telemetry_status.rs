//! The part of a member's status that says whether its traces are exported.

use serde::{Deserialize, Serialize};

/// Whether a member's elections are exported as traces, and if not, why.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TelemetryStatus {
    /// Whether they are exported; `None` if the member cannot tell.
    pub exported: Option<bool>,
    /// `exported`, `unknown`, or why not: `off`, `no_provider`, `not_sampled`, `exporter`.
    pub state: String,
    /// The state as a sentence, with the remedy.
    pub message: String,
}

impl TelemetryStatus {
    #[cfg(feature = "telemetry")]
    pub(crate) fn exported(message: &str) -> TelemetryStatus {
        TelemetryStatus { exported: Some(true), ..Self::not_exported("exported", message) }
    }

    pub(crate) fn unknown(message: &str) -> TelemetryStatus {
        TelemetryStatus { exported: None, ..Self::not_exported("unknown", message) }
    }

    pub(crate) fn not_exported(state: &str, message: impl Into<String>) -> TelemetryStatus {
        TelemetryStatus { exported: Some(false), state: state.to_owned(), message: message.into() }
    }
}
