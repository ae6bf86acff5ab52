//! Setup and checks for the simulations in which the work fails, finishes or hangs.
//!
//! Only these simulations set `options.work_timeout`, so both methods do nothing in the others.

use std::time::Duration;

use super::Simulation;
use crate::member::elector::{ElectorBuilder, OnStall, RETRY_MAX};
use crate::sim::stack::options::WorkKind;

impl Simulation {
    /// Makes the member hand over when its work hangs.
    pub(super) fn with_work_timeout(&self, builder: ElectorBuilder) -> ElectorBuilder {
        let Some(limit) = self.work_timeout() else { return builder };
        builder.work_timeout(limit, OnStall::HandOver)
    }

    /// Healthy work acts once in an election timeout, so the limit grows with a slower timing.
    fn work_timeout(&self) -> Option<Duration> {
        Some(self.plan.options.work_timeout?.max(self.timeouts(3)))
    }

    /// Checks V13 (src/properties.md): work that would succeed runs after at most one attempt by
    /// each other member. Advances the simulation until it does.
    pub(super) fn check_good_work_runs(&mut self) {
        let options = &self.plan.options;
        let Some(work_timeout) = self.work_timeout() else { return };
        let succeeds = |at: &usize| options.usage[*at].work.is_some_and(WorkKind::succeeds);
        let good: Vec<usize> = self.members.iter().copied().filter(succeeds).collect();
        // The longest attempt of work that fails or hangs: the longest backoff, six election
        // timeouts for the handover, and the times to notice the hang and to stop the work.
        let turn = RETRY_MAX + self.timeouts(6) + work_timeout + options.drain_limit;
        let bound = turn * u32::try_from(self.members.len() - 1).unwrap_or(u32::MAX);
        let until = self.executor.now() + bound;
        while !good.is_empty() && !good.iter().any(|at| self.history.works_at(*at)) {
            if self.executor.now() >= until || self.history.violation().is_some() {
                let text = format!(
                    "the work of members {good:?} would succeed, but has not run within {bound:?}"
                );
                return self.history.report("V13", text);
            }
            // Poll more often than the shortest work lasts, so that none is missed.
            self.run(self.timing.election_timeout_min / 50);
        }
    }
}
