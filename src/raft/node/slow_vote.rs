//! Keeps an election alive while this node's vote waits for a slow disk (V1 in
//! `src/properties.md`).
//!
//! Each term needs a write. If rivals start terms faster than the disk writes, no vote arrives in
//! time. So a node with a slow vote helps nobody into a later term: it refuses pre-votes, and does
//! not campaign. A quorum that can do without this node is not held up.
//!
//! For example, `a` has crashed, and `b` campaigns in term 2. `c` votes for `b`, but `b` needs 300
//! ms to store its own vote, and `c` times out meanwhile. If `b` granted `c`'s pre-vote, `c` would
//! start term 3, which needs another slow write on `b`. So `b` refuses, finishes its write, and
//! wins term 2.

use std::time::Duration;

use super::common::Common;
use super::request::PendingRequest;
use super::succession::Wait;
use crate::raft::event::{Trigger, WriteId};
use crate::raft::types::Time;

/// The write of this node's newest vote, or of a record behind which a vote would queue. It is
/// forgotten once a leader is known.
#[derive(Debug)]
pub(super) struct VoteWrite {
    write: WriteId,
    /// When the write counts as slow, unless it has finished.
    slow_at: Time,
    finished_at: Option<Time>,
    /// No candidate is waiting for this write.
    is_abandoned: bool,
}

impl Common {
    /// Starts to time the vote that was just cast.
    pub(super) fn time_vote(&mut self) {
        // A vote that queues behind an earlier one has been waiting as long as that one.
        // Otherwise fast rivals could raise the term without end. Test:
        // `tests/protocol/rules/slow_votes.rs`.
        let slow_at = match self.unfinished_vote() {
            Some(earlier) => earlier.slow_at,
            None => self.now + self.slow_write(),
        };

        let write = self.storage.covering_write();
        self.vote_write =
            Some(VoteWrite { write, slow_at, finished_at: None, is_abandoned: false });
    }

    pub(super) fn is_writing_slow_vote(&self) -> bool {
        self.unfinished_vote().is_some_and(|vote| self.now >= vote.slow_at)
    }

    /// Whether this node is still writing its vote for the sender, in the term of the request.
    pub(super) fn is_writing_vote_for(&self, request: &PendingRequest) -> bool {
        self.unfinished_vote().is_some()
            && request.term == self.hard.term
            && self.hard.voted_for.as_ref() == Some(&request.from.node)
    }

    /// Returns whether to refuse this pre-vote for a later term: during a slow vote's write, and
    /// briefly after it. If the sender is the candidate that got the vote, it has
    /// stopped waiting for it, so the vote is marked as abandoned.
    ///
    /// Stories: `campaign_slow_voter_refuses`, `campaign_slow_vote_grace`.
    pub(super) fn defers_pre_vote(&mut self, request: &PendingRequest) -> bool {
        self.time_pending_record();
        let Some(vote) = &mut self.vote_write else { return false };
        if request.term <= self.hard.term {
            return false;
        }
        vote.is_abandoned |= self.hard.voted_for.as_ref() == Some(&request.from.node);

        let slow_at = vote.slow_at;
        match vote.finished_at {
            None => self.now >= slow_at,
            Some(at) => self.now < at + self.grace_after_write(at.since(slow_at)),
        }
    }

    /// How long pre-votes are refused after a slow vote whose write was `overdue` by this much.
    fn grace_after_write(&self, overdue: Duration) -> Duration {
        // Nobody waits for the vote of a candidate that has yielded to its rivals.
        if self.yielded_for().is_some() {
            return Duration::ZERO;
        }

        // Other voters may finish a little later. At a distance, a pre-vote that is granted just
        // before that would depose their candidate when it has won.
        // Story: `campaign_distant_grace`.
        if self.known_distance().is_zero() {
            return self.time_to_win();
        }
        self.time_to_win() + (overdue / 2).min(self.timing.election_timeout_min / 2)
    }

    /// Handles a finished write. If it held a slow vote, returns when a follower should campaign.
    pub(super) fn finish_slow_vote(&mut self) -> Option<Wait> {
        let vote = self.vote_write.as_mut()?;
        if vote.finished_at.is_some() || vote.write > self.storage.newest_finished() {
            return None;
        }
        if self.now < vote.slow_at {
            self.vote_write = None;
            return None;
        }
        vote.finished_at = Some(self.now);
        let is_abandoned = vote.is_abandoned;

        // After a split vote, the rival that goes first may be between two pre-votes.
        // A campaign now would depose it. Story: `campaign_slow_rival_yields`.
        if let Some(delay) = self.yielded_for() {
            let wait = self.election_timeout(Trigger::ElectionTimeout);
            return Some(Wait { until: wait.until + delay, ..wait });
        }

        // If no other candidate waits for the vote, campaign after a short random delay. Otherwise
        // give the candidate a whole election timeout to win.
        // Stories: `campaign_slow_rivals_go_on`, `campaign_slow_vote_arrives`.
        let is_own = self.hard.voted_for.as_ref() == Some(&self.config.node);
        if is_abandoned || is_own {
            return Some(Wait::until(Trigger::ElectionTimeout, self.now + self.random_slot()));
        }
        Some(self.election_timeout(Trigger::ElectionTimeout))
    }

    /// Treats the write of a record like that of a vote, on a node that wants to lead. The node
    /// cannot campaign during that write. A member without work that won meanwhile would have to
    /// hand over, which costs two more writes.
    ///
    /// Story: `campaign_slow_record`.
    fn time_pending_record(&mut self) {
        let Some(in_flight) = &self.storage.in_flight else { return };
        let is_contender = self.leader.is_none() && self.wants_to_lead.is_willing();
        let writes_record = self.storage.durable.last != self.hard.last();

        if is_contender && writes_record && self.unfinished_vote().is_none() {
            self.vote_write = Some(VoteWrite {
                write: self.storage.covering_write(),
                slow_at: in_flight.since + self.slow_write(),
                finished_at: None,
                is_abandoned: true,
            });
        }
    }

    /// The time from a vote until its candidate's first heartbeat, unless a write is slow. The
    /// candidate may have to ask again.
    pub(super) fn time_to_win(&self) -> Duration {
        self.slow_write() + self.known_distance() * 2
    }

    /// The time after which a write counts as slow. Distance does not lengthen it.
    ///
    /// Otherwise the voter would time out first. Story: `scenario_57_distant_slow_vote`.
    fn slow_write(&self) -> Duration {
        self.timing.round_timeout().min(self.config.timing.round_timeout())
    }

    fn unfinished_vote(&self) -> Option<&VoteWrite> {
        self.vote_write.as_ref().filter(|vote| vote.finished_at.is_none())
    }
}
