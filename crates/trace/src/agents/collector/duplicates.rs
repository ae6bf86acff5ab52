//! Merges the nested spans of one call into one act, and counts their usage once.
//!
//! A *duplicate* is an act that records the same call as its parent.

use std::cmp::Reverse;
use std::mem::{replace, take};

use super::tree::Tree;
use crate::agents::act::Relation;
use crate::agents::{Act, DEPTH_MAX, Kind, Link};

/// Merges each call's last attempt into its enclosing span. Returns which acts were absorbed.
pub(super) fn merge(tree: &Tree, acts: &mut [Act]) -> Vec<bool> {
    let is_duplicate = find_duplicates(tree, acts);
    count_usage_once(tree, acts, &is_duplicate);
    end_models_before_their_tools(tree, acts);

    // The deepest first, and of siblings the last to end.
    let mut pairs: Vec<_> = tree.pairs().filter(|(inner, _)| is_duplicate[*inner]).collect();
    pairs.sort_by_cached_key(|&(inner, _)| {
        Reverse((tree.above(inner).count(), acts[inner].end, acts[inner].id))
    });

    let mut is_merged = vec![false; acts.len()];
    let mut has_last_attempt = vec![false; acts.len()];
    for (inner, outer) in pairs {
        let is_earlier_attempt = replace(&mut has_last_attempt[outer], true);
        if is_earlier_attempt || was_retried(&acts[inner], &acts[outer]) {
            continue;
        }

        is_merged[inner] = true;
        let duplicate = acts[inner].clone();
        absorb(&mut acts[outer], duplicate);
    }
    is_merged
}

/// Returns for each act whether it is a duplicate.
fn find_duplicates(tree: &Tree, acts: &[Act]) -> Vec<bool> {
    // The input tokens of the model calls directly below each act.
    let mut tokens_below = vec![0_u64; acts.len()];
    for (inner, outer) in tree.pairs().filter(|(inner, _)| acts[*inner].kind == Kind::Model) {
        tokens_below[outer] = tokens_below[outer].saturating_add(acts[inner].input_tokens());
    }

    // In a cycle of parents, every act would be absorbed by another.
    let mut is_duplicate = vec![false; acts.len()];
    for (inner, outer) in tree.pairs() {
        is_duplicate[inner] = is_same_call(&acts[inner], &acts[outer], tokens_below[outer])
            && tree.above(inner).count() < DEPTH_MAX;
    }
    is_duplicate
}

/// Whether `inner` records the same call as its parent `outer`. A model call does, unless both its
/// model and its stated input tokens differ from the parent's.
fn is_same_call(inner: &Act, outer: &Act, tokens_below_outer: u64) -> bool {
    if inner.kind != outer.kind {
        return false;
    }

    match inner.kind {
        Kind::Model => {
            let tokens_agree = inner.input_tokens() == 0
                || [0, inner.input_tokens(), tokens_below_outer].contains(&outer.input_tokens());
            inner.about == outer.about || tokens_agree
        }
        Kind::Tool | Kind::Worked | Kind::Asked => inner.about == outer.about,
        _ => false,
    }
}

/// Keeps usage only on the innermost span that has it, since outer spans repeat or sum it. A
/// model's own usage and a tool's own price are kept, whatever is spent below them.
fn count_usage_once(tree: &Tree, acts: &mut [Act], is_duplicate: &[bool]) {
    for at in 0..acts.len() {
        let tokens = acts[at].tokens;
        let has_cost = acts[at].cost.is_some();
        if tokens == [0, 0] && !has_cost {
            continue;
        }

        // Whether all spans from `at` up to the current ancestor record the same call.
        let mut is_one_call = is_duplicate[at];
        for ancestor in tree.above(at) {
            let outer = &mut acts[ancestor];
            if is_one_call || outer.kind != Kind::Model {
                for (outer_count, inner_count) in outer.tokens.iter_mut().zip(tokens) {
                    if inner_count > 0 {
                        *outer_count = 0;
                    }
                }
            }
            if has_cost && (is_one_call || !outer.is_model_or_tool()) {
                outer.cost = None;
            }
            is_one_call &= is_duplicate[ancestor];
        }
    }
}

/// Version 1 of Google's ADK leaves a model's span open while the requested tools run.
fn end_models_before_their_tools(tree: &Tree, acts: &mut [Act]) {
    for (inner, outer) in tree.pairs() {
        let is_requested = acts[inner].kind != Kind::Model && !acts[inner].is_retrieval;
        if acts[outer].kind == Kind::Model && is_requested {
            acts[outer].end = acts[outer].end.min(acts[inner].start).max(acts[outer].start);
        }
    }
}

/// Whether `attempt` failed, and the one with which `call` succeeded has no span of its own.
fn was_retried(attempt: &Act, call: &Act) -> bool {
    attempt.error.is_some() && call.error.is_none() && call.input_tokens() > 0
}

/// Adds the facts of the duplicate `inner` to `outer`.
fn absorb(outer: &mut Act, inner: Act) {
    // The inner span is nearer to the provider, and the outer one to the caller.
    if outer.kind == Kind::Model {
        outer.about = inner.about;
        outer.start = inner.start;
        outer.end = inner.end;
    }
    outer.tokens = [0, 1].map(|at| outer.tokens[at].max(inner.tokens[at]));
    outer.cost = inner.cost.or(outer.cost.take());
    outer.error = inner.error.or(outer.error.take());
    outer.by = outer.by.take().or(inner.by);
    outer.election = outer.election.take().or(inner.election);
    if let Some(labels) = inner.labels {
        outer.labels_mut().fill_from(*labels);
    }

    outer.is_orphan |= inner.is_orphan;
    outer.has_lost_spans |= inner.has_lost_spans;
    outer.has_died |= inner.has_died;
    outer.is_sampled |= inner.is_sampled;
    outer.is_retrieval |= inner.is_retrieval;

    let mut links = [take(&mut outer.links), inner.links].concat();
    if inner.trace != outer.trace {
        let relation = Relation::SameCall.code().into();
        links.push(Link { relation, trace: inner.trace, id: inner.id });
    }
    outer.links = links.into();
}
