//! One driver with many groups. In real time, a busy machine could not keep up with their heartbeats.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use super::{TIMEOUT, config};
use crate::host::clock::{BoxedTask, Clock, Simulated};
use crate::host::storage::memory::VolatileStorage;
use crate::member::driver::{self, Command, Handle, Options, Setup, StopReason};
use crate::member::work::choices::StartWhen;
use crate::member::work::guard::Guard;
use crate::net::transport::memory::MemoryNetwork;
use crate::raft::event::Role;
use crate::raft::types::{NodeId, Time};

/// Follows the paused clock of the test's runtime, and runs threads as its tasks.
#[derive(Debug)]
struct TokioTime {
    origin: Instant,
    random: AtomicU64,
}

impl Simulated for TokioTime {
    fn now(&self) -> Time {
        Time::ZERO + Duration::from_secs(1) + self.origin.elapsed()
    }

    fn until(&self, at: Time) -> BoxedTask {
        Box::pin(tokio::time::sleep(at.since(self.now())))
    }

    fn random(&self) -> u64 {
        self.random.fetch_add(1, Ordering::Relaxed)
    }

    fn spawn(&self, task: BoxedTask) {
        tokio::spawn(task);
    }

    fn thread(&self, _: &'static str, body: BoxedTask) {
        self.spawn(body);
    }

    fn after_blocking_call(&self) -> BoxedTask {
        Box::pin(std::future::ready(()))
    }
}

async fn start(
    network: &MemoryNetwork,
    clock: &Clock,
    node: &str,
    groups: &[String],
    members: &[&str],
) -> Vec<Handle> {
    let options = Options {
        early_election: true,
        drain_limit: Duration::from_secs(1),
        on_current_runtime: true,
        ..Options::default()
    };
    let setup = Setup {
        configs: groups.iter().map(|group| config(group, node, members)).collect(),
        options: Arc::new(options),
        storage: Box::new(VolatileStorage::new()),
        transport: Arc::new(network.transport(&NodeId::new(node).expect("a name"))),
        observers: Vec::new(),
        propagator: None,
        addresses: BTreeMap::new(),
        rule: None,
        needs_record: false,
        clock: clock.clone(),
    };
    driver::start(setup).await.expect("it starts")
}

async fn lead(handle: &Handle) -> Arc<Guard> {
    let (caller, guard) = tokio::sync::oneshot::channel();
    handle.send(Command::Lead { when: StartWhen::Exclusive, caller });
    guard.await.expect("it runs").accept().expect("accepted once")
}

#[tokio::test(start_paused = true)]
async fn a_driver_serves_many_groups() {
    let time = TokioTime { origin: Instant::now(), random: AtomicU64::new(1) };
    let clock = Clock::simulated(Arc::new(time));
    let network = MemoryNetwork::with_clock(1, clock.clone());
    let groups: Vec<String> = (0..20).map(|at| format!("g{at}")).collect();
    let members = ["a", "b", "c"];
    let mut nodes = Vec::new();
    for node in members {
        nodes.push(start(&network, &clock, node, &groups, &members).await);
    }

    for ((a, b), c) in nodes[0].iter().zip(&nodes[1]).zip(&nodes[2]) {
        let leads = async {
            tokio::select! {
                guard = lead(a) => guard,
                guard = lead(b) => guard,
                guard = lead(c) => guard,
            }
        };
        let guard = tokio::time::timeout(TIMEOUT, leads).await.expect("each group has a leader");
        assert!(guard.lease.holds(clock.now()));
    }

    for (at, handle) in nodes[0].iter().enumerate() {
        assert!(!handle.ended.is_cancelled(), "it ends with its last group, not with number {at}");
        handle.send(Command::Shutdown(StopReason::Shutdown));
        let mut view = handle.view.clone();
        let stopped = view.wait_for(|view| view.role == Role::Stopped);
        tokio::time::timeout(TIMEOUT, stopped).await.expect("it stops").expect("it says so");
    }
    tokio::time::timeout(TIMEOUT, nodes[0][0].ended.cancelled())
        .await
        .expect("it ends with its last group");
}
