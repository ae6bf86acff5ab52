//! The details of a received request that its verdict and its reply need.

use std::sync::Arc;

use crate::raft::event::CallId;
use crate::raft::message::{Identity, Instance, Request, RequestId, RequestKind};
use crate::raft::record::RecordId;
use crate::raft::types::{Term, Time};

/// A request that has not been answered yet. It may be held until a disk write has finished.
#[derive(Debug, Clone)]
pub(super) struct PendingRequest {
    /// The local driver's id for the request, by which it routes the reply.
    pub(super) call: CallId,
    /// The sender's id for the request, which the reply repeats.
    pub(super) id: RequestId,
    pub(super) from: Arc<Identity>,
    pub(super) kind: RequestKind,
    pub(super) term: Term,
    pub(super) received: Time,
    /// An event was emitted for the request's arrival, so one is emitted for the reply too.
    pub(super) announced: bool,
    /// The sender is a member, so the reply may reveal this node's full identity and term.
    pub(super) from_member: bool,
    pub(super) asks_standing: bool,
}

/// A candidate's request for a vote or a pre-vote.
pub(super) struct Candidacy<'a> {
    pub(super) candidate: &'a Instance,
    /// The candidate's disk is new, and no committed record lists it yet.
    pub(super) amnesiac: bool,
    pub(super) term: Term,
    /// The candidate's newest record: the paper's `lastLogTerm` and `lastLogIndex`.
    pub(super) last: Option<RecordId>,
    /// The leader that has handed over to the candidate, and that leader's term.
    pub(super) transfer: Option<&'a (Instance, Term)>,
}

impl PendingRequest {
    pub(super) fn new(call: CallId, request: &Request, received: Time) -> PendingRequest {
        PendingRequest {
            call,
            id: request.id,
            from: request.from.clone(),
            kind: request.body.kind(),
            term: request.term,
            received,
            announced: false,
            from_member: true,
            asks_standing: request.asks_standing,
        }
    }

    /// The sending process, as distinct from other starts of the same node.
    pub(super) fn sender(&self) -> Instance {
        self.from.instance()
    }
}
