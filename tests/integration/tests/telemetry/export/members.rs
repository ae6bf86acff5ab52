//! Three in-process members that trace every heartbeat.

use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::{Cause, Elector};
use hustings::telemetry::{Exporter, Spans};
use hustings::transport::memory::MemoryNetwork;
use opentelemetry_sdk::trace::SdkTracerProvider;
use tokio::runtime::Runtime;

use super::wait_for;
use crate::support::electors::{builder, node, shipped};
use crate::support::fakes::Recorder;

pub(crate) struct Members {
    electors: Vec<Elector>,
    recorders: Vec<Recorder>,
    runtime: Runtime,
}

fn heartbeats(recorder: &Recorder) -> u64 {
    recorder.gauges.get().map_or(0, |gauges| gauges.heartbeats_received())
}

impl Members {
    pub(crate) fn start(guard: Option<&Exporter>) -> Members {
        Members::start_with(guard, &shipped())
    }

    pub(crate) fn start_with(guard: Option<&Exporter>, timing: &Timing) -> Members {
        Members::start_copying(guard, timing, None)
    }

    /// Starts members that also export their spans through `copy`.
    pub(crate) fn start_copying(
        guard: Option<&Exporter>,
        timing: &Timing,
        copy: Option<&SdkTracerProvider>,
    ) -> Members {
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let network = MemoryNetwork::new(5);

        let mut electors = Vec::new();
        let mut recorders = Vec::new();
        for at in 0..3 {
            let recorder = Recorder::default();
            let mut builder = builder(&network, 3, at)
                .cluster("planner")
                .timing(timing.clone())
                .heartbeats_per_trace(1)
                .observer(recorder.clone());
            if let Some(guard) = guard {
                builder = builder.telemetry(guard.spans_for("planner", node(at).as_str()).build());
            }
            if let Some(copy) = copy {
                let spans = Spans::builder().provider(copy.clone()).without_metrics();
                builder = builder.observer(spans.build());
            }

            electors.push(runtime.block_on(builder.start()).expect("it starts"));
            recorders.push(recorder);
        }
        Members { electors, recorders, runtime }
    }

    pub(crate) fn wait_for_leader(&self) {
        wait_for("a leader", || {
            let is_established = |elector: &Elector| elector.view().cause == Cause::Established;
            let led = self.electors.iter().position(is_established)?;
            self.electors
                .iter()
                .all(|elector| elector.view().leader == Some(node(led)))
                .then_some(())
        });
    }

    /// Hands the leadership over, until a transfer succeeds.
    pub(crate) fn elect_another(&self) {
        wait_for("a transfer", || {
            let leader = self.electors.iter().find(|e| e.view().cause == Cause::Established)?;
            self.runtime.block_on(leader.transfer_to(None)).ok()
        });
        self.wait_for_leader();
    }

    /// Waits until two followers have each received `count` more heartbeats. Returns all recorded
    /// intervals, shortest first.
    pub(crate) fn listen_to_heartbeats(&self, count: u64) -> Vec<Duration> {
        let before: Vec<u64> = self.recorders.iter().map(heartbeats).collect();
        wait_for("heartbeats", || {
            let heard = self
                .recorders
                .iter()
                .zip(&before)
                .filter(|(recorder, was)| heartbeats(recorder) >= **was + count);
            (heard.count() >= 2).then_some(())
        });

        let mut all: Vec<Duration> = self
            .recorders
            .iter()
            .flat_map(|recorder| recorder.intervals.lock().unwrap().clone())
            .collect();
        all.sort_unstable();
        all
    }

    pub(crate) fn stop(self) {
        for elector in &self.electors {
            self.runtime.block_on(elector.shutdown());
        }
    }
}
