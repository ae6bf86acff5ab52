//! Decides votes. One check serves both pre-votes and votes, so that a pre-vote is refused whenever
//! the vote would be.

use std::time::Duration;

use super::Node;
use super::common::Common;
use super::request::{Candidacy, PendingRequest};
use super::role::Role;
use crate::raft::event::PersistCause;
use crate::raft::message::{Instance, LeaderHint, Reason, ReplyBody, Verdict};
use crate::raft::record::RecordId;
use crate::raft::types::{Term, Time};

pub(super) struct Refusal {
    pub(super) reason: Reason,
    /// The time until the reason expires, if it does.
    pub(super) remaining: Option<Duration>,
}

impl From<Reason> for Refusal {
    fn from(reason: Reason) -> Refusal {
        Refusal { reason, remaining: None }
    }
}

impl Common {
    /// Checks whether this node would vote for the candidate. Changes no timer, vote or contact
    /// (S9). If several reasons forbid the vote, the first is returned.
    ///
    /// A leader refuses all votes until `leads_until`.
    pub(super) fn check_vote(
        &self,
        candidacy: &Candidacy<'_>,
        leads_until: Time,
    ) -> Result<(), Refusal> {
        // E8: the disk's content is unknown, and may include an earlier vote.
        if self.storage.has_failed() {
            return Err(Reason::StorageError.into());
        }
        let Some(record) = &self.hard.record else { return Err(Reason::Amnesiac.into()) };
        // A probe only asks for this node's record, which the refusal carries (S13).
        if candidacy.last.is_none() {
            return Err(Reason::RecordBehind.into());
        }

        // D2: a disk that has forgotten its votes neither votes nor is voted for.
        if self.is_amnesiac() || candidacy.amnesiac {
            return Err(Reason::Amnesiac.into());
        }

        // Dissertation §4.2.2: a voter need not know that it is one. The newer record of the two
        // decides whose vote counts, and who may campaign from which disk.
        if candidacy.last <= Some(record.id) {
            if !record.has_voter(&self.config.node, self.identity.disk) {
                return Err(Reason::NotAVoter.into());
            }
            if let Some(member) = record.member(&candidacy.candidate.node) {
                if !member.voter {
                    return Err(Reason::NotAVoter.into());
                }
                if member.disk != candidacy.candidate.disk {
                    return Err(Reason::Amnesiac.into());
                }
            }
        }

        // §5.1: a request of an earlier term is refused.
        if candidacy.term < self.hard.term {
            return Err(Reason::StaleTerm.into());
        }
        // D2: an earlier disk of this node may have voted up to that term.
        if self.storage.durable.votes_above.is_some_and(|term| candidacy.term <= term) {
            return Err(Reason::Amnesiac.into());
        }

        // Dissertation §4.2.3: a node that is in contact with a leader refuses its rivals.
        self.check_promises(candidacy, leads_until)?;

        // §5.2: one vote a term, first come first served.
        if candidacy.term == self.hard.term && self.has_voted_for_another(candidacy.candidate) {
            return Err(Reason::AlreadyVoted.into());
        }

        // §5.4.1: a voter refuses a candidate whose log is less up to date than its own (S6).
        if candidacy.last < Some(record.id) {
            return Err(Reason::RecordBehind.into());
        }
        Ok(())
    }

    /// Refuses the vote while a leader's lease may depend on this node (E2, E3, E7).
    fn check_promises(&self, candidacy: &Candidacy<'_>, leads_until: Time) -> Result<(), Refusal> {
        let for_now = |reason, remaining| Err(Refusal { reason, remaining: Some(remaining) });
        // E7: this node leads, and would depose itself.
        if leads_until > self.now {
            return for_now(Reason::LeaderAlive, leads_until.since(self.now));
        }

        // E3: lease grants from before the restart are forgotten, but still binding.
        let quarantine = self.promises.quarantine(self.now);
        if quarantine > Duration::ZERO {
            return for_now(Reason::RestartQuarantine, quarantine);
        }

        // E2: the lease grant to the current leader.
        let remaining = self.promises.forbids(self.now, candidacy.candidate);
        if remaining > Duration::ZERO && !self.is_exempt(candidacy) {
            return for_now(Reason::LeaderAlive, remaining);
        }
        Ok(())
    }

    /// Whether this vote is exempt from the lease grant: the leader handed over to the candidate
    /// (E4), or this node has its own evidence of the leader's crash (E2).
    fn is_exempt(&self, candidacy: &Candidacy<'_>) -> bool {
        let Some(promise) = self.promises.current() else { return true };
        let handed_over = candidacy
            .transfer
            .is_some_and(|(leader, term)| leader.is(&promise.to) && *term == promise.term);
        let lost = self
            .evidence
            .as_ref()
            .is_some_and(|lost| lost.leader.is(&promise.to) && lost.term == promise.term);
        handed_over || lost
    }

    /// When this node's lease grants to others end. It may lead before that, but not exclusively.
    pub(super) fn own_barrier(&self) -> Time {
        self.promises.others_until(&self.instance())
    }

    /// S2: a vote is for one start of the candidate, so a process on a copy of its disk is another
    /// candidate. Only the node's name is stored, so after a restart the vote matches no start.
    fn has_voted_for_another(&self, candidate: &Instance) -> bool {
        let same = self.voted_instance.as_ref().is_some_and(|voted| voted.is(candidate));
        self.hard.voted_for.is_some() && !same
    }
}

impl Node {
    /// Dissertation §9.6: replies with the verdict that a vote would get.
    pub(super) fn receive_pre_vote(&mut self, request: &PendingRequest, last: Option<RecordId>) {
        // A candidate probes a voter whose vote is late. This refusal tells it that the vote is
        // still being written.
        if last.is_none() && self.common.is_writing_vote_for(request) {
            return self.refuse_vote(request, &Reason::StorageStalled.into());
        }

        // While a slow vote is being written or on its way, a pre-vote for a later term is refused,
        // so that the current election can finish (`slow_vote.rs`).
        let is_deferred = last.is_some() && self.common.defers_pre_vote(request);
        let candidacy = Candidacy {
            candidate: &request.sender(),
            amnesiac: request.from.amnesiac,
            term: request.term,
            last,
            transfer: None,
        };

        match self.common.check_vote(&candidacy, self.role.leads_until(self.common.now)) {
            Ok(()) if is_deferred => self.refuse_vote(request, &Reason::StorageStalled.into()),
            Ok(()) => self.common.grant(request, Duration::ZERO),
            Err(refusal) => self.refuse_vote(request, &refusal),
        }
    }

    /// Paper §5.2, §5.4.1: grants or refuses a vote.
    pub(super) fn receive_request_vote(
        &mut self,
        request: PendingRequest,
        last: Option<RecordId>,
        transfer: Option<(Instance, Term)>,
    ) {
        // E4: the exemption holds for one campaign, in the very next term.
        let transfer = transfer.filter(|(_, leader_term)| leader_term.next() == Some(request.term));
        let candidate = request.sender();
        let candidacy = Candidacy {
            candidate: &candidate,
            amnesiac: request.from.amnesiac,
            term: request.term,
            last,
            transfer: transfer.as_ref(),
        };
        let checked = self.common.check_vote(&candidacy, self.role.leads_until(self.common.now));

        // §5.1: a later term is entered even if its candidate is refused for an old record. Any
        // other refusal changes nothing (S11), and neither does a candidate without a record.
        let enters_term = match &checked {
            Ok(()) => true,
            Err(refusal) => refusal.reason == Reason::RecordBehind && last.is_some(),
        };
        if enters_term && request.term > self.common.hard.term {
            self.enter_term(request.term);
        }

        if let Role::Candidate(own) = &mut self.role
            && request.term == self.common.hard.term
        {
            own.record_rival(&request.from);
        }

        match checked {
            Ok(()) => self.grant_vote(request, candidate, transfer),
            Err(refusal) => self.refuse_vote(&request, &refusal),
        }
    }

    fn grant_vote(
        &mut self,
        request: PendingRequest,
        candidate: Instance,
        transfer: Option<(Instance, Term)>,
    ) {
        let common = &mut self.common;
        if let Some((leader, leader_term)) = transfer {
            common.promises.release(&leader, leader_term);
        }
        common.extend_handover(&candidate.node);

        // S5: a repeated request gets the same vote.
        if common.hard.voted_for.is_none() {
            common.hard.voted_for = Some(candidate.node.clone());
            common.voted_instance = Some(candidate);
            common.storage.changed(PersistCause::Vote { call: request.call });
            common.time_vote();
        }

        // V1: once the vote is durable, repeated requests do not reset the election timeout.
        // Otherwise one candidate could keep all others from leading. A node without work is the
        // exception: if it won, it would only hand over to the same slow candidate again.
        // Test: `tests/protocol/rules/learning.rs`.
        let durable = &common.storage.durable;
        let is_durable =
            durable.term == common.hard.term && durable.voted_for == common.hard.voted_for;
        let defers_to_candidate = common.is_leaderless() && !common.wants_to_lead.is_willing();
        if !is_durable || defers_to_candidate {
            let next = self.role.grant_vote(common);
            self.enter(next);
        }

        // S3: no vote leaves before it is durable.
        self.common.grant_when_durable(request, Duration::ZERO);
    }

    /// Refuses the vote, with details for the candidate: how long the reason lasts, a newer record,
    /// or the known leader.
    fn refuse_vote(&mut self, request: &PendingRequest, refusal: &Refusal) {
        let record = match refusal.reason {
            // A1: the candidate learns the record before it leads.
            Reason::RecordBehind => self.common.hard.record.clone(),
            _ => None,
        };
        let leader_hint = match refusal.reason {
            // V6: even a node without a vote may be the only one in contact with both the leader
            // and the candidate.
            Reason::LeaderAlive | Reason::Amnesiac | Reason::NotAVoter => self.known_leader(),
            _ => None,
        };
        let voted_for = match refusal.reason {
            Reason::AlreadyVoted => self.common.hard.voted_for.clone(),
            _ => None,
        };

        let remainder = refusal.remaining.unwrap_or_default();
        let body = ReplyBody::Vote { remainder, record, leader_hint, voted_for };
        self.common.answer(request, Verdict::Refused(refusal.reason), body);
    }

    /// The hint to send to peers. Its age counts from the last *direct* contact with the leader, so
    /// that forwarding does not refresh it.
    fn known_leader(&self) -> Option<LeaderHint> {
        let common = &self.common;
        let direct = |leader, age| Some(LeaderHint { leader, term: common.hard.term, age });

        if let Role::Leader(_) = &self.role {
            return direct(common.config.node.clone(), Duration::ZERO);
        }
        if let Role::Follower(follower) = &self.role
            && let Some(leader) = follower.leader()
        {
            return direct(leader.instance.node.clone(), common.now.since(leader.contact));
        }

        common.leader_hint()
    }
}
