//! The rounds of pre-votes and votes in one election attempt, for pre-candidate and candidate.

use std::time::Duration;

use super::common::Common;
use super::reply::remainder_of;
use super::succession::Wait;
use crate::raft::event::{Ballot, Counted, EventKind, Outcome, RoundOutcome, Trigger};
use crate::raft::message::{
    CallError, Instance, Reason, Reply, ReplyBody, RequestBody, RequestId, Verdict,
};
use crate::raft::quorum::{Tally, within};
use crate::raft::types::{NodeId, Term, Time};

/// A node's attempt to be elected.
#[derive(Debug, Clone)]
pub(super) struct Campaign {
    pub(super) trigger: Trigger,
    pub(super) started: Time,
    pub(super) rounds: u64,
    /// The leader that has handed over to this node, and its term.
    pub(super) transfer: Option<(Instance, Term)>,
    /// When the first RequestVote was sent.
    pub(super) votes_requested: Time,
    /// The nodes known to be reachable, because they answered a pre-vote, even late.
    reachable: Vec<NodeId>,
    pub(super) round: Round,
}

/// One round of requests, with the answer of each voter, including this node.
#[derive(Debug, Clone)]
pub(super) struct Round {
    pub(super) ballot: Ballot,
    pub(super) started: Time,
    /// Requests of this round have this number or a larger one.
    first_request: RequestId,
    answers: Vec<(NodeId, Answer)>,
}

/// One voter's answer in a round.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Answer {
    Awaited,
    /// The voter's lease grants to other nodes end at `free_at`, on the candidate's clock.
    Granted {
        free_at: Time,
    },
    /// `free_at` is the end of the lease grant that forbids the vote; `NEVER` for other reasons.
    Refused {
        reason: Reason,
        free_at: Time,
        voted_for: Option<NodeId>,
    },
    Failed(CallError),
}

impl Answer {
    fn of(reply: &Reply, now: Time) -> Answer {
        let free_at = now + remainder_of(&reply.body);
        match reply.verdict {
            Verdict::Granted => Answer::Granted { free_at },
            Verdict::Refused(reason @ (Reason::LeaderAlive | Reason::RestartQuarantine)) => {
                Answer::Refused { reason, free_at, voted_for: None }
            }
            Verdict::Refused(reason) => {
                let voted_for = match &reply.body {
                    ReplyBody::Vote { voted_for, .. } => voted_for.clone(),
                    _ => None,
                };
                Answer::Refused { reason, free_at: Time::NEVER, voted_for }
            }
        }
    }

    /// Removes the vote of a disk that has none. A replaced disk with an old record still votes.
    /// Its candidate must not wait for a valid vote, nor its rivals take that candidate for elected.
    fn discard_vote(&mut self) {
        if let Answer::Granted { .. } | Answer::Refused { reason: Reason::AlreadyVoted, .. } = self
        {
            let reason = Reason::Amnesiac;
            *self = Answer::Refused { reason, free_at: Time::NEVER, voted_for: None };
        }
    }

    pub(super) fn is_granted(&self) -> bool {
        matches!(self, Answer::Granted { .. })
    }

    pub(super) fn has_failed(&self) -> bool {
        matches!(self, Answer::Failed(_))
    }

    /// When the voter is free to vote for this node; `None` if waiting is not known to help.
    fn may_grant_at(&self) -> Option<Time> {
        match self {
            Answer::Granted { .. } => Some(Time::ZERO),
            Answer::Refused { free_at, .. } if *free_at < Time::NEVER => Some(*free_at),
            _ => None,
        }
    }

    /// Whether the voter has not answered yet, and still may.
    pub(super) fn is_open(&self) -> bool {
        matches!(self, Answer::Awaited | Answer::Failed(_))
    }
}

impl Round {
    fn new(ballot: Ballot, common: &Common) -> Round {
        let voters = common.members().iter().filter(|member| member.voter);
        Round {
            ballot,
            started: common.now,
            first_request: common.next_request,
            answers: voters.map(|member| (member.node.clone(), Answer::Awaited)).collect(),
        }
    }

    pub(super) fn contains(&self, id: RequestId) -> bool {
        id >= self.first_request
    }

    pub(super) fn answer_of(&mut self, node: &NodeId) -> Option<&mut Answer> {
        self.answers.iter_mut().find(|(voter, _)| voter == node).map(|(_, answer)| answer)
    }

    pub(super) fn answers(&self) -> impl Iterator<Item = (&NodeId, &Answer)> {
        self.answers.iter().map(|(node, answer)| (node, answer))
    }

    pub(super) fn count(&self, which: impl Fn(&Answer) -> bool) -> usize {
        self.answers.iter().filter(|(_, answer)| which(answer)).count()
    }

    pub(super) fn granted(&self) -> usize {
        self.count(Answer::is_granted)
    }

    pub(super) fn refused_for(&self, why: Reason) -> usize {
        self.count(|answer| matches!(answer, Answer::Refused { reason, .. } if *reason == why))
    }

    pub(super) fn refused(&self) -> usize {
        self.count(|answer| matches!(answer, Answer::Refused { .. }))
    }

    /// Tallies the answers. A failed call counts as a refusal in a pre-vote, which is free to
    /// retry. In a vote it stays open, because giving up costs a term.
    pub(super) fn tally(&self) -> Tally {
        let failed = match self.ballot {
            Ballot::PreVote => self.count(Answer::has_failed),
            Ballot::Vote => 0,
        };
        Tally::of(self.granted(), self.refused() + failed, self.answers.len())
    }

    /// When `needed` voters will be free to vote; `None` if expiring lease grants are not enough.
    pub(super) fn free_at(&self, needed: usize) -> Option<Time> {
        let mut times: Vec<Time> =
            self.answers.iter().filter_map(|(_, answer)| answer.may_grant_at()).collect();
        // The `needed`-th smallest.
        within(&mut times, needed)
    }
}

impl Campaign {
    pub(super) fn new(
        trigger: Trigger,
        transfer: Option<(Instance, Term)>,
        common: &Common,
    ) -> Campaign {
        Campaign {
            trigger,
            started: common.now,
            rounds: 0,
            transfer,
            votes_requested: Time::ZERO,
            reachable: Vec::new(),
            round: Round::new(Ballot::PreVote, common),
        }
    }

    /// Starts a round, and sends its request to every other voter.
    pub(super) fn start_round(&mut self, common: &mut Common, ballot: Ballot, term: Term) {
        self.round = Round::new(ballot, common);
        self.rounds += 1;
        common.emit(EventKind::RoundStarted {
            ballot,
            round: self.rounds,
            asked_term: term,
            last: common.hard.last(),
            quorum: common.quorum(),
            voters: common.voters(),
        });

        for (voter, _) in &self.round.answers {
            if *voter != common.config.node {
                self.ask(common, voter, term);
            }
        }
    }

    /// Repeats the request to voters whose call failed. After the attempt timeout it also asks
    /// those that have answered, since one of them may know a leader by now (V6).
    ///
    /// A repeated request keeps a voter without work from campaigning. So a candidate that has no
    /// work either does not repeat a granted one.
    pub(super) fn ask_again(&mut self, common: &mut Common, term: Term) {
        let is_overdue = common.now.since(self.votes_requested) >= common.attempt_timeout();
        let mut voters = Vec::new();
        for (voter, answer) in &mut self.round.answers {
            if answer.is_granted() && !common.wants_to_lead.is_willing() {
                continue;
            }

            let is_other = *voter != common.config.node;
            if answer.has_failed() {
                *answer = Answer::Awaited;
                voters.push(voter.clone());
            } else if is_overdue && is_other && *answer != Answer::Awaited {
                voters.push(voter.clone());
            }
        }

        for voter in voters {
            self.ask(common, &voter, term);
        }
    }

    pub(super) fn ask(&self, common: &mut Common, voter: &NodeId, term: Term) {
        let last = common.hard.last();
        let body = match self.round.ballot {
            Ballot::PreVote => RequestBody::PreVote { last },
            Ballot::Vote => RequestBody::RequestVote { last, transfer: self.transfer.clone() },
        };
        common.send_announced(voter, term, body);
    }

    /// Counts a reply, if it belongs to this round.
    pub(super) fn record_reply(&mut self, common: &mut Common, reply: &Reply) {
        let in_round = self.round.contains(reply.id);
        // S7, D2: a vote counts only from the disk in the record. A refusal counts from any disk.
        let record = common.hard.record.as_ref();
        let from_voter = record.is_some_and(|r| r.has_voter(&reply.from.node, reply.from.disk));

        // A vote that was granted cannot be taken back, and counts once.
        let answer = self.round.answer_of(&reply.from.node).filter(|answer| !answer.is_granted());
        let counts = in_round && answer.is_some();
        common.announce_reply(reply, if counts { Counted::Yes } else { Counted::No });

        let Some(answer) = answer.filter(|_| in_round) else { return };
        *answer = Answer::of(reply, common.now);
        if !from_voter || reply.from.amnesiac {
            answer.discard_vote();
        }
    }

    /// Records a failed call. Returns whether this round was waiting for it.
    pub(super) fn record_failure(
        &mut self,
        common: &mut Common,
        id: RequestId,
        to: &NodeId,
        error: CallError,
    ) -> bool {
        if !self.round.contains(id) {
            return false;
        }

        let Some(answer @ Answer::Awaited) = self.round.answer_of(to) else { return false };
        *answer = Answer::Failed(error.clone());

        let kind = self.round.ballot.kind();
        common.emit(EventKind::CallFailed { id, to: to.clone(), kind, error });
        true
    }

    pub(super) fn record_reachable(&mut self, node: &NodeId) {
        if !self.reachable.contains(node) {
            self.reachable.push(node.clone());
        }
    }

    pub(super) fn has_reached(&self, node: &NodeId) -> bool {
        self.reachable.contains(node)
    }

    pub(super) fn end_round(&self, common: &mut Common, outcome: RoundOutcome) {
        let round = &self.round;
        let ballot = round.ballot;
        let granted = round.granted();
        let unanswered = round.answers().filter(|(_, answer)| answer.is_open());
        let unanswered = unanswered.map(|(node, _)| node.clone()).collect();

        if outcome == RoundOutcome::Won {
            common.emit(EventKind::QuorumReached { ballot, granted, quorum: common.quorum() });
        }
        common.emit(EventKind::RoundEnded {
            ballot,
            round: self.rounds,
            outcome,
            granted,
            denied: round.refused(),
            unanswered,
        });
    }
}

impl Campaign {
    /// Ends a lost campaign. The next starts at `retry_at`, or after an election timeout. Returns
    /// that time and its trigger, for the follower that this node becomes.
    pub(super) fn end(
        &self,
        common: &mut Common,
        outcome: Outcome,
        lost_to: Option<NodeId>,
        retry_at: Option<Time>,
    ) -> Wait {
        common.emit(EventKind::ElectionEnded {
            outcome,
            trigger: self.trigger,
            took: common.now.since(self.started),
            rounds: self.rounds,
            retry_in: retry_at.map(|at| at.since(common.now)),
            evidence: self.evidence(common, lost_to),
        });

        // E4: only the first campaign after a transfer may override the voters' lease grants.
        let trigger = match self.trigger {
            Trigger::Transfer => Trigger::LeaderResigned,
            other => other,
        };
        match retry_at {
            Some(at) => Wait::until(trigger, at),
            None => common.election_timeout(Trigger::ElectionTimeout),
        }
    }

    /// When to campaign again after a refusal: at [`Campaign::free_at`], or else after 0.2 to 0.6
    /// round timeouts. A whole election timeout would be too long for a grant that is about to end.
    ///
    /// The pause is there because a pre-vote is cheap, but not free. Story: `campaign_retry_pause`.
    pub(super) fn retry_at(&self, common: &mut Common) -> Time {
        let timeout = common.timing.round_timeout();
        let later = common.draw(timeout / 5, timeout * 3 / 5);
        self.free_at(common).unwrap_or(common.now + later)
    }

    /// When a quorum is free to vote, plus this node's succession delay. `None` unless only lease
    /// grants prevent a quorum.
    ///
    /// The voters refuse until their grants expire. If this node waited any longer, the next
    /// successor would campaign first. Stories: `campaign_retry_when_free`,
    /// `campaign_retry_in_turn`.
    pub(super) fn free_at(&self, common: &mut Common) -> Option<Time> {
        let free_at = self.round.free_at(common.quorum())?;
        Some(free_at.max(common.now) + common.succession_delay())
    }

    /// When to repeat a pre-vote after evidence of the leader's crash, with exponential backoff:
    /// the voters are expected to find the same evidence shortly. `None` without evidence, or if
    /// their lease grants end first.
    ///
    /// Story: `campaign_late_evidence`.
    pub(super) fn evidence_retry_at(&self, common: &mut Common) -> Option<Time> {
        common.evidence.as_ref()?;
        let free_at = self.round.free_at(common.quorum())?;

        let retries = &mut common.history.evidence_retries;
        let first_pause = common.timing.succession_slot / 16;
        let pause: Duration = first_pause * 2_u32.saturating_pow(*retries);
        *retries += 1;

        let at = common.now + pause;
        (at < free_at).then_some(at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round(ballot: Ballot, answers: &[Answer]) -> Round {
        let voter = |at: usize| NodeId::new(format!("n{at}")).expect("a name");
        let answers = answers.iter().cloned().enumerate().map(|(at, answer)| (voter(at), answer));
        Round { ballot, started: Time(0), first_request: RequestId(1), answers: answers.collect() }
    }

    const GRANTED: Answer = Answer::Granted { free_at: Time(0) };

    fn refused(reason: Reason, free_at: Time) -> Answer {
        Answer::Refused { reason, free_at, voted_for: None }
    }

    /// Retrying a pre-vote is free, but giving up a vote costs a term.
    #[test]
    fn a_failed_call_ends_a_pre_vote_and_leaves_a_vote_open() {
        let failed = || Answer::Failed(CallError::Refused);
        let answers = [GRANTED, failed(), failed()];
        assert_eq!(round(Ballot::PreVote, &answers).tally(), Tally::Lost);
        assert_eq!(round(Ballot::Vote, &answers).tally(), Tally::Open);
    }

    #[test]
    fn a_retry_waits_until_the_grants_of_a_quorum_expire() {
        let alive = |at| refused(Reason::LeaderAlive, Time(at));
        let answers = [GRANTED, alive(30), alive(20), alive(40), Answer::Awaited];
        assert_eq!(round(Ballot::PreVote, &answers).free_at(3), Some(Time(30)));
    }

    /// Unlike a lease grant, `RecordBehind` does not expire.
    #[test]
    fn a_retry_ignores_grants_if_other_refusals_prevent_a_quorum() {
        let behind = refused(Reason::RecordBehind, Time::NEVER);
        let answers = [GRANTED, behind.clone(), behind];
        assert_eq!(round(Ballot::PreVote, &answers).free_at(2), None);
    }
}
