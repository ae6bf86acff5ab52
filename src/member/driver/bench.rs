//! The bookkeeping of a driver step without its I/O, for benchmarks.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use super::monitor::heartbeats::{HeartbeatSampler, gap_min};
use super::monitor::members::MemberMonitor;
use super::peers::Peers;
use crate::host::clock::Clock;
use crate::observe::gauges::{DriverGauges, Gauges};
use crate::observe::observer::{InternalNotice, Notice, Observer, Propagator};
use crate::raft::node::{Input, Node, Output};
use crate::raft::types::{GroupId, Time, TraceContext};

/// A benchmark fixture: the peer table, monitors and observers that a driver updates in each step.
#[derive(Debug)]
pub struct Watch {
    heartbeats: Option<HeartbeatSampler>,
    members: MemberMonitor,
    peers: Peers,
    every: u64,
    telemetry: Option<Telemetry>,
    group: GroupId,
}

struct Telemetry {
    observer: Box<dyn Observer>,
    propagator: Box<dyn Propagator>,
}

impl std::fmt::Debug for Telemetry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Telemetry").finish_non_exhaustive()
    }
}

impl Watch {
    /// Returns a fixture without telemetry, which only counts heartbeats and tracks member states.
    #[must_use]
    pub fn counting() -> Watch {
        Watch {
            heartbeats: None,
            members: MemberMonitor::new(Arc::default()),
            peers: Peers::default(),
            every: u64::MAX,
            telemetry: None,
            group: GroupId::default(),
        }
    }

    /// Returns a fixture that reports to `telemetry`, and samples one in `every` heartbeat rounds.
    #[must_use]
    pub fn with(telemetry: impl Observer + Propagator + Clone, every: u64) -> Watch {
        let observer = Box::new(telemetry.clone());
        let propagator = Box::new(telemetry);
        Watch { every, telemetry: Some(Telemetry { observer, propagator }), ..Watch::counting() }
    }

    /// Records the `input` that `node` is about to process. Call before each step.
    pub fn before(&mut self, now: Time, node: &Node, input: &Input) {
        let every = self.every;
        let heartbeats = self.heartbeats.get_or_insert_with(|| {
            let gauges =
                Gauges::new(node.identity().clone(), Arc::new(DriverGauges::new(Arc::default())));
            HeartbeatSampler::new(Arc::new(gauges), every)
        });

        heartbeats.record_input(now, &Clock::default(), node, input);
        self.peers.record_sender(now, node, input);
        if let Input::Reply(reply) = input {
            heartbeats.record_gap(self.peers.record_append_reply(now, reply, None, gap_min(node)));
        }
    }

    /// Records a step's output. With telemetry, appends each request's trace context to `contexts`.
    pub fn after(
        &mut self,
        now: Time,
        node: &Node,
        out: &Output,
        contexts: &mut Vec<TraceContext>,
    ) {
        let Some(heartbeats) = &mut self.heartbeats else { return };
        out.events.iter().for_each(|event| self.members.record_event(event));
        self.peers.record_appends(&out.requests);
        self.peers.sync_followers(now, node, out, heartbeats.gauges());

        if let Some(telemetry) = &mut self.telemetry {
            for event in &out.events {
                let _ = catch_unwind(AssertUnwindSafe(|| telemetry.observer.observe(event)));
            }
        }

        heartbeats.record_output(now, node, out);
        for sample in heartbeats.take_samples() {
            let notice = Notice::Internal(InternalNotice::Heartbeat(sample));
            if let Some(telemetry) = &mut self.telemetry {
                let _ = catch_unwind(AssertUnwindSafe(|| telemetry.observer.notice(&notice)));
            }
        }

        let change = if out.requests.iter().any(crate::raft::message::Request::is_heartbeat) {
            self.members.take_change(now, node, &self.peers)
        } else {
            self.members.take_status_change(now, node, &self.peers)
        };
        std::hint::black_box(change);

        let Some(telemetry) = &mut self.telemetry else { return };
        let mut election = None;
        for request in &out.requests {
            let answer = catch_unwind(AssertUnwindSafe(|| {
                let election =
                    election.get_or_insert_with(|| telemetry.propagator.election(&self.group));
                std::hint::black_box(election);
                if request.is_heartbeat() && !heartbeats.is_sampled(request.id) {
                    TraceContext::NONE
                } else {
                    telemetry.propagator.request(&self.group, request.id)
                }
            }));
            contexts.push(answer.unwrap_or_default());
        }
    }
}
