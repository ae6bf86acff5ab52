//! No record is believed on its sender's word (S13).
//!
//! A member that was away knows neither who was added meanwhile nor whether what it is told of them
//! is true: anybody can claim to hold a newer record, and anybody can write one. So it refuses what
//! it cannot judge, and asks the members that its own record lists what they hold. Those went by
//! the same rule, so that what they hold was created by a leader of this cluster.
//!
//! The price is a round trip. And a member whose record lists nobody who is left takes no part any
//! more, for it cannot tell its cluster from another one. It says so ([`Alarm::ForeignRecord`]),
//! and a person must give it a new disk and the present list.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use super::common::Common;
use crate::event::Alarm;
use crate::message::{Reply, ReplyBody, Request, RequestBody};
use crate::quorum::quorum;
use crate::record::{Record, RecordId};
use crate::types::{NodeId, Time};

/// A record that somebody spoke of, and that nobody here vouches for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Claim {
    by: NodeId,
    id: RecordId,
}

/// Why a request is not admitted.
#[derive(Debug)]
pub(super) enum SenderError {
    /// Its sender is a stranger.
    Unknown,
    /// What it claims has to be verified first.
    Unverified(Claim),
}

/// The newest claim, and what the members know of it.
#[derive(Debug, Default)]
pub(super) struct Claims {
    newest: Option<Claim>,
    /// The requests of the newest round of questions.
    probes: Range<u64>,
    next_round: Time,
    /// The pause doubles, so that a stranger who goes on claiming causes ever fewer messages.
    backoff: Duration,
    /// The members that hold nothing newer than this node.
    denied_by: Vec<NodeId>,
    /// A record that the leader has vouched for; its next message brings it.
    confirmed: Option<Arc<Record>>,
}

impl Claims {
    /// Whether the sender is a member by the record that this node holds, and what it sends can be
    /// judged by that record.
    #[inline]
    pub(super) fn check(&self, common: &Common, request: &Request) -> Result<(), SenderError> {
        let by = &request.from.node;
        let (claimed, record) = match &request.body {
            RequestBody::PreVote { last } | RequestBody::RequestVote { last, .. } => (*last, None),
            // A heartbeat names the leader's newest committed record.
            RequestBody::AppendEntries { record, committed, .. } => {
                (record.as_ref().map(|record| record.id).max(*committed), record.as_ref())
            }
            RequestBody::TimeoutNow | RequestBody::Resign => (None, None),
        };
        let unverified = |id| SenderError::Unverified(Claim { by: by.clone(), id });
        if !common.is_known_member(by) {
            // A node without a record has nothing to compare a claim with.
            let last = common.hard.last();
            let newer = claimed.filter(|claimed| last.is_some_and(|last| *claimed > last));
            return Err(newer.map_or(SenderError::Unknown, unverified));
        }
        match record {
            Some(record) if !self.is_credible(common, record) => Err(unverified(record.id)),
            _ => Ok(()),
        }
    }

    /// Whether a record may be taken from a message alone: somebody whom this node knows must have
    /// had a say in it.
    fn is_credible(&self, common: &Common, record: &Arc<Record>) -> bool {
        let is_old = common.hard.last() >= Some(record.id);
        is_old || common.quorums_intersect(record) || self.confirmed.as_ref() == Some(record)
    }

    /// Asks every member what it holds, with growing pauses. It does so in any role, since the
    /// answers may show that the claim is a stranger's.
    pub(super) fn verify(&mut self, common: &mut Common, claim: Claim) {
        if common.now < self.next_round {
            return;
        }
        if self.newest.as_ref() == Some(&claim) {
            // The members were asked before, and none knew of it.
            common.alarm(Alarm::ForeignRecord, Some(claim.by.clone()));
        }
        let Some(term) = common.hard.term.next() else { return };
        let longest = common.timing.election_timeout_max * 2;
        let first = common.next_request.0;
        for node in common.others() {
            common.send(node, term, RequestBody::PreVote { last: None });
        }
        self.newest = Some(claim);
        self.probes = first..common.next_request.0;
        self.backoff = (self.backoff * 2).clamp(common.probe_interval(), longest);
        self.next_round = common.now + self.backoff;
        self.denied_by.clear();
        self.alarm_if_denied(common);
    }

    /// Whether a reply answers a question of the newest round.
    pub(super) fn is_answer(&self, common: &Common, reply: &Reply) -> bool {
        let brings_record = matches!(reply.body, ReplyBody::Vote { record: Some(_), .. });
        let is_informative = common.hard.record.is_some() || brings_record;
        self.probes.contains(&reply.id.0)
            && common.is_known_member(&reply.from.node)
            && is_informative
    }

    /// Reads a member's answer. Returns the newer record that it vouches for.
    pub(super) fn receive_reply(
        &mut self,
        common: &mut Common,
        reply: &Reply,
    ) -> Option<Arc<Record>> {
        let ReplyBody::Vote { record: Some(record), .. } = &reply.body else { return None };
        let from = &reply.from.node;
        if Some(record.id) <= common.hard.last() {
            if !self.denied_by.contains(from) {
                self.denied_by.push(from.clone());
            }
            self.alarm_if_denied(common);
            return None;
        }
        let known = |node: &NodeId| *node != common.config.node && common.is_known_member(node);
        if !common.quorums_intersect(record)
            && !record.members.iter().any(|member| known(&member.node))
        {
            common.alarm(Alarm::ForeignRecord, Some(from.clone()));
            return None;
        }
        Some(record.clone())
    }

    /// The leader that this node follows holds that record, and sends it with its next message.
    pub(super) fn trust(&mut self, record: Arc<Record>) {
        *self = Claims { confirmed: Some(record), ..Claims::default() };
    }

    /// What a quorum does not know is of no leader of this cluster, unless it is in flight.
    fn alarm_if_denied(&self, common: &mut Common) {
        if self.denied_by.len() + 1 < common.quorum() {
            return;
        }
        if let Some(claim) = &self.newest {
            common.alarm(Alarm::ForeignRecord, Some(claim.by.clone()));
        }
    }
}

impl Common {
    /// Whether this node takes that one for a member: by its record, or by the configured list
    /// before it has one.
    pub(super) fn is_known_member(&self, node: &NodeId) -> bool {
        match &self.hard.record {
            Some(record) => record.member(node).is_some(),
            None => self.config.members.contains(node) || self.unlisted.contains(node),
        }
    }

    /// Whether every quorum of that record's voters shares a node with every quorum of the voters
    /// that this node knows.
    fn quorums_intersect(&self, record: &Record) -> bool {
        let votes_here = |node: &NodeId| match &self.hard.record {
            Some(own) => own.member(node).is_some_and(|member| member.voter),
            None => self.config.members.contains(node),
        };
        let theirs = record.members.iter().filter(|member| member.voter);
        let shared = theirs.filter(|member| votes_here(&member.node)).count();
        let (here, there) = (self.voters(), record.voters());
        quorum(here) + quorum(there) + shared > here + there
    }
}
