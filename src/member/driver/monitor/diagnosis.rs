//! Derives a group's readiness and conditions from the peer table and the core's steps.
//!
//! The `record_*` methods collect observations, and set `is_stale` if a condition may have changed.
//! `update_conditions` then gathers the problems that hold now, and `Conditions` decides which of
//! them to report.

mod anomalies;
mod certificates;
mod conditions;
mod details;
mod discovery;
mod disks;
mod jobs;
mod links;
mod readiness;
mod reports;
mod silence;
mod symptoms;
#[cfg(test)]
mod tests;

use std::time::Duration;

use tokio::sync::watch;

use crate::host::clock::Clock;
use crate::member::driver::disk_check::DiskCheck;
use crate::member::driver::peers::Peers;
use crate::member::driver::standby::NoWork;
use crate::member::work::running::{ApplicationFault, FailedRun, RunningWork};
use crate::net::transport::Unready;
use crate::observe::codes::ConditionCause;
use crate::observe::conditions::table::CLOCK_OFFSET_HARMFUL;
use crate::observe::conditions::{
    Condition, ConditionKind, ConditionNews, PeerCause, Severity, same_bootstrap,
};
use crate::observe::gauges::DriverGauges;
use crate::observe::observer::ClockOffset;
use crate::observe::reports::Report;
use crate::raft::event::EventKind;
use crate::raft::message::{Reason, Reply, Verdict, Willingness};
use crate::raft::node::{Input, Node, Output};
use crate::raft::types::{NodeId, StartId, Time};
use anomalies::Anomalies;
use certificates::Certificates;
use conditions::Conditions;
use discovery::Discovery;
use jobs::Jobs;
use readiness::Readiness;
use reports::Reports;
pub(crate) use reports::report;
use silence::Silence;
use symptoms::Symptoms;

/// A larger offset between wall clocks is reported. An election takes a few milliseconds, so
/// timestamps could no longer order the events of two members.
const CLOCK_OFFSET_MAX: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(crate) struct Diagnosis {
    /// Unexpected messages: from another cluster, for another node, or with a different timing.
    anomalies: Anomalies,
    discovery: Discovery,
    /// This node's own problems, such as a slow disk or failing work.
    symptoms: Symptoms,
    certificates: Certificates,
    jobs: Jobs,
    silence: Silence,
    readiness: Readiness,
    conditions: Conditions,
    /// Builds the reports for the journal and the spans.
    pub(crate) reports: Reports,
    /// A condition may have begun or ended since the last evaluation.
    pub(crate) is_stale: bool,
    /// When the conditions must be evaluated even without new input.
    next_at: Time,
}

impl Diagnosis {
    /// `groups`: the process's group count. `is_new`: the disk has records of other groups only.
    pub(crate) fn new(groups: usize, is_new: bool) -> Diagnosis {
        Diagnosis {
            anomalies: Anomalies::default(),
            discovery: Discovery::default(),
            symptoms: Symptoms::default(),
            certificates: Certificates::default(),
            jobs: Jobs::default(),
            silence: Silence::default(),
            readiness: Readiness::new(is_new),
            conditions: Conditions::new(),
            reports: Reports::new(u32::try_from(groups).unwrap_or(u32::MAX)),
            is_stale: true,
            next_at: Time::NEVER,
        }
    }

    pub(crate) fn conditions(&self) -> watch::Receiver<Vec<Condition>> {
        self.conditions.subscribe()
    }

    /// When the next evaluation or probe is due.
    pub(crate) fn next_at(&self, node: &Node, peers: &Peers) -> Time {
        let probe_at = self.discovery.next_probe_at(node, peers);
        self.next_at.min(self.readiness.next_at(node)).min(probe_at).min(self.jobs.next_at())
    }

    /// The earliest time at which a step checks the jobs. It may precede [`Diagnosis::next_at`].
    pub(crate) fn jobs_due_at(&self) -> Time {
        self.jobs.due_at()
    }

    /// The nodes that have shown a record while this one had none.
    pub(crate) fn record_holders(&self) -> &[NodeId] {
        self.discovery.holders()
    }

    /// Call before each step. Costs a heartbeat only a few comparisons.
    pub(crate) fn record_input(&mut self, now: Time, node: &Node, input: &Input) {
        self.is_stale |= self.discovery.record_input(node, input);
        if let Input::Request { request, .. } = input {
            self.is_stale |= self.anomalies.check_request(now, node, request);
        }
    }

    pub(crate) fn record_probe_reply(&mut self, node: &Node, reply: &Reply) {
        self.is_stale |= self.discovery.record_reply(node, &reply.from, &reply.verdict);
    }

    /// Records the reply's anomalies. Returns the call's outcome, if it is from this group.
    pub(crate) fn check_reply(
        &mut self,
        now: Time,
        node: &Node,
        reply: &Reply,
    ) -> Option<PeerCause> {
        let me = node.identity();
        let from = &reply.from;
        if from.cluster != me.cluster || from.group != me.group {
            return None;
        }

        // The names match, but the two clusters were bootstrapped separately.
        if !same_bootstrap(me, from) {
            let cause = PeerCause::OtherBootstrap;
            self.record_anomaly(now, ConditionKind::OtherBootstrap, &from.node, cause.clone());
            return Some(cause);
        }

        // A refusal by the admission check carries neither a start id nor a timing.
        if from.timing != me.timing && from.start_id != StartId(0) {
            let seen = self.anomalies.identify_timing(from.timing, &node.config().timing);
            let cause = PeerCause::OtherTiming(seen);
            self.record_anomaly(now, ConditionKind::OtherTiming, &from.node, cause.clone());

            // Only volatile members refuse a peer with another timing.
            if node.config().volatile {
                return Some(cause);
            }
        }

        Some(match reply.verdict {
            Verdict::Refused(
                reason @ (Reason::NotAMember | Reason::WrongCluster | Reason::Unsupported),
            ) => PeerCause::Refuses(reason),
            Verdict::Refused(_) | Verdict::Granted => PeerCause::Answers,
        })
    }

    pub(crate) fn record_clock(&mut self, now: Time, node: &NodeId, offset: ClockOffset) {
        if offset.size() > CLOCK_OFFSET_MAX {
            self.record_anomaly(now, ConditionKind::ClocksDiffer, node, PeerCause::Clock(offset));
        }
    }

    /// Records the anomaly that another node replied in place of `asked`.
    pub(crate) fn record_stray(&mut self, now: Time, asked: &NodeId, cause: PeerCause) {
        let kind = match cause {
            PeerCause::OtherCluster { .. } => ConditionKind::OtherCluster,
            PeerCause::OtherBootstrap => ConditionKind::OtherBootstrap,
            _ => ConditionKind::WrongAddress,
        };
        self.record_anomaly(now, kind, asked, cause);
    }

    fn record_anomaly(&mut self, now: Time, kind: ConditionKind, node: &NodeId, cause: PeerCause) {
        self.is_stale |= self.anomalies.record(now, kind, node, cause);
    }

    pub(crate) fn record_output(&mut self, now: Time, node: &Node, out: &Output) {
        for event in &out.events {
            self.symptoms.record_event(node, event);
            if let EventKind::MembersChanged { voters, non_voters, .. } = &event.kind {
                // Nodes that have become members are no longer unknown.
                self.anomalies.admit(|node| voters.contains(node) || non_voters.contains(node));
            }
        }
        self.reports.record_events(now, &out.events);

        for (_, reply) in &out.replies {
            if reply.verdict == Verdict::Refused(Reason::NotAMember)
                && reply.to.node != node.config().node
            {
                let cause = PeerCause::NotListed;
                self.record_anomaly(now, ConditionKind::UnknownNode, &reply.to.node, cause);
            }
        }

        if !out.events.is_empty() {
            self.is_stale = true;
            self.readiness.record_step(node);
            self.symptoms.record_step(now, node);
        }
    }

    pub(crate) fn record_disk_check(&mut self, node: &Node, check: DiskCheck) {
        self.symptoms.record_disk_check(node, check);
        self.is_stale = true;
    }

    pub(crate) fn leader_stable_at(&self, node: &Node) -> Time {
        self.symptoms.leader_stable_at(node)
    }

    pub(crate) fn has_slow_disk(&self, node: &Node) -> bool {
        self.symptoms.has_slow_disk(node)
    }

    /// Records whether the work is stalled or silent. Call after all that may set `is_stale`.
    pub(crate) fn record_work(&mut self, now: Time, work: &RunningWork) {
        self.is_stale |= self.symptoms.record_work(work.stalled_since(), work.stall());

        // Looking for silent work takes a lock, so it is not done for every heartbeat.
        if self.is_due(now) || now >= self.reports.alive_at() {
            self.is_stale |= self.silence.update(now, work);
        }
    }

    fn record_failing(&mut self, mut failing: Option<(FailedRun, Duration)>) {
        if let Some((run, _)) = &mut failing
            && self.jobs.has_recovered_from(run)
        {
            run.circumstances.cause = Some(ConditionCause::Recovered);
        }

        if self.symptoms.failing.as_deref() != failing.as_ref() {
            self.is_stale = true;
            self.symptoms.failing = failing.map(Box::new);
        }
    }

    pub(crate) fn record_stuck(&mut self, stuck: Option<(Severity, String)>) {
        self.is_stale |= self.symptoms.stuck != stuck;
        self.symptoms.stuck = stuck;
    }

    pub(crate) fn record_application(&mut self, fault: Option<ApplicationFault>) {
        self.is_stale |= self.symptoms.application != fault;
        self.symptoms.application = fault;
    }

    /// Records the healthy voters that this leader's records do not reach.
    pub(crate) fn record_unreplicated(&mut self, voters: Vec<NodeId>, is_commit_stalled: bool) {
        self.is_stale |= self.symptoms.unreplicated != voters;
        self.symptoms.unreplicated = voters;

        self.is_stale |= self.symptoms.is_commit_stalled != is_commit_stalled;
        self.symptoms.is_commit_stalled = is_commit_stalled;
    }

    pub(crate) fn record_certificates(&mut self, gauges: &DriverGauges) {
        self.is_stale |= self.certificates.record(gauges);
    }

    /// While the work keeps failing, `failing` has its last failure, and how long a leader must last
    /// for the failures to count as over.
    pub(crate) fn record_jobs(
        &mut self,
        now: Time,
        clock: &Clock,
        node: &Node,
        work: &RunningWork,
        failing: Option<(FailedRun, Duration)>,
    ) {
        self.is_stale |= self.jobs.update(now, clock, node, work);
        self.record_failing(failing);

        // A new failure is reported before the next scan.
        if self.is_stale && self.symptoms.failing.is_some() {
            self.jobs.update_failure_severity(work);
        }
    }

    pub(crate) fn undeclared_jobs(&self) -> Option<&str> {
        self.jobs.undeclared()
    }

    /// Whether [`Diagnosis::unready`] may have changed. If not, the caller skips computing it.
    pub(crate) fn may_change_readiness(&self) -> bool {
        self.is_stale || !self.readiness.is_ready()
    }

    /// Returns why this node is not ready, or `None` if it is.
    pub(crate) fn unready(&mut self, now: Time, node: &Node, peers: &Peers) -> Option<Unready> {
        let other_timing = node.config().volatile && self.anomalies.has(ConditionKind::OtherTiming);

        // The members have answered that this node is not one of them.
        let is_rejected = self.symptoms.is_rejected();
        let reason = self.readiness.update(now, node, peers, is_rejected, other_timing);

        let exists = !self.record_holders().is_empty();
        self.readiness.update_rollout(node, peers, is_rejected, exists);
        reason
    }

    /// Whether the group waits for members that do not run it yet, as during the rolling deployment
    /// that adds it.
    pub(crate) fn awaits_rollout(&self) -> bool {
        self.readiness.awaits_rollout()
    }

    /// Returns the nodes to probe now, to learn whether they are reachable or hold a record.
    pub(crate) fn probes(&mut self, now: Time, node: &Node, peers: &Peers) -> Vec<NodeId> {
        let mut probes = self.readiness.probes(now, node, peers);
        probes.extend(self.discovery.probes(now, node, peers));
        probes
    }

    pub(crate) fn is_due(&self, now: Time) -> bool {
        self.is_stale || now >= self.next_at
    }

    /// Evaluates the conditions if due, and returns those that began, ended or are to be repeated.
    pub(crate) fn update_conditions(
        &mut self,
        now: Time,
        node: &Node,
        peers: &Peers,
        idle_reason: Option<NoWork>,
    ) -> Vec<ConditionNews> {
        if !self.is_due(now) {
            return Vec::new();
        }

        self.is_stale = false;
        self.anomalies.expire(now);
        self.symptoms.record_idleness(now, idle_reason);
        self.reports.has_finished = idle_reason == Some(NoWork::Finished);

        let mut findings =
            self.symptoms.findings(now, node, peers, &self.anomalies, self.discovery.holders());
        findings.extend(self.certificates.findings());
        findings.extend(self.jobs.findings());
        findings.extend(self.silence.finding(now));
        let (broken_links, link_counts_at) = links::finding(now, node, peers);
        findings.extend(broken_links);

        // The leader goes on with the jobs, and only this member's copy of their table is old.
        if self.symptoms.has_broken_link() || self.symptoms.is_rejected() {
            findings.retain(|finding| finding.condition.kind != ConditionKind::JobOverdue);
        }

        let conditions = findings.iter_mut().map(|finding| &mut finding.condition);
        for condition in conditions.filter(|condition| self.is_minor(condition.kind, node)) {
            condition.severity = Severity::Ticket;
            condition.blocks_rollout = false;
        }
        let reports = self.conditions.update(now, node.identity(), findings);

        let distance_expires_at = peers.distance_expires_at(self.leader_stable_at(node));
        let expires_at = self.anomalies.expires_at().min(distance_expires_at).min(link_counts_at);
        self.next_at = self.conditions.next_at().min(expires_at).min(self.silence.next_at(now));
        reports
    }

    /// Whether the condition is only a ticket that blocks no rollout, whatever its kind's rating.
    fn is_minor(&self, kind: ConditionKind, node: &Node) -> bool {
        // Nothing depends on the application of a drained member.
        let is_drained = node.willingness() == Willingness::Drained;
        match kind {
            ConditionKind::ClocksDiffer => self.anomalies.clock_offset_max() < CLOCK_OFFSET_HARMFUL,
            ConditionKind::CommandFailing => is_drained,
            ConditionKind::JobOverdue => self.jobs.is_overdue_minor,
            ConditionKind::WorkStuck => matches!(self.symptoms.stuck, Some((Severity::Ticket, _))),
            ConditionKind::WorkStalled => {
                self.symptoms.stall.as_ref().is_some_and(|stall| stall.until.is_some())
            }
            // One failed run has a condition of its own, and must not block the rollout of its fix.
            ConditionKind::WorkFailing => is_drained || self.jobs.only_single_runs_failed,
            _ => false,
        }
    }

    /// Returns `changes` of peers, followed by the changes of conditions, for journals and spans.
    pub(crate) fn report_changes(
        &mut self,
        now: Time,
        changes: Vec<Report>,
        updates: &[ConditionNews],
    ) -> Vec<Report> {
        self.reports.add_conditions(now, changes, updates, &self.conditions.active())
    }
}
