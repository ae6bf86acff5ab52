//! Looks up the acts that enclose an act, once reading has ended.

use std::cell::OnceCell;
use std::collections::HashMap;
use std::iter::successors;

use super::act::SpanKey;
use super::{Act, DEPTH_MAX};
use crate::Name;

/// An index of acts by span. A workflow is no caller, and is left out.
pub(crate) struct Ancestors<'a> {
    acts: &'a [Act],
    /// Built on first use, because most acts have the answer themselves.
    by_key: OnceCell<HashMap<SpanKey, usize>>,
}

impl<'a> Ancestors<'a> {
    pub(crate) fn of(acts: &'a [Act]) -> Ancestors<'a> {
        Ancestors { acts, by_key: OnceCell::new() }
    }

    /// Returns the first value that `select` gives for `act` or, going upwards, an ancestor.
    pub(crate) fn find<T>(&self, act: &'a Act, select: impl Fn(&'a Act) -> Option<T>) -> Option<T> {
        // `chain` looks one parent ahead, which would build the index.
        select(act).or_else(|| self.above(act).find_map(select))
    }

    /// Returns the agent that performed `act`, or else the nearest one above it.
    pub(super) fn performer(&self, act: &'a Act) -> Option<Name> {
        self.find(act, |act| act.by.clone())
    }

    /// Returns `act` and its ancestors, the nearest first.
    pub(super) fn chain(&self, act: &'a Act) -> impl Iterator<Item = &'a Act> {
        successors(Some(act), |act| self.parent(act)).take(DEPTH_MAX)
    }

    /// Returns the ancestors of `act`, the nearest first.
    pub(super) fn above(&self, act: &'a Act) -> impl Iterator<Item = &'a Act> {
        self.chain(act).skip(1)
    }

    pub(super) fn parent(&self, act: &Act) -> Option<&'a Act> {
        let by_key = self.by_key.get_or_init(|| {
            let callers = self.acts.iter().enumerate().filter(|(_, act)| !act.is_workflow());
            callers.map(|(at, act)| (act.key(), at)).collect()
        });
        by_key.get(&act.parent_key()).map(|at| &self.acts[*at])
    }
}
