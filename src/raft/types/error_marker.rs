//! Lets an error's meaning survive a wrapper that hides its type.
//!
//! `anyhow`, `eyre` and a transparent `thiserror` variant cannot be downcast to the error that they
//! hold, but they pass its `source` on. So each error that decides something has a marker as its source.
//!
//! The marker is then the root cause, which applications print. So it repeats its error's text.

use std::error::Error;
use std::iter::successors;

/// The meaning of an error. As a source, it prints only a general reason: prefer [`Marked`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Marker {
    #[error("the leadership is over or ending")]
    LeadershipEnded,
    #[error("the fence was refused")]
    FenceRefused,
    #[error("the call got no reply")]
    CallFailed,
}

/// A marker with its error's text. That is a constant, because `source` can only lend a value.
#[derive(Debug, thiserror::Error)]
#[error("{1}")]
pub(crate) struct Marked(pub(crate) Marker, pub(crate) &'static str);

/// The marker of `GiveUp`, which holds the user's error and passes on its sources.
#[derive(Debug)]
pub(crate) struct GivenUp(pub(crate) Box<dyn Error + Send + Sync>);

impl Marker {
    pub(crate) fn of(error: &(dyn Error + 'static)) -> Option<Marker> {
        let marked = error.downcast_ref().map(|Marked(marker, _)| marker);
        marked.or_else(|| error.downcast_ref()).copied()
    }

    pub(crate) fn is_in(self, error: &(dyn Error + 'static)) -> bool {
        chain(error).any(|error| Marker::of(error) == Some(self))
    }
}

/// Returns the error, and then its sources.
pub(crate) fn chain<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    successors(Some(error), |&error| error.source())
}

pub(crate) fn is_marker(error: &(dyn Error + 'static)) -> bool {
    Marker::of(error).is_some() || error.is::<GivenUp>()
}

impl std::fmt::Display for GivenUp {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // `GiveUp` has printed the user's error already. Only a root cause must repeat it.
        match self.0.source() {
            Some(_) => f.write_str("the work gives up"),
            None => self.0.fmt(f),
        }
    }
}

impl Error for GivenUp {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.0.source()
    }
}
