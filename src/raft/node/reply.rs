//! Builds and sends replies. Those that must wait for the disk are held in [`super::persistence`].

use std::sync::Arc;
use std::time::Duration;

use super::common::Common;
use super::request::PendingRequest;
use crate::raft::event::{Ballot, Counted, EventKind, Role};
use crate::raft::message::{Identity, Reason, Reply, ReplyBody, RequestKind, Verdict};
use crate::raft::types::{ClusterHash, Term, TraceContext};

impl Common {
    /// Grants a request. `promised` is the length of the lease grant, used only for AppendEntries.
    pub(super) fn grant(&mut self, request: &PendingRequest, promised: Duration) {
        let body = match request.kind {
            RequestKind::PreVote | RequestKind::RequestVote => {
                // E2: this voter's remaining lease grants to others delay the new leader's lease.
                let remainder = self.promises.others_until(&request.sender()).since(self.now);
                ReplyBody::Vote { remainder, record: None, leader_hint: None, voted_for: None }
            }
            RequestKind::AppendEntries => self.append_reply(promised),
            RequestKind::TimeoutNow => ReplyBody::TimeoutNow { election: TraceContext::NONE },
            RequestKind::Resign => ReplyBody::None,
        };
        self.answer(request, Verdict::Granted, body);
    }

    pub(super) fn refuse(&mut self, request: &PendingRequest, reason: Reason) {
        self.answer(request, Verdict::Refused(reason), ReplyBody::None);
    }

    pub(super) fn append_reply(&self, promised: Duration) -> ReplyBody {
        // L5: only what the disk holds is acknowledged.
        let durable = self.storage.durable.last;
        let willingness = self.willingness();
        ReplyBody::Append { promised, durable, willingness, clock: None, status: None }
    }

    /// Sends a reply. All replies pass through here.
    pub(super) fn answer(&mut self, request: &PendingRequest, verdict: Verdict, body: ReplyBody) {
        // A granted pre-vote echoes the requested term: the voter's own has not changed (S9).
        let echoes = request.kind == RequestKind::PreVote && verdict.is_granted();
        let term = if echoes { request.term } else { self.hard.term };

        if self.announces_answer(request, &verdict) {
            self.emit(EventKind::RequestAnswered {
                call: request.call,
                id: request.id,
                to: request.from.node.clone(),
                kind: request.kind,
                asked_term: request.term,
                verdict: verdict.clone(),
                remainder: remainder_of(&body),
                processing_time: self.now.since(request.received),
                durable: self.storage.durable.last,
            });
        }

        // Tell a sender that runs from an old copy of its disk which later start this node knows.
        let newer_start = match verdict {
            Verdict::Refused(Reason::DuplicateNode) => self.newer_start_of(&request.from.node),
            _ => None,
        };
        let mut reply = Reply {
            from: self.identity_for(request),
            to: request.sender(),
            id: request.id,
            kind: request.kind,
            // S13: the term is hidden from non-members.
            term: if request.from_member { term } else { Term(0) },
            newer_start,
            verdict,
            processing_time: self.now.since(request.received),
            body,
            health: None,
            standing: None,
        };
        self.report.add_to(self.now, request, &mut reply);
        self.out.replies.push((request.call, reply));
    }

    /// Whether the reply gets an event: it does if its request had one (`announced`). Heartbeats
    /// are too frequent for one, unless refused.
    fn announces_answer(&self, request: &PendingRequest, verdict: &Verdict) -> bool {
        let refused_heartbeat = request.kind == RequestKind::AppendEntries && !verdict.is_granted();
        request.announced || (refused_heartbeat && self.role != Role::Stopped)
    }

    /// The identity to reply with. S13: a non-member gets the cluster hash and timing only if it
    /// sent them itself, because it could use them to pose as a member. The hash identifies the
    /// cluster's first record, and `timing` is a fingerprint of the timing settings.
    fn identity_for(&self, request: &PendingRequest) -> Arc<Identity> {
        let own = &self.identity;
        // A node without a record has no hash to hide, and must not look like another cluster.
        let knows_hash =
            request.from.cluster_hash == own.cluster_hash || own.cluster_hash == ClusterHash(0);
        let knows_timing = request.from.timing == own.timing;
        if request.from_member || (knows_hash && knows_timing) {
            return own.clone();
        }

        Arc::new(Identity {
            cluster_hash: if knows_hash { own.cluster_hash } else { ClusterHash::WITHHELD },
            timing: if knows_timing { own.timing } else { 0 },
            ..Identity::clone(own)
        })
    }

    /// Emits `ReplyReceived`. `counted` is `No` for a reply that came too late to count.
    pub(super) fn announce_reply(&mut self, reply: &Reply, counted: Counted) {
        let discarded =
            (is_vote(reply) && self.has_no_vote(&reply.from)).then_some(Reason::Amnesiac);
        self.emit_reply(reply, discarded, counted);
    }

    /// Emits `ReplyReceived` for a vote that is ignored because its disk has a newer start (D1).
    pub(super) fn announce_superseded_vote(&mut self, reply: &Reply) {
        if is_vote(reply) {
            self.emit_reply(reply, Some(Reason::DuplicateNode), Counted::No);
        }
    }

    /// D2: whether the sender's disk is not admitted, or the record names another in its place.
    fn has_no_vote(&self, sender: &Identity) -> bool {
        let member = self.hard.record.as_ref().and_then(|record| record.member(&sender.node));
        sender.amnesiac || member.is_some_and(|member| member.disk != sender.disk)
    }

    /// A vote that this node has `discarded` is reported as a refusal for that reason, so that no
    /// view shows it as a grant.
    fn emit_reply(&mut self, reply: &Reply, discarded: Option<Reason>, counted: Counted) {
        let (verdict, remainder) = match discarded {
            Some(reason) => (Verdict::Refused(reason), Duration::ZERO),
            None => (reply.verdict.clone(), remainder_of(&reply.body)),
        };
        self.emit(EventKind::ReplyReceived {
            id: reply.id,
            from: reply.from.node.clone(),
            kind: reply.kind,
            verdict,
            reply_term: reply.term,
            remainder,
            processing_time: reply.processing_time,
            counted,
        });
    }
}

/// Whether the reply carries a vote or a pre-vote, for this node or for a rival.
fn is_vote(reply: &Reply) -> bool {
    Ballot::of(reply.kind).is_some()
        && matches!(reply.verdict, Verdict::Granted | Verdict::Refused(Reason::AlreadyVoted))
}

/// The time for which the voter is still bound by lease grants to other nodes.
pub(super) fn remainder_of(body: &ReplyBody) -> Duration {
    match body {
        ReplyBody::Vote { remainder, .. } => *remainder,
        _ => Duration::ZERO,
    }
}
