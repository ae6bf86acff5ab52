//! One-sentence summaries of an election, a leadership or a leaderless period.
//!
//! ```text
//! T2: leader b of T1 silent for 50ms, connection closed; a asked; c granted, b unreachable (connection refused); won 2 of 3 in 13.4ms
//! ```

use std::fmt::{self, Display, Formatter};
use std::time::Duration;

use super::parts::{OneLine, no_former_leader, write_list};
use crate::raft::event::{
    ElectionEvidence, Event, EventKind, LossOfLeader, LostLeader, Outcome, Role, Trigger, Vote,
    VoterAnswer,
};
use crate::raft::message::CallError;
use crate::raft::types::{Millis, NodeId, Term, Time};

impl Event {
    /// Returns a one-sentence summary if this event ends an election or a leadership of this node,
    /// or a leaderless period. Returns `None` for any other event.
    #[must_use]
    pub fn summary(&self) -> Option<String> {
        let term = self.term;
        match &self.kind {
            EventKind::ElectionEnded { outcome, trigger, took, retry_in, evidence, .. } => {
                let (outcome, trigger, took, retry_in) = (*outcome, *trigger, *took, *retry_in);
                let election =
                    EndedElection { event: self, outcome, trigger, took, retry_in, evidence };
                Some(format!("{term}: {election}"))
            }
            EventKind::LeaderChanged { leader, leaderless_since, lost, .. } => {
                let leaderless = Some(self.at.since(*leaderless_since));
                let lost = lost.as_ref();
                Some(format!("{term}: {}", Leaderless { term, lost, leader, leaderless }))
            }
            EventKind::Established { leaderless, lost, .. } => {
                let (leader, leaderless) = (&self.who.node, *leaderless);
                let lost = lost.as_ref();
                Some(format!("{term}: {}", Leaderless { term, lost, leader, leaderless }))
            }
            EventKind::LeadershipEnded { .. } => {
                Some(format!("{term}: {}'s {}", self.who.node, self.text()))
            }
            _ => None,
        }
    }
}

struct Leaderless<'a> {
    /// The term of `leader`.
    term: Term,
    lost: Option<&'a LostLeader>,
    leader: &'a NodeId,
    leaderless: Option<Duration>,
}

impl Display for Leaderless<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.lost {
            Some(LostLeader { leader, term, cause, .. }) => {
                write!(f, "leader {leader} of {term} lost ({cause})")?;
            }
            None => f.write_str(no_former_leader(Some(self.term)))?,
        }
        write!(f, "; {} leads", self.leader)?;
        self.leaderless.map_or(Ok(()), |gap| write!(f, " after {}", Millis(gap)))
    }
}

struct EndedElection<'a> {
    event: &'a Event,
    outcome: Outcome,
    trigger: Trigger,
    took: Duration,
    retry_in: Option<Duration>,
    evidence: &'a ElectionEvidence,
}

impl Display for EndedElection<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let ElectionEvidence { lost, votes, .. } = self.evidence;

        // A pre-candidate never entered the term that it asked for.
        let is_pre_vote = self.event.role == Role::PreCandidate;
        let asked_term = if is_pre_vote { self.event.term.next() } else { Some(self.event.term) };

        match lost {
            Some(LostLeader { leader, term, .. }) if self.trigger == Trigger::Transfer => {
                write!(f, "leader {leader} of {term} handed over")?;
            }
            Some(lost) => LeaderLoss { lost, until: self.event.at.before(self.took) }.fmt(f)?,
            None => f.write_str(no_former_leader(asked_term))?,
        }
        write!(f, "; {} asked", self.event.who.node)?;
        f.write_str(if is_pre_vote { " for a pre-vote; " } else { "; " })?;
        let answers: Vec<&Vote> = votes.iter().filter(|vote| self.is_relevant(vote)).collect();
        write_list(f, &answers, ", ")?;
        f.write_str(if answers.is_empty() { "" } else { "; " })?;
        self.write_result(f)?;
        self.retry_in.map_or(Ok(()), |wait| write!(f, ", retry in {}", Millis(wait)))
    }
}

impl EndedElection<'_> {
    /// Whether to list this answer. A winner stops waiting, so outstanding votes are not faults.
    fn is_relevant(&self, vote: &Vote) -> bool {
        let was_won = matches!(self.outcome, Outcome::Won | Outcome::NotEstablished);
        !was_won || !matches!(vote.answer, VoterAnswer::Late | VoterAnswer::Missing)
    }

    fn write_result(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let ElectionEvidence { votes, lost_to, .. } = self.evidence;
        let granted = votes.iter().filter(|vote| vote.answer == VoterAnswer::Granted).count();
        // `votes` omits the candidate's own vote.
        let (granted, voters, took) = (granted + 1, votes.len() + 1, Millis(self.took));
        match (self.outcome, lost_to) {
            (Outcome::Won, _) => write!(f, "won {granted} of {voters} in {took}"),
            (Outcome::NotEstablished, _) => {
                write!(f, "won {granted} of {voters}, not established after {took}")
            }
            (outcome, Some(winner)) => write!(f, "{outcome} to {winner} after {took}"),
            (outcome, None) => write!(f, "{outcome} after {took}"),
        }
    }
}

/// Displays why a leader was lost, and how long it had been silent when the election began.
struct LeaderLoss<'a> {
    lost: &'a LostLeader,
    until: Time,
}

impl Display for LeaderLoss<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let LostLeader { leader, term, last_contact, cause } = self.lost;
        let silence = Millis(self.until.since(*last_contact));
        write!(f, "leader {leader} of {term} ")?;
        match cause {
            LossOfLeader::Resigned | LossOfLeader::SteppedDown => cause.fmt(f),
            LossOfLeader::Timeout => write!(f, "silent for {silence}"),
            cause => write!(f, "silent for {silence}, {cause}"),
        }
    }
}

impl Display for Vote {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let voter: &NodeId = &self.voter;
        match &self.answer {
            VoterAnswer::Granted => write!(f, "{voter} granted"),
            VoterAnswer::Refused { voted_for: Some(other), .. } => {
                write!(f, "{voter} voted for {other}")
            }
            VoterAnswer::Refused { reason, voted_for: None } => {
                write!(f, "{voter} refused ({reason})")
            }
            VoterAnswer::Late => write!(f, "{voter} answered the pre-vote only"),
            VoterAnswer::Failed { error: CallError::Unreachable(text) } => {
                write!(f, "{voter} unreachable ({})", OneLine(text))
            }
            VoterAnswer::Failed { error } => {
                write!(f, "{voter} unreachable ({})", OneLine(&error.to_string()))
            }
            VoterAnswer::Missing => write!(f, "{voter} silent"),
        }
    }
}
