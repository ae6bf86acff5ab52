//! Tests that a leader keeps its lease while writes to the log block.

use std::time::Duration;

use hustings::elector::{Elector, ElectorBuilder};
use hustings::internal::Order;
use hustings::internal::grpc::{Security, status};
use hustings::telemetry::Spans;
use hustings::transport::memory::MemoryNetwork;
use hustings::types::TraceContext;

use crate::support::brake::Brake;
use crate::support::cluster::MemoryCluster;
use crate::support::electors::{first_to_lead, request, shipped};
use crate::support::log::Buffer;
use crate::support::waiting::{PATIENCE, until_told};
use crate::support::{ports, process};

/// Installs a subscriber whose writer blocks while the returned brake is set.
fn blockable_log() -> Brake {
    let buffer = Buffer::default();
    let brake = buffer.brake.clone();
    tracing_subscriber::fmt().with_writer(move || buffer.clone()).init();
    brake
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_blocked_log_does_not_end_the_lease() {
    if process::passed_in_child() {
        return;
    }
    let brake = blockable_log();
    let traced = |_, builder: ElectorBuilder| builder.telemetry(Spans::new()).insecure();
    let cluster = MemoryCluster::start_in_real_time(&MemoryNetwork::new(1), 3, traced).await;
    let (at, lead) = first_to_lead(&cluster.electors).await;
    brake.set(true);
    let mut strangers = (0..).map(|number| request("other", &format!("x{number}"), at));
    until_told("a line blocks the writer", async || {
        let request = strangers.next().expect("there is no last");
        drop(cluster.electors[at].handle(request, TraceContext::NONE, None).await);
        brake.is_blocking()
    })
    .await;
    let lost = tokio::time::timeout(shipped().promise * 2, lead.lost()).await;
    assert!(lost.is_err() && lead.is_valid(), "{lost:?}");
    brake.set(false);
    drop(lead);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_blocked_log_stops_neither_admin_commands_nor_restarts_nor_the_shutdown() {
    if process::passed_in_child() {
        return;
    }
    let brake = blockable_log();
    let address = ports::free();
    let builder = Elector::builder().cluster("test").node("a").volatile().expect_members(1);
    let builder = builder.listen(&address).peers([("a", &address)]).expect_members(1);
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
        assert!(brake.is_blocking() && elector.health().is_serving());
    };
    let served = tokio::time::timeout(PATIENCE, elector.while_leader_until(operator, work)).await;
    served.expect("it leaves").expect("in order");
    brake.set(false);
}
