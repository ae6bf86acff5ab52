//! Finds the attempts at a task's steps whose spans are missing.
//!
//! An attempt leaves up to three acts: the leader's `Awarded`, the leader's span of the step, for
//! which `Act::step` is `Some`, and the worker's own `Worked`. `mark_inferred` finds lost attempts
//! by the acts that are missing. `mark_reported` uses the reports of a new leader that resumed the
//! task.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use super::act::SpanKey;
use super::awards::lost_awards;
use super::notes::{Note, NoteKind};
use super::{Act, Kind, grouping};
use crate::OrderBy;
use crate::name::{Name, Names};
use crate::span::Span;

/// A leader's report of a stored attempt without an outcome. A step that kills its process at once
/// leaves no span of its own.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Report {
    at: u64,
    task: Name,
    election: Name,
    attempt: u64,
    step: Name,
}

impl Report {
    pub(super) fn of(span: &Span<'_>, names: &mut Names) -> Option<Report> {
        if span.name != "raft.step.lost" {
            return None;
        }

        let text = |key| span.attributes.text(key);
        Some(Report {
            at: span.start,
            task: names.get(text("raft.step.task")?),
            election: names.get(text("raft.election.id")?),
            attempt: span.attributes.number("raft.step.attempt")?,
            step: names.get(text("raft.step.name")?),
        })
    }
}

/// Marks the takeovers that found a lost attempt, and returns a note for each.
pub(super) fn mark_reported(acts: &mut [Act], mut reports: Vec<Report>) -> Vec<Note> {
    reports.sort_unstable();
    reports.dedup();

    let mut takeovers = HashMap::new();
    for act in acts.iter_mut().filter(|act| act.kind == Kind::Resumed) {
        takeovers.insert((act.task.clone(), act.election.clone()), act);
    }

    let mut notes = Vec::new();
    for Report { at, task, election, attempt, step } in reports {
        let Some(takeover) = takeovers.get_mut(&(Some(task), Some(election))) else { continue };
        takeover.has_lost_spans = true;
        notes.push(Note {
            trace: takeover.trace,
            span: takeover.id,
            at,
            kind: NoteKind::StepLost,
            by: takeover.by.clone(),
            about: Some(format!("attempt {attempt} of {}", &*step).as_str().into()),
            error: None,
            took: Duration::ZERO,
        });
    }
    notes
}

/// Marks the `Awarded` act of each lost attempt, and gives its election to its exported calls.
pub(super) fn mark_inferred(acts: &mut [Act]) {
    // Only a worker that has exported some span can be expected to have one for each attempt.
    let agents = acts.iter().filter(|act| act.kind == Kind::Worked && act.step().is_none());
    let traced: HashSet<Name> = agents.filter_map(|act| act.about.clone()).collect();

    let traces = unbalanced_traces(acts, &traced);
    let positions = (0..acts.len()).filter(|at| traces.contains(&acts[*at].trace)).collect();
    for request in grouping::group_some(acts, positions) {
        let awards = lost_awards(acts, &request, &traced);
        for at in &awards {
            acts[*at].has_lost_spans = true;
        }
        if request.iter().any(|at| acts[*at].is_orphan) {
            attribute_orphans(acts, &request, &awards);
        }
    }
}

/// The numbers of one worker's acts in one trace.
#[derive(Default)]
struct Counts {
    awards: usize,
    /// The leader's spans of steps that succeeded.
    steps: usize,
    /// The worker's own spans.
    works: usize,
}

impl Counts {
    /// Whether each award has its step and, if the worker exports spans, its work.
    fn pair_up(&self, worker: &Name, traced: &HashSet<Name>) -> bool {
        self.awards == 0
            || (self.awards == self.steps
                && (self.awards == self.works || !traced.contains(worker)))
    }
}

/// Returns the traces in which awards, steps and workers' spans do not pair up. Counting them is
/// much cheaper than grouping every trace.
fn unbalanced_traces(acts: &[Act], traced: &HashSet<Name>) -> HashSet<u128> {
    let mut workers: HashMap<(u128, &Name), Counts> = HashMap::with_capacity(acts.len() / 4);
    for act in acts {
        let (Kind::Awarded | Kind::Worked | Kind::Asked, Some(worker)) = (act.kind, &act.about)
        else {
            continue;
        };
        let counts = workers.entry((act.trace, worker)).or_default();
        counts.awards += usize::from(act.kind == Kind::Awarded);
        counts.steps += usize::from(act.step().is_some() && act.error.is_none());
        counts.works += usize::from(act.step().is_none() && act.kind == Kind::Worked);
    }

    workers.retain(|(_, worker), counts| !counts.pair_up(worker, traced));
    let with_orphans = acts.iter().filter(|act| act.is_orphan).map(|act| act.trace);
    workers.into_keys().map(|(trace, _)| trace).chain(with_orphans).collect()
}

/// Gives each orphan, and the acts below it, the election of the attempt that it began in.
fn attribute_orphans(acts: &mut [Act], task: &[usize], lost: &[usize]) {
    let mut children: HashMap<SpanKey, Vec<usize>> = HashMap::new();
    for &at in task {
        children.entry(acts[at].parent_key()).or_default().push(at);
    }

    let awards = by_start(acts, task, |act| act.kind == Kind::Awarded);
    let is_lost: HashSet<&usize> = lost.iter().collect();
    let lost: Vec<usize> = awards.iter().copied().filter(|at| is_lost.contains(at)).collect();

    // Orphans with one parent all go by the start of the earliest, because a worker may go on after
    // its leader is replaced.
    for at in by_start(acts, task, |act| act.is_orphan) {
        let orphan = &acts[at];
        let Some(mut pending) = children.remove(&orphan.parent_key()) else { continue };

        // A lost award is preferred to a later one that has its spans.
        let award = last_begun_by(orphan.start, acts, &lost)
            .or_else(|| last_begun_by(orphan.start, acts, &awards));
        let election = award.and_then(|award| award.election.clone());

        while let Some(at) = pending.pop() {
            if acts[at].election.is_none() {
                acts[at].election.clone_from(&election);
            }
            pending.extend(children.remove(&acts[at].key()).unwrap_or_default());
        }
    }
}

/// Returns the `positions` of the wanted acts, in the order of their starts.
fn by_start(acts: &[Act], positions: &[usize], is_wanted: fn(&Act) -> bool) -> Vec<usize> {
    let mut wanted = Vec::from_iter(positions.iter().copied().filter(|at| is_wanted(&acts[*at])));
    wanted.order_by_key(|at| acts[*at].start);
    wanted
}

/// Returns the last act that began at or before `time`. `positions` are in the order of the starts.
fn last_begun_by<'a>(time: u64, acts: &'a [Act], positions: &[usize]) -> Option<&'a Act> {
    let begun = positions.partition_point(|at| acts[*at].start <= time);
    positions[..begun].last().map(|at| &acts[*at])
}
