//! What fires where something is wrong: clusters in this process, each with a trouble of its own.

use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::{BoxError, Elector, ElectorBuilder, Leadership};
use hustings::event::{Event, EventKind};
use hustings::observer::Observer;
use hustings::record::HardState;
use hustings::storage::memory::VolatileStorage;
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

/// Where the members run, and where their measurements go.
struct Hall {
    runtime: Runtime,
    meters: SdkMeterProvider,
}

impl Hall {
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
    fn alone(&self, cluster: &str) -> ElectorBuilder {
        self.member(&MemoryNetwork::new(1), cluster, "a").members(["a"])
    }

    fn start(&self, member: ElectorBuilder) -> Elector {
        self.start_told(member, self.spans())
    }

    fn start_told(&self, member: ElectorBuilder, spans: Spans) -> Elector {
        self.runtime.block_on(member.telemetry(spans).start()).expect("it starts")
    }
}

/// A disk that takes its time.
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

/// Tells the trace a hundred times what happened once: more than a span holds.
struct Chatter(Spans);

impl Observer for Chatter {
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
    let hall = Hall { runtime, meters: prometheus.meters() };
    // Without a tracer provider no span is built, so none could drop events.
    let spans = Spans::builder().provider(SdkTracerProvider::builder().build());
    let spans = spans.metrics(Metrics::with_provider(hall.meters.clone())).build();
    let mut all = vec![
        hall.start(hall.alone("idle")),
        hall.start(hall.alone("slow-disk").storage(SlowDisk::default())),
        hall.start_told(hall.alone("chatter").observer(Chatter(spans.clone())), spans),
    ];

    let invaded = MemoryNetwork::new(2);
    all.push(hall.start(hall.member(&invaded, "invaded", "a")));
    all.push(hall.start(hall.member(&invaded, "invaders", "b")));

    // Its runtime stands still from here until it is asked to lead.
    let starved = Builder::new_current_thread().enable_all().build().expect("a runtime");
    let starving = hall.alone("starved").telemetry(hall.spans()).on_current_runtime().start();
    let starving = starved.block_on(starving).expect("it starts");

    let cut = MemoryNetwork::new(3);
    for node in MEMBERS {
        let member = hall.start(hall.member(&cut, "cut", node));
        let works = member.clone();
        hall.runtime.spawn(async move { works.while_leader(work).await });
        all.push(member);
    }
    wait_for("work", || prometheus.answer(r#"raft_work_running{raft_cluster_id="cut"} == 1"#));
    cut.shape_all(|link| link.cut = true);

    let flapping = hall.start(hall.alone("flapping"));
    for _ in 0..12 {
        drop(hall.runtime.block_on(flapping.campaign()).expect("it leads"));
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
        hall.runtime.block_on(member.shutdown());
    }
}
