//! The period after a cluster's first start, in which the balancer (balancer.rs) spreads the
//! leaders of the groups over the members, even if the user has not turned it on with
//! `rebalance_after`. Each handover extends it.
//!
//! Members take turns to campaign first in the groups, but that is not enough: a member may start
//! late, its application may ask to lead late, or it may be a witness, which only votes.

use std::time::Duration;

use super::survey::Survey;
use crate::member::driver::{Obstacle, target};
use crate::raft::types::Time;

/// The period ends this long after the first election, or after the last move.
const PERIOD: Duration = Duration::from_mins(1);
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

    /// Whether time is up, or an imbalance may no longer be due to the first start: a leader has
    /// handed over on request or to shut down, or a member has restarted.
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

/// Whether every group has a leader, and every member could run work now or is on *standby*
/// (drained or a witness), so that there is no point in waiting for it.
pub(super) fn all_are_ready(survey: &Survey) -> bool {
    // Only a leader hears from every member, so the other voters (`candidates`, with no target
    // named) are judged in the groups that this member leads. It judges itself in all groups.
    let others = survey.led().flat_map(|(_, group)| target::candidates(&group.state, None));
    let own = survey.reports().filter_map(|group| group.state.member(&group.state.who.node));
    let is_ready = |member| matches!(Obstacle::to_work(member), None | Some(Obstacle::Standby(_)));

    survey.reports().all(|group| group.state.leader.is_some()) && others.chain(own).all(is_ready)
}
