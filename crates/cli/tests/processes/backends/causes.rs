//! Each fault fires its alert in a real Prometheus. Each has a cluster of its own in this process.

use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::{BoxError, Elector, ElectorBuilder, Leadership};
use hustings::event::{Event, EventKind};
use hustings::internal::VolatileStorage;
use hustings::observer::Observer;
use hustings::record::HardState;
use hustings::storage::{Storage, StorageError};
use hustings::telemetry::{Metrics, Spans};
use hustings::transport::memory::MemoryNetwork;
use hustings::types::{GroupId, NodeId};
use opentelemetry_sdk::metrics::SdkMeterProvider;
use opentelemetry_sdk::trace::SdkTracerProvider;
use tokio::runtime::{Builder, Runtime};

use super::MEMBERS;
use crate::processes::member::wait_for;
use crate::support::backends::prometheus::Prometheus;

/// The runtime and the meter provider that the members share.
struct Harness {
    runtime: Runtime,
    meters: SdkMeterProvider,
}

impl Harness {
    fn spans(&self) -> Spans {
        Spans::builder().metrics(Metrics::with_provider(self.meters.clone())).build()
    }

    fn member(&self, network: &MemoryNetwork, cluster: &str, node: &str) -> ElectorBuilder {
        Elector::builder()
            .cluster(cluster)
            .node(node)
            .members(MEMBERS)
            .volatile()
            .timing(Timing::of(Duration::from_millis(50)))
            .transport(network.transport(&NodeId::new(node).expect("a name")))
    }

    /// The only member of its cluster.
    fn single(&self, cluster: &str) -> ElectorBuilder {
        self.member(&MemoryNetwork::new(1), cluster, "a").members(["a"])
    }

    fn start(&self, member: ElectorBuilder) -> Elector {
        self.start_with_spans(member, self.spans())
    }

    fn start_with_spans(&self, member: ElectorBuilder, spans: Spans) -> Elector {
        self.runtime.block_on(member.telemetry(spans).start()).expect("it starts")
    }
}

/// A disk on which each write takes 200 ms.
#[derive(Default)]
struct SlowDisk(VolatileStorage);

impl Storage for SlowDisk {
    fn load(&mut self, group: &GroupId) -> Result<Option<HardState>, StorageError> {
        self.0.load(group)
    }

    fn save(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        std::thread::sleep(Duration::from_millis(200));
        self.0.save(states)
    }

    fn is_volatile(&self) -> bool {
        true
    }
}

/// Records each new term 100 times, which exceeds a span's limit on events.
struct EventFlood(Spans);

impl Observer for EventFlood {
    fn observe(&mut self, event: &Event) {
        if matches!(event.kind, EventKind::TermAdvanced { .. }) {
            (0..100).for_each(|_| self.0.record(event));
        }
    }
}

async fn work(lead: Leadership) -> Result<(), BoxError> {
    lead.lost().await;
    Ok(())
}

#[test]
#[ignore = "needs prometheus"]
fn each_fault_fires_its_alert() {
    let prometheus = Prometheus::start(20);
    let runtime = Runtime::new().expect("a runtime");
    let harness = Harness { runtime, meters: prometheus.meters() };

    // Without a tracer provider no span is built, so none could drop events.
    let spans = Spans::builder().provider(SdkTracerProvider::builder().build());
    let spans = spans.metrics(Metrics::with_provider(harness.meters.clone())).build();
    let mut all = vec![
        harness.start(harness.single("idle")),
        harness.start(harness.single("slow-disk").storage(SlowDisk::default())),
        harness
            .start_with_spans(harness.single("chatter").observer(EventFlood(spans.clone())), spans),
    ];

    // Members of two different clusters contact each other.
    let invaded = MemoryNetwork::new(2);
    all.push(harness.start(harness.member(&invaded, "invaded", "a")));
    all.push(harness.start(harness.member(&invaded, "invaders", "b")));

    // Nothing drives this runtime until the campaign below, so the member's driver lags.
    let starved = Builder::new_current_thread().enable_all().build().expect("a runtime");
    let starving =
        harness.single("starved").telemetry(harness.spans()).on_current_runtime().start();
    let starving = starved.block_on(starving).expect("it starts");

    // All links stay cut for over 6 s, which makes the failover slow.
    let cut = MemoryNetwork::new(3);
    for node in MEMBERS {
        let member = harness.start(harness.member(&cut, "cut", node));
        let worker = member.clone();
        harness.runtime.spawn(async move { worker.while_leader(work).await });
        all.push(member);
    }
    wait_for("work", || prometheus.answer(r#"raft_work_running{raft_cluster_id="cut"} == 1"#));
    cut.shape_all(|link| link.cut = true);

    let flapping = harness.start(harness.single("flapping"));
    for _ in 0..12 {
        drop(harness.runtime.block_on(flapping.campaign()).expect("it leads"));
    }
    starved.block_on(starving.campaign()).expect("it leads");

    let silence = r#"min(raft_leader_contact_age_seconds{raft_cluster_id="cut"}) > 6"#;
    wait_for("a long silence", || prometheus.answer(silence));
    cut.shape_all(|link| link.cut = false);

    for (cluster, alert) in [
        ("idle", "RaftLeaderWithoutWork"),
        ("slow-disk", "RaftSlowDisk"),
        ("chatter", "RaftTelemetryDropped"),
        ("invaded", "RaftAlarm"),
        ("starved", "RaftDriverLag"),
        ("flapping", "RaftLeadershipFlaps"),
        ("cut", "RaftSlowFailover"),
    ] {
        prometheus.wait_for_alert(alert, cluster);
    }

    all.push(flapping);
    for member in all {
        harness.runtime.block_on(member.shutdown());
    }
}
