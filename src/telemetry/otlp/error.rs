//! The error of [`init`](super::init()).

use std::fmt;

use super::settings::InvalidSetting;

/// Why exporting could not be set up. Nothing was installed.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum InitError {
    /// A setting leaves no way to export: an address that is none, a certificate that cannot be
    /// read, `https` without the feature `otlp-tls`. Values in whose place a default will do are
    /// among [`Resolved::notes`](super::Resolved::notes) and no error.
    #[error("{name}={value} {reason}")]
    Setting {
        /// The variable, or `endpoint` where it was an argument.
        name: String,
        /// Its value, without credentials.
        value: String,
        /// What is wrong, and what works.
        reason: String,
    },
    /// The exporter cannot be built for this endpoint.
    #[error("cannot export to {endpoint}: {reason}")]
    Exporter {
        /// The endpoint.
        endpoint: String,
        /// Why.
        reason: String,
    },
    /// The thread that exports cannot be started.
    #[error("cannot start the exporting thread: {0}")]
    Thread(#[from] std::io::Error),
}

/// What a program prints whose `main` returns an error: the sentence.
impl fmt::Debug for InitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl InitError {
    /// A stable name for programs.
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
        InitError::Setting { name, value, reason }
    }
}
