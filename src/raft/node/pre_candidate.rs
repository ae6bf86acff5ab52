//! The pre-candidate role: checks that it could win (dissertation §9.6), and adopts newer records.
//!
//! Adopting a record is rule A1 in `src/properties.md`. For example, a partition leaves `c` as the
//! only member that reaches a majority, but `c` has missed the last record. Under the paper's
//! rules, the voters refuse `c` (§5.4.1), and nobody can win. Here the refusal carries the newer
//! record. `c` stores that record, asks again, and wins.

use std::sync::Arc;

use super::campaign::{Answer, Campaign};
use super::common::Common;
use super::next::Next;
use super::request::Candidacy;
use super::succession::Wait;
use crate::raft::event::{Alarm, Ballot, Counted, Outcome, RoundOutcome, Trigger};
use crate::raft::message::{CallError, Identity, Reason, Reply, ReplyBody, RequestId, Verdict};
use crate::raft::quorum::Tally;
use crate::raft::record::{Record, RecordId};
use crate::raft::types::{NodeId, Term, Time};

#[derive(Debug)]
pub(super) struct PreCandidate {
    campaign: Campaign,
    stage: Stage,
    /// The number of `Amnesiac` refusals in this round that show no lost disk of their sender.
    intact_disks: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// A round is open, and times out at `until`.
    Asking { until: Time },
    /// A learned record is being written. The next round begins when it is durable.
    Learning,
    /// The round is over, and the next begins at `until`.
    Pausing { until: Time },
}

impl PreCandidate {
    /// Returns a pre-candidate without an open round. `start_round` opens the first.
    pub(super) fn new(campaign: Campaign) -> PreCandidate {
        PreCandidate { campaign, stage: Stage::Learning, intact_disks: 0 }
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

    /// Sends a pre-vote for the next term to every voter. This changes no node's state (S9).
    pub(super) fn start_round(&mut self, common: &mut Common) -> Next {
        let Some(term) = common.hard.term.next() else {
            common.alarm(Alarm::TermExhausted, None);
            return self.end(common, Outcome::Cancelled, None);
        };

        // A1: an adopted record must be durable before a request names it.
        if common.storage.durable.last != common.hard.last() {
            self.stage = Stage::Learning;
            return Next::Stay;
        }

        self.intact_disks = 0;
        // A pre-vote waits for no disk and is free to retry, so its round is shorter than a vote's.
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
            // A pre-vote waits for no disk, so it measures the distance.
            // Without a leader, nobody else tells this node. Story:
            // `campaign_measured_by_pre_vote`.
            common.allow_for(common.now.since(self.campaign.round.started));

            if reply.verdict == Verdict::Refused(Reason::NotAMember) {
                common.alarm(Alarm::NotAMember, Some(common.config.node.clone()));
            }
            if is_bootstrapping(common, reply) || objects_to_this_disk(reply) {
                self.intact_disks += 1;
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

    /// A1 (learn before lead): adopts the newer record or term from a refusal, and starts a new
    /// round. Otherwise a node that could lead might be refused forever.
    fn learn(&mut self, common: &mut Common, reply: &Reply) -> Option<Next> {
        let Verdict::Refused(reason) = reply.verdict else { return None };
        // S9: a refusal due to a live leader, a quarantine or an unknown node raises no term.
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

            // The voter's candidate may be about to win, and a later term would depose it. The wait
            // is not worth it if it would be a whole election timeout.
            // Story: `scenario_56_transfer_to_another_region`.
            if reason == Reason::AlreadyVoted && common.config.timing.has_short_rounds() {
                self.stage = Stage::Pausing { until: common.now + common.time_to_win() };
                return Some(Next::Stay);
            }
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

    /// Starts the next round if the finished write stored an adopted record.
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

    /// Tallies the open round, and moves on to the real vote if it is won.
    fn count(&mut self, common: &mut Common) -> Next {
        if !self.is_asking() {
            return Next::Stay;
        }

        let me = &common.config.node;
        let has_own_vote =
            self.campaign.round.answer_of(me).is_some_and(|answer| answer.is_granted());
        match self.campaign.round.tally() {
            Tally::Open => {
                self.shorten_distant_round(common);
                Next::Stay
            }
            // E2: a lease grant also forbids this node's own vote, whatever the others answer.
            Tally::Won if has_own_vote => {
                self.campaign.end_round(common, RoundOutcome::Won);
                Next::Vote(self.campaign.clone())
            }
            Tally::Won | Tally::Lost => self.lose(common),
        }
    }

    /// Ends the round as soon as the lease grants that prevent a quorum have expired. At a distance
    /// it would otherwise wait several round trips for the lost leader's answer.
    ///
    /// Story: `scenario_62_distant_voter_is_bound_longer`.
    fn shorten_distant_round(&mut self, common: &Common) {
        if let Stage::Asking { until } = &mut self.stage
            && !common.known_distance().is_zero()
            && let Some(free_at) = self.campaign.round.free_at(common.quorum())
        {
            *until = free_at.max(common.now).min(*until);
        }
    }

    /// Handles a lost round: pauses before another round, or ends the campaign.
    fn lose(&mut self, common: &mut Common) -> Next {
        // This node has seen signs of the leader's crash, and the voters should see them shortly.
        if let Some(until) = self.campaign.evidence_retry_at(common) {
            self.campaign.end_round(common, RoundOutcome::NotWon);
            self.stage = Stage::Pausing { until };
            return Next::Stay;
        }

        let unreachable = self.campaign.round.count(Answer::has_failed);
        let outcome = self.why_lost(common, unreachable);

        // V3: so many voters hold a newer record without this node that it must have been removed.
        // It stops campaigning until a leader contacts it, and the others elect without it.
        // Story: `scenario_31_removed_while_away`.
        if common.voters() - self.excluded_by() < common.quorum() {
            let _ = self.end(common, outcome, None);
            return Next::Wait(Wait::for_leader(Trigger::Startup));
        }

        let retry_at = self.campaign.retry_at(common).max(self.earliest_retry(common));
        self.end(common, outcome, Some(retry_at))
    }

    /// The number of voters whose newer record does not list this node.
    fn excluded_by(&self) -> usize {
        self.campaign.round.refused_for(Reason::NotAMember)
    }

    /// The earliest retry: a node backs off if any voter no longer lists it as a member.
    ///
    /// Distant nodes that all keep asking a voter with a slow write would split the vote when it
    /// ends. So only the one whose turn it is keeps asking.
    ///
    /// Stories: `campaign_removed_member`, `campaign_first_turn`.
    fn earliest_retry(&self, common: &mut Common) -> Time {
        let awaits_write = self.campaign.round.refused_for(Reason::StorageStalled) > 0;
        if awaits_write && !common.known_distance().is_zero() && !common.has_first_turn() {
            return common.election_timeout(self.campaign.trigger).until;
        }

        match self.excluded_by() {
            0 => Time::ZERO,
            _ => common.now + common.timing.election_timeout_min,
        }
    }

    /// Classifies the loss, and raises an alarm if no election can succeed any more.
    fn why_lost(&self, common: &mut Common, unreachable: usize) -> Outcome {
        let voters = common.voters();
        let quorum = common.quorum();

        let amnesiac = self.campaign.round.refused_for(Reason::Amnesiac);
        if voters - amnesiac.saturating_sub(self.intact_disks) < quorum {
            // D2: too few admitted disks remain for a quorum, so no leader can admit new ones.
            common.alarm(Alarm::DiskAdmissionImpossible, None);
        }

        if voters - unreachable < quorum {
            Outcome::QuorumUnreachable
        } else {
            Outcome::PreVoteRefused
        }
    }

    /// Starts the next round after a pause, or ends a round that timed out. A pre-vote changes no
    /// state, so it may be retried at once, or at `free_at` if only lease grants prevent a quorum.
    pub(super) fn tick(&mut self, common: &mut Common) -> Next {
        match self.stage {
            Stage::Pausing { until } if common.now >= until => self.start_round(common),
            Stage::Asking { until } if common.now >= until => {
                let outcome = self.why_lost(common, self.campaign.round.count(Answer::is_open));
                let free_at = self.campaign.free_at(common).unwrap_or(common.now);
                let retry_at = free_at.max(self.earliest_retry(common));
                self.end(common, outcome, Some(retry_at))
            }
            _ => Next::Stay,
        }
    }

    /// Ends the campaign. The next starts at `retry_at`, or with `None` after an election timeout.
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

/// Whether the sender refused because it has not yet stored the first record, which lists its disk.
fn is_bootstrapping(common: &Common, reply: &Reply) -> bool {
    let Some(record) = &common.hard.record else { return false };
    let is_first = record.id == RecordId::default();
    is_first
        && reply.verdict == Verdict::Refused(Reason::Amnesiac)
        && record.has_voter(&reply.from.node, reply.from.disk)
}

/// Whether an admitted sender refused because of this node's disk, which its record has replaced.
fn objects_to_this_disk(reply: &Reply) -> bool {
    reply.verdict == Verdict::Refused(Reason::Amnesiac) && !reply.from.amnesiac
}

/// This node's answer to its own pre-vote.
fn own_answer(common: &Common, term: Term) -> Answer {
    let me = common.instance();
    let last = common.hard.last();
    let candidacy = Candidacy { candidate: &me, amnesiac: false, term, last, transfer: None };

    // `Time::ZERO`: this node does not lead. `own_barrier` is when its lease grants to others end.
    match common.check_vote(&candidacy, Time::ZERO) {
        Ok(()) => Answer::Granted { free_at: common.own_barrier() },
        Err(refusal) => Answer::Refused {
            reason: refusal.reason,
            free_at: refusal.remaining.map_or(Time::NEVER, |remaining| common.now + remaining),
            voted_for: None,
        },
    }
}
