//! Changes of the members, one at a time (dissertation §4.1).
//!
//! Two memberships that can be in force together have quorums with a voter in common, for votes,
//! records and leases alike. A leader appends a change only to a record that is committed in its
//! own term: every later leader holds that record, and its members differ from the new ones by one
//! voter. And the leader does so only while it is exclusive: promises to earlier leaders were given
//! under members that may differ by more, and by then those promises are over (L6).

use super::Leader;
use super::followers::Progress;
use super::state::{PendingChange, Phase};
use crate::event::{Change, ChangeOutcome, EventKind, RecordCause};
use crate::message::RequestBody;
use crate::node::common::Common;
use crate::node::refused::MembershipRefused;
use crate::record::{MEMBERS_MAX, Member, Record};
use crate::types::{NodeId, TraceContext};

use std::time::Duration;

/// How many election timeouts a newcomer may take until it votes.
const ADD_TIMEOUT_FACTOR: u32 = 10;

impl Leader {
    pub(crate) fn can_change(
        &self,
        common: &Common,
        change: Change,
        node: &NodeId,
    ) -> Result<(), MembershipRefused> {
        let Some(record) = common.hard.record.as_ref().filter(|_| self.is_established()) else {
            return Err(MembershipRefused::NotLeader);
        };
        if common.config.volatile {
            return Err(MembershipRefused::Volatile);
        }
        if self.phase != Phase::Leading || self.change.is_some() {
            return Err(MembershipRefused::InProgress);
        }
        if !self.lease.is_exclusive(common.now) {
            return Err(MembershipRefused::NotExclusive);
        }
        match (change, record.member(node)) {
            (Change::Add, Some(member)) if member.voter => Err(MembershipRefused::AlreadyMember),
            (Change::Add, None) if record.members.len() >= MEMBERS_MAX => {
                Err(MembershipRefused::TooMany)
            }
            (Change::Add, _) => Ok(()),
            (Change::Remove, None) => Err(MembershipRefused::NotAMember),
            (Change::Remove, Some(_)) if *node == common.config.node => {
                Err(MembershipRefused::IsLeader)
            }
            (Change::Remove, Some(_)) if !self.keeps_quorum(common, &without(record, node)) => {
                Err(MembershipRefused::WouldLoseQuorum)
            }
            (Change::Remove, Some(_)) => Ok(()),
        }
    }

    /// The node that is being added or removed.
    pub(crate) fn changing_member(&self) -> Option<&NodeId> {
        self.change.as_ref().map(|change| &change.node)
    }

    /// Begins to talk to the newcomer, or asks who is there to remain.
    pub(crate) fn begin_change(&mut self, common: &mut Common, change: Change, node: &NodeId) {
        if self.can_change(common, change, node).is_err() {
            return;
        }
        let timeout = match change {
            Change::Add => common.config.timing.election_timeout_max * ADD_TIMEOUT_FACTOR,
            Change::Remove => common.config.timing.election_timeout_max,
        };
        let (since, deadline) = (common.now, common.now + timeout);
        common.emit(EventKind::ChangeStarted { change, node: node.clone() });
        self.change = Some(PendingChange { change, node: node.clone(), since, deadline });
        if change == Change::Add && self.followers.get(node).is_none() {
            self.followers.add(node, false);
            if let Some(newcomer) = self.followers.get(node) {
                self.send_heartbeat(common, newcomer);
            }
        }
        if change == Change::Remove {
            self.send_heartbeats(common);
        }
        self.proceed_change(common);
    }

    /// Takes the next step of the change, if an answer or a commit has made it possible.
    pub(super) fn proceed_change(&mut self, common: &mut Common) {
        let Some(record) = &common.hard.record else { return };
        let Some(PendingChange { change, node, since, .. }) = &self.change else { return };
        let member = record.member(node);
        let done = match change {
            Change::Add => member.is_some_and(|member| member.voter),
            Change::Remove => member.is_none(),
        };
        let committed = self.committed == Some(record.id);
        if done && committed {
            return self.complete_change(common);
        }
        // L6: nothing else is in flight, this term has committed, and nothing is owed to a former
        // leader.
        let may_append = committed && self.lease.is_exclusive(common.now);
        if done || !may_append || self.phase != Phase::Leading {
            return;
        }
        let newcomer = self.followers.get(node);
        let next = match (change, member) {
            (Change::Remove, _) => Some((without(record, node), RecordCause::Remove)),
            // Dissertation §4.2.1: first the newcomer catches up, without a vote.
            (Change::Add, None) => newcomer.and_then(|newcomer| newcomer.new_disk).map(|disk| {
                let member = Member { node: node.clone(), disk, voter: false };
                (with(record, member), RecordCause::AddNonVoter)
            }),
            (Change::Add, Some(member)) => {
                let has_caught_up = |newcomer: &Progress| {
                    let up_to_date = !newcomer.amnesiac && newcomer.durable >= Some(record.id);
                    up_to_date && newcomer.promised_until > common.now
                };
                let voter = Member { voter: true, ..member.clone() };
                let ready = newcomer.is_some_and(has_caught_up);
                ready.then(|| (with(record, voter), RecordCause::AddVoter))
            }
        };
        let Some((successor, cause)) = next else { return };
        // A promise outlives its voter: one that died just before the order still seems to be there.
        // A newcomer gets its vote after a commit, which shows who is.
        let contact = self.followers.contact_with_quorum_of(&successor, &common.config.node);
        let is_fresh = *change == Change::Add || contact >= *since;
        if is_fresh && self.keeps_quorum(common, &successor) {
            let successor =
                Record { members: successor.members, ..record.successor(common.hard.term) };
            self.append(common, successor, cause);
        }
    }

    /// Whether enough voters of that record are in contact. Otherwise it could not be committed,
    /// and the leader would lose its lease at once.
    fn keeps_quorum(&self, common: &Common, record: &Record) -> bool {
        self.followers.promised_by_quorum_of(record, &common.config.node) > common.now
    }

    /// A record of this leader's own is in force: its members are heard from now on, and their
    /// promises make the lease.
    pub(super) fn follow_members(&mut self, common: &Common, record: &Record) {
        let me = &common.config.node;
        let change = self.change.as_ref().filter(|pending| pending.change == Change::Add);
        self.followers.follow_members(record, me, change.map(|pending| &pending.node));
        self.lease.end = self.followers.promised_by_quorum_of(record, me);
    }

    fn complete_change(&mut self, common: &mut Common) {
        let removed = self.change.as_ref().filter(|pending| pending.change == Change::Remove);
        let removed = removed.map(|pending| pending.node.clone());
        self.end_change(common, ChangeOutcome::Completed);
        if let Some(node) = removed {
            // A removed member is told once, so that it campaigns no more. If the message is lost,
            // it learns that from the others when it campaigns (V3).
            let body = RequestBody::AppendEntries {
                promise: Duration::ZERO,
                record: common.hard.record.clone(),
                committed: self.committed,
                rank: None,
                election: TraceContext::NONE,
                advertised: None,
                timing: None,
            };
            common.send_announced(&node, common.hard.term, body);
        }
    }

    /// The change is over, if there is one. The leader talks no longer to a node that is no member.
    pub(super) fn end_change(&mut self, common: &mut Common, outcome: ChangeOutcome) {
        let Some(PendingChange { change, node, .. }) = self.change.take() else { return };
        if !common.is_member(&node) {
            self.followers.remove(&node);
        }
        common.emit(EventKind::ChangeEnded { change, node, outcome });
    }

    pub(super) fn check_change_deadline(&mut self, common: &mut Common) {
        self.proceed_change(common);
        let in_flight = self.committed != common.hard.last();
        let Some(change) = self.change.as_mut().filter(|change| common.now >= change.deadline)
        else {
            return;
        };
        if in_flight {
            // A record that is out cannot be called back.
            change.deadline = common.now + common.config.timing.election_timeout_max;
        } else {
            self.end_change(common, ChangeOutcome::TimedOut);
        }
    }
}

fn with(record: &Record, member: Member) -> Record {
    let mut changed = without(record, &member.node);
    let at = changed.members.partition_point(|other| other.node < member.node);
    changed.members.insert(at, member);
    changed
}

fn without(record: &Record, node: &NodeId) -> Record {
    let mut changed = record.clone();
    changed.members.retain(|member| member.node != *node);
    changed
}
