//! The resources that one attempt or one run of the work has entered.

use std::collections::HashSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::observer::WorkFailure;

/// Forgetting a resource only costs another entry.
const ENTERED_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(crate) struct Fences(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    entered: HashSet<String>,
    entering: HashSet<String>,
    /// Describes a database session that had long held row locks at an entry.
    blocker: Option<String>,
}

pub(crate) enum FenceEntry<'a> {
    Done,
    /// Another transaction is entering.
    InProgress,
    Begun(Entering<'a>),
}

/// If it is dropped without `complete`, the next transaction enters.
pub(crate) struct Entering<'a> {
    fences: &'a Fences,
    resource: &'a str,
}

impl Fences {
    pub(crate) fn begin_entry<'a>(&'a self, resource: &'a str) -> FenceEntry<'a> {
        let mut state = self.state();
        if state.entered.contains(resource) {
            FenceEntry::Done
        } else if state.entering.insert(resource.to_owned()) {
            FenceEntry::Begun(Entering { fences: self, resource })
        } else {
            FenceEntry::InProgress
        }
    }

    pub(crate) fn record_blocker(&self, description: String) {
        self.state().blocker = Some(description);
    }

    /// Adds the session that may have caused it, if one was found, to a failure of the work.
    pub(crate) fn with_blocker(&self, failure: WorkFailure) -> WorkFailure {
        match &self.state().blocker {
            Some(blocker) => WorkFailure::of_error(format_args!("{failure}; {blocker}")),
            None => failure,
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Entering<'_> {
    pub(crate) fn complete(self) {
        let mut state = self.fences.state();
        if state.entered.len() >= ENTERED_MAX {
            state.entered.clear();
        }
        state.entered.insert(self.resource.to_owned());
    }
}

impl Drop for Entering<'_> {
    fn drop(&mut self) {
        self.fences.state().entering.remove(self.resource);
    }
}
