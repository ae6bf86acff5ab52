//! Who may speak: identity, version and proportion are checked before any rule of the protocol.
//! What is refused here has changed nothing (S11).

use super::Node;
use super::claims::SenderError;
use super::common::Common;
use crate::event::{Alarm, CallId, EventKind};
use crate::message::{
    Identity, PROTOCOL_VERSION_MIN, Reason, Reply, ReplyBody, Request, RequestBody,
};
use crate::types::{ClusterHash, NodeId, Term, TraceContext};

/// How far a term may jump in one message: an honest one never does by 2^32.
const TERM_JUMP_MAX: u64 = 1 << 32;
/// The same for a node without a record: it joins at whatever term recoveries have led to.
const FIRST_TERM_JUMP_MAX: u64 = 1 << 48;

/// Why a request is not admitted, and what the operator is told.
type Rejection = (Reason, Option<Alarm>);

impl Node {
    /// Whether the sender may speak, and what it says makes sense.
    pub(super) fn admit_request(
        &mut self,
        request: &Request,
        peer: Option<&NodeId>,
    ) -> Result<(), Rejection> {
        let (common, from) = (&mut self.common, &request.from);
        if from.cluster != common.config.cluster || from.group != common.config.group {
            return Err((Reason::WrongCluster, Some(Alarm::WrongCluster)));
        }
        if request.to != common.config.node {
            return Err((Reason::WrongCluster, Some(Alarm::Misaddressed)));
        }
        if !may_be_same_cluster(from.cluster_hash, common.hard.cluster_hash) {
            return Err((Reason::WrongCluster, Some(Alarm::OtherBootstrap)));
        }
        // The transport knows better than the sender who it is.
        if peer.is_some_and(|peer| *peer != from.node) {
            return Err((Reason::NotAMember, Some(Alarm::UnknownNode)));
        }
        if from.version < PROTOCOL_VERSION_MIN {
            return Err((Reason::Unsupported, Some(Alarm::UnsupportedVersion)));
        }
        // E10: without a disk nobody knows after a restart how long its promises were under another
        // timing.
        if common.config.volatile && from.timing != common.identity.timing {
            return Err((Reason::Unsupported, Some(Alarm::DifferentTiming)));
        }
        if let RequestBody::AppendEntries { timing: Some(timing), .. } = &request.body
            && timing.validate().is_err()
        {
            return Err((Reason::Unsupported, Some(Alarm::DifferentTiming)));
        }
        if from.node == common.config.node {
            // An address that leads back to this very process is no second node.
            let is_other = !from.instance().is(&common.instance());
            return Err((Reason::DuplicateNode, is_other.then_some(Alarm::DuplicateNode)));
        }
        if let RequestBody::AppendEntries { record: Some(record), .. } = &request.body
            && !record.is_sound(common.term_max())
        {
            return Err((Reason::Unsupported, Some(Alarm::ForeignRecord)));
        }
        let unverified = match self.claims.check(common, request) {
            Ok(()) => None,
            // Without a record this node cannot tell a member of a cluster that it was removed.
            Err(SenderError::Unknown)
                if common.hard.cluster_hash != from.cluster_hash
                    && common.hard.record.is_none() =>
            {
                return Err((Reason::Unverified, Some(Alarm::UnknownNode)));
            }
            Err(SenderError::Unknown) => {
                return Err((Reason::NotAMember, Some(Alarm::UnknownNode)));
            }
            Err(SenderError::Unverified(claim)) => Some(claim),
        };
        if common.is_superseded(from) {
            return Err((Reason::DuplicateNode, None));
        }
        if request.term > common.term_max() {
            return Err((Reason::Unsupported, Some(Alarm::AbsurdTerm)));
        }
        if let Some(claim) = unverified {
            self.claims.verify(common, claim);
            return Err((Reason::Unverified, None));
        }
        Ok(())
    }
}

impl Common {
    /// Announces a request, unless it is one of those that repeat without end: a heartbeat, or the
    /// question of a node without a record.
    pub(super) fn announce_request(
        &mut self,
        call: CallId,
        request: &Request,
        context: TraceContext,
    ) -> bool {
        if let RequestBody::AppendEntries { record: None, .. }
        | RequestBody::PreVote { last: None } = request.body
        {
            return false;
        }
        let last = match request.body {
            RequestBody::PreVote { last } | RequestBody::RequestVote { last, .. } => last,
            _ => None,
        };
        self.emit(EventKind::RequestReceived {
            call,
            id: request.id,
            from: request.from.instance(),
            kind: request.body.kind(),
            asked_term: request.term,
            last,
            context,
        });
        true
    }

    /// Whether the sender is a member as far as this node knows. Nobody else learns from an answer
    /// what it did not say itself (S13).
    pub(super) fn is_from_member(&self, request: &Request, peer: Option<&NodeId>) -> bool {
        let from = &request.from;
        let same_cluster = from.cluster == self.config.cluster && from.group == self.config.group;
        let authentic = peer.is_none_or(|peer| *peer == from.node);
        same_cluster && authentic && self.is_known_member(&from.node)
    }

    /// Whether a reply comes from a node of this cluster. A reply that is dropped raises an alarm:
    /// otherwise a member would be left out that looks as if it took part.
    pub(super) fn admit_reply(&self, reply: &Reply) -> Result<(), Alarm> {
        let from = &reply.from;
        if from.cluster != self.config.cluster || from.group != self.config.group {
            return Err(Alarm::WrongCluster);
        }
        if from.node == self.config.node {
            return Err(Alarm::Misaddressed);
        }
        if from.version < PROTOCOL_VERSION_MIN {
            return Err(Alarm::UnsupportedVersion);
        }
        if reply.term > self.term_max() {
            return Err(Alarm::AbsurdTerm);
        }
        if !may_be_same_cluster(from.cluster_hash, self.hard.cluster_hash) {
            return Err(Alarm::OtherBootstrap);
        }
        if let ReplyBody::Vote { record: Some(record), .. } = &reply.body
            && !record.is_sound(self.term_max())
        {
            return Err(Alarm::ForeignRecord);
        }
        Ok(())
    }

    /// The last term that a message may name.
    fn term_max(&self) -> Term {
        let jump = if self.hard.record.is_some() { TERM_JUMP_MAX } else { FIRST_TERM_JUMP_MAX };
        Term(self.hard.term.0.saturating_add(jump))
    }

    /// A refused heartbeat is no event. If the reason will last, the operator is told.
    pub(super) fn alarm_refusal(&mut self, from: &Identity, reason: Reason) {
        let alarm = match reason {
            Reason::Unsupported if from.timing != self.identity.timing => Alarm::DifferentTiming,
            Reason::Unsupported => Alarm::UnsupportedVersion,
            Reason::WrongCluster => Alarm::WrongCluster,
            _ => return,
        };
        self.alarm(alarm, Some(from.node.clone()));
    }
}

/// Before its first record a node may belong to any cluster of its name.
fn may_be_same_cluster(a: ClusterHash, b: ClusterHash) -> bool {
    a == b || a == ClusterHash(0) || b == ClusterHash(0)
}
