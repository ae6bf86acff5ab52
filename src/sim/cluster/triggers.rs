//! The events that the adversary reacts to.

use std::time::Duration;

use crate::raft::event::{EventKind, Role};
use crate::raft::message::{ReplyBody, RequestKind};
use crate::raft::node::Output;

/// A kind of event on a node. The adversary reacts after the messages of that step are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trigger {
    Started,
    /// The node became a candidate.
    Campaigns,
    Elected,
    Established,
    Exclusive,
    /// The node granted a lease in its reply to a heartbeat.
    PromiseGiven,
    /// The node voted, with no lease grant to another node in force.
    VoteGiven,
    /// The node voted, and reported the time left of a lease grant to another node.
    VoteGivenEarly,
    /// The node found evidence that its leader crashed.
    EvidenceFound,
    /// The leader told its work to stop.
    GuardRevoked,
    /// The node sent `TimeoutNow`.
    TransferSent,
    LeadershipEnded,
    /// The leadership ended while its work still runs.
    LeadershipEndedWorking,
    /// A node that lost its disk may vote again.
    DiskAdmitted,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct TriggerEvent {
    /// The node's index.
    pub(crate) at: usize,
    pub(crate) trigger: Trigger,
    /// The length of the lease grant for [`Trigger::PromiseGiven`], otherwise zero.
    pub(crate) length: Duration,
}

/// Appends the triggers in `out`, the output of one step of host `at`, to `queue`.
pub(crate) fn record(queue: &mut Vec<TriggerEvent>, at: usize, out: &Output) {
    for event in &out.events {
        let trigger = match &event.kind {
            EventKind::Started { .. } => Trigger::Started,
            EventKind::RoleChanged { .. } if event.role == Role::Candidate => Trigger::Campaigns,
            EventKind::Elected { .. } => Trigger::Elected,
            EventKind::Established { .. } => Trigger::Established,
            EventKind::BecameExclusive { .. } => Trigger::Exclusive,
            EventKind::RequestAnswered {
                kind: RequestKind::RequestVote,
                verdict,
                remainder,
                ..
            } if verdict.is_granted() => {
                if remainder.is_zero() {
                    Trigger::VoteGiven
                } else {
                    Trigger::VoteGivenEarly
                }
            }
            EventKind::EvidenceFound { .. } => Trigger::EvidenceFound,
            EventKind::GuardRevoked { .. } => Trigger::GuardRevoked,
            EventKind::RequestSent { kind: RequestKind::TimeoutNow, .. } => Trigger::TransferSent,
            EventKind::LeadershipEnded { work_running: false, .. } => Trigger::LeadershipEnded,
            EventKind::LeadershipEnded { work_running: true, .. } => {
                Trigger::LeadershipEndedWorking
            }
            EventKind::DiskAdmitted { .. } => Trigger::DiskAdmitted,
            _ => continue,
        };
        queue.push(TriggerEvent { at, trigger, length: Duration::ZERO });
    }
    let promised = |body: &ReplyBody| match body {
        ReplyBody::Append { promised, .. } => *promised,
        _ => Duration::ZERO,
    };
    let longest = out.replies.iter().map(|(_, reply)| promised(&reply.body)).max();
    if let Some(length) = longest.filter(|length| !length.is_zero()) {
        queue.push(TriggerEvent { at, trigger: Trigger::PromiseGiven, length });
    }
}
