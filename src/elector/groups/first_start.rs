//! The period after a cluster's first start, in which the balancer spreads the leaders of the
//! groups (independent elections) over the members even without `rebalance_after`.
//!
//! The order of the first campaigns is not enough for that: a member may start late, its
//! application may ask to lead late, or it may be a witness, which only votes.

use std::time::Duration;

use super::survey::Survey;
use crate::driver::{Obstacle, target};
use crate::types::Time;

/// The period ends this long after the first election, or after the last move.
const PERIOD: Duration = Duration::from_secs(60);
/// The wait before the first move, in which leaders without work hand over by themselves.
const WAIT: Duration = Duration::from_secs(2);
/// The wait while a member is not ready. Groups that move before it is may have to move again.
const WAIT_FOR_ABSENT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct FirstStart {
    since: Time,
}

impl FirstStart {
    pub(super) fn new(now: Time) -> FirstStart {
        FirstStart { since: now }
    }

    /// Restarts the period.
    pub(super) fn extend(&mut self, now: Time) {
        self.since = now;
    }

    /// Whether time is up, or something other than the start has moved the groups.
    pub(super) fn is_over(&self, now: Time, survey: &Survey) -> bool {
        now.since(self.since) >= PERIOD
            || survey.reports().any(|group| group.was_moved_by_user)
            || survey.restarts().values().any(|at| *at > self.since)
    }
}

/// Returns how long a member has to be able to work before it gets groups.
pub(super) fn wait(survey: &Survey) -> Duration {
    if all_are_ready(survey) { WAIT } else { WAIT_FOR_ABSENT }
}

/// Whether every group has a leader, and every member asks for work or is not meant to.
pub(super) fn all_are_ready(survey: &Survey) -> bool {
    let others = survey.led().flat_map(|(_, group)| target::candidates(&group.state, None));
    let own = survey.reports().filter_map(|group| group.state.member(&group.state.who.node));
    let is_ready = |member| matches!(Obstacle::to_work(member), None | Some(Obstacle::Standby(_)));

    survey.reports().all(|group| group.state.leader.is_some()) && others.chain(own).all(is_ready)
}
