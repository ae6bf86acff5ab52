//! Nests the separate spans of one model call: same model and result, contained in time, different
//! name. They arise when an instrumentation does not make its span current.

use std::cmp::Reverse;
use std::collections::HashSet;

use super::tree::Tree;
use crate::agents::{Act, Kind};

/// The most simultaneous calls with equal usage that are searched for a duplicate.
const CONCURRENT_MAX: usize = 256;

/// The result of a call, on which all its spans agree.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct CallResult {
    tokens: [u64; 2],
    has_failed: bool,
}

/// The tree as the spans record it, before any is moved.
struct Recorded<'a> {
    acts: &'a [Act],
    tree: Tree,
    /// The model spans that are already the parent or the child of another.
    nested: HashSet<usize>,
}

/// Moves each model span below the span that wraps the same call, if there is one.
pub(super) fn nest_model_calls(tree: &mut Tree, acts: &[Act]) {
    let recorded = Recorded::of(tree, acts);
    let mut models: Vec<usize> = (0..acts.len()).filter(|at| is_model(&acts[*at])).collect();
    models.sort_by_cached_key(|at| {
        let act = &acts[*at];
        (CallResult::of(act), act.start, Reverse(act.end))
    });

    // Sweep in that order. `open` has the running calls with the same result, which may wrap the
    // next one.
    let mut open: Vec<usize> = Vec::new();
    for at in models {
        let inner = &acts[at];
        open.retain(|outer| {
            let outer = &acts[*outer];
            CallResult::of(outer) == CallResult::of(inner) && outer.end >= inner.start
        });

        // Of concurrent calls, the one that ends first leaves the most room for the others.
        let wrappers = open.iter().enumerate().filter(|(_, outer)| {
            may_be_one_call(tree, acts, **outer, inner) && recorded.could_wrap(**outer, at)
        });
        if let Some((place, _)) = wrappers.min_by_key(|(_, outer)| acts[**outer].end) {
            tree.parents[at] = Some(open.remove(place));
        }

        if open.len() == CONCURRENT_MAX {
            open.remove(0);
        }
        open.push(at);
    }
}

/// Whether `inner` may be a further span of the running call `outer`. An instrumentation records a
/// call once, so the name of `inner` must differ from those of the call's other spans.
fn may_be_one_call(tree: &Tree, acts: &[Act], outer: usize, inner: &Act) -> bool {
    let wrappers = tree.above(outer).map(|at| &acts[at]).take_while(|act| is_model(act));
    let outer = &acts[outer];
    inner.end <= outer.end
        && inner.about == outer.about
        && std::iter::once(outer).chain(wrappers).all(|span| span.detail != inner.detail)
}

impl CallResult {
    fn of(act: &Act) -> CallResult {
        CallResult { tokens: act.tokens, has_failed: act.error.is_some() }
    }
}

impl<'a> Recorded<'a> {
    fn of(tree: &Tree, acts: &'a [Act]) -> Recorded<'a> {
        let mut nested = HashSet::new();
        for (inner, outer) in tree.pairs() {
            if is_model(&acts[inner]) && is_model(&acts[outer]) {
                nested.extend([inner, outer]);
            }
        }
        Recorded { acts, tree: tree.clone(), nested }
    }

    /// Whether `inner` is where a second instrumentation would put its span of the call `outer`.
    fn could_wrap(&self, outer: usize, inner: usize) -> bool {
        let Recorded { acts, tree, nested } = self;
        let is_same_trace = acts[outer].trace == acts[inner].trace;
        if is_same_trace && tree.parents[outer] == tree.parents[inner] {
            return true;
        }
        if nested.contains(&outer) || nested.contains(&inner) {
            return false;
        }

        // LangChain makes none of its spans current, so the SDK's span is beside the whole agent.
        if is_same_trace {
            return acts[tree.top(outer)].is_orphan
                || tree.parents[inner]
                    .is_none_or(|parent| tree.above(outer).any(|at| at == parent));
        }

        // With no span around the agent, the SDK's span is the root of another trace. Accept that
        // only for LangChain.
        acts[inner].parent == 0
            && acts[inner].election == acts[outer].election
            && acts[outer].detail.as_deref().is_some_and(is_named_by_langchain)
    }
}

/// LangChain names its span after the model's class, such as `ChatOpenAI`.
fn is_named_by_langchain(span_name: &str) -> bool {
    span_name.contains("Chat") && span_name != "ChatCompletion"
}

fn is_model(act: &Act) -> bool {
    act.kind == Kind::Model
}
