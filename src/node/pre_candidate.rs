//! The pre-candidate: asks whether it would be elected, and learns what it lacks before it leads.

use std::sync::Arc;

use super::campaign::{Answer, Campaign};
use super::common::Common;
use super::next::Next;
use super::succession::Wait;
use super::vote::Candidacy;
use crate::event::{Alarm, Ballot, Counted, Outcome, RoundOutcome, Trigger};
use crate::message::{CallError, Identity, Reason, Reply, ReplyBody, RequestId, Verdict};
use crate::quorum::Tally;
use crate::record::Record;
use crate::record::RecordId;
use crate::types::{NodeId, Term, Time};

/// What means something only to a pre-candidate.
#[derive(Debug)]
pub(super) struct PreCandidate {
    campaign: Campaign,
    stage: Stage,
    /// The refusals of this round by disks that the first record lists, and that have yet to store it.
    bootstrapping: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// A round is open. It is given up then.
    Asking { until: Time },
    /// A learned record is being written. The next round begins when it is durable.
    Learning,
    /// The round is over. The next one begins then.
    Pausing { until: Time },
}

impl PreCandidate {
    pub(super) fn new(campaign: Campaign) -> PreCandidate {
        PreCandidate { campaign, stage: Stage::Learning, bootstrapping: 0 }
    }

    pub(super) fn deadline(&self) -> Time {
        match self.stage {
            Stage::Asking { until } | Stage::Pausing { until } => until,
            Stage::Learning => Time::NEVER,
        }
    }

    fn is_asking(&self) -> bool {
        matches!(self.stage, Stage::Asking { .. })
    }

    /// Asks every voter for the term after this one. Nobody's state changes by that (S9).
    pub(super) fn start_round(&mut self, common: &mut Common) -> Next {
        let Some(term) = common.hard.term.next() else {
            common.alarm(Alarm::TermExhausted, None);
            return self.end(common, Outcome::Cancelled, None);
        };
        // A1: a learned record is durable before anybody hears of it.
        if common.storage.durable.last != common.hard.last() {
            self.stage = Stage::Learning;
            return Next::Stay;
        }
        self.bootstrapping = 0;
        let timeout = common.attempt_timeout();
        let wait = common.draw(timeout / 5, timeout * 3 / 5);
        self.stage = Stage::Asking { until: common.now + wait };
        self.campaign.start_round(common, Ballot::PreVote, term);
        let own = own_answer(common, term);
        if let Some(answer) = self.campaign.round.answer_of(&common.config.node) {
            *answer = own;
        }
        self.count(common)
    }

    pub(super) fn receive_reply(&mut self, common: &mut Common, reply: &Reply) -> Next {
        if !self.is_asking() {
            common.announce_reply(reply, Counted::No);
            return Next::Stay;
        }
        self.campaign.record_reply(common, reply);
        if self.campaign.round.contains(reply.id) {
            if reply.verdict == Verdict::Refused(Reason::NotAMember) {
                common.alarm(Alarm::NotAMember, Some(common.config.node.clone()));
            }
            let first =
                common.hard.record.as_ref().filter(|record| record.id == RecordId::default());
            if reply.verdict == Verdict::Refused(Reason::Amnesiac)
                && first.is_some_and(|first| first.has_voter(&reply.from.node, reply.from.disk))
            {
                self.bootstrapping += 1;
            }
            if let Some(next) = self.learn(common, reply) {
                return next;
            }
        }
        self.count(common)
    }

    pub(super) fn record_reachable(&mut self, node: &NodeId) {
        self.campaign.record_reachable(node);
    }

    pub(super) fn receive_call_failed(
        &mut self,
        common: &mut Common,
        id: RequestId,
        to: &NodeId,
        error: CallError,
    ) -> Next {
        if self.campaign.record_failure(common, id, to, error) {
            return self.count(common);
        }
        Next::Stay
    }

    /// A1 (learn before lead): takes over the newer record or term that a refusal brings, and asks
    /// again in a new round. Without that, a node that could lead may be refused for ever.
    fn learn(&mut self, common: &mut Common, reply: &Reply) -> Option<Next> {
        let Verdict::Refused(reason) = reply.verdict else { return None };
        // S9: a living leader or a quarantine raises nobody's term, and a stranger neither.
        if matches!(
            reason,
            Reason::LeaderAlive
                | Reason::RestartQuarantine
                | Reason::WrongCluster
                | Reason::Unsupported
                | Reason::NotAMember
                | Reason::Unverified
        ) {
            return None;
        }
        if let ReplyBody::Vote { record: Some(record), .. } = &reply.body
            && Some(record.id) > common.hard.last()
        {
            self.adopt(common, record, reply.term, &reply.from);
            return Some(Next::Stay);
        }
        if reply.term > common.hard.term {
            self.campaign.end_round(common, RoundOutcome::NotWon);
            common.advance_term(reply.term);
            return Some(self.start_round(common));
        }
        None
    }

    /// Ends the round, and begins the next one once the record is durable.
    pub(super) fn adopt(
        &mut self,
        common: &mut Common,
        record: &Arc<Record>,
        term: Term,
        from: &Identity,
    ) {
        if self.is_asking() {
            self.campaign.end_round(common, RoundOutcome::NotWon);
        }
        common.adopt_record(record, term, from);
        self.stage = Stage::Learning;
    }

    /// A write is durable, that of a learned record perhaps.
    pub(super) fn receive_persisted(&mut self, common: &mut Common) -> Next {
        if self.stage != Stage::Learning || common.storage.durable.last != common.hard.last() {
            return Next::Stay;
        }
        // The learned record may leave this node out.
        if common.is_promotable() {
            self.start_round(common)
        } else {
            self.end(common, Outcome::Cancelled, None)
        }
    }

    fn count(&mut self, common: &mut Common) -> Next {
        if !self.is_asking() {
            return Next::Stay;
        }
        let me = &common.config.node;
        let own = self.campaign.round.answer_of(me).is_some_and(|answer| answer.is_granted());
        match self.campaign.round.tally() {
            Tally::Open => Next::Stay,
            // E2 holds for the own vote, too: a promise forbids it, whatever the others say.
            Tally::Won if own => {
                self.campaign.end_round(common, RoundOutcome::Won);
                Next::Vote(self.campaign.clone())
            }
            Tally::Won | Tally::Lost => self.lose(common),
        }
    }

    fn lose(&mut self, common: &mut Common) -> Next {
        if let Some(until) = self.campaign.evidence_retry_at(common) {
            self.campaign.end_round(common, RoundOutcome::NotWon);
            self.stage = Stage::Pausing { until };
            return Next::Stay;
        }
        let unreachable = self.campaign.round.count(Answer::has_failed);
        let outcome = self.why_lost(common, unreachable);
        // V3: so many hold a newer record without this node that it was removed while it was away.
        // It campaigns no more, until a leader tells it otherwise, and the others elect without it.
        if common.voters() - self.excluded_by() < common.quorum() {
            let _ = self.end(common, outcome, None);
            return Next::Wait(Wait::for_leader(Trigger::Startup));
        }
        let retry_at = self.campaign.retry_at(common).max(self.may_be_removed_until(common));
        self.end(common, outcome, Some(retry_at))
    }

    /// How many voters hold a newer record in which this node is no member.
    fn excluded_by(&self) -> usize {
        self.campaign.round.refused_for(Reason::NotAMember)
    }

    /// A node that one voter no longer takes for a member asks less often.
    fn may_be_removed_until(&self, common: &Common) -> Time {
        match self.excluded_by() {
            0 => Time::ZERO,
            _ => common.now + common.timing.election_timeout_min,
        }
    }

    fn why_lost(&self, common: &mut Common, unreachable: usize) -> Outcome {
        let (voters, quorum) = (common.voters(), common.quorum());
        let amnesiac = self.campaign.round.refused_for(Reason::Amnesiac);
        if voters - amnesiac.saturating_sub(self.bootstrapping) < quorum {
            // D2: too few disks are left that remember, and no rule can name a new one.
            common.alarm(Alarm::DiskAdmissionImpossible, None);
        }
        if voters - unreachable < quorum {
            Outcome::QuorumUnreachable
        } else {
            Outcome::PreVoteRefused
        }
    }

    /// The pause is over, or no more answers come in time: a new attempt costs nobody anything.
    pub(super) fn tick(&mut self, common: &mut Common) -> Next {
        match self.stage {
            Stage::Pausing { until } if common.now >= until => self.start_round(common),
            Stage::Asking { until } if common.now >= until => {
                let outcome = self.why_lost(common, self.campaign.round.count(Answer::is_open));
                let free_at = self.campaign.free_at(common).unwrap_or(common.now);
                let retry_at = free_at.max(self.may_be_removed_until(common));
                self.end(common, outcome, Some(retry_at))
            }
            _ => Next::Stay,
        }
    }

    pub(super) fn end(
        &mut self,
        common: &mut Common,
        outcome: Outcome,
        retry_at: Option<Time>,
    ) -> Next {
        if self.is_asking() {
            self.campaign.end_round(common, RoundOutcome::NotWon);
        }
        Next::Wait(self.campaign.end(common, outcome, None, retry_at))
    }
}

/// What this node answers to its own pre-vote.
fn own_answer(common: &Common, term: Term) -> Answer {
    let me = common.instance();
    let last = common.hard.last();
    let candidacy = Candidacy { candidate: &me, amnesiac: false, term, last, transfer: None };
    match common.check_vote(&candidacy, Time::ZERO) {
        Ok(()) => Answer::Granted { free_at: common.own_barrier() },
        Err(refusal) => Answer::Refused {
            reason: refusal.reason,
            free_at: refusal.remaining.map_or(Time::NEVER, |remaining| common.now + remaining),
            voted_for: None,
        },
    }
}
