//! Three members in this process, each heartbeat of which is a span.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::{Cause, Elector};
use hustings::event::Event;
use hustings::observer::{Gauges, HeartbeatSample, Notice, Observer, SampleKind};
use hustings::telemetry::{Exporter, Spans};
use hustings::transport::memory::MemoryNetwork;
use hustings::types::NodeId;
use opentelemetry_sdk::trace::SdkTracerProvider;
use tokio::runtime::Runtime;

use super::wait_for;

pub(crate) struct Crew {
    electors: Vec<Elector>,
    witnesses: Vec<Witness>,
    runtime: Runtime,
}

/// Keeps what the driver hands over, and the times between heartbeats.
#[derive(Clone, Default)]
struct Witness {
    gauges: Arc<OnceLock<Arc<Gauges>>>,
    intervals: Arc<Mutex<Vec<Duration>>>,
}

impl Observer for Witness {
    fn observe(&mut self, _: &Event) {}
    fn notice(&mut self, notice: &Notice) {
        match notice {
            Notice::Gauges(gauges) => drop(self.gauges.set(Arc::clone(gauges))),
            Notice::Heartbeat(HeartbeatSample {
                kind: SampleKind::Received { interval: Some(interval), .. },
                ..
            }) => self.intervals.lock().unwrap().push(*interval),
            _ => {}
        }
    }
}

impl Witness {
    fn heartbeats(&self) -> u64 {
        self.gauges.get().map_or(0, |gauges| gauges.heartbeats_received())
    }
}

fn member(at: usize) -> NodeId {
    NodeId::new(format!("n{at}")).expect("a name")
}

impl Crew {
    pub(crate) fn start(guard: Option<&Exporter>) -> Crew {
        Crew::start_with(guard, Duration::from_millis(100))
    }

    pub(crate) fn start_with(guard: Option<&Exporter>, heartbeat: Duration) -> Crew {
        Crew::start_copying(guard, heartbeat, None)
    }

    /// Each member makes its spans a second time, for `copy`.
    pub(crate) fn start_copying(
        guard: Option<&Exporter>,
        heartbeat: Duration,
        copy: Option<&SdkTracerProvider>,
    ) -> Crew {
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let network = MemoryNetwork::new(5);
        let (mut electors, mut witnesses) = (Vec::new(), Vec::new());
        for at in 0..3 {
            let witness = Witness::default();
            let mut builder = Elector::builder()
                .cluster("planner")
                .node(member(at).as_str())
                .members((0..3).map(|at| member(at).to_string()))
                .volatile()
                .timing(Timing::of(heartbeat))
                .transport(network.transport(&member(at)))
                .heartbeats_per_trace(1)
                .observer(witness.clone());
            if let Some(guard) = guard {
                builder =
                    builder.telemetry(guard.spans_for("planner", member(at).as_str()).build());
            }
            if let Some(copy) = copy {
                let spans = Spans::builder().provider(copy.clone()).without_metrics();
                builder = builder.observer(spans.build());
            }
            electors.push(runtime.block_on(builder.start()).expect("it starts"));
            witnesses.push(witness);
        }
        Crew { electors, witnesses, runtime }
    }

    pub(crate) fn wait_for_leader(&self) {
        wait_for("a leader", || {
            let is_established = |elector: &Elector| elector.view().cause == Cause::Established;
            let led = self.electors.iter().position(is_established)?;
            self.electors
                .iter()
                .all(|elector| elector.view().leader == Some(member(led)))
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

    /// Waits until two followers have heard so many heartbeats more, and gives the times between
    /// them, shortest first.
    pub(crate) fn listen_to_heartbeats(&self, count: u64) -> Vec<Duration> {
        let before: Vec<u64> = self.witnesses.iter().map(Witness::heartbeats).collect();
        wait_for("heartbeats", || {
            let heard = self
                .witnesses
                .iter()
                .zip(&before)
                .filter(|(witness, was)| witness.heartbeats() >= **was + count);
            (heard.count() >= 2).then_some(())
        });
        let mut all: Vec<Duration> = self
            .witnesses
            .iter()
            .flat_map(|witness| witness.intervals.lock().unwrap().clone())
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
