//! Decides what the end of the work means for the leadership.
//!
//! Each API call has its own run of the work, and all runs of a term share one guard. So work ends
//! in two stages:
//!
//! 1. Each run's outcome goes to the `lifecycle`, which tracks the failures and the backoff.
//! 2. When the last run has dropped the guard, `end_work` keeps or gives up the leadership,
//!    depending on the last outcome.

use super::Supervisor;
use crate::member::work::loss_cause::LossCause;
use crate::member::work::news::{EndedRun, WorkEnd};
use crate::observe::reports::WorkFinished;
use crate::raft::node::Node;
use crate::raft::types::{Term, Time};

/// How the work of a term has ended.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// It has finished, and this is its report.
    Finished(WorkFinished),
    /// The member leads until a successor is chosen, unless it has lost its lease already.
    Failed,
    Stopped,
}

impl Supervisor {
    /// Delays the next run if this one gave up the leadership by itself soon after it began, since
    /// each such run costs an election. Returns `true` once if that keeps happening.
    pub(crate) fn back_off_if_short(&mut self, now: Time, run: &EndedRun) -> bool {
        let was_asked_to_stop =
            self.lease_in(Some(run.term)).is_none_or(|lease| lease.stop_cause().is_some());
        let is_unprompted =
            matches!(run.end, WorkEnd::Finished | WorkEnd::Stopped) && !was_asked_to_stop;

        self.lifecycle.short_terms.record_end(now, run.term, run.ran, is_unprompted)
    }

    /// Forgets the work of `term`, and revokes its lease if the leadership ends with it. Returns
    /// `None` if that term had no work.
    pub(crate) fn end_work(&mut self, term: Term) -> Option<Outcome> {
        self.work.take_if(|work| work.lease.term == term)?;

        let progress = self.lifecycle.progress_in(term);
        let finished = |ran| Outcome::Finished(WorkFinished { term: term.0, ran, progress });
        let (outcome, resigns) = match self.lifecycle.end_in(term) {
            Some((WorkEnd::FinishedUntilNextTerm | WorkEnd::FinishedToRepeat, ran)) => {
                (finished(ran), false)
            }
            Some((WorkEnd::Finished, ran)) => (finished(ran), true),
            Some((WorkEnd::Failed(_), _)) => (Outcome::Failed, false),
            Some((WorkEnd::Stopped | WorkEnd::Killed, _)) | None => (Outcome::Stopped, true),
        };

        if resigns && let Some(lease) = self.lease_in(Some(term)) {
            lease.revoke(LossCause::WorkEnded);
        }
        Some(outcome)
    }

    /// Whether the work of this term has failed, and the handover has not begun.
    pub(crate) fn has_unhandled_failure(&self, node: &Node) -> bool {
        self.lifecycle.has_failed_in(node.term())
            && self.work.is_none()
            && node.lease().is_some_and(|lease| !lease.revoked)
    }

    /// Returns `true` once after a panic, when no other work runs or waits.
    pub(crate) fn take_panic(&mut self) -> bool {
        !self.is_wanted() && std::mem::take(&mut self.has_panicked)
    }
}
