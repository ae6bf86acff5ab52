//! Collects agents' operations (`Act`s) from spans, builds their tree, and merges duplicate spans.
//!
//! `add` takes spans in any order, and `take` does the linking. `marks.rs` explains an act's marks.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::iter::successors;
use std::mem::{replace, take};

use super::ancestry::Ancestry;
use super::bounded::{Bounded, INSIDE_MAX, Period, Timed};
use super::losses::Losses;
use super::notes::{NoteCollector, SHORTER};
use super::sampling::{Sampling, is_sampled};
use super::workflows::{self, Workflow};
use super::{Act, DEPTH_MAX, Kind, Link, Notes, conventions, lost_steps, marks};
use crate::moment::Moment;
use crate::name::Names;
use crate::span::Span;
use crate::value::Fields;

/// The most simultaneous calls with equal usage that are searched for a duplicate.
const CONCURRENT_MAX: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Collector {
    /// The time for which spans are wanted. The result has some from outside it too.
    window: Period,
    acts: Bounded<Act>,
    /// The parents of the spans, including the spans that are no acts.
    ancestry: Ancestry,
    /// The cancelled spans of leaders' work that are no agent's operations, and failed jobs.
    unfinished: Bounded<Act>,
    workflows: Bounded<Workflow>,
    lost_attempts: Vec<lost_steps::Report>,
    /// The work that was killed or cancelled.
    losses: Losses,
    sampling: Sampling,
    /// The end of the newest span.
    until: u64,
    has_reported_limit: bool,
    /// Set if plans, events and worker states are wanted.
    notes: Option<NoteCollector>,
}

impl Collector {
    pub(crate) fn with_notes() -> Collector {
        Collector { notes: Some(NoteCollector::default()), ..Collector::default() }
    }

    pub(crate) fn set_window(&mut self, since: Option<Moment>, until: Option<Moment>) {
        let all = Period::default();
        let from = since.map_or(all.from, |since| since.0);
        self.window = Period { from, to: until.map_or(all.to, |until| until.0) };
    }

    /// Adds a span. Returns a warning the first time that a limit is reached.
    pub(crate) fn add(
        &mut self,
        span: &Span<'_>,
        fields: &Fields<'_>,
        names: &mut Names,
    ) -> Option<String> {
        self.until = self.until.max(span.end);
        self.sampling.add(span, names);
        if span.name.starts_with("raft.") {
            self.losses.add(span, names);
            self.lost_attempts.extend(lost_steps::Report::of(span, names));
            // These are the only member spans that an agent's span can descend from or link to.
            if !matches!(span.name, "raft.job" | "raft.election" | "raft.election.won") {
                return None;
            }
        }

        if let Some(notes) = &mut self.notes {
            notes.add(span, names, self.window);
        }
        self.ancestry.add(span, fields, names, self.window);
        match conventions::act(span, fields, names) {
            Some(mut act) => {
                if is_sampled(span, fields) {
                    act.mark(names.get(marks::SAMPLED));
                }
                self.acts.add(act, self.window);
            }
            None => self.add_other(span, fields, names),
        }

        let is_first = self.has_left_out() && !replace(&mut self.has_reported_limit, true);
        is_first.then(|| {
            format!("over {INSIDE_MAX} agent spans or events: the oldest are left out; {SHORTER}")
        })
    }

    /// Adds a span that is no agent's operation, if it is a workflow or unfinished work.
    fn add_other(&mut self, span: &Span<'_>, fields: &Fields<'_>, names: &mut Names) {
        if let Some(workflow) = conventions::workflow(span, fields, names) {
            self.workflows.add(workflow, self.window);
        }

        let Some(mut work) = conventions::unfinished(span, fields, names) else { return };
        if work.error.as_ref().is_some_and(|error| super::losses::has_died(span, error)) {
            work.mark(names.get(marks::DIED));
        }
        if work.is_cut_short() {
            let job = span.attributes.text("raft.job.name").map(|job| names.get(job));
            self.losses.add_cancelled(&work, job);
        }
        self.unfinished.add(work, self.window);
    }

    fn has_left_out(&self) -> bool {
        self.acts.has_left_out()
            || self.workflows.has_left_out()
            || self.notes.as_ref().is_some_and(NoteCollector::has_left_out)
    }

    /// Returns the finished acts and notes, and resets the collector.
    pub(crate) fn take(&mut self) -> (Vec<Act>, Notes) {
        let Collector {
            window,
            acts,
            mut ancestry,
            unfinished,
            workflows,
            lost_attempts,
            losses,
            sampling,
            until,
            notes,
            ..
        } = take(self);
        self.window = window;
        self.notes = notes.is_some().then(NoteCollector::default);

        let mut notes = notes.unwrap_or_default().finish();
        let mut acts = acts.finish(&mut notes.dropped);
        let workflows = workflows.finish(&mut notes.dropped);
        // Without agents, unfinished work is in no report, and none of it is missed.
        let has_agents = !acts.is_empty() || !workflows.is_empty();
        let unfinished =
            if has_agents { unfinished.finish(&mut notes.dropped) } else { Vec::new() };

        let work = acts.iter().chain(&unfinished).chain(workflows.iter().map(|it| &it.act));
        ancestry.load(&work.map(|act| act.trace).collect());
        notes.lacks_callers = ancestry.is_incomplete;

        // Drop spans that were read twice. `indexes` maps a span to its index in `acts`.
        let mut indexes = HashMap::with_capacity(acts.len());
        acts.retain(|act| {
            let next = indexes.len();
            *indexes.entry((act.trace, act.id)).or_insert(next) == next
        });
        add_unfinished(unfinished, &workflows, &ancestry, &mut acts, &mut indexes);

        // Build the tree of acts, skipping the spans between them that are no acts.
        let nearest = |trace: u128, span: u64| {
            let place = |id| indexes.get(&(trace, id)).copied();
            match span {
                0 => None,
                _ => place(span).or_else(|| ancestry.ids(trace, span).find_map(place)),
            }
        };
        let mut tree = Tree(acts.iter().map(|act| nearest(act.trace, act.parent)).collect());
        // Give each act the election and job of its ancestors, and mark the orphans.
        ancestry.attribute(&mut acts, &tree.0);

        // Several instrumentations may record one call. Reduce their spans to one act.
        tree.nest_duplicates(&acts);
        let duplicates = tree.duplicates(&acts);
        tree.count_usage_once(&mut acts, &duplicates);
        let is_merged = tree.merge(&mut acts, &duplicates);
        tree.connect(&mut acts, &is_merged);
        name_leaders(&mut acts, &tree);

        // Attach each note to the nearest act that remains.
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

        lost_steps::mark(&mut acts);
        notes.events.extend(lost_steps::mark_reported(&mut acts, lost_attempts));
        notes.losses = losses.finish(&acts);
        notes.sampled = sampling.finish(&acts);
        notes.until = Moment(until);
        workflows::add_outermost(workflows, &ancestry, &mut acts);
        (acts, notes)
    }
}

impl Timed for Act {
    fn period(&self) -> Period {
        Period { from: self.start, to: self.end }
    }
}

impl Timed for Workflow {
    fn period(&self) -> Period {
        self.act.period()
    }
}

/// Adds the outermost unfinished span around agents' work as an act. A cancelled span within an act
/// marks that act instead. `indexes` has the position of each act.
fn add_unfinished(
    unfinished: Vec<Act>,
    workflows: &[Workflow],
    ancestry: &Ancestry,
    acts: &mut Vec<Act>,
    indexes: &mut HashMap<(u128, u64), usize>,
) {
    if unfinished.is_empty() {
        return;
    }

    // Only traces that have acts or workflows, and no task, qualify. In any other, the added span
    // would show up as a request of its own.
    let mut traces: HashSet<u128> = acts.iter().map(|act| act.trace).collect();
    traces.extend(workflows.iter().map(|workflow| workflow.act.trace));
    for act in acts.iter().filter(|act| act.task.is_some()) {
        traces.remove(&act.trace);
    }

    // An attempt of a job may fail before its first call, and leave no act. It still counts if
    // other attempts show that the job runs agents.
    let jobs = ancestry.jobs_in(&traces);
    let is_failed_request = |work: &Act| {
        !work.is_cut_short() && work.detail.as_deref().is_some_and(|job| jobs.contains(job))
    };

    let mut outermost_first = unfinished;
    outermost_first.sort_by_cached_key(|work| ancestry.ids(work.trace, work.id).count());
    for work in outermost_first {
        let mut ids = ancestry.ids(work.trace, work.id);
        if let Some(at) = ids.find_map(|id| indexes.get(&(work.trace, id))) {
            if work.is_cut_short() {
                acts[*at].mark(marks::LOST.into());
            }
        } else if traces.contains(&work.trace) || is_failed_request(&work) {
            indexes.insert(work.key(), acts.len());
            acts.push(work);
        }
    }
}

/// Makes the leader the caller of the calls that no agent made.
fn name_leaders(acts: &mut [Act], tree: &Tree) {
    for at in 0..acts.len() {
        // An orphan is an act below a span that was not exported. That span may be an agent's.
        if acts[at].by.is_none() && !acts[tree.above(at).last().unwrap_or(at)].is_orphan() {
            acts[at].by = acts[at].leader().map(Into::into);
        }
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

    /// Nests the separate spans of one model call: same model and result, contained in time,
    /// different name. They arise when an instrumentation does not make its span current.
    fn nest_duplicates(&mut self, acts: &[Act]) {
        let is_model = |at: &usize| acts[*at].kind == Kind::Model;
        let nested = self.pairs().filter(|(inner, outer)| is_model(inner) && is_model(outer));
        let nested: HashSet<usize> = nested.flat_map(<[usize; 2]>::from).collect();
        let result = |at: usize| (acts[at].tokens, acts[at].error.is_some());
        let mut models: Vec<usize> = (0..acts.len()).filter(is_model).collect();
        models.sort_by_cached_key(|at| (result(*at), acts[*at].start, Reverse(acts[*at].end)));

        // Sweep in that order. `open` has the running calls with the same result, which may wrap
        // the next one.
        let recorded = Tree(self.0.clone());
        let mut open: Vec<usize> = Vec::new();
        for at in models {
            let inner = &acts[at];
            open.retain(|outer| result(*outer) == result(at) && acts[*outer].end >= inner.start);
            let wraps = |outer: usize| {
                let mut wrappers =
                    [outer].into_iter().chain(self.above(outer).take_while(is_model));
                inner.end <= acts[outer].end
                    && inner.about == acts[outer].about
                    && wrappers.all(|wrapper| acts[wrapper].detail != inner.detail)
                    && recorded.could_wrap(acts, outer, at, &nested)
            };

            // Of concurrent calls, the one that ends first leaves the most room for the others.
            let candidates = (0..open.len()).filter(|place| wraps(open[*place]));
            if let Some(place) = candidates.min_by_key(|place| acts[open[*place]].end) {
                self.0[at] = Some(open.remove(place));
            }
            if open.len() == CONCURRENT_MAX {
                open.remove(0);
            }
            open.push(at);
        }
    }

    /// Whether `inner` is where a second instrumentation would put its span of the call `outer`.
    /// `nested` has the model spans that are already the parent or the child of another.
    fn could_wrap(
        &self,
        acts: &[Act],
        outer: usize,
        inner: usize,
        nested: &HashSet<usize>,
    ) -> bool {
        let is_same_trace = acts[outer].trace == acts[inner].trace;
        if is_same_trace && self.0[outer] == self.0[inner] {
            return true;
        }
        if nested.contains(&outer) || nested.contains(&inner) {
            return false;
        }

        // LangChain makes none of its spans current, so the SDK's span is beside the whole agent.
        if is_same_trace {
            let top = self.above(outer).last().unwrap_or(outer);
            return acts[top].is_orphan()
                || self.0[inner].is_none_or(|parent| self.above(outer).any(|at| at == parent));
        }

        // With no span around the agent, the SDK's span is the root of another trace. Accept that
        // only for LangChain, which names its span after the model's class, such as `ChatOpenAI`.
        let (outer, inner) = (&acts[outer], &acts[inner]);
        let is_of_langchain = |name: &str| name.contains("Chat") && name != "ChatCompletion";
        inner.parent == 0
            && inner.election == outer.election
            && outer.detail.as_deref().is_some_and(is_of_langchain)
    }

    /// Returns for each act whether it records the same call as its parent. A model call does,
    /// unless both its model and its stated input tokens differ from the parent's.
    fn duplicates(&self, acts: &[Act]) -> Vec<bool> {
        // `sums` has the input tokens (`tokens[0]`) of the model calls directly below each act.
        let (mut sums, mut duplicates) = (vec![0_u64; acts.len()], vec![false; acts.len()]);
        for (inner, outer) in self.pairs().filter(|(inner, _)| acts[*inner].kind == Kind::Model) {
            sums[outer] = sums[outer].saturating_add(acts[inner].tokens[0]);
        }

        for (at, parent) in self.pairs().filter(|(at, up)| acts[*at].kind == acts[*up].kind) {
            let (inner, outer) = (&acts[at], &acts[parent]);
            let agrees = [0, inner.tokens[0], sums[parent]].contains(&outer.tokens[0]);
            duplicates[at] = match inner.kind {
                _ if self.above(at).count() == DEPTH_MAX => false,
                Kind::Model => inner.about == outer.about || agrees || inner.tokens[0] == 0,
                Kind::Tool | Kind::Worked | Kind::Asked => inner.about == outer.about,
                _ => false,
            };
        }
        duplicates
    }

    /// Keeps usage only on the innermost span that has it, since outer spans repeat or sum it. A
    /// model's own usage and a tool's own price are kept, whatever is spent below them.
    fn count_usage_once(&self, acts: &mut [Act], duplicates: &[bool]) {
        for at in 0..acts.len() {
            let (tokens, has_cost) = (acts[at].tokens, acts[at].cost.is_some());

            // Whether all spans from `at` up to the current ancestor record the same call.
            let mut is_same = duplicates[at];
            for ancestor in self.above(at).take_while(|_| tokens != [0, 0] || has_cost) {
                let outer = &mut acts[ancestor];
                let is_sum = is_same || outer.kind != Kind::Model;
                for (own, _) in outer.tokens.iter_mut().zip(tokens).filter(|(_, n)| *n > 0) {
                    *own = if is_sum { 0 } else { *own };
                }
                outer.cost.take_if(|_| has_cost && is_sum && (is_same || outer.kind != Kind::Tool));
                is_same &= duplicates[ancestor];
            }
        }
    }

    /// Merges each call's last attempt into its enclosing span. Returns which acts were absorbed.
    fn merge(&self, acts: &mut [Act], duplicates: &[bool]) -> Vec<bool> {
        for (inner, outer) in self.pairs() {
            // Version 1 of Google's ADK leaves a model's span open while the requested tools run.
            let is_requested = acts[inner].kind != Kind::Model && !acts[inner].is_retrieval();
            if acts[outer].kind == Kind::Model && is_requested {
                acts[outer].end = acts[outer].end.min(acts[inner].start).max(acts[outer].start);
            }
        }

        // The deepest first, and of siblings the last to end. Each parent absorbs at most one.
        let mut pairs: Vec<_> = self.pairs().filter(|(inner, _)| duplicates[*inner]).collect();
        let order = |at: usize| Reverse((self.above(at).count(), acts[at].end, acts[at].id));
        pairs.sort_by_cached_key(|(inner, _)| order(*inner));
        let (mut is_merged, mut is_done) = (vec![false; acts.len()], vec![false; acts.len()]);
        for (at, parent) in pairs {
            let (inner, outer) = (acts[at].clone(), &mut acts[parent]);
            // An attempt failed, and the one that succeeded has no span of its own.
            let retried = inner.error.is_some() && outer.error.is_none() && outer.tokens[0] > 0;
            if replace(&mut is_done[parent], true) || retried {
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

            let mut links = [take(&mut outer.links), inner.links].concat();
            if inner.trace != outer.trace {
                links.push(Link { relation: "same_call".into(), trace: inner.trace, id: inner.id });
            }
            outer.links = links.into();
        }
        is_merged
    }

    /// Gives each act the nearest remaining act as its parent, and each call its caller.
    fn connect(&self, acts: &mut [Act], is_merged: &[bool]) {
        let mut redirects = HashMap::new();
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
            let old_parent = replace(&mut act.parent, id);
            if is_merged[at] {
                redirects.insert((act.trace, act.id), id);
            } else if act.kind == Kind::Worked && old_parent != id {
                redirects.insert((act.trace, old_parent), act.id);
            }
        }

        for link in acts.iter_mut().flat_map(|act| &mut act.links) {
            link.id = redirects.get(&(link.trace, link.id)).copied().unwrap_or(link.id);
        }
    }
}
