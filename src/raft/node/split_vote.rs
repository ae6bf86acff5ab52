//! Settles a split vote by the next term (V1 in `src/properties.md`).
//!
//! The paper's random timeouts (§5.2) separate candidates only if their range is many round trips
//! wide. Between distant members that would take seconds. So the candidates of a split vote retry
//! in an order that each derives by itself: the highest priority first, then the earliest name.
//! Each place waits long enough for the one before it to win, and campaigns if that one has not.
//!
//! For example, `a` is lost, and the round trip between `b` and `c` is 100 ms. Both campaign in
//! term 2, and each refuses the other. After a short random wait, both would probably be candidates
//! again before either had the other's request. With equal priorities, `b` has the first place by
//! its name. So `b` retries while `c` waits, and wins term 3.
//!
//! Like a rank, a place delays a campaign but never forbids one.

use std::cmp::Reverse;
use std::time::Duration;

use super::common::Common;
use crate::raft::types::NodeId;

/// The other candidates of the term, each with its priority if its own request has arrived.
#[derive(Debug, Default)]
pub(super) struct Rivals(Vec<(NodeId, Option<u8>)>);

impl Rivals {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn record(&mut self, rival: &NodeId, priority: Option<u8>) {
        match self.0.iter_mut().find(|(known, _)| known == rival) {
            Some((_, known)) => *known = priority.or(*known),
            None => self.0.push((rival.clone(), priority)),
        }
    }

    /// How long this node lets its rivals go first, after a candidacy that has lasted `took`.
    /// `may_have_lost`: one of them may have a quorum, which a new term would depose.
    pub(super) fn delay(
        &self,
        common: &mut Common,
        took: Duration,
        may_have_lost: bool,
    ) -> Duration {
        // A node without work would only hand over, and one that may have lost would depose the
        // winner. A rival cannot see these reasons, and may wait one place for this node. So wait
        // two. Stories: `campaign_unwilling_rival`, `campaign_rival_may_have_won`.
        let stands_back = may_have_lost || !common.wants_to_lead.is_willing();
        let place = self.ahead_of(common) + if stands_back { 2 } else { 0 };

        // The candidacy has lasted at least a round trip. A rival needs one for its pre-vote, and
        // may have begun half of one later, and its request needs another half to arrive.
        let election_timeout = common.timing.election_timeout_min;
        let step = (took * 2).min(election_timeout / 2);
        let delay = step * u32::try_from(place).unwrap_or(u32::MAX);

        // If the vote splits again, the rivals disagree on the order.
        // Chance separates them then, in a range that grows with each split.
        // Story: `campaign_rivals_disagree`.
        let spread = step.saturating_mul(common.history.splits).min(election_timeout);
        common.history.splits += 1;
        delay.min(election_timeout * 2) + common.draw(Duration::ZERO, spread)
    }

    /// The number of rivals that retry before this node. Two candidates that cannot reach each
    /// other both lack the other's priority, so both go by name.
    ///
    /// Story: `scenario_52_split_vote_with_priorities`.
    fn ahead_of(&self, common: &Common) -> usize {
        let own = common.identity.priority;
        let is_ahead = |(rival, priority): &&(NodeId, Option<u8>)| {
            (Reverse(priority.unwrap_or(own)), rival) < (Reverse(own), &common.config.node)
        };
        self.0.iter().filter(is_ahead).count()
    }
}

impl Common {
    /// The time for which this node has let its rivals of the current term go first, if it has.
    pub(super) fn yielded_for(&self) -> Option<Duration> {
        let (term, delay) = self.history.yielded?;
        (term == self.hard.term).then_some(delay)
    }
}
