//! What this node reason to be ready, and which conditions last here that should not: found from
//! the inputs and outputs of its core.

mod anomalies;
mod certificates;
mod conditions;
mod discovery;
mod readiness;
mod reports;
mod symptoms;
#[cfg(test)]
mod tests;

use std::time::Duration;

use tokio::sync::watch;

use crate::driver::peers::Peers;
use crate::driver::policy::standby::NoWork;
use crate::event::EventKind;
use crate::message::{Reason, Reply, Verdict};
use crate::node::{Input, Node, Output};
use crate::observer::condition::{
    Condition, ConditionKind, ConditionNews, PeerCause, same_founding,
};
use crate::observer::{ClockOffset, DriverGauges, ReportKind, WorkFailure};
use crate::transport::Unready;
use crate::types::{NodeId, StartId, Time};
use anomalies::Anomalies;
use certificates::Certificates;
use conditions::Conditions;
use discovery::Discovery;
use readiness::Readiness;
use reports::Reports;
pub(crate) use reports::report;
use symptoms::Symptoms;

/// Wall clocks that are further apart than this are reported: an election takes a few milliseconds,
/// and nobody can order what two of its members did by their own clocks any more.
const CLOCK_OFFSET_MAX: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(crate) struct Diagnosis {
    anomalies: Anomalies,
    discovery: Discovery,
    symptoms: Symptoms,
    certificates: Certificates,
    readiness: Readiness,
    conditions: Conditions,
    pub(crate) reports: Reports,
    /// Something may have begun or ended since the conditions were found last.
    pub(crate) is_stale: bool,
    /// When they must be found again though nothing happens.
    next_at: Time,
}

impl Diagnosis {
    /// `groups`: how many groups the process runs. `is_new`: the disk holds records of other
    /// groups, and none of this one.
    pub(crate) fn new(groups: usize, is_new: bool) -> Diagnosis {
        Diagnosis {
            anomalies: Anomalies::default(),
            discovery: Discovery::default(),
            symptoms: Symptoms::default(),
            certificates: Certificates::default(),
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

    /// When it must be asked again though nothing happens.
    pub(crate) fn next_at(&self, node: &Node, peers: &Peers) -> Time {
        let probe_at = self.discovery.next_probe_at(node, peers);
        self.next_at.min(self.readiness.next_at(node)).min(probe_at)
    }

    /// The nodes that have shown a record while this one had none.
    pub(crate) fn record_holders(&self) -> &[NodeId] {
        self.discovery.holders()
    }

    /// Before a step: what its input says of others. Costs a heartbeat some comparisons.
    pub(crate) fn record_input(&mut self, now: Time, node: &Node, input: &Input) {
        self.is_stale |= self.discovery.record_input(node, input);
        if let Input::Request { request, .. } = input {
            self.is_stale |= self.anomalies.check_request(now, node, request);
        }
    }

    pub(crate) fn record_probe_reply(&mut self, node: &Node, reply: &Reply) {
        self.is_stale |= self.discovery.record_reply(node, &reply.from, &reply.verdict);
    }

    /// Records the reply's anomalies, and returns the outcome of the call. `None` if the reply is
    /// from another cluster or group.
    pub(crate) fn check_reply(
        &mut self,
        now: Time,
        node: &Node,
        reply: &Reply,
    ) -> Option<PeerCause> {
        let (me, from) = (node.identity(), &reply.from);
        if from.cluster != me.cluster || from.group != me.group {
            return None;
        }
        if !same_founding(me, from) {
            let cause = PeerCause::OtherBootstrap;
            self.record_anomaly(now, ConditionKind::OtherBootstrap, &from.node, cause.clone());
            return Some(cause);
        }
        // A refusal at the admission check names no start, and no timing either.
        if from.timing != me.timing && from.start_id != StartId(0) {
            let seen = self.anomalies.identify_timing(from.timing, &node.config().timing);
            let cause = PeerCause::OtherTiming(seen);
            self.record_anomaly(now, ConditionKind::OtherTiming, &from.node, cause.clone());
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

    /// The wall clock of another member was measured.
    pub(crate) fn record_clock(&mut self, now: Time, node: &NodeId, offset: ClockOffset) {
        if offset.size() > CLOCK_OFFSET_MAX {
            self.record_anomaly(now, ConditionKind::ClocksDiffer, node, PeerCause::Clock(offset));
        }
    }

    /// Another node than the one that was asked has answered.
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

    /// After a step: what its output says of this node.
    pub(crate) fn record_output(&mut self, now: Time, node: &Node, out: &Output) {
        for event in &out.events {
            self.symptoms.record_event(event);
            if let EventKind::MembersChanged { voters, non_voters, .. } = &event.kind {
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

    /// Records since when the work here has been stalled, if it is.
    pub(crate) fn record_work(&mut self, stalled_since: Option<Time>) {
        self.is_stale |= self.symptoms.record_work(stalled_since);
    }

    /// While failures repeat, records the last one and how long a leader must last to end them.
    pub(crate) fn record_failing(&mut self, failing: Option<(WorkFailure, Duration)>) {
        if self.symptoms.failing != failing {
            (self.symptoms.failing, self.is_stale) = (failing, true);
        }
    }

    /// Records what the transport reports about this node's certificates.
    pub(crate) fn record_certificates(&mut self, gauges: &DriverGauges) {
        self.is_stale |= self.certificates.record(gauges);
    }

    /// Whether [`Diagnosis::unready`] may have another answer than before. A node that was ready
    /// costs a heartbeat this question alone.
    pub(crate) fn may_change_readiness(&self) -> bool {
        self.is_stale || !self.readiness.is_ready()
    }

    /// What this node reason to be ready; `None` if nothing.
    pub(crate) fn unready(&mut self, now: Time, node: &Node, peers: &Peers) -> Option<Unready> {
        let other_timing = node.config().volatile && self.anomalies.has(ConditionKind::OtherTiming);
        let is_rejected = self.symptoms.is_rejected();
        let reason = self.readiness.update(now, node, peers, is_rejected, other_timing);
        let exists = !self.record_holders().is_empty();
        self.readiness.update_rollout(node, peers, is_rejected, exists);
        reason
    }

    /// Whether the group cannot be ready before a rollout has reached other members.
    pub(crate) fn awaits_rollout(&self) -> bool {
        self.readiness.awaits_rollout()
    }

    /// The nodes to ask now: whether this node reaches them, or what they hold.
    pub(crate) fn probes(&mut self, now: Time, node: &Node, peers: &Peers) -> Vec<NodeId> {
        let mut probes = self.readiness.probes(now, node, peers);
        probes.extend(self.discovery.probes(now, node, peers));
        probes
    }

    /// Whether the conditions must be evaluated again.
    pub(crate) fn is_due(&self, now: Time) -> bool {
        self.is_stale || now >= self.next_at
    }

    /// The conditions to report: what began, what lasts long enough to be reported again, and what
    /// ended. `idle_reason`: why this node leads without work, if it does.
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
            self.symptoms.findings(node, peers, &self.anomalies, self.discovery.holders());
        findings.extend(self.certificates.findings());
        let reports = self.conditions.update(now, node.identity(), findings);
        let expires_at = self.anomalies.expires_at().min(peers.distance_expires_at());
        self.next_at = self.conditions.next_at().min(expires_at);
        reports
    }

    /// Returns `changes` of peers, followed by the changes of conditions, for journals and spans.
    pub(crate) fn report_changes(
        &mut self,
        now: Time,
        changes: Vec<ReportKind>,
        updates: &[ConditionNews],
    ) -> Vec<ReportKind> {
        self.reports.add_conditions(now, changes, updates, &self.conditions.active())
    }
}
