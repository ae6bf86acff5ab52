//! What this node lacks to be ready, and which conditions last here that should not: found from
//! the inputs and outputs of its core.

mod anomalies;
mod certificates;
mod conditions;
mod contacts;
mod outsiders;
mod reach;
mod readiness;
mod reports;
mod symptoms;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::driver::policy::standby::NoWork;
use crate::event::{Event, EventKind};
use crate::message::{Reason, Reply, RequestBody, Verdict};
use crate::node::{Input, Node, Output};
use crate::observer::condition::{
    Condition, ConditionKind, ConditionNews, PeerCause, PeerState, same_founding,
};
use crate::observer::{ClockOffset, DriverGauges, MemberReport, WorkFailure};
use crate::transport::Unready;
use crate::types::{ClusterHash, NodeId, StartId, Time};
use anomalies::Anomalies;
use certificates::Certificates;
use conditions::Conditions;
use contacts::Contacts;
use outsiders::Outsiders;
use readiness::Readiness;
use reports::Reports;
pub(crate) use reports::report;
use symptoms::Symptoms;

/// Wall clocks that are further apart than this are reported: an election takes a few milliseconds,
/// and nobody can order what two of its members did by their own clocks any more.
const CLOCK_OFFSET_MAX: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(crate) struct Diagnosis {
    contacts: Contacts,
    anomalies: Anomalies,
    outsiders: Outsiders,
    symptoms: Symptoms,
    certificates: Certificates,
    readiness: Readiness,
    conditions: Conditions,
    reports: Reports,
    /// Something may have begun or ended since the conditions were found last.
    is_stale: bool,
    /// When they must be found again though nothing happens.
    next_at: Time,
}

impl Diagnosis {
    pub(crate) fn new(addresses: Arc<BTreeMap<NodeId, Arc<str>>>) -> Diagnosis {
        Diagnosis {
            contacts: Contacts::new(addresses),
            anomalies: Anomalies::default(),
            outsiders: Outsiders::default(),
            symptoms: Symptoms::default(),
            certificates: Certificates::default(),
            readiness: Readiness::default(),
            conditions: Conditions::new(),
            reports: Reports::new(),
            is_stale: true,
            next_at: Time::NEVER,
        }
    }

    /// `is_new`: the disk holds records of other groups, and none of this one.
    pub(crate) fn of_new_group(mut self, is_new: bool) -> Diagnosis {
        self.readiness.is_new = is_new;
        self
    }

    /// The process runs so many groups.
    pub(crate) fn among(mut self, groups: usize) -> Diagnosis {
        self.reports.groups = u32::try_from(groups).unwrap_or(u32::MAX);
        self
    }

    pub(crate) fn conditions(&self) -> watch::Receiver<Vec<Condition>> {
        self.conditions.subscribe()
    }

    /// When it must be asked again though nothing happens.
    pub(crate) fn next_at(&self, node: &Node) -> Time {
        let probe_at = self.outsiders.next_probe_at(node, &self.contacts);
        self.next_at.min(self.readiness.next_at(node)).min(probe_at)
    }

    /// When the next sign of life is due.
    pub(crate) fn alive_at(&self) -> Time {
        self.reports.next_at()
    }

    pub(crate) fn set_addresses(&mut self, addresses: &Arc<BTreeMap<NodeId, Arc<str>>>) {
        self.contacts.set_addresses(addresses);
    }

    /// The nodes that have shown a record while this one had none.
    pub(crate) fn record_holders(&self) -> &[NodeId] {
        self.outsiders.holders()
    }

    /// The address of a node, and the outcome of the newest attempt to speak with it.
    pub(crate) fn state_of(&self, node: &NodeId) -> PeerState {
        self.contacts.state_of(node)
    }

    /// Before a step: what its input says of others. Costs a heartbeat some comparisons.
    pub(crate) fn record_input(&mut self, now: Time, node: &Node, input: &Input) {
        self.is_stale |= self.outsiders.record_input(node, input);
        match input {
            Input::Reply(reply) if node.is_outdated_refusal(reply) => {}
            Input::Reply(reply) => self.record_reply(now, node, reply),
            // A request is no contact: anybody can send one in any name.
            Input::Request { request, .. } => {
                self.is_stale |= self.anomalies.check_request(now, node, request);
                if matches!(request.body, RequestBody::AppendEntries { .. })
                    && (request.term, request.from.cluster_hash)
                        == (node.term(), node.identity().cluster_hash)
                {
                    self.reports.reach.record_call(now, &request.from.node);
                }
            }
            Input::CallFailed { to, error, .. } => {
                self.record_attempt(now, to, PeerCause::of(error));
            }
            Input::PeerLost { peer, refused: true } => {
                self.record_attempt(now, peer, PeerCause::Refused);
            }
            _ => {}
        }
    }

    pub(crate) fn record_probe_reply(&mut self, now: Time, node: &Node, reply: &Reply) {
        self.is_stale |= self.outsiders.record_reply(node, &reply.from, &reply.verdict);
        // It was asked before this node had a record, and said nothing about its cluster.
        if reply.from.cluster_hash != ClusterHash::WITHHELD {
            self.record_reply(now, node, reply);
        }
    }

    pub(crate) fn record_reply(&mut self, now: Time, node: &Node, reply: &Reply) {
        let (me, from) = (node.identity(), &reply.from);
        if from.cluster != me.cluster || from.group != me.group {
            return;
        }
        if !same_founding(me, from) {
            self.record_attempt(now, &from.node, PeerCause::OtherBootstrap);
            let cause = PeerCause::OtherBootstrap;
            return self.record_anomaly(now, ConditionKind::OtherBootstrap, &from.node, cause);
        }
        // A refusal at the admission check names no start, and no timing either.
        if from.timing != me.timing && from.start_id != StartId(0) {
            let seen = self.anomalies.look_into_timing(from.timing, &node.config().timing);
            let cause = PeerCause::OtherTiming(seen);
            self.record_anomaly(now, ConditionKind::OtherTiming, &from.node, cause.clone());
            if node.config().volatile {
                return self.record_attempt(now, &from.node, cause);
            }
        }
        let cause = match reply.verdict {
            Verdict::Refused(
                reason @ (Reason::NotAMember | Reason::WrongCluster | Reason::Unsupported),
            ) => PeerCause::Refuses(reason),
            Verdict::Refused(_) | Verdict::Granted => PeerCause::Answers,
        };
        self.record_attempt(now, &from.node, cause);
        self.reports.reach.record_reply(now, reply);
    }

    /// How far another member is was measured.
    pub(crate) fn record_round_trip(
        &mut self,
        now: Time,
        node: &NodeId,
        round_trip: Duration,
        permitted: Duration,
    ) {
        self.is_stale |= self.contacts.record_round_trip(now, node, round_trip, permitted);
        self.reports.reach.record_round_trip(node, round_trip);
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
        // Only nodes that were asked get here, so that no flood of names does.
        self.is_stale |= self.contacts.cause_of(asked) != cause;
        self.record_attempt(now, asked, cause.clone());
        self.record_anomaly(now, kind, asked, cause);
    }

    fn record_attempt(&mut self, now: Time, node: &NodeId, cause: PeerCause) {
        self.reports.reach.record(now, node, &cause);
        self.is_stale |= self.contacts.record(node, cause);
    }

    fn record_anomaly(&mut self, now: Time, kind: ConditionKind, node: &NodeId, cause: PeerCause) {
        self.is_stale |= self.anomalies.record(now, kind, node, cause);
    }

    /// After a step: what its output says of this node.
    pub(crate) fn record_output(&mut self, now: Time, node: &Node, out: &Output) {
        for event in &out.events {
            self.record_event(now, event);
        }
        self.reports.record_output(now, node, out);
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

    fn record_event(&mut self, now: Time, event: &Event) {
        self.symptoms.record_event(event);
        if let EventKind::MembersChanged { voters, non_voters, .. } = &event.kind {
            self.anomalies.admit(|node| voters.contains(node) || non_voters.contains(node));
        }
        if let EventKind::RoundEnded { unanswered, .. } = &event.kind {
            for node in unanswered {
                let cause = self.contacts.cause_of(node);
                if matches!(cause, PeerCause::Untried | PeerCause::Answers) {
                    self.record_attempt(now, node, PeerCause::Silent);
                }
            }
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

    /// What this node lacks to be ready; `None` if nothing.
    pub(crate) fn unready(&mut self, now: Time, node: &Node) -> Option<Unready> {
        let other_timing = node.config().volatile && self.anomalies.has(ConditionKind::OtherTiming);
        let is_disowned = self.symptoms.is_disowned();
        let lacks = self.readiness.update(now, node, &self.contacts, is_disowned, other_timing);
        let exists = !self.record_holders().is_empty();
        self.readiness.update_rollout(node, &self.contacts, is_disowned, exists);
        lacks
    }

    /// Whether the group cannot be ready before a rollout has reached other members.
    pub(crate) fn awaits_rollout(&self) -> bool {
        self.readiness.awaits_rollout()
    }

    /// The nodes to ask now: whether this node reaches them, or what they hold.
    pub(crate) fn probes(&mut self, now: Time, node: &Node) -> Vec<NodeId> {
        let mut probes = self.readiness.probes(now, node, &self.contacts);
        probes.extend(self.outsiders.probes(now, node, &self.contacts));
        probes
    }

    /// The conditions to report: what began, what lasts long enough to be reported again, and what
    /// ended. `leads_idly`: why this node leads without work, if it does.
    pub(crate) fn news(
        &mut self,
        now: Time,
        node: &Node,
        leads_idly: Option<NoWork>,
    ) -> Vec<ConditionNews> {
        if !self.is_stale && now < self.next_at {
            return Vec::new();
        }
        self.is_stale = false;
        self.anomalies.expire(now);
        self.contacts.expire(now);
        self.symptoms.record_idleness(now, leads_idly);
        self.reports.has_finished = leads_idly == Some(NoWork::Finished);
        let mut findings =
            self.symptoms.findings(node, &self.contacts, &self.anomalies, self.outsiders.holders());
        findings.extend(self.certificates.findings());
        let reports = self.conditions.update(now, node.identity(), findings);
        let expires_at = self.anomalies.expires_at().min(self.contacts.expires_at());
        self.next_at = self.conditions.next_at().min(expires_at);
        reports
    }

    /// What journals and spans record now. `deadline`: when the driver was to look at the group.
    pub(crate) fn reports(
        &mut self,
        (now, deadline): (Time, Time),
        node: &Node,
        news: &[ConditionNews],
    ) -> Vec<MemberReport> {
        self.reports.record_lag(now, node, now.since(deadline));
        if news.is_empty() && !self.reports.is_due(now) {
            return Vec::new();
        }
        self.reports.take(now, node, &self.contacts, (news, &self.conditions.holding()))
    }
}
