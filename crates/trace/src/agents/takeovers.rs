//! Finds the changes of leader during a task, and how long the task stalled at each.

use std::collections::HashSet;
use std::time::Duration;

use super::{Act, Kind};
use crate::moment::Moment;

/// A leader's first resumption of a task.
pub(super) struct Takeover<'a> {
    pub(super) resumption: &'a Act,
    /// The acts since the previous takeover.
    before: &'a [Act],
}

/// Returns the takeovers among the acts of a task, which are in time order.
pub(super) fn takeovers(acts: &[Act]) -> impl Iterator<Item = Takeover<'_>> {
    let mut elections = HashSet::new();
    let mut previous = 0;
    acts.iter().enumerate().filter_map(move |(at, act)| {
        if act.kind != Kind::Resumed {
            return None;
        }
        if let Some(election) = &act.election
            && !elections.insert(election)
        {
            return None;
        }

        let before = &acts[previous..at];
        previous = at;
        Some(Takeover { resumption: act, before })
    })
}

impl Takeover<'_> {
    /// Returns the span that records the stall before this takeover.
    pub(super) fn stall(&self) -> Option<&Act> {
        self.before.iter().rfind(|act| act.is_stall())
    }

    /// Returns how long the task stalled, if that is known.
    pub(super) fn stalled_for(&self) -> Option<Duration> {
        let since = match self.stall() {
            Some(stall) => stall.start,
            None => self.gap_start()?,
        };
        Some(Moment(self.resumption.start).since(Moment(since)))
    }

    /// Returns the end of the last act before the takeover, if the task has stalled since then.
    fn gap_start(&self) -> Option<u64> {
        let names_former_leader = self.resumption.detail.is_some();
        let last = self.before.iter().max_by_key(|act| act.end)?;

        // A killed leader may have run its own step in the gap.
        (names_former_leader && !last.is_local_award()).then_some(last.end)
    }
}
