//! The summary of an election, with each request, reply and reason: see
//! [`Elector::explain`](crate::Elector::explain).

use std::time::Duration;

use serde::Serialize;

use crate::raft::event::{
    Ballot, Counted, LeadershipEnd, Outcome, RoundOutcome, TimeoutWait, Trigger,
};
use crate::raft::message::{CallError, RequestId, RequestKind, Verdict};
use crate::raft::record::RecordId;
use crate::raft::types::{GroupId, NodeId, Term, Time};

mod fold;
pub(crate) mod recent;
mod tree;

/// One election as one node saw it. Its `Display` is a tree for a terminal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ElectionSummary {
    /// The node that saw it.
    pub node: NodeId,
    /// The group.
    pub group: GroupId,
    /// The candidate.
    pub candidate: NodeId,
    /// The term that votes were requested for last.
    pub term: Term,
    /// The time at which it began for this node, on its clock.
    pub started: Time,
    /// The node's part in the election.
    pub perspective: Perspective,
}

/// A node's part in an election: candidate or voter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Perspective {
    /// The node campaigned.
    Candidate(Box<Campaign>),
    /// The node was asked for its vote.
    Voter(Asked),
}

/// A campaign of the node itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Campaign {
    /// The number of this attempt since a leader was last known, from 1.
    pub attempt: u64,
    /// The cause of the campaign.
    pub trigger: Trigger,
    /// The timeout that the node waited for, if any.
    pub waited: Option<TimeoutWait>,
    /// The previous leader, and its term.
    pub previous: Option<(NodeId, Term)>,
    /// The last accepted contact with the previous leader.
    pub last_contact: Option<Time>,
    /// The rounds of pre-votes and votes, in order. Middle ones are omitted if there were too many.
    pub rounds: Vec<Round>,
    /// The number of rounds omitted from `rounds`.
    pub rounds_left_out: u64,
    /// The progress from winning the vote to committing the no-op; `None` if not elected.
    pub establishing: Option<Establishing>,
    /// A one-sentence summary; `None` while the campaign runs.
    pub summary: Option<String>,
    /// The outcome and its time; `None` while the campaign runs.
    pub outcome: Option<(Outcome, Time)>,
    /// The delay until the next attempt, if one was scheduled.
    pub retry_in: Option<Duration>,
    /// The next leader, its term, and when this node learned of it.
    pub leader: Option<(NodeId, Term, Time)>,
    /// The reason and time at which the resulting leadership ended, if it has.
    pub leadership_ended: Option<(LeadershipEnd, Time)>,
}

/// A round of pre-votes or votes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Round {
    /// Pre-vote or vote.
    pub ballot: Ballot,
    /// Its number, from 1.
    pub round: u64,
    /// The term that was asked for.
    pub asked_term: Term,
    /// The newest membership record that the candidate held.
    pub last: Option<RecordId>,
    /// The number of votes needed.
    pub quorum: usize,
    /// The number of voters.
    pub voters: usize,
    /// The start time.
    pub started: Time,
    /// The result; `None` while the round is open.
    pub decided: Option<Decided>,
    /// The time taken to persist the node's own vote; `None` for a pre-vote.
    pub own_vote: Option<Duration>,
    /// The requests to the voters, in order.
    pub requests: Vec<Question>,
    /// Newer membership records that the candidate adopted from refusals, each with its sender.
    pub adopted: Vec<(RecordId, NodeId)>,
}

/// The result of a round of pre-votes or votes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Decided {
    /// The time of the decision.
    pub at: Time,
    /// The outcome.
    pub outcome: RoundOutcome,
    /// The number of votes granted, including the node's own.
    pub granted: usize,
    /// The number of votes refused.
    pub denied: usize,
    /// The voters that did not reply.
    pub unanswered: Vec<NodeId>,
}

/// A new leader's progress from elected to established and exclusive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Establishing {
    /// The time at which a quorum had granted its votes.
    pub elected: Time,
    /// The remaining time of the voters' lease grants to former leaders.
    pub barrier: Duration,
    /// The time taken to persist the leader's own copy of its no-op.
    pub own_record: Option<Duration>,
    /// The requests that carried the no-op, as long as it was not committed.
    pub requests: Vec<Question>,
    /// The time at which the no-op was committed.
    pub established: Option<Time>,
    /// The time from the last accepted contact with the previous leader to the committed no-op.
    pub leaderless: Option<Duration>,
    /// The time at which all lease grants to former leaders had expired.
    pub exclusive: Option<Time>,
}

/// A request that a candidate or new leader sent during an election, and its outcome.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Question {
    /// The request's id.
    pub id: RequestId,
    /// The recipient.
    pub to: NodeId,
    /// The time at which it was sent.
    pub sent: Time,
    /// The outcome.
    pub answer: Answered,
}

/// The outcome of a request sent during an election: pending, answered or failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Answered {
    /// The reply is pending.
    Open,
    /// A reply.
    Reply {
        /// The verdict, with its reason.
        verdict: Verdict,
        /// The remaining time of a lease grant to another node, or of the reason for the refusal.
        remainder: Duration,
        /// The time from sending the request to the reply.
        round_trip: Duration,
        /// The voter's share of the round trip, including its disk write.
        processing_time: Duration,
        /// Whether the reply was counted.
        counted: Counted,
    },
    /// No reply.
    Failed {
        /// The error.
        error: CallError,
        /// The time from sending the request to the failure.
        after: Duration,
    },
}

/// Another node's campaign, as seen by this node when it was asked for its vote.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Asked {
    /// The voter's replies, in order: the last ones, if there were too many.
    pub answers: Vec<GivenAnswer>,
    /// The number of replies omitted from `answers`.
    pub answers_left_out: u64,
    /// The eventual leader of that term, and when this node learned of it.
    pub leader: Option<(NodeId, Time)>,
}

/// A voter's reply to a candidate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct GivenAnswer {
    /// A pre-vote or a vote.
    pub kind: RequestKind,
    /// The verdict, with its reason.
    pub verdict: Verdict,
    /// The remaining time of a lease grant to another node, or of the reason for the refusal.
    pub remainder: Duration,
    /// The time at which the reply was sent.
    pub at: Time,
    /// The time from receiving the request to sending the reply.
    pub processing_time: Duration,
    /// The share of `processing_time` spent on the disk.
    pub disk: Option<Duration>,
}

/// A phase of a campaign, and its duration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Phase {
    /// The phase.
    pub name: PhaseName,
    /// The duration.
    pub took: Duration,
}

/// The phases of a campaign, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum PhaseName {
    /// From the last contact with the leader to the decision to campaign.
    Detection,
    /// All rounds of pre-votes.
    PreVote,
    /// All rounds of votes.
    Vote,
    /// From winning the vote to committing the new leader's no-op.
    Establish,
    /// From committing the no-op until the leases of all former leaders have ended.
    Exclusive,
}

impl ElectionSummary {
    /// Returns this node's campaign; `None` if it took part in this election only as a voter.
    #[must_use]
    pub fn campaign(&self) -> Option<&Campaign> {
        match &self.perspective {
            Perspective::Candidate(campaign) => Some(campaign),
            Perspective::Voter(_) => None,
        }
    }

    /// The phases of the campaign that are over, in order. Empty for an election of another node.
    #[must_use]
    pub fn phases(&self) -> Vec<Phase> {
        let Some(campaign) = self.campaign() else {
            return Vec::new();
        };
        let rounds = |ballot| {
            let of_kind = campaign.rounds.iter().filter(move |round| round.ballot == ballot);
            of_kind.filter_map(Round::took).reduce(|sum, took| sum.saturating_add(took))
        };
        let establishing = campaign.establishing.as_ref();
        let established = establishing.and_then(|e| e.established);
        let exclusive = establishing.and_then(|e| e.exclusive);
        let phases = [
            (
                PhaseName::Detection,
                campaign.last_contact.map(|contact| self.started.since(contact)),
            ),
            (PhaseName::PreVote, rounds(Ballot::PreVote)),
            (PhaseName::Vote, rounds(Ballot::Vote)),
            (PhaseName::Establish, establishing.and_then(|e| Some(established?.since(e.elected)))),
            (PhaseName::Exclusive, established.and_then(|from| Some(exclusive?.since(from)))),
        ];
        phases.into_iter().filter_map(|(name, took)| Some(Phase { name, took: took? })).collect()
    }
}

impl Round {
    /// Returns the round's duration; `None` while it is open.
    #[must_use]
    pub fn took(&self) -> Option<Duration> {
        self.decided.as_ref().map(|decided| decided.at.since(self.started))
    }
}
