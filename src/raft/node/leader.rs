//! The leader role: renews its lease with heartbeats, and steps down without a quorum of replies.
//!
//! A planned end has up to three phases (`leader/state.rs`): `Preparing` brings the successor up to
//! date, `Draining` waits for the work to end, and `HandedOver` follows `TimeoutNow`.

mod commit;
mod distance;
mod ending;
mod followers;
mod heartbeats;
mod idle;
mod leaving;
mod membership;
mod state;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::common::Common;
use super::next::{Next, Victory};
use crate::raft::event::{
    Counted, ElectionEvidence, EventKind, LastContact, LeadershipEnd, Outcome, RecordCause, Trigger,
};
use crate::raft::message::{
    CallError, Reason, Reply, ReplyBody, RequestId, RequestKind, Verdict, Willingness,
};
use crate::raft::promise::Lease;
use crate::raft::record::RecordId;
use crate::raft::types::{NodeId, Time};

use followers::{Followers, SenderStatus};
use state::{Idleness, PendingChange, Phase, Rounds};

#[derive(Debug)]
pub(super) struct Leader {
    election: Election,
    /// The lease, from which the driver publishes the user's guard.
    pub(super) lease: Lease,
    phase: Phase,
    /// In `Phase::Draining`: since when no work has been running.
    drained_at: Option<Time>,
    /// The deadline for a new leader to reach a quorum. It never extends the lease.
    grace_until: Time,
    /// The length of the lease grant requested from followers.
    promise: Duration,
    next_heartbeat: Time,
    /// When to resend the unanswered heartbeats of the newest round.
    repeat_at: Time,
    /// The send times of recent rounds of heartbeats, from which lease grants are counted.
    rounds: Rounds,
    followers: Followers,
    /// The first request of this leadership. Replies to earlier ones are ignored.
    first_request: RequestId,
    committed: Option<RecordId>,
    /// The newest record of this term that is the no-op, or has changed a member.
    members_since: Option<RecordId>,
    /// A value to replicate (proclaim), which waits until the previous record is committed.
    queued_proposal: Option<Bytes>,
    /// The change of members that is under way (dissertation §4).
    change: Option<PendingChange>,
    /// When a voter first acknowledged this leader.
    first_accepted: Option<Time>,
    exclusive_announced: bool,
    /// A stalled write, here or on a voter, has delayed the no-op.
    has_seen_stall: bool,
    /// This leader resigns because its records do not reach the voters.
    pub(super) cannot_commit: bool,
    idleness: Idleness,
    /// The member to hand over to if the work fails, once that work has ended.
    pub(super) successor_after_failure: Option<NodeId>,
    /// The voters that were silent when the lease lapsed, kept until the work has drained.
    missing: Vec<LastContact>,
}

/// The details of the won election, reported once the leader is established.
#[derive(Debug)]
struct Election {
    won_at: Time,
    campaign_started: Time,
    votes_requested: Time,
    rounds: u64,
    trigger: Trigger,
    evidence: ElectionEvidence,
}

impl Election {
    /// The election ends when its leader is established, or steps down before that.
    fn ended(&self, now: Time, outcome: Outcome) -> EventKind {
        EventKind::ElectionEnded {
            outcome,
            trigger: self.trigger,
            took: now.since(self.campaign_started),
            rounds: self.rounds,
            retry_in: None,
            evidence: self.evidence.clone(),
        }
    }
}

impl Leader {
    pub(super) fn new(victory: &Victory, common: &Common) -> Leader {
        let Victory { campaign, barrier } = victory;
        let now = common.now;
        let timing = &common.timing;

        let followers = Followers::of(common.members(), &common.config.node);
        let mut lease = Lease::new(*barrier);
        // A cluster of one needs no lease grants.
        lease.end = followers.promised_by_quorum();

        // With `volatile` storage, which a restart erases, followers grant no lease before their
        // earlier grants have ended.
        let promises_from = if common.config.volatile { now.max(*barrier) } else { now };
        Leader {
            election: Election {
                won_at: now,
                campaign_started: campaign.started,
                votes_requested: campaign.votes_requested,
                rounds: campaign.rounds,
                trigger: campaign.trigger,
                evidence: campaign.evidence(common, None),
            },
            lease,
            phase: Phase::Leading,
            drained_at: None,
            grace_until: promises_from + timing.promise,
            promise: timing.promise,
            next_heartbeat: now + timing.heartbeat,
            repeat_at: Time::NEVER,
            rounds: Rounds::beginning_with(common.next_request, now),
            followers,
            first_request: common.next_request,
            committed: None,
            members_since: None,
            queued_proposal: None,
            change: None,
            first_accepted: None,
            exclusive_announced: false,
            has_seen_stall: false,
            cannot_commit: false,
            idleness: Idleness::since(now),
            successor_after_failure: None,
            missing: Vec::new(),
        }
    }

    /// Paper §5.4.2, §8: a leader knows what is committed only once it has committed a record of
    /// its own term. So it begins with a no-op.
    pub(super) fn begin(&mut self, common: &mut Common) -> Next {
        common.emit(EventKind::Elected { barrier: self.lease.barrier.since(common.now) });
        if let Some(record) = common.hard.record.clone() {
            self.append(common, record.successor(common.hard.term), RecordCause::NoOp);
            self.advance_commit(common);
        }
        Next::Stay
    }

    /// When this node stops leading and refusing other candidates (E6, E7): the end of the lease,
    /// or of the grace period if that is later and the leader has never been exclusive.
    pub(super) fn leads_until(&self, now: Time) -> Time {
        if self.lease.was_exclusive(now) {
            self.lease.end
        } else {
            self.lease.end.max(self.grace_until)
        }
    }

    /// Runs before each input: steps down if the lease has ended (E6), and reports when the leader
    /// has become exclusive (E1).
    #[inline]
    pub(super) fn check_quorum(&mut self, common: &mut Common, cause: LeadershipEnd) -> Next {
        if self.has_handed_over() || common.now < self.leads_until(common.now) {
            self.announce_exclusive(common);
            return Next::Stay;
        }
        self.step_down(common, cause)
    }

    pub(super) fn tick(&mut self, common: &mut Common) -> Next {
        // E8: user code waits for the no-op, so its commit has a deadline.
        if !self.is_established() {
            self.has_seen_stall |= common.storage.is_stalled() || self.followers.any_stalled();
        }
        if common.now >= self.established_by(common) {
            return self.step_down(common, LeadershipEnd::NotEstablished);
        }

        self.check_transfer_deadline(common);
        self.check_change_deadline(common);

        // Once the work has ended, complete the handover or step down. Otherwise give way if this
        // leader is idle or unfit, or its disk is stalled (`leader/idle.rs`).
        let next = match self.drained_at {
            Some(_) => self.finish_drain(common),
            None => self.yield_if_needed(common),
        };
        if let Next::Stay = next {
            self.send_due_heartbeats(common);
        }
        next
    }

    pub(super) fn deadline(&self, common: &Common) -> Time {
        if self.has_handed_over() {
            return Time::NEVER;
        }

        let begin = self.lease.begin();
        let awaits_exclusive = !self.exclusive_announced && begin > common.now;
        let exclusive_at = if awaits_exclusive { begin } else { Time::NEVER };
        let transfer = match &self.phase {
            Phase::Preparing { deadline, .. } => *deadline,
            Phase::Draining(then) => self.last_record_deadline(common, then).max(common.now),
            _ => Time::NEVER,
        };
        let change = self.change.as_ref().map_or(Time::NEVER, |change| change.deadline);

        self.heartbeat_due()
            .min(self.leads_until(common.now))
            .min(self.established_by(common))
            .min(exclusive_at)
            .min(transfer)
            .min(change)
    }

    /// The effective end of this leadership: now, or the last contact with a quorum if the lease
    /// has lapsed since. Time in which the process was paused does not count as leading.
    pub(super) fn led_until(&self, common: &Common) -> Time {
        let contact = self.quorum_contact(common.now).max(self.election.won_at);
        let has_lapsed = common.now.since(contact) >= common.timing.promise;
        if has_lapsed { contact } else { common.now }
    }

    /// The deadline for committing the no-op; `NEVER` once it is committed.
    fn established_by(&self, common: &Common) -> Time {
        if self.is_established() {
            return Time::NEVER;
        }
        if self.has_seen_stall {
            return self.election.won_at + common.slow_disk_timeout();
        }

        self.election.won_at + common.commit_timeout()
    }
}

impl Leader {
    /// Paper §5.3: handles a follower's reply to a heartbeat or to a record.
    pub(super) fn receive_append_reply(&mut self, common: &mut Common, reply: &Reply) -> Next {
        let node = &reply.from.node;
        if reply.id < self.first_request {
            return Next::Stay;
        }

        let Some(follower) = self.followers.get_mut(node) else { return Next::Stay };
        let answers_record = follower.append.take_if(|(id, _)| *id == reply.id).is_some();
        if answers_record {
            common.announce_reply(reply, Counted::Yes);
        }

        let is_member = common.is_member(node);
        // §5.1: a leader that discovers a later term becomes a follower, even if the request was
        // granted: the follower's term may have advanced while its reply waited for the disk.
        if reply.term > common.hard.term {
            // S11: a node that is not yet a member cannot depose the leader.
            return if is_member { Next::EnterTerm(reply.term) } else { Next::Stay };
        }

        match reply.verdict {
            Verdict::Granted | Verdict::Refused(Reason::Resigned | Reason::StorageError) => {}
            // The follower refused because its record is outdated, so send it the newest one.
            Verdict::Refused(Reason::NotAMember) if is_member => {
                self.send_missing_record(common, node, None);
                return Next::Stay;
            }
            Verdict::Refused(reason) => {
                common.alarm_refusal(&reply.from, reason);
                return Next::Stay;
            }
        }

        if let ReplyBody::Append { promised, durable, willingness, .. } = reply.body {
            self.record_answer(common, reply, willingness, promised, durable);
            // Note the record that an unadmitted disk has stored, to tell it of the commit.
            if answers_record && let Some(durable) = durable {
                self.record_amnesiac(common, reply, durable);
            }

            // A follower that could not store the record gets it again after the next heartbeat.
            let failed = answers_record && reply.verdict == Verdict::Refused(Reason::StorageError);
            if is_member && !failed {
                self.send_missing_record(common, node, durable);
            }
        }

        self.proceed(common)
    }

    /// Handles a finished write of the leader's own copy of a record.
    pub(super) fn receive_persisted(&mut self, common: &mut Common) -> Next {
        self.advance_commit(common);
        self.notify_admitted_disks(common);
        if self.drained_at.is_some() { self.finish_drain(common) } else { Next::Stay }
    }

    /// Advances everything that a reply may have unblocked.
    fn proceed(&mut self, common: &mut Common) -> Next {
        self.advance_commit(common);
        self.notify_admitted_disks(common);
        self.replace_lost_disk(common);
        self.proceed_change(common);

        let next = match self.drained_at {
            Some(_) => self.finish_drain(common),
            None => self.proceed_transfer(common),
        };
        self.announce_exclusive(common);
        next
    }

    /// Updates the follower's progress from its reply, and the lease if the reply counts.
    fn record_answer(
        &mut self,
        common: &Common,
        reply: &Reply,
        willingness: Willingness,
        promised: Duration,
        durable: Option<RecordId>,
    ) {
        let member = common.hard.record.as_ref().and_then(|r| r.member(&reply.from.node));
        let sender = SenderStatus {
            member: member.is_some(),
            same_disk: member.is_some_and(|member| member.disk == reply.from.disk),
        };

        let (round_start, _) = self.rounds.newest();
        let sent = self.rounds.sent_at(reply.id);
        let Some(follower) = self.followers.get_mut(&reply.from.node) else { return };
        // A reply to the newest round means that its heartbeat need not be resent.
        follower.awaited &= reply.id < round_start;
        follower.has_same_timing = reply.from.timing == common.identity.timing;

        if !follower.record_reply(reply, willingness, sender, common.now) {
            return;
        }
        follower.time_writes(durable, common.hard.last(), common.now);
        follower.acknowledge(sent, promised, durable, &common.timing);
        if let Some(sent) = sent {
            follower.round_trip.record(sent, common.now, reply.processing_time);
        }

        let is_short_grant = promised > Duration::ZERO && promised < self.promise;
        if is_short_grant && let Some(sent) = sent {
            // The follower has not yet stored a larger `promise_max`: renew its short grant early.
            self.next_heartbeat = self.next_heartbeat.min(sent + promised / 3).max(common.now);
        }

        if follower.voter {
            self.first_accepted.get_or_insert(common.now);
        }
        self.lease.end = self.followers.promised_by_quorum();
    }

    /// L5: sends the newest record to a follower that lacks it, without waiting for a heartbeat.
    fn send_missing_record(
        &mut self,
        common: &mut Common,
        node: &NodeId,
        durable: Option<RecordId>,
    ) {
        if durable >= common.hard.last() {
            return;
        }

        let Some(follower) = self.followers.get(node) else { return };
        // Every heartbeat reply shows the record as missing until the follower has written it.
        let resend_after = common.timing.round_timeout() / 2;
        let sent_recently =
            follower.append.is_some_and(|(_, sent)| common.now.since(sent) < resend_after);
        if !sent_recently && !self.has_handed_over() {
            self.send_record(common, node);
        }
    }

    /// Reports a failed call that carried a record. A failed heartbeat has no event.
    pub(super) fn receive_call_failed(
        &mut self,
        common: &mut Common,
        id: RequestId,
        to: &NodeId,
        error: CallError,
    ) {
        let Some(follower) = self.followers.get_mut(to) else { return };
        if follower.append.take_if(|(sent, _)| *sent == id).is_some() {
            let kind = RequestKind::AppendEntries;
            common.emit(EventKind::CallFailed { id, to: to.clone(), kind, error });
        }
    }
}

impl Leader {
    /// Sets the length of the requested lease grants. Ignored if it exceeds `promise_max`, or if
    /// the lease would not cover a heartbeat interval and a round trip (E10).
    pub(super) fn ask_promise(&mut self, common: &Common, promise: Duration) {
        let timing = &common.timing;
        let is_long_enough = timing.lease_of(promise) > timing.heartbeat + timing.round_trip_max;
        if is_long_enough && promise <= timing.promise_max {
            self.promise = promise;
        }
    }

    /// Changes the heartbeat interval, and sends the new timing at once: a follower that still
    /// expects fast heartbeats would soon campaign.
    pub(super) fn change_pace(&mut self, common: &mut Common, heartbeat: Duration) {
        let configured = common.own_timing();
        let timing = configured.with_heartbeat(heartbeat.min(configured.heartbeat));
        if timing == *common.timing || timing.validate().is_err() {
            return;
        }

        self.promise = timing.promise;
        common.timing = Arc::new(timing);
        common.emit(EventKind::PaceChanged {
            heartbeat: common.timing.heartbeat,
            promise: common.timing.promise,
        });
        self.send_heartbeats(common);
    }

    pub(super) fn queued_proposal(&self) -> Option<&Bytes> {
        self.queued_proposal.as_ref()
    }

    pub(super) fn heartbeats_sent_at(&self) -> Time {
        self.rounds.newest().1
    }

    /// The send time of the newest heartbeats that a quorum answered.
    pub(super) fn quorum_contact(&self, now: Time) -> Time {
        self.followers.quorum_contact(now)
    }

    /// Whether the voter's lease grant is in force, and it could campaign.
    pub(super) fn reaches(&self, voter: &NodeId, now: Time) -> bool {
        self.followers.get(voter).is_some_and(|follower| follower.is_reachable(now))
    }

    /// The follower's last reported willingness; `None` before its first reply.
    pub(super) fn willingness_of(&self, node: &NodeId) -> Option<Willingness> {
        let follower = self.followers.get(node)?;
        (follower.replied_at > Time::ZERO).then_some(follower.willingness)
    }

    /// Whether a member is in contact whose disk may not vote yet (D2).
    pub(super) fn is_admitting_disk(&self, common: &Common) -> bool {
        let recent = common.now.before(common.timing.promise);
        self.phase == Phase::Leading
            && self.followers.iter().any(|follower| {
                let in_contact = follower.replied_at >= recent;
                follower.amnesiac && in_contact && common.is_member(&follower.node)
            })
    }
}
