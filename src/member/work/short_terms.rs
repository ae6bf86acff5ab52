//! Backs off work that keeps giving up its leadership at once, since each run costs an election.
//!
//! The member is elected as usual, and then waits before it starts the work. It holds the term
//! meanwhile, so the others cannot continue the loop in its place.
//!
//! The backoff is zero after the first run that is shorter than `FULL_RUN`, and then doubles with
//! each.

use std::time::Duration;

use super::backoff::{FULL_RUN, backoff};
use crate::raft::message::RequestBody;
use crate::raft::node::{Input, Node};
use crate::raft::types::{Term, Time};

/// The number of short terms in a row at which the backoff first exceeds a second.
const WARN_AT: u32 = 6;

#[derive(Debug, Default)]
pub(crate) struct ShortTerms {
    /// Consecutive terms that this member's work gave up after a short run.
    count: u32,
    /// The last of those terms. It counts once, even if several runs of the work end in it.
    counted: Option<Term>,
    backoff_until: Time,
    /// The last short run began before its backoff had ended.
    has_skipped: bool,
    /// The last term in which the work itself asked to resign.
    resigned_by_work: Option<Term>,
    /// The last term whose leader is known to have resigned without a successor.
    vacated: Option<Term>,
}

impl ShortTerms {
    /// Records that the leader whom this node follows has resigned. Call before `Node::step`.
    pub(crate) fn record_input(&mut self, node: &Node, input: &Input) {
        if let Input::Request { request, .. } = input
            && matches!(request.body, RequestBody::Resign)
            && (node.leader(), node.term()) == (Some(&request.from.node), request.term)
        {
            self.vacated = Some(request.term);
        }
    }

    /// Records a request that this member resign. `term` is set only if it comes from the work.
    pub(crate) fn record_resignation(&mut self, term: Option<Term>) {
        self.resigned_by_work = self.resigned_by_work.max(term);
    }

    /// Records the end of a run. `is_unprompted`: it ends the term, and was not asked to stop.
    /// Returns `true` once in each loop, when the backoff has become long enough to be noticed.
    pub(crate) fn record_end(
        &mut self,
        now: Time,
        term: Term,
        ran: Duration,
        is_unprompted: bool,
    ) -> bool {
        if ran >= FULL_RUN {
            *self = ShortTerms::default();
            return false;
        }

        let gave_up = is_unprompted || self.resigned_by_work == Some(term);
        if !gave_up || self.counted == Some(term) {
            return false;
        }

        // A loop that pauses between its runs is slow enough.
        if now.since(self.backoff_until) >= FULL_RUN {
            self.count = 0;
        }

        self.has_skipped = now.before(ran) < self.backoff_until;
        self.backoff_until = now + backoff(self.count, ran);
        self.count = self.count.saturating_add(1);
        self.counted = Some(term);
        self.vacated = Some(term);
        self.count == WARN_AT
    }

    /// When work may start in `term`, which this member leads.
    pub(crate) fn starts_at(&self, term: Term) -> Time {
        // The backoff applies if this term directly follows a resignation, as in the loop. After a
        // handover or a failover the work starts at once, but not twice in a row: a witness that is
        // elected after each run, and hands over, would otherwise defeat the backoff.
        let follows_resignation = self.vacated.and_then(Term::next) == Some(term);
        if follows_resignation || self.has_skipped { self.backoff_until } else { Time::ZERO }
    }
}
