//! A leader keeps its lease despite a flood of requests, or a misbehaving custom observer,
//! propagator or transport.

use std::assert_matches;
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use hustings::config::{Config, Timing};
use hustings::elector::{Elector, ElectorBuilder, Health, Leadership, MembershipError};
use hustings::event::{Event, EventKind};
use hustings::message::{CallError, Reason, Reply, Request, RequestId, Verdict};
use hustings::observer::{Observer, Propagator};
#[cfg(feature = "grpc")]
use hustings::transport::contract;
use hustings::transport::memory::{MemoryNetwork, MemoryTransport};
use hustings::transport::{HandleError, Inbox, PendingHeartbeat, Transport, TransportError};
use hustings::types::{ClusterId, GroupId, NodeId, TraceContext};

use crate::support::brake::{Brake, Braked};
use crate::support::electors::{first_to_lead, members_with, node, request, shipped, stop};
use crate::support::fakes::Recorder;
#[cfg(feature = "grpc")]
use crate::support::ports;
use crate::support::waiting::{patiently, until};
use crate::support::{process, virtual_time};

/// More requests than can be queued for a blocked driver.
const LANE_LEN: usize = 4096;
/// The number of heartbeat intervals for which a leader must keep its lease: one and a half leases.
const HEARTBEATS: u32 = 16;

/// Starts three members that accept unauthenticated requests, in real time.
async fn start(change: impl Fn(usize, ElectorBuilder) -> ElectorBuilder) -> Vec<Elector> {
    start_on(&MemoryNetwork::new(1), change).await
}

async fn start_on(
    network: &MemoryNetwork,
    change: impl Fn(usize, ElectorBuilder) -> ElectorBuilder,
) -> Vec<Elector> {
    members_with(network, 3, |at, builder| change(at, builder.insecure())).await
}

/// Asserts that the leadership lasts for `HEARTBEATS` intervals, and that no member's term changes.
async fn assert_keeps_lease(lead: &Leadership, electors: &[Elector]) {
    let lost = tokio::time::timeout(shipped().heartbeat * HEARTBEATS, lead.lost()).await;
    let lags: Vec<_> = electors.iter().map(Elector::lag).collect();
    assert!(lost.is_err(), "lost: {lost:?}; lags {lags:?}");
    assert!(lead.is_valid());
    for elector in electors {
        assert_eq!(elector.view().term, lead.fence().term(), "nobody campaigned");
    }
}

/// A thread that keeps many requests in flight to each target, until it is dropped.
struct Flood {
    stop: Arc<AtomicBool>,
    served: Arc<AtomicU64>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl Flood {
    fn begin(targets: Vec<(Elector, Request)>, concurrency: usize) -> Flood {
        let (stop, served) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let (stopped, counted) = (stop.clone(), served.clone());
        let body = async move {
            let mut tasks = tokio::task::JoinSet::new();
            for (elector, request) in targets {
                for _ in 0..concurrency {
                    let (elector, request) = (elector.clone(), request.clone());
                    let (stopped, counted) = (stopped.clone(), counted.clone());
                    tasks.spawn(async move {
                        while !stopped.load(Ordering::Relaxed) {
                            drop(elector.handle(request.clone(), TraceContext::NONE, None).await);
                            counted.fetch_add(1, Ordering::Relaxed);
                            tokio::task::yield_now().await;
                        }
                    });
                }
            }
            while tasks.join_next().await.is_some() {}
        };

        let thread = std::thread::spawn(move || {
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .expect("a runtime")
                .block_on(body);
        });
        Flood { stop, served, thread: Some(thread) }
    }

    /// Asserts that the leader keeps its lease until more than `requests` requests have been
    /// served.
    async fn assert_lease_survives(&self, requests: u64, lead: &Leadership, electors: &[Elector]) {
        assert_keeps_lease(lead, electors).await;
        until("a flood", || self.served.load(Ordering::Relaxed) > requests).await;
        assert!(lead.is_valid());
    }
}

impl Drop for Flood {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        drop(self.thread.take().map(std::thread::JoinHandle::join));
    }
}

/// Polls a request once and drops it. Returns the immediate answer, or `None` if it was queued.
fn poll_request(elector: &Elector, request: Request) -> Option<Result<Reply, HandleError>> {
    let asking = std::pin::pin!(elector.handle(request, TraceContext::NONE, None));
    match asking.poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(answer) => Some(answer),
        Poll::Pending => None,
    }
}

/// Requests under one sender name, real or forged, leave room in the queue for other senders.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_name_cannot_fill_the_queue() {
    let brake = Brake::default();
    let network = MemoryNetwork::new(1);
    let electors = start_on(&network, |at, builder| match at {
        0 => builder.transport(Braked(network.transport(&node(0)), brake.clone())),
        _ => builder,
    })
    .await;

    brake.set(true);
    until("it stands still", || brake.is_blocking()).await;

    let turned_away = (0..2 * LANE_LEN)
        .filter_map(|_| poll_request(&electors[0], request("test", "n1", 0)))
        .count();
    assert!(turned_away > LANE_LEN);
    assert_eq!(poll_request(&electors[0], request("test", "n2", 0)), None, "it waits to be heard");

    brake.set(false);
}

/// Covers requests of another cluster and for another node. A few do reach the core, so that it
/// raises an alarm.
#[tokio::test]
async fn foreign_requests_are_refused_before_they_reach_the_core() {
    const MANY: u64 = 2000;
    for (cluster, to) in [("other", 0), ("test", 2)] {
        let recorders: [Recorder; 3] = Default::default();
        let electors =
            start(|at, builder| virtual_time::apply(builder).observer(recorders[at].clone())).await;

        for _ in 0..MANY {
            let reply =
                patiently(electors[0].handle(request(cluster, "n1", to), TraceContext::NONE, None))
                    .await;
            assert_eq!(reply.expect("an answer").verdict, Verdict::Refused(Reason::WrongCluster));
        }

        until("an alarm", || recorders[0].saw(|kind| matches!(kind, EventKind::Alarmed { .. })))
            .await;
        let refused = recorders[0].gauges().driver_gauges().turned_away();
        assert!((MANY * 9 / 10..MANY).contains(&refused), "{refused}");
    }
}

/// The requests claim to come from another cluster, from an unknown node and from a member.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/simulate runs it"]
async fn a_request_flood_at_the_leader_does_not_end_its_lease() {
    for (cluster, name, concurrency) in
        [("other", "x", 64), ("test", "x", 1024), ("test", "member", 1024)]
    {
        let electors = start(|_, builder| builder).await;
        let (leader, lead) = first_to_lead(&electors).await;
        let name = if name == "member" { node((leader + 1) % 3).to_string() } else { name.into() };

        let flood = Flood::begin(
            vec![(electors[leader].clone(), request(cluster, &name, leader))],
            concurrency,
        );
        flood.assert_lease_survives(1000, &lead, &electors).await;
    }
}

/// The flood exceeds the capacity of both followers' inboxes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_flood_at_the_followers_does_not_end_the_lease() {
    let electors = start(|_, builder| builder).await;
    let (leader, lead) = first_to_lead(&electors).await;

    let followers = (0..3).filter(|at| *at != leader);
    let flood = followers.map(|at| (electors[at].clone(), request("other", "x", at))).collect();
    let flood = Flood::begin(flood, 6000);
    flood.assert_lease_survives(12_000, &lead, &electors).await;
}

/// Three members that talk through real ports, and their addresses.
#[cfg(feature = "grpc")]
async fn start_on_ports() -> (Vec<Elector>, Vec<String>) {
    let addresses: Vec<_> = (0..3).map(|_| ports::free()).collect();
    let mut electors = Vec::new();
    for (at, listen) in addresses.iter().enumerate() {
        let peers = addresses.iter().enumerate().map(|(at, to)| (node(at).to_string(), to.clone()));
        let builder =
            Elector::builder().cluster("test").node(node(at).as_str()).listen(listen).peers(peers);
        electors
            .push(builder.volatile().timing(shipped()).start().await.expect("an elector starts"));
    }
    (electors, addresses)
}

/// Keeps the maximum number of requests in flight on several connections to each target.
#[cfg(feature = "grpc")]
async fn flood_ports(targets: Vec<(usize, String)>, stop: Arc<AtomicBool>, served: Arc<AtomicU64>) {
    use hustings::internal::grpc::{GrpcConfig, GrpcTransport, Security};
    const CONNECTIONS: usize = 4;
    const STREAMS: usize = 256;

    let mut tasks = tokio::task::JoinSet::new();
    for (target, address) in targets.iter().cycle().take(CONNECTIONS * targets.len()) {
        let transport = Arc::new(GrpcTransport::new(GrpcConfig {
            node: NodeId::new("x").expect("a name"),
            listen: "127.0.0.1:0".into(),
            peers: vec![(node(*target), address.clone())],
            security: Security::Loopback,
            backoff_max: Duration::from_secs(1),
        }));
        transport.start(contract::inbox().0).await.expect("it listens");

        for _ in 0..STREAMS {
            let (transport, stop, served) = (transport.clone(), stop.clone(), served.clone());
            let asked = request("other", "x", *target);
            tasks.spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    let asked = asked.clone();
                    let answer =
                        transport.call(asked, TraceContext::NONE, Duration::from_secs(1)).await;

                    // Most calls are refused for overload, or time out. Both count as served.
                    let reached_peer = match &answer {
                        Err(CallError::Unreachable(why)) => why.starts_with("the peer says"),
                        _ => true,
                    };
                    served.fetch_add(u64::from(reached_peer), Ordering::Relaxed);
                    if answer.is_err() {
                        // The tests beside this one need a processor, too.
                        tokio::time::sleep(Duration::from_secs(1)).await;
                    }
                }
            });
        }
    }
    while tasks.join_next().await.is_some() {}
}

/// Floods the leader's port, and then the followers'. The members' messages share a thread with the
/// tasks that serve the flood.
#[cfg(feature = "grpc")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/simulate runs it"]
async fn a_grpc_flood_does_not_end_the_lease() {
    for at_the_leader in [true, false] {
        let (electors, addresses) = start_on_ports().await;
        let (leader, lead) = first_to_lead(&electors).await;

        let targets = addresses.into_iter().enumerate();
        let targets = targets.filter(|(at, _)| (*at == leader) == at_the_leader).collect();
        let (stop, served) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let flood = flood_ports(targets, stop.clone(), served.clone());
        let thread = std::thread::spawn(move || {
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .expect("a runtime")
                .block_on(flood);
        });
        let flood = Flood { stop, served, thread: Some(thread) };

        flood.assert_lease_survives(1000, &lead, &electors).await;
    }
}

impl Propagator for Recorder {
    fn request(&mut self, _: &GroupId, _: RequestId) -> TraceContext {
        TraceContext { trace_id: 1, span_id: 1, flags: 1 }
    }

    fn election(&mut self, _: &GroupId) -> TraceContext {
        TraceContext { trace_id: 2, span_id: 2, flags: 1 }
    }
}

/// All observers block for longer than a lease. Values still commit, and the events arrive later.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blocked_observers_do_not_end_the_lease_and_miss_no_event() {
    let slow: [Recorder; 3] = Default::default();
    let electors = start(|at, builder| builder.telemetry(slow[at].clone())).await;
    let (leader, lead) = first_to_lead(&electors).await;

    for slow in &slow {
        slow.brake.set(true);
    }
    patiently(electors[leader].proclaim("x")).await.expect("it leads");
    until("they stand still", || slow[leader].brake.is_blocking()).await;

    assert_keeps_lease(&lead, &electors).await;
    patiently(electors[leader].proclaim("y")).await.expect("it leads");
    let missed = slow[leader].gauges().driver_gauges().observers().contexts_missed();
    assert!(missed > 0, "requests that an event announced left without their contexts");

    let seen = slow[leader].events().len();
    for slow in &slow {
        slow.brake.set(false);
    }

    // Once the members have stopped, the observers must have every event.
    drop(lead);
    stop(&electors).await;

    for slow in &slow {
        assert!(
            slow.saw(|kind| matches!(kind, EventKind::Stopped { .. })),
            "shutdown waits for the observers"
        );
        let seen = slow.events();
        assert!(seen.is_sorted_by(|a, b| a.sequence < b.sequence), "in order");
        assert!(
            seen.windows(2).all(|pair| pair[0].sequence + 1 == pair[1].sequence),
            "without a gap"
        );
    }
    assert!(slow[leader].events().len() > seen);
}

/// The shutdown waits only briefly for its observers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_blocked_observer_does_not_hang_the_shutdown() {
    let slow: [Recorder; 3] = Default::default();
    let electors = start(|at, builder| builder.observer(slow[at].clone())).await;

    slow[0].brake.set(true);
    patiently(electors[0].shutdown()).await;
    assert_eq!(electors[0].health(), Health::Stopped);
    slow[0].brake.set(false);
}

/// Vote requests are then sent without a trace context.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_blocked_propagator_does_not_prevent_an_election() {
    #[derive(Clone)]
    struct Hung(Brake);
    impl Observer for Hung {
        fn observe(&mut self, _: &Event) {}
    }
    impl Propagator for Hung {
        fn request(&mut self, _: &GroupId, _: RequestId) -> TraceContext {
            self.0.pass();
            TraceContext::NONE
        }
        fn election(&mut self, _: &GroupId) -> TraceContext {
            self.0.pass();
            TraceContext::NONE
        }
    }

    let brake = Brake::default();
    brake.set(true);
    let electors = start(|_, builder| builder.telemetry(Hung(brake.clone()))).await;

    let (_, lead) = first_to_lead(&electors).await;
    assert!(lead.is_valid());
    brake.set(false);
}

/// A custom transport that panics in every method except `start`, for certain peers and addresses.
struct PanickingTransport(MemoryTransport, Arc<AtomicUsize>);

impl Transport for PanickingTransport {
    async fn start(&self, inbox: Inbox) -> Result<(), TransportError> {
        self.0.start(inbox).await
    }
    async fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        assert!(request.to != NodeId::new("d").expect("a name"), "a bug of the user's transport");
        self.0.call(request, context, deadline).await
    }
    fn send_heartbeat(&self, heartbeat: PendingHeartbeat, deadline: Duration) {
        assert!(heartbeat.request().to.as_str() != "n2", "a bug of the user's transport");
        self.0.send_heartbeat(heartbeat, deadline);
    }
    async fn stop(&self) {
        self.0.stop().await;
        panic!("a bug of the user's transport");
    }
    fn reach(&self, _: &NodeId, address: &str) -> Result<(), TransportError> {
        assert!(address.starts_with("good"), "a bug of the user's transport");
        Ok(())
    }
    fn forget(&self, _: &NodeId) {
        self.1.fetch_add(1, Ordering::SeqCst);
        panic!("a bug of the user's transport");
    }
}

/// Limits a driver's panic to its message. The first backtrace of a process loads its symbols,
/// which blocks the panicking thread for longer than a lease.
fn suppress_driver_backtraces() {
    let default_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| match std::thread::current().name() {
        Some("hustings") => drop(writeln!(std::io::stderr(), "{panic}")),
        _ => default_hook(panic),
    }));
}

#[tokio::test]
async fn a_transport_that_panics_does_not_end_the_lease() {
    if process::passed_in_child() {
        return;
    }

    suppress_driver_backtraces();
    let network = MemoryNetwork::new(1);
    let forgotten = Arc::new(AtomicUsize::new(0));
    let disks = tempfile::tempdir().expect("a directory");
    let electors = start_on(&network, |at, builder| {
        let transport = PanickingTransport(network.transport(&node(at)), forgotten.clone());
        virtual_time::apply(builder)
            .data_dir(disks.path().join(node(at).as_str()))
            .transport(transport)
    })
    .await;
    let (leader, lead) = first_to_lead(&electors).await;

    let newcomer = NodeId::new("d").expect("a name");
    let refused = patiently(electors[leader].add_member(newcomer.clone(), "bad:1")).await;
    assert_matches!(&refused, Err(MembershipError::Address(why)) if why.contains("panicked"));
    assert!(lead.is_valid());

    // The calls to d panic, so the addition times out, and the driver calls `forget`.
    let timed_out = patiently(electors[leader].add_member(newcomer, "good:1")).await;
    assert_matches!(timed_out, Err(MembershipError::TimedOut(_)));
    until("it is forgotten", || forgotten.load(Ordering::SeqCst) > 0).await;
    assert_keeps_lease(&lead, &electors).await;

    drop(lead);
    for elector in &electors {
        patiently(elector.shutdown()).await;
        assert_eq!(elector.health(), Health::Stopped);
    }
}

/// `Transport::reach` runs on the driver's event loop.
#[tokio::test]
async fn a_panic_in_reach_refuses_the_address_and_keeps_the_leadership() {
    let disk = tempfile::tempdir().expect("a directory");
    let transport = PanickingTransport(MemoryNetwork::new(1).transport(&node(0)), Arc::default());
    let elector =
        virtual_time::single(|it| it.data_dir(disk.path()).expect_members(1).transport(transport))
            .await;
    let lead = patiently(elector.campaign()).await.expect("it leads");

    let added = patiently(elector.add_member(NodeId::new("d").expect("a name"), "d:1")).await;
    assert_eq!(added.expect_err("it panicked").code(), "address");
    assert!(lead.is_valid() && elector.health().is_serving());
}

/// E10: with either timing, the guard would lapse in a healthy cluster.
#[test]
fn a_lease_that_its_margins_use_up_is_refused() {
    let mut tight = Timing::default();
    tight.heartbeat = Duration::from_millis(138);
    tight.round_trip_max = Duration::ZERO;

    for timing in [Timing::of(Duration::from_millis(1)), tight] {
        let config = Config::new(ClusterId::new("test").expect("a name"), node(0), vec![node(0)]);
        let mut config = config;
        config.timing = timing;
        let refused = config.validate().expect_err("no room");
        assert_eq!(refused.code(), "short_lease", "{refused}");
    }
}
