//! Collects agents' operations (`Act`s) from spans, builds their tree, and merges duplicate spans.
//!
//! `add` takes spans in any order, and `take` does the linking.

mod duplicates;
mod nesting;
mod tree;
mod unfinished;

use std::mem::take;

use self::tree::{Positions, Tree};
use super::ancestry::Ancestry;
use super::bounded::{Bounded, INSIDE_MAX, Period, Timed};
use super::losses::{self, Losses};
use super::notes::{Note, NoteCollector, SHORTER};
use super::sampling::{Sampling, is_sampled};
use super::workflows::{self, Workflow};
use super::{Act, Notes, conventions, lost_steps};
use crate::moment::Moment;
use crate::name::Names;
use crate::span::Span;
use crate::value::Fields;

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
        self.window = Period {
            from: since.map_or(all.from, |since| since.0),
            to: until.map_or(all.to, |until| until.0),
        };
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
                act.is_sampled = is_sampled(span, fields);
                self.acts.add(act, self.window);
            }
            None => self.add_other(span, fields, names),
        }

        if self.has_reported_limit || !self.has_left_out() {
            return None;
        }
        self.has_reported_limit = true;
        Some(format!("over {INSIDE_MAX} agent spans or events: the oldest are left out; {SHORTER}"))
    }

    /// Adds a span that is no agent's operation, if it is a workflow or unfinished work.
    fn add_other(&mut self, span: &Span<'_>, fields: &Fields<'_>, names: &mut Names) {
        if let Some(workflow) = conventions::workflow(span, fields, names) {
            self.workflows.add(workflow, self.window);
        }

        let Some(mut work) = conventions::unfinished(span, fields, names) else { return };
        work.has_died = work.error.as_ref().is_some_and(|error| losses::has_died(span, error));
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
        let collected = take(self);
        self.window = collected.window;
        self.notes = collected.notes.is_some().then(NoteCollector::default);
        collected.finish()
    }

    fn finish(self) -> (Vec<Act>, Notes) {
        let mut notes = self.notes.unwrap_or_default().finish();
        let mut acts = self.acts.finish(&mut notes.dropped);
        let workflows = self.workflows.finish(&mut notes.dropped);

        // Without agents, unfinished work is in no report, and none of it is missed.
        let has_agents = !acts.is_empty() || !workflows.is_empty();
        let unfinished =
            if has_agents { self.unfinished.finish(&mut notes.dropped) } else { Vec::new() };

        let mut ancestry = self.ancestry;
        let work = acts.iter().chain(&unfinished).chain(workflows.iter().map(|it| &it.act));
        ancestry.load(&work.map(|act| act.trace).collect());
        notes.lacks_callers = ancestry.is_incomplete;

        let mut positions = Positions::without_repeats(&mut acts);
        unfinished::add(unfinished, &workflows, &ancestry, &mut acts, &mut positions);
        link(&mut acts, &mut notes.events, &ancestry, &positions);

        lost_steps::mark_inferred(&mut acts);
        notes.events.extend(lost_steps::mark_reported(&mut acts, self.lost_attempts));
        notes.losses = self.losses.finish(&acts);
        notes.sampled = self.sampling.finish(&acts);
        notes.until = Moment(self.until);

        workflows::add_outermost(workflows, &ancestry, &mut acts);
        (acts, notes)
    }
}

/// Gives each act its parent, caller and leader, and each note its act. Removes the acts that
/// record the same call as another, so `positions` is out of date afterwards.
fn link(acts: &mut Vec<Act>, notes: &mut Vec<Note>, ancestry: &Ancestry, positions: &Positions) {
    let mut tree = Tree::of(acts, ancestry, positions);
    ancestry.attribute(acts, &tree.parents);

    // Several instrumentations may record one call. Reduce their spans to one act.
    nesting::nest_model_calls(&mut tree, acts);
    let is_merged = duplicates::merge(&tree, acts);
    tree.connect(acts, &is_merged);
    tree.name_leaders(acts);

    // Attach each note to the nearest act that remains.
    notes.sort_unstable();
    notes.dedup();
    for note in notes {
        let nearest = positions.nearest(note.span_key(), ancestry);
        let owner = tree.upwards_from(nearest).find(|at| !is_merged[*at]).map(|at| &acts[at]);
        note.span = owner.map_or(0, |act| act.id);
        if note.by.is_none() {
            note.by = owner.and_then(|act| act.by.clone());
        }
    }

    let mut is_merged = is_merged.into_iter();
    acts.retain(|_| is_merged.next() == Some(false));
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
