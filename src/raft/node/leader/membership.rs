//! Membership changes, one member at a time (dissertation §4.1).
//!
//! Any two memberships that can be in force together must have intersecting quorums, for votes,
//! records and leases alike. So a leader appends a change only to a record committed in its own
//! term: every later leader holds that record, which differs from the new one by one voter. The
//! leader must also be exclusive: lease grants to earlier leaders were given under memberships that
//! may differ by more, and by then those grants have ended (L6).
//!
//! For example, `a` leads `b` and `c`, and adds the voters `d` and `e`. If it added both in one
//! record, `a`, `d` and `e` would be a quorum of the new five. `b` and `c` would still be a quorum
//! of the old three, and could elect a second leader. So `a` commits the addition of `d` before it
//! adds `e`.
//!
//! `begin_change` starts a change, and `proceed_change` appends its records: one for a removal, and
//! two for an addition (first as a non-voter, then as a voter).

use std::time::Duration;

use super::Leader;
use super::state::{PendingChange, Phase};
use crate::raft::event::{Change, ChangeOutcome, EventKind, RecordCause};
use crate::raft::message::RequestBody;
use crate::raft::node::common::Common;
use crate::raft::node::refused::MembershipRefused;
use crate::raft::record::{MEMBERS_MAX, Member, Record};
use crate::raft::types::{NodeId, TraceContext};

/// The number of election timeouts that a new member may take to become a voter.
const ADD_TIMEOUT_FACTOR: u32 = 10;

impl Leader {
    pub(crate) fn can_change(
        &self,
        common: &Common,
        change: Change,
        node: &NodeId,
    ) -> Result<(), MembershipRefused> {
        let Some(record) = &common.hard.record else { return Err(MembershipRefused::NotLeader) };
        if !self.is_established() {
            return Err(MembershipRefused::NotLeader);
        }
        // Volatile storage would forget the new members at a restart.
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

    pub(crate) fn changing_member(&self) -> Option<&NodeId> {
        self.change.as_ref().map(|change| &change.node)
    }

    /// Starts a change: contacts the node to add, or checks that the remaining voters respond.
    pub(crate) fn begin_change(&mut self, common: &mut Common, change: Change, node: &NodeId) {
        if self.can_change(common, change, node).is_err() {
            return;
        }

        let timeout = match change {
            Change::Add => common.config.timing.election_timeout_max * ADD_TIMEOUT_FACTOR,
            Change::Remove => common.config.timing.election_timeout_max,
        };
        let since = common.now;
        let deadline = since + timeout;
        common.emit(EventKind::ChangeStarted { change, node: node.clone() });
        self.change = Some(PendingChange { change, node: node.clone(), since, deadline });

        if change == Change::Add && self.followers.get(node).is_none() {
            // `false`: it is not a voter.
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

        // L6: the newest record is committed in this term, and no former leader's lease remains.
        let may_append = committed && self.lease.is_exclusive(common.now);
        if done || !may_append || self.phase != Phase::Leading {
            return;
        }

        let next = match change {
            Change::Add => self.next_step_of_add(common, record, node),
            Change::Remove => Some((without(record, node), RecordCause::Remove)),
        };
        let Some((successor, cause)) = next else { return };

        // A lease grant outlives its voter, so one that crashed just before the request still seems
        // alive: a removal needs newer replies. A promotion follows a commit, which provides them.
        let contact = self.followers.contact_with_quorum_of(&successor, &common.config.node);
        let is_fresh = *change == Change::Add || contact >= *since;
        if is_fresh && self.keeps_quorum(common, &successor) {
            let successor =
                Record { members: successor.members, ..record.successor(common.hard.term) };
            self.append(common, successor, cause);
        }
    }

    /// Dissertation §4.2.1: a new member first catches up without a vote, and is then promoted.
    /// Returns `record` with the members after the next step, or `None` if `node` is not ready.
    fn next_step_of_add(
        &self,
        common: &Common,
        record: &Record,
        node: &NodeId,
    ) -> Option<(Record, RecordCause)> {
        let newcomer = self.followers.get(node)?;
        let Some(member) = record.member(node) else {
            // The disk is known from the newcomer's first reply.
            let disk = newcomer.new_disk?;
            let non_voter = Member { node: node.clone(), disk, voter: false };
            return Some((with(record, non_voter), RecordCause::AddNonVoter));
        };

        // Its disk must be admitted and hold the current members, and its lease grant must be in
        // force. It need not hold the newest proclaimed value, which may change faster than it writes.
        let up_to_date = !newcomer.amnesiac && newcomer.durable >= self.members_since;
        let in_contact = newcomer.promised_until > common.now;
        if !up_to_date || !in_contact {
            return None;
        }

        let voter = Member { voter: true, ..member.clone() };
        Some((with(record, voter), RecordCause::AddVoter))
    }

    /// Whether enough voters of that record are in contact. Otherwise it could not be committed,
    /// and the leader would lose its lease at once.
    fn keeps_quorum(&self, common: &Common, record: &Record) -> bool {
        self.followers.promised_by_quorum_of(record, &common.config.node) > common.now
    }

    /// Updates the followers to the members of a record that this leader has appended, and keeps a
    /// node that is being added. From now on the lease needs a quorum of the new voters.
    pub(super) fn follow_members(&mut self, common: &Common, record: &Record) {
        let me = &common.config.node;
        let change = self.change.as_ref().filter(|pending| pending.change == Change::Add);
        self.followers.follow_members(record, me, change.map(|pending| &pending.node));
        self.lease.end = self.followers.promised_by_quorum_of(record, me);
    }

    fn complete_change(&mut self, common: &mut Common) {
        let removed = match &self.change {
            Some(PendingChange { change: Change::Remove, node, .. }) => Some(node.clone()),
            _ => None,
        };
        self.end_change(common, ChangeOutcome::Completed);

        if let Some(node) = removed {
            // A removed member is notified once, so that it stops campaigning. If the message is
            // lost, it learns of its removal from the others when it campaigns (V3).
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

    /// Ends the pending change, if any, and stops contacting its node unless that is a member.
    pub(super) fn end_change(&mut self, common: &mut Common, outcome: ChangeOutcome) {
        let Some(PendingChange { change, node, .. }) = self.change.take() else { return };
        if !common.is_member(&node) {
            self.followers.remove(&node);
        }
        common.emit(EventKind::ChangeEnded { change, node, outcome });
    }

    pub(super) fn check_change_deadline(&mut self, common: &mut Common) {
        self.proceed_change(common);

        let Some(change) = &mut self.change else { return };
        if common.now < change.deadline {
            return;
        }

        let in_flight = self.committed != common.hard.last();
        if in_flight {
            // A record that has been sent cannot be withdrawn.
            change.deadline = common.now + common.config.timing.election_timeout_max;
        } else {
            self.end_change(common, ChangeOutcome::TimedOut);
        }
    }
}

/// A copy of `record` with `member` added or replaced. The members stay sorted by name.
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
