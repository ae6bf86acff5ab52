//! Verifies a sender's claim to hold a newer record before this node accepts it: rule S13 in
//! `src/properties.md`.
//!
//! A member that was offline does not know which members were added meanwhile, and any sender can
//! forge a newer record. So it refuses a request that its own record cannot validate, and probes
//! the members of that record: it asks for theirs with `PreVote { last: None }`. They follow the
//! same rule, so any record that they hold was created by a leader of this cluster.
//!
//! For example, `c` is offline while `d` is added and becomes the leader. `c`'s record does not
//! list `d`. If `c` believed every sender with a newer record, any sender could make itself a
//! member. If it believed none, it could not follow `d`. So `c` refuses the heartbeat, and probes
//! `a` and `b`. It follows `d` once one of them has returned a record that lists `d`.
//!
//! This costs a round trip. Also, a member whose record lists no remaining member cannot tell its
//! cluster from another, and stops taking part. It raises [`Alarm::ForeignRecord`], and an operator
//! must give it a new disk and the current member list.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use super::common::Common;
use crate::raft::event::Alarm;
use crate::raft::message::{Reply, ReplyBody, Request, RequestBody};
use crate::raft::quorum::quorum;
use crate::raft::record::{Record, RecordId};
use crate::raft::types::{NodeId, Time};

/// A sender's claim to hold a record that no known member has confirmed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Claim {
    by: NodeId,
    id: RecordId,
    /// The sender also claims to lead.
    is_heartbeat: bool,
}

#[derive(Debug)]
pub(super) enum SenderError {
    /// The sender is not a member, and claims no newer record.
    Unknown,
    Unverified(Claim),
}

/// The verification state of the newest claim.
#[derive(Debug, Default)]
pub(super) struct Claims {
    newest: Option<Claim>,
    /// The request ids of the newest round of probes.
    probes: Range<u64>,
    next_round: Time,
    /// Doubles with each round, so that repeated false claims cause ever fewer messages.
    backoff: Duration,
    /// The members that hold nothing newer than this node.
    denied_by: Vec<NodeId>,
    /// A record that the leader has confirmed. Its next message has this one or a successor.
    confirmed: Option<Arc<Record>>,
}

impl Claims {
    /// Checks that the local record lists the sender, and that any attached record is credible.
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

        let is_heartbeat = matches!(request.body, RequestBody::AppendEntries { .. });
        let unverified = |id| SenderError::Unverified(Claim { by: by.clone(), id, is_heartbeat });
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

    /// Whether a record may be accepted without probing: it is not newer, the leader has confirmed
    /// its members, or each of its quorums includes a voter that this node knows.
    fn is_credible(&self, common: &Common, record: &Arc<Record>) -> bool {
        let is_old = common.hard.last() >= Some(record.id);
        is_old || common.quorums_intersect(record) || self.has_confirmed_members(record)
    }

    /// V17: a leader that proclaims without pause never sends the very record that it has confirmed.
    fn has_confirmed_members(&self, record: &Record) -> bool {
        self.confirmed.as_ref().is_some_and(|confirmed| {
            confirmed.id.term == record.id.term && confirmed.members == record.members
        })
    }

    /// Probes every member for its record, with backoff. This happens in any role, since the
    /// replies may show that the claim is false.
    pub(super) fn verify(&mut self, common: &mut Common, claim: Claim) {
        if common.now < self.next_round {
            return;
        }
        if self.newest.as_ref() == Some(&claim) {
            // An earlier round of probes did not confirm this claim.
            common.alarm(Alarm::ForeignRecord, Some(claim.by.clone()));
        }

        // A pre-vote names the next term, and changes no state. `last: None` is behind every
        // record, so the member refuses, and attaches its own record.
        let Some(term) = common.hard.term.next() else { return };
        let first = common.next_request.0;
        for node in common.others() {
            common.send(node, term, RequestBody::PreVote { last: None });
        }

        self.newest = Some(claim);
        self.probes = first..common.next_request.0;
        // An outdated start takes a new disk id only on a reply to these probes, so it waits just
        // longer than the longest round trip.
        let longest = match common.newer_start.known_since {
            Some(_) => common.timing.election_timeout_min / 4,
            None => common.timing.election_timeout_max * 2,
        };
        self.backoff = (self.backoff * 2).min(longest).max(common.probe_interval());
        self.next_round = common.now + self.backoff;
        self.denied_by.clear();
        self.alarm_if_denied(common);
    }

    /// Whether the reply is a member's answer to the newest round of probes.
    pub(super) fn is_answer(&self, common: &Common, reply: &Reply) -> bool {
        let brings_record = matches!(reply.body, ReplyBody::Vote { record: Some(_), .. });
        let is_informative = common.hard.record.is_some() || brings_record;
        self.probes.contains(&reply.id.0)
            && common.is_known_member(&reply.from.node)
            && is_informative
    }

    /// Whether the reply is to a probe that the heartbeat of an unverified leader has prompted.
    pub(super) fn is_about_leader(&self, reply: &Reply) -> bool {
        self.probes.contains(&reply.id.0) && self.newest.as_ref().is_some_and(|it| it.is_heartbeat)
    }

    /// Handles a member's reply to a probe. Returns its record if that is newer and acceptable.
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

        // S13: a record whose quorums may not overlap ours must list another known member.
        let lists_known_peer = record.members.iter().any(|member| {
            member.node != common.config.node && common.is_known_member(&member.node)
        });
        if !common.quorums_intersect(record) && !lists_known_peer {
            common.alarm(Alarm::ForeignRecord, Some(from.clone()));
            return None;
        }
        Some(record.clone())
    }

    /// Accepts this record's members from now on: the current leader has confirmed them.
    pub(super) fn trust(&mut self, record: Arc<Record>) {
        *self = Claims { confirmed: Some(record), ..Claims::default() };
    }

    /// Raises an alarm once a quorum lacks the claimed record. Unless the record is still being
    /// replicated, no leader of this cluster created it.
    fn alarm_if_denied(&self, common: &mut Common) {
        // This node lacks the record too.
        if self.denied_by.len() + 1 < common.quorum() {
            return;
        }
        if let Some(claim) = &self.newest {
            common.alarm(Alarm::ForeignRecord, Some(claim.by.clone()));
        }
    }
}

impl Common {
    /// Whether the record lists `node`. Before there is a record, the configured members count, and
    /// the `unlisted` nodes: others from which this node accepts its first record.
    pub(super) fn is_known_member(&self, node: &NodeId) -> bool {
        match &self.hard.record {
            Some(record) => record.member(node).is_some(),
            None => self.config.members.contains(node) || self.unlisted.contains(node),
        }
    }

    /// Whether every quorum of that record's voters shares a node with every quorum of the voters
    /// that this node knows.
    fn quorums_intersect(&self, record: &Record) -> bool {
        let theirs = record.members.iter().filter(|member| member.voter);
        let shared = theirs.filter(|member| self.is_known_voter(&member.node)).count();

        // Two quorums must overlap if together they exceed the `here + there - shared` nodes.
        let here = self.voters();
        let there = record.voters();
        quorum(here) + quorum(there) + shared > here + there
    }

    fn is_known_voter(&self, node: &NodeId) -> bool {
        match &self.hard.record {
            Some(record) => record.member(node).is_some_and(|member| member.voter),
            None => self.config.members.contains(node),
        }
    }
}
