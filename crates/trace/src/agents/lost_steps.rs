//! Finds the attempts at a task's steps whose spans are missing.
//!
//! An attempt leaves up to three acts: the leader's `Awarded`, the leader's span of the step, for
//! which `Act::step` is `Some`, and the worker's own `Worked`. `mark` infers lost attempts from the
//! acts that are missing. `mark_reported` uses the reports of a new leader that resumed the task.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use super::awards::lost_awards;
use super::notes::Note;
use super::{Act, Kind, grouping, marks};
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
    attempt: Name,
}

impl Report {
    pub(super) fn of(span: &Span<'_>, names: &mut Names) -> Option<Report> {
        if span.name != "raft.step.lost" {
            return None;
        }

        let text = |key| span.attributes.text(key);
        let number = span.attributes.number("raft.step.attempt")?;
        Some(Report {
            at: span.start,
            task: names.get(text("raft.step.task")?),
            election: names.get(text("raft.election.id")?),
            attempt: names.get(&format!("attempt {number} of {}", text("raft.step.name")?)),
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
    for Report { at, task, election, attempt } in reports {
        let Some(takeover) = takeovers.get_mut(&(Some(task), Some(election))) else { continue };
        takeover.mark(marks::LOST.into());
        notes.push(Note {
            trace: takeover.trace,
            span: takeover.id,
            at,
            kind: "step_lost",
            by: takeover.by.clone(),
            about: Some(attempt),
            error: None,
            took: Duration::ZERO,
        });
    }
    notes
}

/// Marks the `Awarded` act of each lost attempt, and gives its election to its exported calls.
pub(super) fn mark(acts: &mut [Act]) {
    // Only a worker that has exported some span can be expected to have one for each attempt.
    let agents = acts.iter().filter(|act| act.kind == Kind::Worked && act.step().is_none());
    let traced: HashSet<Name> = agents.filter_map(|act| act.about.clone()).collect();
    let lost = Name::from(marks::LOST);

    let traces = unbalanced_traces(acts, &traced);
    let positions = (0..acts.len()).filter(|at| traces.contains(&acts[*at].trace)).collect();
    for request in grouping::group_some(acts, positions) {
        let awards = lost_awards(acts, &request, &traced);
        for at in &awards {
            acts[*at].mark(lost.clone());
        }
        if request.iter().any(|at| acts[*at].is_orphan()) {
            attribute_orphans(acts, &request, &awards);
        }
    }
}

/// Returns the traces in which awards, steps and workers' spans do not pair up. Counting them is
/// much cheaper than grouping every trace.
fn unbalanced_traces(acts: &[Act], traced: &HashSet<Name>) -> HashSet<u128> {
    #[derive(Default)]
    struct Counts {
        awards: usize,
        steps: usize,
        works: usize,
    }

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

    workers.retain(|(_, worker), Counts { awards, steps, works }| {
        *awards > 0 && (awards != steps || awards != works && traced.contains(*worker))
    });
    let with_orphans = acts.iter().filter(|act| act.is_orphan()).map(|act| act.trace);
    workers.into_keys().map(|(trace, _)| trace).chain(with_orphans).collect()
}

/// Gives each orphan, and the acts below it, the election of the attempt that it began in.
fn attribute_orphans(acts: &mut [Act], task: &[usize], lost: &[usize]) {
    let mut children: HashMap<(u128, u64), Vec<usize>> = HashMap::new();
    for at in task {
        children.entry((acts[*at].trace, acts[*at].parent)).or_default().push(*at);
    }

    // Orphans with one parent all go by the start of the earliest, because a worker may go on after
    // its leader is replaced. The last lost award before that start is preferred to other awards.
    let mut orphans: Vec<usize> = task.iter().copied().filter(|at| acts[*at].is_orphan()).collect();
    orphans.order_by_key(|at| acts[*at].start);
    let mut awards = Vec::from_iter(task.iter().filter(|at| acts[**at].kind == Kind::Awarded));
    awards.order_by_key(|at| acts[**at].start);
    let is_lost: HashSet<&usize> = lost.iter().collect();
    let lost = Vec::from_iter(awards.iter().copied().filter(|at| is_lost.contains(at)));

    for at in orphans {
        let orphan = &acts[at];
        let Some(mut pending) = children.remove(&(orphan.trace, orphan.parent)) else { continue };
        let award = [&lost, &awards].into_iter().find_map(|all| {
            all[..all.partition_point(|at| acts[**at].start <= orphan.start)].last().copied()
        });
        let election = award.and_then(|at| acts[*at].election.clone());

        while let Some(at) = pending.pop() {
            if acts[at].election.is_none() {
                acts[at].election.clone_from(&election);
            }
            pending.extend(children.remove(&acts[at].key()).unwrap_or_default());
        }
    }
}
