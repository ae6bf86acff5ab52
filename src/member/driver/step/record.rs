//! Records each input and output of the Raft core in the peer table, policies and monitors. Then
//! publishes readiness and conditions.

use std::time::Duration;

use super::GroupMut;
use crate::member::driver::calls::wall_time;
use crate::member::driver::group::{Group, Monitors, Plans};
use crate::member::driver::monitor::diagnosis::report;
use crate::member::driver::monitor::heartbeats::{ClockReading, gap_min};
use crate::member::driver::peers::is_member;
use crate::observe::conditions::{ConditionNews, PeerCause};
use crate::observe::observer::LateRequest;
use crate::raft::event::EventKind;
use crate::raft::message::{Identity, Reply, RequestBody};
use crate::raft::node::{Input, Output};
use crate::raft::types::{ClusterHash, NodeId, Time};

impl GroupMut<'_> {
    /// Call before the step, which consumes the input.
    pub(super) fn record_input(&mut self, now: Time, input: &Input) {
        self.announce_if_late(now, input);

        let Group { node, peers, monitors, .. } = &mut *self.group;
        let Monitors { heartbeats, diagnosis, .. } = monitors;
        let clock = heartbeats.record_input(now, &self.io.clock, node, input);
        peers.record_sender(now, node, input);
        diagnosis.record_input(now, node, input);

        match input {
            Input::Reply(reply) => {
                self.io.connections.record_call(now, &reply.from.node, PeerCause::Answers);
                self.record_reply(now, reply, clock);
            }
            // Other requests do not count as contact: anybody can send one under any name.
            Input::Request { request, .. }
                if matches!(request.body, RequestBody::AppendEntries { .. })
                    && request.term == node.term()
                    && request.from.cluster_hash == node.identity().cluster_hash =>
            {
                peers.record_leader_request(now, &request.from.node);
            }
            Input::CallFailed { to, error, .. } => {
                let cause = PeerCause::of(error);
                self.io.connections.record_call(now, to, cause.clone());
                peers.record_outcome(now, to, cause);
            }
            Input::PeerLost { peer, refused: true } => {
                peers.record_outcome(now, peer, PeerCause::Refused);
            }
            _ => {}
        }

        let Group { node, work, plans, .. } = &mut *self.group;
        let Plans { applicants, maintenance, pace, .. } = plans;
        applicants.record_input(now, node, input);
        maintenance.record_input(node, input);
        work.lifecycle.short_terms.record_input(node, input);
        if let Some(pace) = pace {
            pace.record_input(now, input);
        }
    }

    /// Tells the observers if the input is a traced request that waited during a pause.
    fn announce_if_late(&mut self, now: Time, input: &Input) {
        let GroupMut { group, io } = self;
        let Input::Request { request, context, .. } = input else { return };
        let Some(sent_at) = request.sent_at else { return };

        // This may be the first step after the pause, in any group.
        let timing = group.node.timing();
        io.backlog.record_lag(now, now.since(io.deadlines.first()), timing);

        let age = sent_at.age_at(wall_time(&io.clock));
        if io.backlog.is_late(now, age, timing) {
            let late =
                LateRequest { group: group.id.clone(), id: request.id, context: *context, age };
            io.observers.push_late_request(late);
        }
    }

    /// `clock` compares the sender's wall clock with this node's, if the reply allowed that.
    fn record_reply(&mut self, now: Time, reply: &Reply, clock: Option<ClockReading>) {
        let Group { node, peers, monitors, .. } = &mut *self.group;
        let offset = clock.map(|clock| clock.offset);
        // A gap is a silence of the follower that lasted longer than `gap_min`.
        let gap = peers.record_append_reply(now, reply, offset, gap_min(node));
        monitors.heartbeats.record_gap(gap);

        // The refusal of a request from before this node joined would look like another cluster's.
        if !node.is_outdated_refusal(reply) {
            self.record_reply_outcome(now, reply);
        }

        let Group { node, peers, monitors, plans, .. } = &mut *self.group;
        let Plans { maintenance, advertisement, .. } = plans;
        if let Some(clock) = clock
            && clock.is_significant()
        {
            monitors.diagnosis.record_clock(now, &reply.from.node, clock.offset);
        }
        // Failback needs to know for how long the peer has answered without a break: its streak.
        if maintenance.has_failback() {
            peers.record_streak(now, node, reply);
        }
        advertisement.record_reply(reply);
    }

    /// Stores in the peer table what the reply shows of its sender, such as a refusal.
    fn record_reply_outcome(&mut self, now: Time, reply: &Reply) {
        let Group { node, peers, monitors, .. } = &mut *self.group;
        let diagnosis = &mut monitors.diagnosis;
        let Some(cause) = diagnosis.check_reply(now, node, reply) else { return };
        if matches!(cause, PeerCause::Answers | PeerCause::Refuses(_)) {
            peers.record_round_trip(now, reply);
        }
        peers.record_outcome(now, &reply.from.node, cause);

        // The member's address may lead to another process by now.
        if peers.record_answering_disk(now, node, &reply.from)
            && self.io.connections.take_redial(now, &reply.from.node)
        {
            self.io.inbox.request_redial(&reply.from.node);
            diagnosis.is_stale = true;
        }
    }

    /// Call after the step, before its messages are sent.
    pub(in crate::member::driver) fn record_output(&mut self, now: Time, out: &Output) {
        let Group { node, peers, monitors, plans, .. } = &mut *self.group;
        let Monitors { heartbeats, diagnosis, stalls, .. } = monitors;
        let pace = &mut plans.pace;
        peers.record_appends(&out.requests);
        peers.sync_followers(now, node, out, heartbeats.gauges());

        // A peer that left a round of votes unanswered is silent, unless a precise cause is known.
        for event in &out.events {
            let EventKind::RoundEnded { unanswered, .. } = &event.kind else { continue };
            for name in unanswered {
                if matches!(peers.cause_of(name), PeerCause::Untried | PeerCause::Answers) {
                    peers.record_outcome(now, name, PeerCause::Silent);
                }
            }
        }

        if !out.events.is_empty() {
            peers.sync_members(now, node);
            peers.sync_listed_disks(node);
        }

        diagnosis.record_output(now, node, out);
        // Whether to measure the round trips of these heartbeats.
        let is_timed = diagnosis.reports.starts_timing(now, node, &out.requests);
        peers.record_sent(now, &out.requests, is_timed);

        if let Some(pace) = pace {
            pace.record_output(now, node, &out.events);
        }
        if let Some(warn) = stalls.record_output(now, node, &out.events) {
            self.io.observers.log(warn);
        }

        let Group { node, monitors, plans, .. } = &mut *self.group;
        let commits = &mut plans.commits;
        commits.record_step(now, node);
        monitors
            .diagnosis
            .record_unreplicated(commits.overdue(now, node), commits.is_stalled(now, node));
    }

    /// Publishes readiness, conditions and reports, and sends the probes that are due.
    pub(in crate::member::driver) fn diagnose(&mut self, now: Time) {
        // First, so that a new group is never ready without a verdict on its work.
        self.update_lifecycle(now);
        self.judge_stuck_work(now);

        self.publish_readiness(now);
        let updates = self.update_conditions(now);
        self.record_lag(now);
        self.push_reports(now, updates);

        let Group { node, peers, monitors, .. } = &mut *self.group;
        for name in monitors.diagnosis.probes(now, node, peers) {
            self.probe(&name);
        }
    }

    fn publish_readiness(&mut self, now: Time) {
        let GroupMut { group, io } = self;
        group.monitors.diagnosis.is_stale |= group.peers.take_contact_changed();
        if group.monitors.diagnosis.may_change_readiness() {
            let reason = group.monitors.diagnosis.unready(now, &group.node, &group.peers);
            // A new group that other members do not run yet is left out of the member's readiness.
            // It would otherwise block the rolling update that adds it.
            io.inbox.condition().waive(group.index, group.monitors.diagnosis.awaits_rollout());
            io.inbox.condition().set_unready(group.index, reason);
        }
    }

    /// Returns the conditions that began, ended or are to be repeated.
    fn update_conditions(&mut self, now: Time) -> Vec<ConditionNews> {
        let GroupMut { group, io } = self;
        let idle_reason = group.idle_reason();
        let Group { node, peers, work, monitors, .. } = &mut **group;
        let Monitors { diagnosis, members, .. } = monitors;
        let running_work = &work.link.running_work;

        diagnosis.record_certificates(&io.gauges);
        diagnosis.record_jobs(now, &io.clock, node, running_work, work.lifecycle.failing());
        diagnosis.record_work(now, running_work);

        if diagnosis.is_due(now) {
            peers.expire_distances(now, diagnosis.leader_stable_at(node));
            members.set_undeclared_jobs(diagnosis.undeclared_jobs());
            members.review_quarantine(now, node);
        }
        diagnosis.update_conditions(now, node, peers, idle_reason)
    }

    /// Records how late the loop is for this group's deadline. More than a heartbeat is a stall.
    fn record_lag(&mut self, now: Time) {
        let Group { index, node, peers, monitors, .. } = &mut *self.group;
        let lag = now.since(self.io.deadlines.get(*index));
        monitors.diagnosis.reports.record_lag(lag);
        self.io.backlog.record_lag(now, lag, node.timing());
        if lag > node.timing().heartbeat {
            peers.record_stall(now);
        }
    }

    /// Tells the observers of changed peers and conditions, and of this member's state if due.
    fn push_reports(&mut self, now: Time, updates: Vec<ConditionNews>) {
        let GroupMut { group, io } = self;
        let Group { index, node, peers, work, monitors, .. } = &mut **group;
        let diagnosis = &mut monitors.diagnosis;

        if !updates.is_empty() || peers.needs_review() || now >= diagnosis.reports.alive_at() {
            let of_peers = peers.review(now, node);
            if let Some(log) = io.lost_followers.record(*index, node, &of_peers) {
                io.observers.log(log);
            }
            let of_peers = of_peers.into_iter().map(|change| change.report).collect();
            for content in diagnosis.report_changes(now, of_peers, &updates) {
                io.observers.push_report(report(now, node, content));
            }
        }

        if now >= diagnosis.reports.alive_at() {
            let contacts = peers.take_contacts(now, node);
            let barred = peers.barred_voters(node);
            let running_work = &work.link.running_work;
            let sign = diagnosis.reports.sign_of_life(
                now,
                node,
                contacts,
                barred,
                running_work,
                &io.gauges,
            );
            io.observers.push_report(sign);
        }

        for update in updates {
            io.observers.push_condition(update);
        }
    }

    pub(in crate::member::driver) fn receive_probe_reply(
        &mut self,
        reply: &Reply,
        asked_standing: bool,
    ) {
        let now = self.io.clock.now();
        if reply.to == self.group.node.identity().instance() {
            self.group.monitors.diagnosis.record_probe_reply(&self.group.node, reply);
            // A peer withholds its cluster hash from a node that asked without a record.
            if reply.from.cluster_hash != ClusterHash::WITHHELD {
                if asked_standing {
                    self.record_answer(now, reply);
                }
                self.record_reply_outcome(now, reply);
            }
        }
    }

    /// Records the round trip of a pre-vote, whose reply may have come too late to count.
    pub(in crate::member::driver) fn receive_distance(
        &mut self,
        to: &NodeId,
        round_trip: Duration,
    ) {
        let Group { node, peers, .. } = &mut *self.group;
        peers.record_distance(self.io.clock.now(), to, round_trip, node.timing());
    }

    /// Records a *stray* reply: `who` answered a request that was meant for `asked`.
    pub(in crate::member::driver) fn receive_stray(&mut self, asked: &NodeId, who: &Identity) {
        let now = self.io.clock.now();
        let Group { node, peers, monitors, .. } = &mut *self.group;

        // The address of a non-member may have been reassigned.
        let is_wanted = is_member(node, asked) || node.changing_member() == Some(asked);
        if let Some(cause) = PeerCause::of_wrong_identity(node.identity(), asked, who)
            && (is_wanted || cause == PeerCause::OtherBootstrap)
        {
            peers.record_stray(now, asked, cause.clone());
            monitors.diagnosis.record_stray(now, asked, cause);
        }
    }
}
