//! Selects what the page shows in detail, so that a long trace still opens quickly.

use std::cmp::Reverse;

use crate::OrderBy;
use crate::render::election::Election;
use crate::render::group::GroupChart;
use crate::time::{Band, joined};

/// The budget of events for detailed elections.
pub(super) const EVENTS_MAX: usize = 40_000;
/// The most elections that are diagnosed.
const REVIEWS_MAX: usize = 50;

pub(super) struct Detail {
    /// In the order of the group's elections.
    pub(super) elections: Vec<ElectionDetail>,
    /// The sorted times of the detailed elections.
    times: Vec<Band>,
    all_events_fit: bool,
}

#[derive(Clone, Copy, Default)]
pub(super) struct ElectionDetail {
    /// Whether the page has its rounds, messages and events.
    pub(super) has_rounds: bool,
    pub(super) has_review: bool,
}

impl Detail {
    pub(super) fn of(group: &GroupChart) -> Detail {
        let mut elections = vec![ElectionDetail::default(); group.elections.len()];
        let mut times = Vec::new();

        // An election that exceeds the rest of the budget is skipped. A smaller one may still fit.
        let mut budget = EVENTS_MAX;
        for (rank, at) in by_priority(group).into_iter().enumerate() {
            elections[at].has_review = rank < REVIEWS_MAX;

            let time = group.elections[at].time.widened();
            if let Some(rest) = budget.checked_sub(group.events(time).len()) {
                budget = rest;
                elections[at].has_rounds = true;
                times.push(time);
            }
        }

        let all_events_fit = group.events(group.shown).len() <= EVENTS_MAX;
        Detail { elections, times: joined(times), all_events_fit }
    }

    /// Whether the page has full detail at that time. If all events fit, it has that throughout,
    /// and otherwise only around the detailed elections.
    pub(super) fn covers(&self, at: u64) -> bool {
        if self.all_events_fit {
            return true;
        }
        let next = self.times.partition_point(|time| time.to < at);
        self.times.get(next).is_some_and(|time| time.has(at))
    }
}

/// Returns the indexes of the elections: the newest first, and then those with the longest outages.
fn by_priority(group: &GroupChart) -> Vec<usize> {
    let count = group.elections.len();
    let mut order = Vec::from_iter(0..count);
    order.order_by_key(|at| {
        let election = &group.elections[*at];
        let is_newest = at + 1 == count;
        Reverse((is_newest, !is_nested(group, election), election.leaderless().map(Band::len)))
    });
    order
}

/// Whether the election is listed below the row of a downtime. Such elections, as in a run of
/// failures, must not crowd out the other rows.
fn is_nested(group: &GroupChart, election: &Election) -> bool {
    group.downtime_index(election).is_some_and(|at| group.downtimes[at].has_own_row)
}
