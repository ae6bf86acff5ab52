//! Matches a task's awards, the leader's assignments of steps to workers, with the spans of their
//! attempts.

use std::collections::{HashMap, HashSet};

use super::{Act, Kind};
use crate::{Name, OrderBy};

/// Returns the positions of the awards of lost attempts. `task` has the positions of one task's
/// acts, and `traced` the workers that export spans.
pub(super) fn lost_awards(acts: &[Act], task: &[usize], traced: &HashSet<Name>) -> Vec<usize> {
    let mut awards = Vec::new();
    let mut steps: HashMap<_, Vec<&Act>> = HashMap::new();
    let mut works: HashMap<_, Vec<&Act>> = HashMap::new();
    let mut order = task.to_vec();
    order.order_by_key(|at| acts[*at].start);
    for at in order {
        let act = &acts[at];
        match act.kind {
            Kind::Awarded => awards.push(at),
            _ if act.step().is_some() => steps.entry(&act.detail).or_default().push(act),
            Kind::Worked => works.entry(&act.about).or_default().push(act),
            _ => {}
        }
    }

    // Newest first, so that the spans of a retry are not taken for those of the lost attempt.
    // `next` is the leader's action after an award: the next award, or the report of the outcome.
    let mut next = task.iter().map(|at| &acts[*at]).find(|act| act.kind == Kind::Reported);
    awards.reverse();
    awards.retain(|at| {
        let award = &acts[*at];
        let step = steps.get_mut(&award.detail).and_then(|spans| take_last(spans, award));
        let work = works.get_mut(&award.about).map(|spans| take_last(spans, award));

        // An application may run its steps without spans. Its next action then shows their end.
        let moved_on = next
            .replace(award)
            .is_some_and(|next| next.election == award.election && next.detail != award.detail);
        let is_answered = step.map_or(moved_on, |step| step.error.is_none());

        // A step that the leader runs itself has no worker's span.
        if award.by == award.about {
            return step.is_none() && !moved_on;
        }
        match work {
            // The worker has spans in this task, and `span` is the one left for this award.
            Some(span) => span.is_none() && !is_answered,
            // It has none in this task. If it exports spans elsewhere, even an answered attempt is
            // lost: a worker can die between its answer and its export.
            None => !is_answered || award.about.as_ref().is_some_and(|it| traced.contains(it)),
        }
    });
    awards
}

/// Removes and returns the newest span that may be of the same leadership as `award`.
fn take_last<'a>(spans: &mut Vec<&'a Act>, award: &Act) -> Option<&'a Act> {
    let fits = |span: &&Act| span.election.is_none() || span.election == award.election;
    spans.iter().rposition(fits).map(|at| spans.remove(at))
}
