//! Matches a task's awards, the leader's assignments of steps to workers, with the spans of their
//! attempts.

use std::collections::{BTreeSet, HashSet};

use super::{Act, Kind};
use crate::{Name, OrderBy};

/// The spans that no award has taken yet.
#[derive(Default)]
struct Unmatched<'a>(BTreeSet<Candidate<'a>>);

/// The order of the fields puts the spans that fit one award next to each other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate<'a> {
    /// The step or the worker.
    name: Option<&'a Name>,
    election: Option<&'a Name>,
    /// Its index among the task's acts, in the order of their starts.
    rank: usize,
}

/// Returns the positions of the awards of lost attempts. `task` has the positions of one task's
/// acts, and `traced` the workers that export spans.
pub(super) fn lost_awards(acts: &[Act], task: &[usize], traced: &HashSet<Name>) -> Vec<usize> {
    let mut by_start = task.to_vec();
    by_start.order_by_key(|at| acts[*at].start);

    let mut steps = Unmatched::default();
    let mut works = Unmatched::default();
    let mut workers = HashSet::new();
    for (rank, act) in by_start.iter().map(|at| &acts[*at]).enumerate() {
        if act.step().is_some() {
            steps.add(act.step(), act, rank);
        } else if act.kind == Kind::Worked {
            works.add(act.about.as_ref(), act, rank);
            workers.insert(&act.about);
        }
    }

    // Newest first, so that the spans of a retry are not taken for those of the lost attempt.
    // `next` is the leader's action after an award: the next award, or the report of the outcome.
    let mut next = task.iter().map(|at| &acts[*at]).find(|act| act.kind == Kind::Reported);
    let mut lost = Vec::new();
    for &at in by_start.iter().rev().filter(|at| acts[**at].kind == Kind::Awarded) {
        let award = &acts[at];
        let step = steps.take_last(award.detail.as_ref(), award).map(|rank| &acts[by_start[rank]]);
        let has_work = works.take_last(award.about.as_ref(), award).is_some();

        // An application may run its steps without spans. Its next action then shows their end.
        let moved_on = next.replace(award).is_some_and(|next| moves_on_from(award, next));
        let is_answered = step.map_or(moved_on, |step| step.error.is_none());

        let is_lost = if award.is_local_award() {
            // A step that the leader runs itself has no worker's span.
            step.is_none() && !moved_on
        } else if workers.contains(&award.about) {
            !has_work && !is_answered
        } else {
            // The worker has no span in this task. If it exports spans elsewhere, even an answered
            // attempt is lost: a worker can die between its answer and its export.
            !is_answered || award.about.as_ref().is_some_and(|worker| traced.contains(worker))
        };
        if is_lost {
            lost.push(at);
        }
    }
    lost
}

/// Whether `next` is an action of the same leader, and no repetition of the step of `award`.
fn moves_on_from(award: &Act, next: &Act) -> bool {
    next.election == award.election && next.detail != award.detail
}

impl<'a> Unmatched<'a> {
    fn add(&mut self, name: Option<&'a Name>, span: &'a Act, rank: usize) {
        self.0.insert(Candidate { name, election: span.election.as_ref(), rank });
    }

    /// Removes the newest span of `name` that may be of the same leadership as `award`, and returns
    /// its rank. A span without an election may be of any leadership.
    fn take_last(&mut self, name: Option<&'a Name>, award: &'a Act) -> Option<usize> {
        let candidates = [self.last(name, award.election.as_ref()), self.last(name, None)];
        let newest = candidates.into_iter().flatten().max_by_key(|candidate| candidate.rank)?;
        self.0.remove(&newest);
        Some(newest.rank)
    }

    fn last(&self, name: Option<&'a Name>, election: Option<&'a Name>) -> Option<Candidate<'a>> {
        let first = Candidate { name, election, rank: 0 };
        self.0.range(first..=Candidate { rank: usize::MAX, ..first }).next_back().copied()
    }
}
