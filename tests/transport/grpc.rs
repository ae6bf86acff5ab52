//! The gRPC transport on real sockets: the common transport contract, lost connections and invalid
//! clients.
//!
//! Members that both support it use a compact *frame protocol* instead of gRPC. It caches a group's
//! heartbeat in a *slot* of the connection, so that a repeat needs only a 15-byte header and an
//! 8-byte id.
#![cfg(feature = "grpc")]

#[cfg(feature = "otel-sdk")]
mod late_answers;
mod slow_replies;

use std::assert_matches;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io::Write as _;
use std::net::{SocketAddr, TcpListener as StdListener};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use hustings::elector::Elector;
use hustings::internal::grpc::{GrpcConfig, GrpcTransport, Security};
use hustings::message::{
    CallError, Identity, Instance, Reply, ReplyBody, Request, RequestBody, RequestId, Verdict,
};
use hustings::node::Input;
use hustings::record::{Member, PROCLAIMED_LEN_MAX, Record, RecordId};
use hustings::transport::contract::{self, Arrival, Cluster, NODES};
use hustings::transport::{Transport, TransportError};
use hustings::types::{
    ClusterHash, ClusterId, DiskId, GroupId, Incarnation, NodeId, StartId, Term, TraceContext,
};
use hustings::wire::{FRAME_LEN_MAX, encode_request};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use crate::support::bench::node as name;
use crate::support::electors::{first_to_lead, node, shipped, stop};
use crate::support::ports;
use crate::support::process;
use crate::support::relay::{ACCEPT, OFFER, Speaks, relay};
use crate::support::waiting::{PATIENCE, patiently, until, until_told};

const BACKOFF_MAX: Duration = Duration::from_millis(50);

// ---- the contract
// -------------------------------------------------------------------------------------------------

/// Three nodes, each of which keeps its port across restarts.
struct Loopback(BTreeMap<NodeId, SocketAddr>);

impl Loopback {
    fn new() -> Loopback {
        let address = || ports::free().parse().expect("an address");
        Loopback(NODES.iter().map(|node| (name(node), address())).collect())
    }
}

impl Cluster for Loopback {
    type Transport = GrpcTransport;

    async fn transport(&mut self, node: &NodeId) -> GrpcTransport {
        // Wine can keep a port for a moment after its listener was closed.
        #[cfg(windows)]
        until("the port is free", || std::net::TcpListener::bind(self.0[node]).is_ok()).await;

        let peers =
            self.0.iter().map(|(node, address)| (node.clone(), address.to_string())).collect();
        GrpcTransport::new(GrpcConfig {
            node: node.clone(),
            listen: self.0[node].to_string(),
            peers,
            security: Security::Loopback,
            backoff_max: BACKOFF_MAX,
        })
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_transport_contract_holds() {
    contract::check_all(&mut Loopback::new()).await;
}

/// The driver's runtime has one thread.
#[tokio::test]
async fn the_transport_contract_holds_on_a_single_thread() {
    contract::check_all(&mut Loopback::new()).await;
}

// ---- nodes for the tests below
// ------------------------------------------------------------------------------------

/// Requests of this term get no answer.
const UNANSWERED: Term = Term(13);

/// A started transport that answers every request.
struct Node {
    node: NodeId,
    transport: GrpcTransport,
    news: mpsc::UnboundedReceiver<News>,
}

#[derive(Debug, PartialEq)]
enum News {
    Request(Box<Request>, TraceContext),
    Connected(NodeId),
    Closed(NodeId),
    /// The peer, and whether it refused the reconnect.
    Lost(NodeId, bool),
}

impl Node {
    async fn start(node: &str, peers: &[(&str, SocketAddr)]) -> Node {
        let config = config(
            node,
            "127.0.0.1:0",
            peers.iter().map(|(peer, address)| (*peer, address.to_string())),
        );
        Node::start_with(config).await
    }

    async fn start_with(config: GrpcConfig) -> Node {
        ports::raise_file_limit();
        let node = config.node.clone();
        let transport = GrpcTransport::new(config);
        let (inbox, mut receiver) = contract::inbox();
        transport.start(inbox).await.expect("it starts");

        let (sender, news) = mpsc::unbounded_channel();
        let me = node.clone();
        tokio::spawn(async move {
            while let Some(arrival) = receiver.next().await {
                let news = match arrival {
                    Arrival::Request(arrived) => {
                        let (request, context) = (arrived.request.clone(), arrived.context);
                        if request.term != UNANSWERED {
                            arrived.answer(answer(&me, &request));
                        }
                        News::Request(Box::new(request), context)
                    }
                    Arrival::Connection(Input::PeerConnected(peer)) => News::Connected(peer),
                    Arrival::Connection(Input::PeerClosed(peer)) => News::Closed(peer),
                    Arrival::Connection(Input::PeerLost { peer, refused }) => {
                        News::Lost(peer, refused)
                    }
                    Arrival::Connection(other) => panic!("no change of a connection: {other:?}"),
                };
                let _ = sender.send(news);
            }
        });
        Node { node, transport, news }
    }

    fn address(&self) -> SocketAddr {
        self.transport.local_addr().expect("it listens")
    }

    async fn call(&self, to: &str, body: RequestBody) -> Result<Reply, CallError> {
        let request = request(&self.node, to, body);
        self.transport.call(request, TraceContext::NONE, PATIENCE).await
    }

    /// Sends a heartbeat as the driver does, with a fallback to an ordinary call.
    async fn beat(&self, request: Request) -> Result<Reply, CallError> {
        let (heartbeat, outcome) = contract::heartbeat(request.clone());
        self.transport.send_heartbeat(heartbeat, PATIENCE);
        match outcome.await {
            Some(outcome) => outcome,
            None => self.transport.call(request, TraceContext::NONE, PATIENCE).await,
        }
    }

    /// Waits for the event `wanted`, and skips all others.
    async fn hear(&mut self, wanted: News) {
        let mut heard = Vec::new();
        let search = async {
            loop {
                let news = self.news.recv().await.expect("the responder runs");
                if news == wanted {
                    return;
                }
                heard.push(news);
            }
        };
        let found = tokio::time::timeout(PATIENCE, search).await;
        assert!(found.is_ok(), "not {wanted:?}, but {heard:?}");
    }

    async fn reach(&self, peer: &str) {
        until_told("the peer is reached", async || {
            self.call(peer, RequestBody::Resign).await.is_ok()
        })
        .await;
    }
}

fn config<'a>(
    node: &str,
    listen: &str,
    peers: impl Iterator<Item = (&'a str, String)>,
) -> GrpcConfig {
    GrpcConfig {
        node: name(node),
        listen: listen.to_owned(),
        peers: peers.map(|(peer, address)| (name(peer), address)).collect(),
        security: Security::Loopback,
        backoff_max: BACKOFF_MAX,
    }
}

fn identity(node: &NodeId) -> Arc<Identity> {
    let mut identity = Identity::new(ClusterId::new("c").expect("a name"), node.clone());
    identity.version = 1;
    identity.cluster_hash = ClusterHash(1);
    identity.disk = DiskId(1);
    identity.timing = 1;
    identity.priority = 1;
    Arc::new(identity)
}

fn request(from: &NodeId, to: &str, body: RequestBody) -> Request {
    Request::new(identity(from), name(to), RequestId(1), Term(1), body)
}

fn answer(me: &NodeId, request: &Request) -> Reply {
    let mut from = Identity::clone(&identity(me));
    from.group = request.from.group.clone();
    Reply::new(
        Arc::new(from),
        Instance {
            node: request.from.node.clone(),
            disk: DiskId(1),
            incarnation: Incarnation(1),
            start_id: StartId(0),
        },
        request.id,
        request.body.kind(),
        request.term,
        Verdict::Granted,
        ReplyBody::None,
    )
}

fn heartbeat() -> RequestBody {
    match append(0) {
        RequestBody::AppendEntries {
            promise,
            committed,
            rank,
            election,
            advertised,
            timing,
            ..
        } => {
            let record = None;
            RequestBody::AppendEntries {
                promise,
                record,
                committed,
                rank,
                election,
                advertised,
                timing,
            }
        }
        other => other,
    }
}

fn append(proclaimed: usize) -> RequestBody {
    let member = Member { node: name("a"), disk: DiskId(1), voter: true };
    let id = RecordId { term: Term(1), index: 1 };
    let proclaimed = Bytes::from(vec![7; proclaimed]);
    RequestBody::AppendEntries {
        promise: Duration::from_secs(1),
        record: Some(Arc::new(Record {
            id,
            parent: RecordId::default(),
            members: vec![member],
            proclaimed,
        })),
        committed: None,
        rank: Some(0),
        election: TraceContext::NONE,
        advertised: None,
        timing: None,
    }
}

// ---- calls
// --------------------------------------------------------------------------------------------------------

#[tokio::test]
async fn every_kind_of_request_arrives_whole() {
    every_kind_arrives(Speaks::Frames).await;
}

/// Such a peer is an earlier release, or is behind an HTTP/2 proxy.
#[tokio::test]
async fn a_peer_without_the_frame_protocol_is_called_by_grpc() {
    every_kind_arrives(Speaks::Grpc).await;
}

async fn every_kind_arrives(speaks: Speaks) {
    let mut b = Node::start("b", &[]).await;
    let a = Node::start("a", &[("b", relay(b.address(), speaks).await.0)]).await;
    a.reach("b").await;

    let bodies = [
        RequestBody::PreVote { last: None },
        RequestBody::RequestVote { last: Some(RecordId::default()), transfer: None },
        append(PROCLAIMED_LEN_MAX),
        RequestBody::TimeoutNow,
        RequestBody::Resign,
    ];
    let traced = TraceContext { trace_id: 7, span_id: 8, flags: 1 };
    for (body, context) in bodies.into_iter().zip([traced, TraceContext::NONE].into_iter().cycle())
    {
        let request = request(&a.node, "b", body);
        let reply = a.transport.call(request.clone(), context, PATIENCE).await;
        assert_eq!(reply, Ok(answer(&b.node, &request)));
        b.hear(News::Request(Box::new(request), context)).await;
    }

    let (pending, outcome) = contract::heartbeat(request(&a.node, "b", heartbeat()));
    a.transport.send_heartbeat(pending, PATIENCE);
    assert_eq!(outcome.await.is_none(), speaks == Speaks::Grpc, "by gRPC a heartbeat is a call");
}

#[tokio::test]
async fn the_reason_for_a_handover_reaches_the_successor_in_both_protocols() {
    for speaks in [Speaks::Frames, Speaks::Grpc] {
        let (directory, addresses) = (tempfile::tempdir().unwrap(), [ports::free(), ports::free()]);
        let mut electors = Vec::new();
        for at in 0..2 {
            let peer = relay(addresses[1 - at].parse().expect("an address"), speaks).await.0;
            let transport = GrpcTransport::new(GrpcConfig {
                node: node(at),
                listen: addresses[at].clone(),
                peers: vec![(node(1 - at), peer.to_string())],
                security: Security::Insecure,
                backoff_max: BACKOFF_MAX,
            });
            let builder = Elector::builder().cluster("test").node(node(at).as_str()).volatile();
            let builder = builder.members(["n0", "n1"]).timing(shipped()).transport(transport);
            let journal = directory.path().join(at.to_string());
            electors.push(builder.journal(journal).start().await.expect("it starts"));
        }

        let (leader, lead) = first_to_lead(&electors).await;
        lead.fail("no database");

        let journal = directory.path().join((1 - leader).to_string());
        let line = format!(r#""handover_from":"n{leader}","reason":"failure""#);
        until("the successor records the reason", || {
            std::fs::read_to_string(&journal).expect("a journal").contains(&line).then_some(())
        })
        .await;
        stop(&electors).await;
    }
}

/// Heartbeats that leave together share a write; each group gets its own answer, or none.
#[tokio::test]
async fn heartbeats_of_several_groups_are_answered_one_by_one() {
    let b = Node::start("b", &[]).await;
    let a = Arc::new(Node::start("a", &[("b", b.address())]).await);
    a.reach("b").await;

    // 600 groups exceed the slots and the budget of a non-member's connection.
    for _ in 0..2 {
        let mut calls = tokio::task::JoinSet::new();
        for at in 0..600_u64 {
            let a = a.clone();
            calls.spawn(async move {
                let mut request = request(&a.node, "b", heartbeat());
                let group = GroupId::new(format!("g{at}")).expect("a name");
                let mut identity = Identity::clone(&request.from);
                identity.group = group;
                request.from = Arc::new(identity);
                request.id = RequestId(at);
                let unanswered = at % 7 == 3;
                if unanswered {
                    request.term = UNANSWERED;
                }
                let group = request.from.group.clone();
                match a.beat(request).await {
                    Ok(reply) => assert!(!unanswered && reply.from.group == group, "{reply:?}"),
                    Err(error) => assert!(unanswered, "{group}: {error:?}"),
                }
            });
        }
        while let Some(call) = calls.join_next().await {
            call.expect("each is answered, or ends");
        }
    }
}

/// Uses more groups than a non-member's connection has slots for.
#[tokio::test]
async fn the_heartbeats_of_a_member_are_23_bytes_each() {
    let b = Node::start("b", &[]).await;
    let (address, bytes) = relay(b.address(), Speaks::Frames).await;
    let a = Node::start("a", &[("b", address)]).await;
    b.transport.reach(&a.node, &a.address().to_string()).expect("an address");
    a.reach("b").await;
    until_heartbeats_are_short(&a, &b, &bytes).await;
}

/// Only one connection from a member's address counts as that member's. Here an abandoned
/// connection attempt holds that slot first.
#[tokio::test]
async fn a_closed_connection_frees_the_members_slot_for_the_next() {
    let mut b = Node::start("b", &[]).await;
    let mut abandoned = TcpStream::connect(b.address()).await.expect("it listens");
    abandoned.write_all(OFFER).await.expect("an offer");
    patiently(abandoned.read_exact(&mut [0; ACCEPT.len()])).await.expect("it is accepted");

    let (address, bytes) = relay(b.address(), Speaks::Frames).await;
    let a = Node::start("a", &[("b", address)]).await;
    a.reach("b").await;
    b.transport.reach(&a.node, &a.address().to_string()).expect("an address");
    b.hear(News::Connected(name("a"))).await;

    abandoned.shutdown().await.expect("it closes");
    patiently(abandoned.read_to_end(&mut Vec::new())).await.expect("b closes, too");
    until_heartbeats_are_short(&a, &b, &bytes).await;
}

async fn until_heartbeats_are_short(a: &Node, b: &Node, bytes: &AtomicUsize) {
    until_told("all are short", async || {
        let before = bytes.load(Ordering::Relaxed);
        for group in 0..10 {
            let mut request = request(&a.node, "b", heartbeat());
            Arc::make_mut(&mut request.from).group =
                GroupId::new(group.to_string()).expect("a name");
            request.id = RequestId(before as u64);
            assert_eq!(a.beat(request.clone()).await, Ok(answer(&b.node, &request)));
        }
        bytes.load(Ordering::Relaxed) - before == 10 * 23
    })
    .await;
}

/// A call never waits for a connection, whatever its timeout.
#[tokio::test]
async fn a_call_without_a_connection_fails_at_once() {
    let closed_address = Loopback::new().0[&name("a")];
    let mut a = Node::start("a", &[("b", closed_address)]).await;

    assert_matches!(
        a.call("b", RequestBody::Resign).await,
        Err(CallError::Unreachable(_) | CallError::Refused)
    );
    until_told("the refusal is known", async || {
        a.call("b", RequestBody::Resign).await == Err(CallError::Refused)
    })
    .await;

    assert_matches!(a.call("stranger", RequestBody::Resign).await, Err(CallError::Unreachable(_)));
    // There was no connection that could end.
    assert!(a.news.try_recv().is_err());
}

/// The error names the field that is too long.
#[tokio::test]
async fn an_oversized_request_is_malformed_and_keeps_the_connection() {
    // A refused request makes `a` test the connection with a ping, which has as long as
    // `backoff_max`. A busy machine must not let that ping time out.
    let b = Node::start("b", &[]).await;
    let of_a = config("a", "127.0.0.1:0", [("b", b.address().to_string())].into_iter());
    let mut a = Node::start_with(GrpcConfig { backoff_max: PATIENCE, ..of_a }).await;
    a.hear(News::Connected(name("b"))).await;

    let field = a.call("b", append(PROCLAIMED_LEN_MAX + 1)).await;
    let Err(CallError::Malformed(message)) = &field else { panic!("{field:?}") };
    assert!(message.contains("record.proclaimed"), "{message}");

    let frame = a.call("b", append(FRAME_LEN_MAX)).await;
    assert_matches!(frame, Err(CallError::Malformed(_)));

    a.call("b", RequestBody::Resign).await.expect("the connection stands");
    assert!(a.news.try_recv().is_err(), "and was never replaced");
}

#[tokio::test]
async fn error_details_that_are_not_base64_are_ignored() {
    use http_body_util::{BodyExt as _, Empty};

    for is_in_trailers in [false, true] {
        let refuse = move |_| async move {
            let fields =
                [("grpc-status", "14"), ("grpc-message", "busy"), ("grpc-status-details-bin", "?")];
            let fields =
                fields.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
            let status = hyper::HeaderMap::from_iter(fields);

            let trailers = std::future::ready(is_in_trailers.then(|| Ok(status.clone())));
            let mut response =
                hyper::Response::new(Empty::<bytes::Bytes>::new().with_trailers(trailers));
            if !is_in_trailers {
                *response.headers_mut() = status;
            }
            std::io::Result::Ok(response)
        };
        let proxy = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let a = Node::start("a", &[("b", proxy.local_addr().expect("its address"))]).await;
        tokio::spawn(async move {
            while let Ok((stream, _)) = proxy.accept().await {
                let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
                tokio::spawn(
                    server
                        .serve_connection(TokioIo::new(stream), hyper::service::service_fn(refuse)),
                );
            }
        });

        let busy = Err(CallError::Unreachable("the peer says busy".to_owned()));
        until_told("the refusal", async || a.call("b", RequestBody::Resign).await == busy).await;
    }
}

// ---- deaths
// -------------------------------------------------------------------------------------------------------

/// The listener either stays silent, like a suspended process, or closes, like a proxy without a
/// target. Neither produces a connection event.
#[tokio::test]
async fn a_listener_that_never_answers_does_not_count_as_connected() {
    for keeps in [true, false] {
        let silent = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let mut a = Node::start("a", &[("b", silent.local_addr().expect("its address"))]).await;

        let mut kept = Vec::new();
        for _ in 0..6 {
            let accepted = tokio::time::timeout(PATIENCE, silent.accept())
                .await
                .expect("a tries again and again");
            let (stream, _) = accepted.expect("a connects");
            if keeps {
                kept.push(stream);
            }
        }

        assert_matches!(a.call("b", RequestBody::Resign).await, Err(CallError::Unreachable(_)));
        assert!(a.news.try_recv().is_err(), "it never stood");
    }
}

/// Runs as the child process that the next test kills.
async fn serve_until_killed() {
    let b = Node::start("b", &[]).await;
    let mut out = std::io::stdout().lock();
    writeln!(out, "\n{LISTENING}{}", b.address()).expect("the parent reads");
    drop(out);
    std::future::pending::<()>().await;
}

const LISTENING: &str = "listening on ";

/// kill -9 of an idle peer: the end of the connection and the refused reconnect are reported
/// without any call.
#[tokio::test]
async fn the_death_of_an_idle_process_is_reported_and_its_reconnect_refused() {
    if process::is_child() {
        return serve_until_killed().await;
    }

    for _ in 0..5 {
        let mut child = tokio::process::Command::from(process::child())
            .stdout(std::process::Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .expect("the child starts");
        let mut lines = tokio::io::BufReader::new(child.stdout.take().expect("its output")).lines();
        let address = loop {
            let line = lines.next_line().await.expect("its output").expect("its address");
            if let Some((_, address)) = line.split_once(LISTENING) {
                break address.to_owned();
            }
        };

        // The reconnect has as long as `backoff_max` to be refused. On a busy machine, the killed
        // process can take longer than the usual value to close its listener.
        let of_a = config("a", "127.0.0.1:0", [("b", address)].into_iter());
        let mut a = Node::start_with(GrpcConfig { backoff_max: PATIENCE, ..of_a }).await;
        a.hear(News::Connected(name("b"))).await;

        child.start_kill().expect("it can be killed");
        let next = tokio::time::timeout(PATIENCE, a.news.recv()).await.expect("the end is noticed");
        assert_eq!(next, Some(News::Closed(name("b"))));
        let next =
            tokio::time::timeout(PATIENCE, a.news.recv()).await.expect("the reconnect is reported");
        assert_eq!(next, Some(News::Lost(name("b"), true)));
        assert_eq!(a.call("b", RequestBody::Resign).await, Err(CallError::Refused));
    }
}

/// A proxy reaps an idle connection to a healthy peer: the reconnect works, and nothing is lost.
#[tokio::test]
async fn a_reaped_connection_is_replaced_at_once() {
    let b = Node::start("b", &[]).await;
    let proxy = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let (address, target) = (proxy.local_addr().expect("its address"), b.address());
    let (reap, mut reaped) = mpsc::unbounded_channel::<()>();
    tokio::spawn(async move {
        loop {
            let (mut near, _) = proxy.accept().await.expect("a connects");
            let mut far = TcpStream::connect(target).await.expect("b listens");
            tokio::select! {
                _ = tokio::io::copy_bidirectional(&mut near, &mut far) => {}
                _ = reaped.recv() => {}
            }
        }
    });

    let mut a = Node::start("a", &[("b", address)]).await;
    a.hear(News::Connected(name("b"))).await;

    for _ in 0..5 {
        reap.send(()).expect("the proxy runs");
        assert_eq!(a.news.recv().await, Some(News::Closed(name("b"))));
        let next = tokio::time::timeout(PATIENCE, a.news.recv()).await.expect("an answer");
        assert_eq!(next, Some(News::Connected(name("b"))));
        a.call("b", RequestBody::Resign).await.expect("it is reached through the new connection");
    }
}

/// A vanished machine does not close its connections, so only timeouts reveal the loss.
#[tokio::test]
async fn a_connection_that_drops_all_traffic_is_replaced() {
    let b = Node::start("b", &[]).await;
    let proxy = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let (address, target) = (proxy.local_addr().expect("its address"), b.address());
    let (swallow, mut swallowed) = mpsc::unbounded_channel::<()>();
    tokio::spawn(async move {
        let mut swallowing = Vec::new();
        loop {
            let (mut near, _) = proxy.accept().await.expect("a connects");
            let mut far = TcpStream::connect(target).await.expect("b listens");
            tokio::select! {
                _ = tokio::io::copy_bidirectional(&mut near, &mut far) => {}
                _ = swallowed.recv() => swallowing.push((near, far)),
            }
        }
    });

    let mut a = Node::start("a", &[("b", address)]).await;
    a.hear(News::Connected(name("b"))).await;
    a.call("b", RequestBody::Resign).await.expect("it is reached");

    swallow.send(()).expect("the proxy runs");
    until_told("calls get through again", async || {
        let request = request(&a.node, "b", RequestBody::Resign);
        a.transport.call(request, TraceContext::NONE, Duration::from_millis(20)).await.is_ok()
    })
    .await;

    a.hear(News::Closed(name("b"))).await;
    a.hear(News::Connected(name("b"))).await;
}

/// The peer's host has restarted, and a firewall drops the packets of the old connection.
#[tokio::test]
async fn a_refusal_after_silence_is_evidence_of_a_crash() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let peers = [("b", listener.local_addr().expect("its address").to_string())];
    let of_a = config("a", "127.0.0.1:0", peers.into_iter());
    // The reconnect has as long as `backoff_max` to be refused.
    let mut a =
        Node::start_with(GrpcConfig { backoff_max: Duration::from_millis(500), ..of_a }).await;
    let mut silent = Vec::new();
    let accept = async {
        loop {
            silent.push(listener.accept().await.expect("a connects").0);
            silent.last_mut().expect("just added").write_all(ACCEPT).await.expect("a reads");
        }
    };
    tokio::select! {
        () = accept => {}
        () = a.hear(News::Connected(name("b"))) => {}
    }
    drop(listener);

    // Without the refusal, this request's lease would keep the connection in use.
    let mut body = heartbeat();
    if let RequestBody::AppendEntries { promise, .. } = &mut body {
        *promise = PATIENCE * 2;
    }
    assert_eq!(a.call("b", body).await, Err(CallError::Closed));
    a.hear(News::Lost(name("b"), true)).await;
}

// ---- strangers
// ----------------------------------------------------------------------------------------------------

#[tokio::test]
async fn plaintext_beyond_loopback_is_refused_unless_explicitly_allowed() {
    let far = [
        ("127.0.0.1:0", "10.1.2.3:7300"),
        ("127.0.0.1:0", "planner-0:7300"),
        ("0.0.0.0:0", "localhost:1"),
    ];
    for (listen, peer) in far {
        let mut config = config("a", listen, [("b", peer.to_owned())].into_iter());
        let transport = GrpcTransport::new(config.clone());
        let refused = transport.start(contract::inbox().0).await;
        assert_matches!(refused, Err(TransportError::Insecure { .. }), "{listen} {peer}");
        assert_eq!(transport.local_addr(), None);

        config.security = Security::Insecure;
        GrpcTransport::new(config).start(contract::inbox().0).await.expect("it was spelled out");
    }

    let wrong =
        GrpcTransport::new(config("a", "127.0.0.1:0", [("b", "nonsense".to_owned())].into_iter()));
    assert_matches!(wrong.start(contract::inbox().0).await, Err(TransportError::Address { .. }));

    let taken = StdListener::bind("127.0.0.1:0").expect("a free port");
    let address = taken.local_addr().expect("its address").to_string();
    let second = GrpcTransport::new(config("a", &address, std::iter::empty()));
    let refused = second.start(contract::inbox().0).await.expect_err("the port is taken");
    assert!(refused.to_string().contains("another process, or another elector"), "{refused}");
}

/// The clients send HTTP/1, part or all of an HTTP/2 preface, garbage or nothing.
#[tokio::test]
async fn idle_and_invalid_clients_do_not_disturb_member_connections() {
    // These sockets would leave the other tests too few of the usual 1,024 files.
    if crate::support::process::passed_in_child() {
        return;
    }
    let b = Node::start("b", &[]).await;
    let mut a = Node::start("a", &[("b", b.address())]).await;
    a.hear(News::Connected(name("b"))).await;

    let mut strangers = Vec::new();
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    let garbage = [0xff; 4096];
    for payload in
        [&b"GET / HTTP/1.1\r\n\r\n"[..], &preface[..10], &preface[..], &garbage[..], b"\0"]
    {
        let mut stranger = TcpStream::connect(b.address()).await.expect("b listens");
        let _ = stranger.write_all(payload).await;
        strangers.push(stranger);
    }

    for _ in 0..450 {
        strangers.push(TcpStream::connect(b.address()).await.expect("b listens"));
        if strangers.len() % 50 == 0 {
            a.call("b", RequestBody::Resign).await.expect("the members talk on");
        }
    }

    // A new member can still connect, because the oldest idle clients are evicted.
    let c = Node::start("c", &[("b", b.address())]).await;
    c.reach("b").await;
    let mut oldest = strangers.swap_remove(5);
    let closed = tokio::time::timeout(PATIENCE, oldest.read_to_end(&mut Vec::new())).await;
    assert!(closed.is_ok(), "a silent client is disconnected");
    assert!(a.news.try_recv().is_err(), "the member's connection was never touched");
}

/// Opens a non-member's connection, and negotiates the frame protocol.
async fn connect_framed(address: SocketAddr) -> TcpStream {
    let (mut stream, mut response) =
        (TcpStream::connect(address).await.expect("it listens"), [0; 11]);
    stream.write_all(OFFER).await.expect("it reads");
    stream.read_exact(&mut response).await.expect("it answers");
    assert_eq!(response, ACCEPT);
    stream
}

/// Builds a frame with the call id 7, and with `len` as its claimed length. Kind 1 is a message,
/// and kind 2 repeats the message in `slot`. Slot 0 stands for none.
fn frame(kind: u8, slot: u16, len: usize, content: &[u8]) -> Vec<u8> {
    let len = u32::try_from(len).expect("32 bits").to_be_bytes();
    [&[kind][..], &slot.to_be_bytes(), &7_u64.to_be_bytes(), &len, content].concat()
}

#[tokio::test]
async fn an_invalid_request_frame_gets_a_failure_frame() {
    const FAILURE: u8 = 3;
    let mut b = Node::start("b", &[]).await;
    let (mut stranger, mut good) = (connect_framed(b.address()).await, Vec::new());
    encode_request(&request(&name("a"), "b", heartbeat()), &mut good);

    let cases = [
        (frame(1, 0, 2, b"\xff\xff"), "malformed"),
        (frame(1, 5, good.len(), &good), "slot cannot be 5"),
        (frame(2, 1, 8, &[0; 8]), "slot cannot be 1"),
    ];

    for (bad, expected) in cases {
        let unknown_kind = frame(99, 0, 3, b"new");
        stranger.write_all(&[unknown_kind, bad].concat()).await.expect("it reads");
        let mut head = [0; 15];
        patiently(stranger.read_exact(&mut head)).await.expect("it answers");
        let mut response = vec![0; head[14].into()];
        assert_eq!(head[..], frame(FAILURE, 0, response.len(), b""));
        stranger.read_exact(&mut response).await.expect("it says why");
        assert!(response[1..].starts_with(expected.as_bytes()), "{}", response.escape_ascii());
    }

    assert!(b.news.try_recv().is_err(), "none of them reached the node");
    stranger.write_all(&frame(1, 0, FRAME_LEN_MAX + 1, b"")).await.expect("it reads");
    patiently(stranger.read_u8()).await.expect_err("a frame that is too long ends it");
}

/// Forty almost complete frames of the maximum size exceed the budget that non-members share.
#[tokio::test]
async fn unfinished_frames_over_the_budget_close_non_member_connections() {
    let b = Node::start("b", &[]).await;
    let mut strangers = tokio::task::JoinSet::new();
    for _ in 0..40 {
        let mut stranger = connect_framed(b.address()).await;
        strangers.spawn(async move {
            stranger.write_all(&frame(1, 0, FRAME_LEN_MAX, &vec![0; FRAME_LEN_MAX - 1])).await?;
            stranger.read_u8().await
        });
    }

    let first = patiently(strangers.join_next()).await.expect("one").expect("no panic");
    first.expect_err("it is closed before any ping");
}

/// A request body of one piece.
struct OneChunkBody(Option<Bytes>);

impl hyper::body::Body for OneChunkBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<hyper::body::Frame<Bytes>, Infallible>>> {
        Poll::Ready(self.0.take().map(|bytes| Ok(hyper::body::Frame::data(bytes))))
    }
}

/// Sends `message` to a gRPC method, with `len` as its claimed length. Returns the `grpc-status`
/// header.
async fn grpc_status(
    address: SocketAddr,
    method: &str,
    len: usize,
    message: &[u8],
) -> Option<String> {
    let stream = TokioIo::new(TcpStream::connect(address).await.expect("it listens"));
    let (mut sender, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), stream).await.expect("HTTP/2");
    tokio::spawn(connection);

    let len = u32::try_from(len).expect("32 bits").to_be_bytes();
    let request = hyper::Request::post(format!("http://{address}/hustings.v1.Election/{method}"))
        .header("content-type", "application/grpc")
        .body(OneChunkBody(Some([&[0], &len[..], message].concat().into())))
        .expect("a request");
    let response = tokio::time::timeout(PATIENCE, sender.send_request(request))
        .await
        .expect("in time")
        .expect("a response");
    response.headers().get("grpc-status").and_then(|status| status.to_str().ok()).map(str::to_owned)
}

/// Invalid requests, as another implementation or version might send, never reach the node.
#[tokio::test]
async fn an_invalid_grpc_request_gets_an_error_status() {
    let mut b = Node::start("b", &[]).await;
    let mut good = Vec::new();
    encode_request(&request(&name("a"), "b", RequestBody::Resign), &mut good);
    let unknown = [&good[..good.len() - 2], &[0x82, 0x01, 0]].concat(); // a future body kind
    let huge = usize::try_from(u32::MAX).expect("64 bits");
    // The expected status, the method, the claimed length and the message. Status 3 is
    // `INVALID_ARGUMENT`, 11 is `OUT_OF_RANGE`, and 12 is `UNIMPLEMENTED`.
    let cases: [(&str, &str, usize, &[u8]); 6] = [
        ("3", "Resign", 5, b"\xff\xff\xff\xff\xff"),
        ("3", "Resign", 0, b""),
        ("3", "PreVote", good.len(), &good),
        ("11", "Resign", huge, &good),
        ("12", "Resign", unknown.len(), &unknown),
        ("12", "Depose", good.len(), &good),
    ];

    for (status, method, len, message) in cases {
        let found = grpc_status(b.address(), method, len, message).await;
        assert_eq!(found.as_deref(), Some(status), "{method} {len} {message:?}");
    }
    assert!(b.news.try_recv().is_err(), "none of them reached the node");

    // A valid request succeeds, so its status is in the trailers and not in the headers.
    assert_eq!(grpc_status(b.address(), "Resign", good.len(), &good).await, None);
    b.hear(News::Request(
        Box::new(request(&name("a"), "b", RequestBody::Resign)),
        TraceContext::NONE,
    ))
    .await;
}
