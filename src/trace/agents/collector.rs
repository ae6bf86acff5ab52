//! Collects acts (agent operations, read from spans), links them, and keeps one per real call.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::iter::successors;
use std::mem::{replace, take};

use super::{Act, DEPTH_MAX, Kind, Notes, conventions};
use crate::trace::name::Names;
use crate::trace::span::Span;
use crate::trace::value::Fields;

/// About half a gigabyte of acts. Four times as many other spans take 128 MB.
const ACTS_MAX: usize = 1 << 20;

#[derive(Debug, Default)]
pub(in crate::trace) struct Collector {
    acts: Vec<Act>,
    /// Trace, id and parent of the other spans, which may lie between two acts.
    others: Vec<(u128, u64, u64)>,
    /// Whether the limit was reported for other spans, for acts, and for notes.
    has_warned: [bool; 3],
    pub(in crate::trace) notes: Option<Notes>,
}

impl Collector {
    /// Returns a warning the first time that a limit is reached.
    pub(in crate::trace) fn add(
        &mut self,
        span: &Span<'_>,
        fields: &Fields<'_>,
        names: &mut Names,
    ) -> Option<String> {
        if span.name.starts_with("raft.") {
            return None;
        }
        let mut warning = None;
        match &mut self.notes {
            Some(notes) if notes.len() < ACTS_MAX => notes.add(span, names),
            Some(_) if !replace(&mut self.has_warned[2], true) => {
                warning = Some(format!("over {ACTS_MAX} agent events: the rest is skipped"));
            }
            _ => {}
        }
        match conventions::act(span, fields, names) {
            Some(act) if self.acts.len() < ACTS_MAX => self.acts.push(act),
            None if span.parent == 0 => {}
            None if self.others.len() < 4 * ACTS_MAX => {
                self.others.push((span.trace, span.id, span.parent));
            }
            act if replace(&mut self.has_warned[usize::from(act.is_some())], true) => {}
            Some(_) => return Some(format!("over {ACTS_MAX} agent spans: the rest is skipped")),
            None => {
                return Some(
                    "too many spans: callers may be missing, and calls counted twice".into(),
                );
            }
        }
        warning
    }

    pub(in crate::trace) fn take(&mut self) -> (Vec<Act>, Notes) {
        let Collector { mut acts, mut others, notes, .. } = take(self);
        self.notes = notes.is_some().then(Notes::default);
        let mut places = HashMap::with_capacity(acts.len());
        acts.retain(|act| {
            let next = places.len();
            *places.entry((act.trace, act.id)).or_insert(next) == next
        });
        others.sort_unstable();
        let nearest = |trace: u128, span: u64| {
            let above = successors(Some(span).filter(|id| *id != 0), |id| {
                let at = others.binary_search_by_key(&(trace, *id), |span| (span.0, span.1));
                at.ok().map(|at| others[at].2)
            });
            above.take(DEPTH_MAX).find_map(|id| places.get(&(trace, id)).copied())
        };
        let mut tree = Tree(acts.iter().map(|act| nearest(act.trace, act.parent)).collect());
        tree.nest_duplicates(&acts);
        let repeats = tree.repeats(&acts);
        tree.count_usage_once(&mut acts, &repeats);
        let is_merged = tree.merge(&mut acts, &repeats);
        tree.connect(&mut acts, &is_merged);
        let mut notes = notes.unwrap_or_default();
        notes.events.sort_unstable();
        notes.events.dedup();
        for note in &mut notes.events {
            let mut above =
                successors(nearest(note.trace, note.span), |at| tree.0[*at]).take(DEPTH_MAX);
            let act = above.find(|at| !is_merged[*at]).map(|at| &acts[at]);
            note.span = act.map_or(0, |act| act.id);
            note.by = note.by.take().or_else(|| act?.by.clone());
        }
        let mut is_merged = is_merged.into_iter();
        acts.retain(|_| is_merged.next() == Some(false));
        (acts, notes)
    }
}

/// For each act, the index of the nearest enclosing act.
struct Tree(Vec<Option<usize>>);

impl Tree {
    fn above(&self, at: usize) -> impl Iterator<Item = usize> {
        successors(self.0[at], |at| self.0[*at]).take(DEPTH_MAX)
    }

    fn pairs(&self) -> impl Iterator<Item = (usize, usize)> {
        self.0.iter().enumerate().filter_map(|(inner, outer)| Some((inner, (*outer)?)))
    }

    /// Nests sibling spans of one model call: same model and result, contained in time, different
    /// name. They arise when an instrumentation does not make its span current.
    fn nest_duplicates(&mut self, acts: &[Act]) {
        let key = |at: usize, act: &Act| (act.trace, self.0[at], act.tokens, act.error.is_some());
        let models = acts.iter().enumerate().filter(|(_, act)| act.kind == Kind::Model);
        let mut models: Vec<_> =
            models.map(|(at, act)| (key(at, act), act.start, Reverse(act.end), at)).collect();
        models.sort_unstable();
        for pair in models.windows(2).filter(|pair| pair[0].0 == pair[1].0) {
            let (outer, inner) = (&acts[pair[0].3], &acts[pair[1].3]);
            if inner.end <= outer.end && inner.about == outer.about && inner.detail != outer.detail
            {
                self.0[pair[1].3] = Some(pair[0].3);
            }
        }
    }

    /// Whether each act repeats its parent's call. Another model with other usage does not.
    fn repeats(&self, acts: &[Act]) -> Vec<bool> {
        let (mut sums, mut repeats) = (vec![0_u64; acts.len()], vec![false; acts.len()]);
        for (inner, outer) in self.pairs().filter(|(inner, _)| acts[*inner].kind == Kind::Model) {
            sums[outer] = sums[outer].saturating_add(acts[inner].tokens[0]);
        }
        for (at, parent) in self.pairs().filter(|(at, up)| acts[*at].kind == acts[*up].kind) {
            let (inner, outer) = (&acts[at], &acts[parent]);
            let agrees = [0, inner.tokens[0], sums[parent]].contains(&outer.tokens[0]);
            repeats[at] = match inner.kind {
                _ if self.above(at).count() == DEPTH_MAX => false,
                Kind::Model => inner.about == outer.about || agrees || inner.tokens[0] == 0,
                Kind::Tool | Kind::Worked | Kind::Asked => inner.about == outer.about,
                _ => false,
            };
        }
        repeats
    }

    /// Keeps usage only on the innermost span that has it, since outer spans repeat or sum it. A
    /// model's own usage and a tool's own price are kept, whatever is spent below them.
    fn count_usage_once(&self, acts: &mut [Act], repeats: &[bool]) {
        for at in 0..acts.len() {
            let (tokens, has_cost) = (acts[at].tokens, acts[at].cost.is_some());
            let mut is_same = repeats[at];
            for above in self.above(at).take_while(|_| tokens != [0, 0] || has_cost) {
                let outer = &mut acts[above];
                let is_sum = is_same || outer.kind != Kind::Model;
                for (own, _) in outer.tokens.iter_mut().zip(tokens).filter(|(_, n)| *n > 0) {
                    *own = if is_sum { 0 } else { *own };
                }
                outer.cost.take_if(|_| has_cost && is_sum && (is_same || outer.kind != Kind::Tool));
                is_same &= repeats[above];
            }
        }
    }

    /// Merges each call's last attempt into its enclosing span, and returns the merged acts.
    fn merge(&self, acts: &mut [Act], repeats: &[bool]) -> Vec<bool> {
        for (inner, outer) in self.pairs() {
            // ADK 1 leaves a model's span open while the tools run that the model asked for.
            if acts[outer].kind == Kind::Model && acts[inner].kind != Kind::Model {
                acts[outer].end = acts[outer].end.min(acts[inner].start).max(acts[outer].start);
            }
        }
        let mut pairs: Vec<_> = self.pairs().filter(|(inner, _)| repeats[*inner]).collect();
        let order = |at: usize| Reverse((self.above(at).count(), acts[at].end, acts[at].id));
        pairs.sort_by_cached_key(|(inner, _)| order(*inner));
        let (mut is_merged, mut is_done) = (vec![false; acts.len()], vec![false; acts.len()]);
        for (at, parent) in pairs {
            let (inner, outer) = (acts[at].clone(), &mut acts[parent]);
            // An attempt failed, and the one that succeeded has no span of its own.
            let went_on = inner.error.is_some() && outer.error.is_none() && outer.tokens[0] > 0;
            if replace(&mut is_done[parent], true) || went_on {
                continue;
            }
            is_merged[at] = true;
            if outer.kind == Kind::Model {
                (outer.about, outer.start, outer.end) = (inner.about, inner.start, inner.end);
            }
            outer.tokens = [0, 1].map(|at| outer.tokens[at].max(inner.tokens[at]));
            outer.cost = inner.cost.or(outer.cost.take());
            outer.error = inner.error.or(outer.error.take());
            outer.by = outer.by.take().or(inner.by);
            outer.election = outer.election.take().or(inner.election);
            outer.links = [take(&mut outer.links), inner.links].concat().into();
        }
        is_merged
    }

    /// Gives each act the nearest remaining act as its parent, and each call its caller.
    fn connect(&self, acts: &mut [Act], is_merged: &[bool]) {
        let mut moved = HashMap::new();
        for at in 0..acts.len() {
            let Some(parent) = self.above(at).find(|at| !is_merged[*at]) else { continue };
            if acts[at].by.is_none()
                && matches!(acts[at].kind, Kind::Model | Kind::Tool | Kind::Asked)
            {
                acts[at].by = self.above(at).map(|at| &acts[at]).find_map(|act| match act.kind {
                    Kind::Asked => act.about.clone(),
                    _ => act.by.clone(),
                });
            }
            let (id, act) = (acts[parent].id, &mut acts[at]);
            // A link may lead to a merged span, or to a span around an agent's work.
            let around = replace(&mut act.parent, id);
            if is_merged[at] {
                moved.insert((act.trace, act.id), id);
            } else if act.kind == Kind::Worked && around != id {
                moved.insert((act.trace, around), act.id);
            }
        }
        for link in acts.iter_mut().flat_map(|act| &mut act.links) {
            link.id = moved.get(&(link.trace, link.id)).copied().unwrap_or(link.id);
        }
    }
}
