//! A log that nobody reads costs no leader its lease.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hustings::config::Timing;
use hustings::elector::Elector;
use hustings::message::{Identity, PROTOCOL_VERSION, Request, RequestBody, RequestId};
use hustings::status::Order;
use hustings::telemetry::Spans;
use hustings::transport::grpc::{Security, status};
use hustings::transport::memory::MemoryNetwork;
use hustings::types::{
    ClusterHash, ClusterId, DiskId, GroupId, Incarnation, NodeId, StartId, Term, TraceContext,
};

use crate::support::brake::Brake;
use crate::support::waiting::PATIENCE;
use crate::support::{ports, process};

/// A pipe that is full while the brake is pulled.
#[derive(Clone)]
struct Pipe(Brake);

impl io::Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.pass();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn stranger(number: usize, to: &NodeId) -> Request {
    let from = Identity {
        version: PROTOCOL_VERSION,
        cluster: ClusterId::new("other").expect("a name"),
        cluster_hash: ClusterHash(1),
        group: GroupId::default(),
        node: NodeId::new(format!("x{number}")).expect("a name"),
        disk: DiskId(7),
        incarnation: Incarnation(1),
        start_id: StartId(1),
        timing: 0,
        priority: 1,
        amnesiac: false,
    };
    let body = RequestBody::PreVote { last: None };
    Request {
        from: Arc::new(from),
        to: to.clone(),
        id: RequestId(1),
        term: Term(1),
        body,
        newer_start: None,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_that_nobody_reads_costs_no_lease() {
    if process::passed_in_child() {
        return;
    }
    let brake = Brake::default();
    let pipe = Pipe(brake.clone());
    tracing_subscriber::fmt().with_writer(move || pipe.clone()).init();
    let network = MemoryNetwork::new(1);
    let timing = Timing::of(Duration::from_millis(200));
    let names: Vec<NodeId> =
        ["a", "b", "c"].iter().map(|name| NodeId::new(name).expect("a name")).collect();
    let mut electors = Vec::new();
    for name in &names {
        let builder = Elector::builder()
            .cluster("test")
            .node(name.as_str())
            .members(["a", "b", "c"])
            .volatile();
        let builder = builder
            .timing(timing.clone())
            .transport(network.transport(name))
            .telemetry(Spans::new())
            .insecure();
        electors.push(builder.start().await.expect("it starts"));
    }
    let (a, b, c) = (electors[0].campaign(), electors[1].campaign(), electors[2].campaign());
    let (at, lead) = tokio::time::timeout(PATIENCE, async {
        tokio::select! {
            lead = a => (0, lead),
            lead = b => (1, lead),
            lead = c => (2, lead),
        }
    })
    .await
    .expect("one leads");
    let lead = lead.expect("it runs");
    brake.set(true);
    // Something to write, until the writer stands still.
    let began = Instant::now();
    for number in 0.. {
        drop(electors[at].handle(stranger(number, &names[at]), TraceContext::NONE, None).await);
        if brake.stands() {
            break;
        }
        assert!(began.elapsed() < PATIENCE, "nothing is written");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let lost = tokio::time::timeout(timing.promise * 5, lead.lost()).await;
    assert!(lost.is_err() && lead.is_valid(), "{lost:?}");
    brake.set(false);
    drop(lead);
    for elector in &electors {
        tokio::time::timeout(PATIENCE, elector.shutdown()).await.expect("it stops");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_blocked_log_stops_neither_admin_commands_nor_restarts_nor_the_shutdown() {
    if process::passed_in_child() {
        return;
    }
    let brake = Brake::default();
    let pipe = Pipe(brake.clone());
    tracing_subscriber::fmt().with_writer(move || pipe.clone()).init();
    let address = ports::free();
    let builder = Elector::builder().cluster("test").node("a").volatile().expect_members(1);
    let builder = builder.listen(&address).peers([("a", &address)]);
    let elector = builder.drain_limit(Duration::from_millis(50)).start().await.expect("it starts");
    brake.set(true);
    let (started, mut starts) = tokio::sync::mpsc::unbounded_channel();
    let mut runs = 0;
    // The first run fails, and the others have to be dropped. Both are logged.
    let work = |_| {
        runs += 1;
        let (fails, _) = (runs == 1, started.send(runs));
        async move { if fails { Err("broken".into()) } else { std::future::pending().await } }
    };
    let operator = async {
        while starts.recv().await != Some(2) {}
        let resigned = status::order(&address, None, &Security::Loopback, &Order::Resign, PATIENCE);
        resigned.await.expect("it resigns");
        assert_eq!(starts.recv().await, Some(3));
        assert!(brake.stands() && elector.health().is_serving());
    };
    let served = tokio::time::timeout(PATIENCE, elector.while_leader_until(operator, work)).await;
    served.expect("it leaves").expect("in order");
    brake.set(false);
}
