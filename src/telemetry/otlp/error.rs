//! The error of [`init`](super::init()).

use std::fmt;

use super::settings::InvalidSetting;
use crate::host::secrets::without_passwords;

/// An error from [`init`](super::init()). Nothing was installed.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum InitError {
    /// A setting makes exporting impossible: an invalid address, an unreadable certificate,
    /// credentials for an endpoint without a scheme, or `https` without the feature `otlp-tls`. A
    /// value that has a fallback is not an error: see [`Resolved::notes`](super::Resolved::notes).
    #[error("{name}={value} {reason}")]
    Setting {
        /// The variable, or `endpoint` where it was an argument.
        name: String,
        /// The value, without credentials.
        value: String,
        /// The problem, and how to fix it.
        reason: String,
    },
    /// The exporter cannot be built for this endpoint.
    #[error("cannot export to {endpoint}: {reason}")]
    Exporter {
        /// The endpoint.
        endpoint: String,
        /// The cause.
        reason: String,
    },
    /// The thread that exports cannot be started.
    #[error("cannot start the exporting thread: {0}")]
    Thread(#[from] std::io::Error),
}

/// Prints like `Display`, because a `main` that returns an error prints its `Debug`.
impl fmt::Debug for InitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl InitError {
    /// Returns a stable name for the variant, such as `setting`.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            InitError::Setting { .. } => "setting",
            InitError::Exporter { .. } => "exporter",
            InitError::Thread(_) => "thread",
        }
    }
}

impl From<InvalidSetting> for InitError {
    fn from(InvalidSetting { name, value, reason }: InvalidSetting) -> InitError {
        InitError::Setting { name, value: without_passwords(&value), reason }
    }
}
