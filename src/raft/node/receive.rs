//! Dispatches requests, replies and write results to the current role.

use std::time::Duration;

use super::Node;
use super::claims::Claims;
use super::follower::AppendEntries;
use super::io::Input;
use super::next::Next;
use super::request::PendingRequest;
use super::role::Role;
use super::starts::NewerStartAction;
use crate::raft::event::{
    Alarm, CallId, Counted, EventKind, LeadershipEnd, LossOfLeader, Outcome, StopCause, Trigger,
    WriteId,
};
use crate::raft::message::{
    CallError, Instance, Reason, Reply, Request, RequestBody, RequestId, RequestKind, Verdict,
};
use crate::raft::types::{NodeId, Term, TraceContext};

impl Node {
    /// Checks the sender (`admission.rs`), and handles the request. `call` identifies it for the
    /// reply, and `peer` is the sender as the transport authenticated it, if it did.
    pub(super) fn receive_request(
        &mut self,
        call: CallId,
        request: &Request,
        context: TraceContext,
        peer: Option<&NodeId>,
    ) {
        let mut pending = PendingRequest::new(call, request, self.common.now);
        // If the request gets an event, so does its reply.
        pending.announced = self.common.announce_request(call, request, context);

        if let Err((reason, alarm)) = self.admit_request(request, peer) {
            if let Some(alarm) = alarm {
                self.common.alarm(alarm, Some(request.from.node.clone()));
            }
            pending.from_member = self.common.is_from_member(request, peer);
            return self.common.refuse(&pending, reason);
        }

        self.common.remember_start(&request.from);
        if let Some(newer_start) = &request.newer_start {
            self.common.verify_newer_start(&request.from.node, newer_start);
        }

        if request.asks_to_leave()
            && let Role::Leader(leader) = &mut self.role
            && let Some(reason) = leader.receive_leave_request(&mut self.common, &request.from)
        {
            return self.common.refuse(&pending, reason);
        }

        match request.body {
            // The driver has not allowed a bootstrap yet (`bootstrap.rs`). The usual reply, that
            // this node has no record, would count as its agreement to one.
            RequestBody::PreVote { last: None } if self.bootstrap.lacks_consent(&self.common) => {
                self.common.refuse(&pending, Reason::Unverified);
            }
            RequestBody::PreVote { last } => {
                self.bootstrap.probe_back(&mut self.common, &request.from);
                self.receive_pre_vote(&pending, last);
            }
            RequestBody::RequestVote { last, ref transfer } => {
                self.receive_request_vote(pending, last, transfer.clone());
            }
            RequestBody::AppendEntries {
                promise,
                ref record,
                committed,
                rank,
                election,
                ref timing,
                ..
            } => {
                let record = record.as_ref();
                let timing = timing.as_deref();
                let append = AppendEntries { promise, record, committed, rank, election, timing };
                self.receive_append_entries(pending, &append);
            }
            RequestBody::TimeoutNow => self.receive_timeout_now(&pending),
            RequestBody::Resign => self.receive_resign(&pending),
        }
    }

    /// Refuses requests after a stop, so that callers do not wait for a timeout.
    pub(super) fn refuse_when_stopped(&mut self, input: &Input) {
        if let Input::Request { call, request, peer, .. } = input {
            let mut pending = PendingRequest::new(*call, request, self.common.now);
            pending.from_member = self.common.is_from_member(request, peer.as_ref());
            self.common.refuse(&pending, Reason::Stopping);
        }
    }

    /// Paper §5.2: in any role, follows a leader of the current term or a later one.
    fn receive_append_entries(&mut self, request: PendingRequest, append: &AppendEntries<'_>) {
        let leader = request.sender();
        if let Err(reason) = self.check_leader(&leader, request.term) {
            let body = self.common.append_reply(Duration::ZERO);
            return self.common.answer(&request, Verdict::Refused(reason), body);
        }

        if request.term > self.common.hard.term {
            self.enter_term(request.term);
        }
        let next = match &mut self.role {
            Role::PreCandidate(pre_candidate) => {
                pre_candidate.end(&mut self.common, Outcome::Superseded, None)
            }
            Role::Candidate(candidate) => candidate.lose_to(&mut self.common, leader.node.clone()),
            _ => Next::Stay,
        };
        self.enter(next);

        let Role::Follower(follower) = &mut self.role else { return };
        let last_before = self.common.hard.last();
        follower.receive_append_entries(&mut self.common, &leader, request, append);
        if self.common.hard.last() != last_before {
            // The leader's record supersedes any pending claim.
            self.claims = Claims::default();
        }
    }

    /// Checks that the sender may be followed in `term`.
    fn check_leader(&mut self, leader: &Instance, term: Term) -> Result<(), Reason> {
        let common = &mut self.common;
        if term < common.hard.term {
            return Err(Reason::StaleTerm);
        }

        // E4: a leader that resigned gets no more lease grants in its term.
        if common.promises.has_resigned(leader, term) {
            return Err(Reason::Resigned);
        }

        // S1: a term has at most one leader.
        let knows_other_leader = common.leader.as_ref().is_some_and(|known| *known != leader.node);
        if term == common.hard.term && knows_other_leader {
            common.alarm(Alarm::Equivocation, Some(leader.node.clone()));
            return Err(Reason::StaleTerm);
        }
        Ok(())
    }

    /// Dissertation §3.10: the leader hands over to this node.
    fn receive_timeout_now(&mut self, request: &PendingRequest) {
        let campaign = match &mut self.role {
            Role::Follower(follower) => follower.receive_timeout_now(&mut self.common, request),
            _ => Err(Reason::NotLeader),
        };

        match campaign {
            Ok(next) => {
                self.enter(next);
                self.common.grant(request, Duration::ZERO);
            }
            Err(reason) => self.common.refuse(request, reason),
        }
    }

    /// Releases the lease grant to the resigning leader in that term, and no other (E4).
    fn receive_resign(&mut self, request: &PendingRequest) {
        let common = &mut self.common;
        let leader = request.sender();
        let term = request.term;
        common.promises.release(&leader, term);
        common.emit(EventKind::LeaderResigned { leader: leader.node.clone(), resigned_term: term });

        if let Role::Follower(follower) = &mut self.role
            && follower.follows(common, &leader, term)
        {
            follower.forget_leader(common, LossOfLeader::Resigned);
        }

        // The leader is known to be gone, so there is no need to wait for the election timeout.
        // Story: `rule_resign`.
        if common.leader.is_none() && term >= common.hard.term {
            let at = common.next_campaign_time(common.timing.round_timeout() / 2);
            if let Role::Follower(follower) = &mut self.role {
                follower.campaign_earlier(common, Trigger::LeaderResigned, at);
            }
        }

        common.grant(request, Duration::ZERO);
    }
}

impl Node {
    /// Drops outdated and foreign replies, and passes the others to the role that awaits them.
    pub(super) fn receive_reply(&mut self, reply: &Reply) {
        if self.is_outdated_refusal(reply) {
            return;
        }

        let common = &mut self.common;
        // S3: ignore a reply to an earlier start of this node, or to a request never sent.
        if !reply.to.is(&common.instance()) || reply.id >= common.next_request {
            return;
        }
        if let Err(alarm) = common.admit_reply(reply) {
            return common.alarm(alarm, Some(reply.from.node.clone()));
        }

        // The sender runs on a disk of which a newer start is known.
        if common.is_superseded(&reply.from) {
            return common.announce_superseded_vote(reply);
        }
        common.remember_start(&reply.from);
        if reply.verdict == Verdict::Refused(Reason::DuplicateNode)
            && common.is_known_member(&reply.from.node)
        {
            return self.receive_newer_start(reply);
        }

        let next = match (&mut self.role, reply.kind) {
            (_, RequestKind::PreVote) => return self.receive_pre_vote_reply(reply),
            (Role::Candidate(candidate), RequestKind::RequestVote) => {
                candidate.receive_reply(common, reply)
            }
            (_, RequestKind::RequestVote) => return common.announce_reply(reply, Counted::No),
            (Role::Leader(leader), RequestKind::AppendEntries) => {
                leader.receive_append_reply(common, reply)
            }
            (_, RequestKind::AppendEntries) => return,
            (_, RequestKind::TimeoutNow) => return self.receive_timeout_now_reply(reply),
            (_, RequestKind::Resign) => return common.announce_reply(reply, Counted::Yes),
        };
        self.enter(next);
    }

    /// Handles a pre-vote reply, which may also answer a probe.
    fn receive_pre_vote_reply(&mut self, reply: &Reply) {
        let common = &mut self.common;
        common.remember_leader_hint(reply);
        match &mut self.role {
            Role::PreCandidate(pre_candidate) => pre_candidate.record_reachable(&reply.from.node),
            Role::Candidate(candidate) => candidate.record_reachable(&reply.from.node),
            _ => {}
        }

        if self.bootstrap.is_obsolete_reply(common, reply) {
            return;
        }
        if self.claims.is_answer(common, reply) {
            return self.receive_verification(reply);
        }
        if common.receive_leave_reply(reply) {
            return;
        }

        let next = match &mut self.role {
            Role::Follower(_) if common.hard.record.is_none() => {
                return self.bootstrap.receive_reply(common, reply);
            }
            Role::PreCandidate(pre_candidate) => pre_candidate.receive_reply(common, reply),
            Role::Candidate(candidate) if candidate.awaits_probe(reply.id) => {
                return candidate.receive_probe_reply(common, reply);
            }
            _ => return common.announce_reply(reply, Counted::No),
        };
        self.enter(next);
    }

    /// Handles a member's reply to a probe for a claimed record.
    fn receive_verification(&mut self, reply: &Reply) {
        let common = &mut self.common;
        let Some(record) = self.claims.receive_reply(common, reply) else { return };

        match &mut self.role {
            // A1: only a leaderless node adopts a record from a peer. A leader sends its own.
            Role::Follower(follower) if follower.leader().is_none() => {
                self.claims = Claims::default();
                self.bootstrap.learn_record(common, &record, reply.term, &reply.from);
            }
            Role::Follower(follower)
                if follower.follows(common, &reply.from.instance(), reply.term) =>
            {
                // The leader itself has confirmed the record, and sends it next.
                self.claims.trust(record);
            }
            // The leader was probed too, and only its reply counts.
            Role::Follower(_) => {}
            Role::PreCandidate(pre_candidate) => {
                self.claims = Claims::default();
                pre_candidate.adopt(common, &record, reply.term, &reply.from);
            }
            _ => self.claims = Claims::default(),
        }
    }

    fn receive_timeout_now_reply(&mut self, reply: &Reply) {
        let counted = if self.common.handover.is_some() { Counted::Yes } else { Counted::No };
        self.common.announce_reply(reply, counted);
        if !reply.verdict.is_granted() && self.awaits_successor(reply.id) {
            self.fail_transfer();
        }
    }

    pub(super) fn receive_call_failed(&mut self, id: RequestId, to: &NodeId, error: CallError) {
        if self.awaits_successor(id) {
            self.fail_transfer();
            let kind = RequestKind::TimeoutNow;
            return self.common.emit(EventKind::CallFailed { id, to: to.clone(), kind, error });
        }

        let common = &mut self.common;
        let next = match &mut self.role {
            Role::PreCandidate(pre_candidate) => {
                pre_candidate.receive_call_failed(common, id, to, error)
            }
            Role::Candidate(candidate) => {
                return candidate.receive_call_failed(common, id, to, error);
            }
            Role::Leader(leader) => return leader.receive_call_failed(common, id, to, error),
            Role::Follower(_) | Role::Stopped(_) => return,
        };
        self.enter(next);
    }

    /// D1: handles a member's report of a newer start of this node's disk.
    fn receive_newer_start(&mut self, reply: &Reply) {
        match self.common.learn_newer_start(reply) {
            // The leader was added after this disk was copied, and members will not confirm it to an
            // outdated start. So this node can follow it only with a new disk id. A copy from before
            // the first record cannot even ask about a leader, and has nothing to lose.
            NewerStartAction::Continue
                if self.claims.is_about_leader(reply) || self.common.hard.record.is_none() =>
            {
                self.common.renew_disk();
            }
            NewerStartAction::Continue => {}
            // Neither vote nor lead until this node has a new disk id (`starts.rs`).
            NewerStartAction::Suspend => {
                let next = self.role.give_up(&mut self.common, LeadershipEnd::Removed);
                self.enter(next);
                self.common.refresh_identity();
            }
            NewerStartAction::Stop => self.stop(StopCause::DuplicateNode),
        }
    }
}

impl Node {
    /// Handles a finished write, and releases the replies that waited for it (S3).
    pub(super) fn receive_persisted(&mut self, write: WriteId) {
        let Some(finished) = self.common.finish_write(write) else { return };

        // A leaderless node schedules a campaign if this write has reset its failed storage, has
        // admitted its disk, or has stored a vote that took long (`slow_vote.rs`).
        if finished.recovered && self.common.is_leaderless() {
            let wait = self.common.election_timeout(Trigger::ElectionTimeout);
            self.enter(Next::Wait(wait));
        }

        let was_admitted = self.common.refresh_identity();
        if was_admitted && self.common.is_leaderless() {
            let wait = self.common.first_campaign();
            self.enter(Next::Wait(wait));
        }

        if let Some(wait) = self.common.finish_slow_vote()
            && self.common.is_leaderless()
        {
            self.enter(Next::Wait(wait));
        }

        self.common.release_answers();
        let next = self.role.receive_persisted(&mut self.common);
        self.enter(next);

        // While the write was stalled, this node could not campaign.
        if finished.stalled {
            self.campaign_after_obstacle();
        }
    }

    /// Handles a failed write: this node can neither vote nor lead until its storage is reset (E8).
    pub(super) fn receive_persist_failed(&mut self, write: WriteId, error: String) {
        if self.common.fail_write(write, error) {
            let next = self.role.give_up(&mut self.common, LeadershipEnd::StorageStalled);
            self.enter(next);
        }
    }
}
