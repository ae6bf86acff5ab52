//! Explains a lost election from the voters' answers: whether the vote has split, or a rival may
//! have won.

use super::campaign::{Answer, Campaign};
use super::common::Common;
use crate::raft::event::{Ballot, ElectionEvidence, Outcome, Vote, VoterAnswer};
use crate::raft::message::{CallError, Reason};
use crate::raft::quorum::Tally;
use crate::raft::types::NodeId;

impl Campaign {
    /// Collects the details for the event `ElectionEnded`: each voter's answer, the leader that
    /// this node last lost, and the winner (`lost_to`) if known.
    pub(super) fn evidence(&self, common: &Common, lost_to: Option<NodeId>) -> ElectionEvidence {
        let others = self.round.answers().filter(|(voter, _)| **voter != common.config.node);
        let vote = |(voter, answer): (&NodeId, &Answer)| Vote {
            voter: voter.clone(),
            answer: self.voter_answer(voter, answer),
        };
        let votes = others.map(vote).collect();
        ElectionEvidence { lost: common.history.lost.clone(), votes, lost_to }
    }

    fn voter_answer(&self, voter: &NodeId, answer: &Answer) -> VoterAnswer {
        match answer {
            _ if self.is_late(voter, answer) => VoterAnswer::Late,
            Answer::Awaited => VoterAnswer::Missing,
            Answer::Granted { .. } => VoterAnswer::Granted,
            Answer::Refused { reason, voted_for, .. } => {
                VoterAnswer::Refused { reason: *reason, voted_for: voted_for.clone() }
            }
            Answer::Failed(error) => VoterAnswer::Failed { error: error.clone() },
        }
    }

    /// Whether the voter answered the pre-vote but not the vote, usually because its disk is slow.
    fn is_late(&self, voter: &NodeId, answer: &Answer) -> bool {
        let waits = matches!(answer, Answer::Awaited | Answer::Failed(CallError::Timeout));
        waits && self.round.ballot == Ballot::Vote && self.has_reached(voter)
    }

    /// Returns the outcome of a lost vote, and the winner if known.
    pub(super) fn why_lost(&self, common: &Common) -> (Outcome, Option<NodeId>) {
        let (rival, votes) = self.strongest_rival(&common.config.node);
        if votes >= common.quorum() {
            return (Outcome::Lost, rival);
        }

        let round = &self.round;
        let late = round.answers().filter(|(voter, answer)| self.is_late(voter, answer)).count();
        // No winner is known. In order: the late votes would have made a quorum; votes went to
        // rivals, which is a split only if the strongest cannot have won; refusals alone ruled out
        // a quorum; or too few voters answered.
        let outcome = if round.granted() + late >= common.quorum() {
            Outcome::VotesLate
        } else if round.refused_for(Reason::AlreadyVoted) > 0 {
            let rival_may_have_won = votes + self.unknown_votes() >= common.quorum();
            if rival_may_have_won { Outcome::Lost } else { Outcome::SplitVote }
        } else if round.tally() == Tally::Lost {
            Outcome::Lost
        } else {
            Outcome::QuorumUnreachable
        };
        (outcome, None)
    }

    /// The other candidate with the most reported votes, and their number. A candidate that
    /// received a vote has also voted for itself (paper §5.2).
    fn strongest_rival(&self, me: &NodeId) -> (Option<NodeId>, usize) {
        let votes: Vec<(&NodeId, &NodeId)> = self.round.answers().filter_map(vote_given).collect();
        let rivals = votes.iter().map(|(_, to)| *to).filter(|rival| *rival != me);
        let totals = rivals.map(|rival| {
            let from_others = votes.iter().filter(|(from, to)| *to == rival && *from != rival);
            (rival, 1 + from_others.count())
        });

        match totals.max_by_key(|(_, total)| *total) {
            Some((rival, total)) => (Some(rival.clone()), total),
            None => (None, 0),
        }
    }

    /// The number of voters that may have voted for an unknown candidate.
    fn unknown_votes(&self) -> usize {
        self.round.answers().filter(|(voter, answer)| self.is_vote_unknown(voter, answer)).count()
    }

    /// Whether the voter refused without naming its choice, or is silent but probably running.
    fn is_vote_unknown(&self, voter: &NodeId, answer: &Answer) -> bool {
        match answer {
            Answer::Refused { reason: Reason::AlreadyVoted, voted_for, .. } => voted_for.is_none(),
            // A transfer skips the pre-vote, so reachability is unknown.
            answer => answer.is_open() && (self.transfer.is_some() || self.has_reached(voter)),
        }
    }
}

/// The voter and the candidate that it voted for, if its refusal names one.
fn vote_given<'a>((voter, answer): (&'a NodeId, &'a Answer)) -> Option<(&'a NodeId, &'a NodeId)> {
    match answer {
        Answer::Refused { voted_for: Some(to), .. } => Some((voter, to)),
        _ => None,
    }
}
