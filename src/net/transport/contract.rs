//! Conformance tests for a custom transport: `contract::check_all(&mut cluster).await`.
//!
//! Each check panics if the transport breaks the contract of [`Transport`]. The checks run in real
//! time, and wait for each condition for [`PATIENCE`], or a small multiple of it.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::{Duration, Instant};

use tokio::sync::mpsc;
use tokio::task::JoinHandle;

mod heartbeat;
mod receiver;

pub use heartbeat::{a_heartbeat_is_answered_or_given_back, heartbeat};
pub use receiver::{Arrival, PendingRequest, Receiver, inbox};

use super::Transport;
use crate::raft::message::{
    CallError, Identity, PROTOCOL_VERSION, Reply, ReplyBody, Request, RequestBody, RequestId,
    Verdict,
};
use crate::raft::node::Input;
use crate::raft::types::{
    ClusterHash, ClusterId, DiskId, GroupId, Incarnation, NodeId, StartId, Term, TraceContext,
};

/// How long a transport conformance check waits for an expected event before it fails.
pub const PATIENCE: Duration = Duration::from_secs(20);
/// The names of the three nodes in the test cluster of the transport conformance checks.
pub const NODES: [&str; 3] = ["a", "b", "c"];
/// The deadline of a call that may time out: a broker need not say that its receiver is gone.
const SHORT_DEADLINE: Duration = Duration::from_secs(2);

/// A factory for the transports of a three-node test cluster.
pub trait Cluster: Send {
    /// The transport under test.
    type Transport: Transport;

    /// Returns an unstarted transport for one of [`NODES`] that knows the addresses of all three. A
    /// later call for a stopped node simulates a restart, and must use the same address.
    fn transport(&mut self, node: &NodeId) -> impl Future<Output = Self::Transport> + Send;

    /// Whether callers are refused after [`Transport::stop`]. Return `false` if the port belongs to
    /// the application or a broker, or as over UDP. Such a call may then fail with any error.
    fn owns_port(&self) -> bool {
        true
    }

    /// Whether the transport reports to the inbox that a peer has stopped. If not, that check is
    /// skipped, and members notice a crash only by an election timeout.
    fn reports_connections(&self) -> bool {
        self.owns_port()
    }
}

/// Runs every conformance check of this module on the transports that `cluster` creates.
///
/// # Panics
/// When the transport breaks its contract.
pub async fn check_all<C: Cluster>(cluster: &mut C) {
    a_call_is_answered(cluster).await;
    the_context_arrives(cluster).await;
    an_unanswered_call_ends_by_its_deadline(cluster).await;
    nobody_listening_is_refused(cluster).await;
    a_death_in_a_call_is_not_a_timeout(cluster).await;
    a_dead_peer_delays_no_live_one(cluster).await;
    a_peer_that_returns_is_reached(cluster).await;
    if cluster.reports_connections() {
        the_death_of_an_idle_peer_is_reported(cluster).await;
    }
    a_heartbeat_is_answered_or_given_back(cluster).await;
}

/// Checks that each call gets its own reply, also when many are in flight.
///
/// # Panics
/// When the transport breaks its contract.
pub async fn a_call_is_answered<C: Cluster>(cluster: &mut C) {
    let a = Peer::start(cluster, "a").await;
    let b = Peer::start(cluster, "b").await;
    a.wait_for(&b).await;

    let calls = (100..132).map(|id| Box::pin(expect_reply(&a, &b, id))).collect();
    run_concurrently(calls).await;

    stop([a, b]).await;
}

/// Checks that the trace context, including [`TraceContext::NONE`], arrives unchanged.
///
/// # Panics
/// When the transport breaks its contract.
pub async fn the_context_arrives<C: Cluster>(cluster: &mut C) {
    let a = Peer::start(cluster, "a").await;
    let mut b = Peer::start(cluster, "b").await;
    a.wait_for(&b).await;
    b.drain_requests();

    let sent = TraceContext {
        trace_id: 0x0af7_6519_16cd_43dd_8448_eb21_1c80_319c,
        span_id: 0xb7ad_6b71_6920_3331,
        flags: 1,
    };
    for context in [sent, TraceContext::NONE] {
        let call = a.transport.call(request(&a.node, &b.node, 7), context, PATIENCE);
        call.await.expect("a live peer answers");
        let (_, arrived) = b.next_request().await;
        assert_eq!(arrived, context, "the context was changed on its way");
    }

    stop([a, b]).await;
}

/// Checks that a call times out if the peer accepts the request and never replies.
///
/// # Panics
/// When the transport breaks its contract.
pub async fn an_unanswered_call_ends_by_its_deadline<C: Cluster>(cluster: &mut C) {
    let a = Peer::start(cluster, "a").await;
    let b = Peer::start(cluster, "b").await;
    a.wait_for(&b).await;

    b.hold(true);
    let result = with_timeout(a.transport.call(
        request(&a.node, &b.node, 8),
        TraceContext::NONE,
        Duration::from_millis(50),
    ));
    assert_eq!(result.await, Err(CallError::Timeout), "a call that nobody answers times out");

    b.hold(false);
    a.call(&b, 9).await.expect(
        "a request waited behind an unanswered one: receive requests concurrently, each in its own task",
    );

    stop([a, b]).await;
}

/// Checks that a call to a stopped peer fails with [`CallError::Refused`], not a timeout. Without
/// [`Cluster::owns_port`], any error will do.
///
/// # Panics
/// When the transport breaks its contract.
pub async fn nobody_listening_is_refused<C: Cluster>(cluster: &mut C) {
    let a = Peer::start(cluster, "a").await;
    let b = Peer::start(cluster, "b").await;
    a.wait_for(&b).await;

    let gone = b.node.clone();
    stop([b]).await;

    if !cluster.owns_port() {
        let call =
            a.transport.call(request(&a.node, &gone, 10), TraceContext::NONE, SHORT_DEADLINE);
        with_timeout(call).await.expect_err("a stopped peer has answered");
        return stop([a]).await;
    }

    wait_until("a call to a stopped peer is refused (see Cluster::owns_port)", async || {
        let call = a.transport.call(request(&a.node, &gone, 10), TraceContext::NONE, PATIENCE);
        // The first call may still find the connection that is being closed.
        matches!(call.await, Err(CallError::Refused))
    })
    .await;
    stop([a]).await;
}

/// Checks that a call fails with [`CallError::Closed`] if the peer stops while handling it.
/// Without [`Cluster::owns_port`], any error will do.
///
/// # Panics
/// When the transport breaks its contract.
pub async fn a_death_in_a_call_is_not_a_timeout<C: Cluster>(cluster: &mut C) {
    let a = Peer::start(cluster, "a").await;
    let mut b = Peer::start(cluster, "b").await;
    a.wait_for(&b).await;
    b.drain_requests();
    b.hold(true);

    let began = Instant::now();
    let deadline = if cluster.owns_port() { PATIENCE * 3 } else { SHORT_DEADLINE };
    let call = a.transport.call(request(&a.node, &b.node, 11), TraceContext::NONE, deadline);
    let die = async {
        b.next_request().await;
        stop([b]).await;
    };
    let (result, ()) = tokio::join!(call, die);

    let error = result.expect_err("a stopped peer has answered");
    if cluster.owns_port() {
        assert_eq!(error, CallError::Closed, "the connection broke in the call");
    }
    assert!(began.elapsed() < PATIENCE * 2, "the call waited for its deadline");
    stop([a]).await;
}

/// Checks that calls to an unresponsive peer do not delay calls to a live one.
///
/// # Panics
/// When the transport breaks its contract.
pub async fn a_dead_peer_delays_no_live_one<C: Cluster>(cluster: &mut C) {
    let a = Peer::start(cluster, "a").await;
    let b = Peer::start(cluster, "b").await;
    let c = Peer::start(cluster, "c").await;
    a.wait_for(&b).await;
    a.wait_for(&c).await;

    b.hold(true);
    let mut calls = Vec::new();
    for id in 0..8 {
        let request = request(&a.node, &b.node, id);
        calls.push(Box::pin(a.transport.call(request, TraceContext::NONE, PATIENCE)));
    }
    let silent = run_concurrently(calls);
    let live = async {
        for id in 20..40 {
            a.call(&c, id).await.expect("a live peer answers, whatever another one does");
        }
    };

    tokio::select! {
        biased;
        () = silent => panic!("calls to the live peer waited for those to the silent one"),
        () = live => {}
    }
    stop([a, b, c]).await;
}

/// Checks that the transport reconnects by itself to a peer that restarts.
///
/// # Panics
/// When the transport breaks its contract.
pub async fn a_peer_that_returns_is_reached<C: Cluster>(cluster: &mut C) {
    let a = Peer::start(cluster, "a").await;
    let b = Peer::start(cluster, "b").await;
    a.wait_for(&b).await;

    stop([b]).await;
    let b = Peer::start(cluster, "b").await;
    a.wait_for(&b).await;

    stop([a, b]).await;
}

/// Checks that when an idle peer stops, the transport reports the closed connection and then a
/// refused reconnect to the inbox.
///
/// # Panics
/// When the transport breaks its contract.
pub async fn the_death_of_an_idle_peer_is_reported<C: Cluster>(cluster: &mut C) {
    let mut a = Peer::start(cluster, "a").await;
    let b = Peer::start(cluster, "b").await;
    a.expect_event(
        "that the connection stands",
        |input| matches!(input, Input::PeerConnected(peer) if peer.as_str() == "b"),
    )
    .await;

    stop([b]).await;
    a.expect_event(
        "that the connection closed",
        |input| matches!(input, Input::PeerClosed(peer) if peer.as_str() == "b"),
    )
    .await;
    a.expect_event(
        "that the reconnect was refused",
        |input| matches!(input, Input::PeerLost { peer, refused: true } if peer.as_str() == "b"),
    )
    .await;
    stop([a]).await;
}

/// A started transport, and a task that replies to the requests in its inbox.
struct Peer<T> {
    node: NodeId,
    transport: T,
    requests: mpsc::UnboundedReceiver<(Request, TraceContext)>,
    connections: mpsc::UnboundedReceiver<Input>,
    /// While set, requests are accepted and never answered.
    holding: Arc<AtomicBool>,
    /// The replying task, if the port outlives the transport. `stop` then ends the task, as it
    /// would end a member.
    responder: Option<JoinHandle<()>>,
}

impl<T: Transport> Peer<T> {
    async fn start<C: Cluster<Transport = T>>(cluster: &mut C, name: &str) -> Peer<T> {
        let node = NodeId::new(name).expect("a name");
        let transport = cluster.transport(&node).await;
        let (inbox, mut receiver) = inbox();
        transport.start(inbox).await.expect("the transport starts");

        let (request_sender, requests) = mpsc::unbounded_channel();
        let (connection_sender, connections) = mpsc::unbounded_channel();
        let holding = Arc::new(AtomicBool::new(false));

        let me = node.clone();
        let hold = holding.clone();
        let responder = tokio::spawn(async move {
            let mut held = Vec::new();
            while let Some(arrival) = receiver.next().await {
                let arrived = match arrival {
                    Arrival::Request(arrived) => arrived,
                    Arrival::Connection(input) => {
                        drop(connection_sender.send(input));
                        continue;
                    }
                };

                // Record it first: a caller that has its answer expects to find the request.
                drop(request_sender.send((arrived.request.clone(), arrived.context)));
                if hold.load(Ordering::SeqCst) {
                    held.push(arrived);
                } else {
                    let reply = answer(&me, &arrived.request);
                    arrived.answer(reply);
                }
            }
        });

        let responder = if cluster.owns_port() { None } else { Some(responder) };
        Peer { node, transport, requests, connections, holding, responder }
    }

    fn hold(&self, hold: bool) {
        self.holding.store(hold, Ordering::SeqCst);
    }

    async fn call(&self, to: &Peer<T>, id: u64) -> Result<Reply, CallError> {
        with_timeout(self.transport.call(
            request(&self.node, &to.node, id),
            TraceContext::NONE,
            PATIENCE,
        ))
        .await
    }

    /// Calls until the peer replies, since the first connection takes time.
    async fn wait_for(&self, to: &Peer<T>) {
        wait_until("a live peer is reached", async || {
            let call = self.transport.call(
                request(&self.node, &to.node, 1),
                TraceContext::NONE,
                Duration::from_secs(1),
            );
            call.await.is_ok()
        })
        .await;
    }

    fn drain_requests(&mut self) {
        while self.requests.try_recv().is_ok() {}
    }

    async fn next_request(&mut self) -> (Request, TraceContext) {
        with_timeout(self.requests.recv()).await.expect("the responder runs")
    }

    async fn expect_event(&mut self, what: &str, is_expected: impl Fn(&Input) -> bool) {
        let mut events = Vec::new();
        let search = async {
            while let Some(event) = self.connections.recv().await {
                let found = is_expected(&event);
                events.push(event);
                if found {
                    return true;
                }
            }
            false
        };

        let found = tokio::time::timeout(PATIENCE, search).await;
        assert!(found == Ok(true), "the inbox did not hear {what}, but {events:?}");
    }
}

async fn expect_reply<T: Transport>(from: &Peer<T>, to: &Peer<T>, id: u64) {
    let reply = from.call(to, id).await.expect("a live peer answers");
    assert_eq!(reply.id, RequestId(id), "a call got the reply of another");
    assert_eq!(reply.from.node, to.node, "somebody else answered");
}

/// Polls all calls until each has ended. Awaiting them in turn would send only one at a time.
async fn run_concurrently<F: Future>(mut calls: Vec<Pin<Box<F>>>) {
    std::future::poll_fn(|context| {
        calls.retain_mut(|call| call.as_mut().poll(context).is_pending());
        if calls.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

async fn stop<T: Transport, const N: usize>(peers: [Peer<T>; N]) {
    for peer in peers {
        with_timeout(peer.transport.stop()).await;
        if let Some(responder) = peer.responder {
            responder.abort();
            let _ = responder.await;
        }
    }
}

async fn with_timeout<T>(what: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE * 2, what).await.expect("the transport hangs")
}

async fn wait_until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let began = Instant::now();
    while !holds().await {
        assert!(began.elapsed() < PATIENCE, "not in {PATIENCE:?}: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

fn identity(node: &NodeId) -> Arc<Identity> {
    Arc::new(Identity {
        version: PROTOCOL_VERSION,
        cluster: ClusterId::new("contract").expect("a name"),
        cluster_hash: ClusterHash(1),
        group: GroupId::default(),
        node: node.clone(),
        disk: DiskId(1),
        incarnation: Incarnation(1),
        start_id: StartId(0),
        timing: 1,
        priority: 100,
        amnesiac: false,
    })
}

fn request(from: &NodeId, to: &NodeId, id: u64) -> Request {
    let body = RequestBody::Resign;
    Request::new(identity(from), to.clone(), RequestId(id), Term(1), body)
}

fn answer(me: &NodeId, request: &Request) -> Reply {
    Reply::new(
        identity(me),
        request.from.instance(),
        request.id,
        request.body.kind(),
        request.term,
        Verdict::Granted,
        ReplyBody::None,
    )
}
