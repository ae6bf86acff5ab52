//! Lets an error's meaning survive a wrapper that hides its type.
//!
//! `anyhow`, `eyre` and a transparent `thiserror` variant cannot be downcast to the error that they
//! hold, but they pass its `source` on. So each error that decides something has a marker as its source.

use std::error::Error;
use std::iter::successors;

/// The meaning of the error whose source this is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Marker {
    #[error("the leadership is over or ending")]
    LeadershipEnded,
    #[error("the work must end")]
    FenceRefused,
    /// Holds the code of a `CallError`.
    #[error("the call got no reply")]
    CallFailed(&'static str),
}

/// The marker of `GiveUp`, which holds the user's error and passes on its sources.
#[derive(Debug)]
pub(crate) struct GivenUp(pub(crate) Box<dyn Error + Send + Sync>);

impl Marker {
    pub(crate) fn is_in(self, error: &(dyn Error + 'static)) -> bool {
        chain(error).any(|error| error.downcast_ref() == Some(&self))
    }
}

/// Returns the error, and then its sources.
pub(crate) fn chain<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    successors(Some(error), |&error| error.source())
}

pub(crate) fn is_marker(error: &(dyn Error + 'static)) -> bool {
    error.is::<Marker>() || error.is::<GivenUp>()
}

impl std::fmt::Display for GivenUp {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the work gives up")
    }
}

impl Error for GivenUp {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.0.source()
    }
}
