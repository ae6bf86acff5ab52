//! Arranges acts in a tree, which skips the spans between them that are no acts.

use std::collections::HashMap;
use std::iter::successors;
use std::mem::replace;

use crate::Name;
use crate::agents::act::SpanKey;
use crate::agents::ancestry::Ancestry;
use crate::agents::{Act, DEPTH_MAX, Kind};

/// The position of each act in the list of acts, by its span.
pub(super) struct Positions(HashMap<SpanKey, usize>);

#[derive(Clone)]
pub(super) struct Tree {
    /// For each act, the position of the nearest enclosing act.
    pub(super) parents: Vec<Option<usize>>,
}

impl Positions {
    /// Drops the acts of spans that were read twice, and indexes the others.
    pub(super) fn without_repeats(acts: &mut Vec<Act>) -> Positions {
        let mut positions = HashMap::with_capacity(acts.len());
        acts.retain(|act| {
            let next = positions.len();
            *positions.entry(act.key()).or_insert(next) == next
        });
        Positions(positions)
    }

    pub(super) fn push(&mut self, act: Act, acts: &mut Vec<Act>) {
        self.0.insert(act.key(), acts.len());
        acts.push(act);
    }

    /// Returns the position of the nearest act at or above `span`.
    pub(super) fn nearest(&self, span: SpanKey, ancestry: &Ancestry) -> Option<usize> {
        if span.id == 0 {
            return None;
        }

        // Most spans are acts themselves, which saves the search in `ancestry`.
        let own = self.0.get(&span);
        own.or_else(|| ancestry.lineage(span).find_map(|above| self.0.get(&above))).copied()
    }
}

impl Tree {
    pub(super) fn of(acts: &[Act], ancestry: &Ancestry, positions: &Positions) -> Tree {
        let parents = acts.iter().map(|act| positions.nearest(act.parent_key(), ancestry));
        Tree { parents: parents.collect() }
    }

    /// Returns `first` and its ancestors, the nearest first.
    pub(super) fn upwards_from(&self, first: Option<usize>) -> impl Iterator<Item = usize> {
        successors(first, |at| self.parents[*at]).take(DEPTH_MAX)
    }

    /// Returns the ancestors of `at`, the nearest first.
    pub(super) fn above(&self, at: usize) -> impl Iterator<Item = usize> {
        self.upwards_from(self.parents[at])
    }

    /// Returns the topmost ancestor of `at`, or `at` itself if it has none.
    pub(super) fn top(&self, at: usize) -> usize {
        self.above(at).last().unwrap_or(at)
    }

    /// Returns each act that has a parent, and then that parent.
    pub(super) fn pairs(&self) -> impl Iterator<Item = (usize, usize)> {
        self.parents.iter().enumerate().filter_map(|(inner, outer)| Some((inner, (*outer)?)))
    }

    /// Gives each act the nearest remaining act as its parent, and each call its caller.
    pub(super) fn connect(&self, acts: &mut [Act], is_merged: &[bool]) {
        // A link may lead to a merged span, or to a span around an agent's work.
        let mut redirects: HashMap<SpanKey, u64> = HashMap::new();
        for at in 0..acts.len() {
            let Some(parent) = self.above(at).find(|at| !is_merged[*at]) else { continue };

            let is_call = matches!(acts[at].kind, Kind::Model | Kind::Tool | Kind::Asked);
            if is_call && acts[at].by.is_none() {
                acts[at].by = self.above(at).find_map(|at| agent_within(&acts[at])).cloned();
            }

            let parent_id = acts[parent].id;
            let act = &mut acts[at];
            let parent_span = SpanKey { trace: act.trace, id: replace(&mut act.parent, parent_id) };
            if is_merged[at] {
                redirects.insert(act.key(), parent_id);
            } else if act.kind == Kind::Worked && parent_span.id != parent_id {
                redirects.insert(parent_span, act.id);
            }
        }

        for link in acts.iter_mut().flat_map(|act| &mut act.links) {
            if let Some(id) = redirects.get(&link.target()) {
                link.id = *id;
            }
        }
    }

    /// Makes the leader the caller of the calls that no agent made.
    pub(super) fn name_leaders(&self, acts: &mut [Act]) {
        for at in 0..acts.len() {
            // An orphan is an act below a span that was not exported. That span may be an agent's.
            if acts[at].by.is_none() && !acts[self.top(at)].is_orphan {
                acts[at].by = acts[at].leader().cloned();
            }
        }
    }
}

/// Returns the agent that makes the calls below `act`. Below a call to an agent, it is the callee.
fn agent_within(act: &Act) -> Option<&Name> {
    match act.kind {
        Kind::Asked => act.about.as_ref(),
        _ => act.by.as_ref(),
    }
}
