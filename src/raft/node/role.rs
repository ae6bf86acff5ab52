//! The roles of a node, each with its own data.
//!
//! The methods pass an input on to the current role. A role never replaces itself: it returns a
//! `Next` (`next.rs`), which `Node::enter` applies.

use super::candidate::Candidate;
use super::common::Common;
use super::follower::Follower;
use super::leader::Leader;
use super::next::Next;
use super::pre_candidate::PreCandidate;
use crate::raft::event::{self, LeadershipEnd, LossOfLeader, Outcome, StopCause, Trigger};
use crate::raft::types::Time;

#[derive(Debug)]
pub(super) enum Role {
    Follower(Follower),
    PreCandidate(PreCandidate),
    Candidate(Candidate),
    Leader(Box<Leader>),
    Stopped(StopCause),
}

impl Role {
    pub(super) fn name(&self) -> event::Role {
        match self {
            Role::Follower(_) => event::Role::Follower,
            Role::PreCandidate(_) => event::Role::PreCandidate,
            Role::Candidate(_) => event::Role::Candidate,
            Role::Leader(_) => event::Role::Leader,
            Role::Stopped(_) => event::Role::Stopped,
        }
    }

    pub(super) fn deadline(&self, common: &Common) -> Time {
        match self {
            Role::Follower(follower) => follower.deadline(common),
            Role::PreCandidate(pre_candidate) => pre_candidate.deadline(),
            Role::Candidate(candidate) => candidate.deadline(),
            Role::Leader(leader) => leader.deadline(common),
            Role::Stopped(_) => Time::NEVER,
        }
    }

    pub(super) fn tick(&mut self, common: &mut Common) -> Next {
        match self {
            Role::Follower(follower) => follower.tick(common),
            Role::PreCandidate(pre_candidate) => pre_candidate.tick(common),
            Role::Candidate(candidate) => candidate.tick(common),
            Role::Leader(leader) => leader.tick(common),
            Role::Stopped(_) => Next::Stay,
        }
    }

    /// Takes the first action of a role that was just entered.
    pub(super) fn begin(&mut self, common: &mut Common) -> Next {
        match self {
            Role::PreCandidate(pre_candidate) => pre_candidate.start_round(common),
            Role::Candidate(candidate) => candidate.request_votes(common),
            Role::Leader(leader) => leader.begin(common),
            Role::Follower(_) | Role::Stopped(_) => Next::Stay,
        }
    }

    /// Handles a finished write: of an adopted record, this node's own vote, or a new record.
    pub(super) fn receive_persisted(&mut self, common: &mut Common) -> Next {
        match self {
            Role::Follower(_) => {
                // A new disk may vote once it has stored a committed record that lists it.
                common.admit_disk();
                Next::Stay
            }
            Role::PreCandidate(pre_candidate) => pre_candidate.receive_persisted(common),
            Role::Candidate(candidate) => candidate.count(common),
            Role::Leader(leader) => leader.receive_persisted(common),
            Role::Stopped(_) => Next::Stay,
        }
    }

    /// Updates the role after this node has voted for another candidate.
    ///
    /// The candidate needs time to win, so the election timeout begins again. Test:
    /// `tests/protocol/paper/elections.rs`.
    pub(super) fn grant_vote(&mut self, common: &mut Common) -> Next {
        match self {
            // §5.2: granting a vote resets the election timeout.
            Role::Follower(follower) => {
                follower.forget_leader(common, LossOfLeader::HigherTerm);
                Next::Wait(common.election_timeout(Trigger::ElectionTimeout))
            }
            // Continuing the pre-vote would only disrupt the candidate that got the vote.
            Role::PreCandidate(pre_candidate) => {
                pre_candidate.end(common, Outcome::Superseded, None)
            }
            Role::Candidate(_) | Role::Leader(_) | Role::Stopped(_) => Next::Stay,
        }
    }

    /// The time until which this node, as leader, refuses all votes.
    pub(super) fn leads_until(&self, now: Time) -> Time {
        match self {
            Role::Leader(leader) if !leader.has_handed_over() => leader.leads_until(now),
            _ => Time::ZERO,
        }
    }

    /// §5.1: ends the role, because another node has reached a later term with no known leader yet.
    pub(super) fn leave_term(&mut self, common: &mut Common) -> Next {
        match self {
            Role::Follower(follower) => {
                follower.forget_leader(common, LossOfLeader::HigherTerm);
                Next::Stay
            }
            Role::PreCandidate(pre_candidate) => {
                pre_candidate.end(common, Outcome::HigherTerm, None)
            }
            Role::Candidate(candidate) => candidate.end(common, Outcome::HigherTerm),
            Role::Leader(leader) if leader.has_handed_over() => {
                leader.step_down(common, LeadershipEnd::Transferred)
            }
            Role::Leader(leader) => leader.step_down(common, LeadershipEnd::HigherTerm),
            Role::Stopped(_) => Next::Stay,
        }
    }

    /// Stops leading or campaigning for now: a leader steps down with `cause`, a candidate gives
    /// up, and a follower waits. Used when the disk stalls, or the node is removed or shuts down.
    pub(super) fn give_up(&mut self, common: &mut Common, cause: LeadershipEnd) -> Next {
        match self {
            Role::Follower(follower) => {
                // With a leader, keep the deadline, so that a silent leader is still forgotten. The
                // node is then leaderless when it recovers, and campaigns.
                if follower.leader().is_none() {
                    follower.cancel_campaign();
                }
                Next::Stay
            }
            Role::PreCandidate(pre_candidate) => {
                pre_candidate.end(common, Outcome::Cancelled, None)
            }
            Role::Candidate(candidate) => candidate.end(common, Outcome::Cancelled),
            Role::Leader(leader) => leader.step_down(common, cause),
            Role::Stopped(_) => Next::Stay,
        }
    }
}
