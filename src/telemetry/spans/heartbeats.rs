//! Records `raft.heartbeat` spans: for sampled rounds of heartbeats, for a new leader's first
//! round, and for rounds that end a gap of more than two intervals.
//!
//! The driver chooses the heartbeats to trace, and reports each stage as a `HeartbeatSample`.

use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry::trace::SpanKind;

use super::requests::{Requests, verdict_of};
use super::trace::Trace;
use super::tree::{Key, Plan};
use crate::observe::observer::{HeartbeatSample, SampleKind};
use crate::raft::message::RequestKind;
use crate::raft::types::Time;
use crate::telemetry::keys::{self, span};

const APPEND: RequestKind = RequestKind::AppendEntries;

#[derive(Debug, Default)]
pub(super) struct Heartbeats {
    /// The open span of the current round, the parent of its requests.
    round: Option<Key>,
}

impl Heartbeats {
    /// Records a sampled heartbeat. A sample has no sequence number, so its spans carry that of the
    /// newest event.
    pub(super) fn record(
        &mut self,
        trace: &mut Trace,
        requests: &mut Requests,
        sample: &HeartbeatSample,
    ) {
        let at = sample.at;
        match &sample.kind {
            SampleKind::Round { number, gap } => self.start_round(trace, sample, *number, *gap),
            SampleKind::Sent { id, to } => {
                let Some(round) = self.round else { return };
                let mut plan = plan(trace, sample, span::HEARTBEAT_REQUEST, SpanKind::Client);
                trace.add_peer(&mut plan, to, APPEND);
                let key = trace.tree.child(round, plan);
                requests.remember(trace, *id, to, APPEND, key);
            }
            SampleKind::Answered { id, verdict, processing_time, clock_offset, .. } => {
                let took = keys::seconds("raft.rpc.peer_duration", *processing_time);
                let offset = clock_offset
                    .map(|offset| KeyValue::new("raft.peer.clock_offset", offset.as_secs_f64()));
                let verdict = verdict_of(APPEND, verdict);
                let attributes = [took].into_iter().chain(offset);
                if requests.answer(trace, *id, at, verdict, attributes).is_some() {
                    self.end_answered_round(trace, at);
                }
            }
            SampleKind::Failed { id, error, .. } => {
                if requests.fail(trace, *id, at, error).is_some() {
                    self.end_answered_round(trace, at);
                }
            }
            // On a follower. A valid context means that the leader traces this heartbeat.
            SampleKind::Received { context, ends_gap, .. } => {
                if context.is_valid() || *ends_gap {
                    record_received(trace, sample);
                }
            }
        }
    }

    fn start_round(
        &mut self,
        trace: &mut Trace,
        sample: &HeartbeatSample,
        number: u64,
        gap: Option<Duration>,
    ) {
        self.end_round(trace, sample.at);
        let mut plan = plan(trace, sample, span::HEARTBEAT, SpanKind::Internal);
        plan.attributes.push(keys::count("raft.heartbeat.round", number));
        plan.attributes.extend(gap.map(gap_attribute));
        plan.links.extend(trace.elected_by());
        self.round = Some(trace.tree.root(plan));
    }

    /// Ends the round if none of its requests is still open.
    fn end_answered_round(&mut self, trace: &mut Trace, at: Time) {
        if self.round.is_some_and(|round| !trace.tree.has_children(round)) {
            self.end_round(trace, at);
        }
    }

    /// Ends the open round, when the next begins or the leadership ends.
    pub(super) fn end_round(&mut self, trace: &mut Trace, at: Time) {
        if let Some(round) = self.round.take() {
            trace.tree.end(round, at);
        }
    }

    /// Forgets the round if the tree has already ended its span.
    pub(super) fn sweep(&mut self, trace: &Trace) {
        self.round.take_if(|round| !trace.tree.is_open(*round));
    }
}

/// Records a received heartbeat as a child of the leader's request span.
fn record_received(trace: &mut Trace, sample: &HeartbeatSample) {
    let SampleKind::Received { from, id, context, verdict, interval, ends_gap } = &sample.kind
    else {
        return;
    };
    let mut plan = plan(trace, sample, span::HEARTBEAT, SpanKind::Server);
    plan.attributes.push(keys::node("raft.peer.id", from));
    plan.attributes.extend(trace.rpc(APPEND));
    plan.attributes.extend(verdict_of(APPEND, verdict));
    plan.attributes.extend(interval.filter(|_| *ends_gap).map(gap_attribute));
    plan.links.extend(trace.leader_elected_by());
    let key = trace.late.serve(&mut trace.tree, *id, *context, plan);
    trace.tree.end(key, sample.at);
}

fn plan(trace: &Trace, sample: &HeartbeatSample, name: &'static str, kind: SpanKind) -> Plan {
    let mut plan = trace.plan_at(&sample.who, sample.at, name, kind);
    plan.attributes.extend(keys::in_term(&sample.who, sample.term));
    plan
}

fn gap_attribute(gap: Duration) -> KeyValue {
    keys::seconds("raft.heartbeat.gap", gap)
}
