//! The details of a received request that its reply needs.

use std::sync::Arc;

use crate::event::CallId;
use crate::message::{Identity, Instance, Request, RequestId, RequestKind};
use crate::types::{Term, Time};

#[derive(Debug, Clone)]
pub(super) struct PendingRequest {
    pub(super) call: CallId,
    pub(super) id: RequestId,
    pub(super) from: Arc<Identity>,
    pub(super) kind: RequestKind,
    pub(super) term: Term,
    pub(super) received: Time,
    /// The request had an event, so the reply gets one too.
    pub(super) announced: bool,
    /// The sender is a member, so the reply may reveal this node's full identity and term.
    pub(super) from_member: bool,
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
        }
    }

    pub(super) fn sender(&self) -> Instance {
        self.from.instance()
    }
}
