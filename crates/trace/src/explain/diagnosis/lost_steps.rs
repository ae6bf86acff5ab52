//! Finds the steps of LLM agents' tasks that were running when their process ended, because such a
//! step may be what kills it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::explain::timeline::{Gap, History, Moment};
use crate::{Fact, Name};

/// The most steps that are named. Steps that run beside the one at fault are lost just as often.
const NAMED_MAX: usize = 3;
/// A successor finds a lost step once it reaches that task in its queue.
const FOUND_WITHIN: Duration = Duration::from_mins(1);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LostStep {
    pub(crate) task: Name,
    pub(crate) step: Name,
    pub(crate) count: usize,
    pub(crate) gave_up: bool,
}

/// The lost attempts of one step.
#[derive(Default)]
struct Losses {
    /// A set, because two leaders may find the same attempt.
    attempts: BTreeSet<u64>,
    gave_up: bool,
}

/// Returns the steps that were lost most often in `gap`.
pub(crate) fn lost_steps(history: &History, gap: &Gap) -> Vec<LostStep> {
    let next =
        history.gaps_during(gap.until, Moment(u64::MAX)).iter().find(|it| it.from > gap.from);
    let horizon = gap.until.after(FOUND_WITHIN);
    let until = next.map_or(horizon, |next| next.from.min(horizon));

    let mut found = BTreeMap::<_, Losses>::new();
    for event in history.during(gap.from, until) {
        if let Fact::StepLost { task, step, attempt, gave_up } = &event.record.fact {
            let losses = found.entry((task, step)).or_default();
            losses.attempts.insert(*attempt);
            losses.gave_up |= gave_up;
        }
    }

    let most = found.values().map(|losses| losses.attempts.len()).max();
    found.retain(|_, losses| Some(losses.attempts.len()) == most);
    let steps = found.into_iter().map(|((task, step), losses)| LostStep {
        task: task.clone(),
        step: step.clone(),
        count: losses.attempts.len(),
        gave_up: losses.gave_up,
    });
    steps.take(NAMED_MAX).collect()
}
