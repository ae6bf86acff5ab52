//! The server on the members' port. Every resource is bounded, since any client may connect.
//!
//! The first bytes of a connection select its protocol: the members' compact
//! [frames](super::frames), HTTP/2 (gRPC and plain routes) or HTTP/1 (plain routes only).
//!
//! Election requests go to the driver through the `Inbox`. Each connection has a `Client`
//! (`server/client.rs`), which tells members from other callers and limits the latter. `client.run`
//! and `scheduler::run` make tasks take turns, so that a flood cannot delay the election loop,
//! which may share the thread. `Downloads` are a connection's journal downloads: an `overdue` one
//! closes the connection, to free its buffers.

mod accept_log;
mod bodies;
mod client;
mod connections;
mod frame_server;
mod handshake_log;
mod scheduler;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::sync::Notify;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, http};
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::server::{Grpc, UnaryService};

use self::accept_log::AcceptLog;
use self::client::{Client, RequestPermit, ServerState};
use self::connections::Connections;
use self::scheduler::Scheduler;
use super::activity::{Activity, KEEPALIVE};
use super::codec::ElectionCodec;
use super::error::status_of_handle;
use super::frames::{Framed, OFFER, PREFACE};
use super::journal::Downloads;
use super::local_user::{LocalUser, UserCheck};
use super::metered::MeteredStream;
use super::net::{Listener, Stream};
use super::peers::Peers;
use super::security::{Caller, Rights, Security};
use super::service::kind_at;
use super::status::ORDER;
use super::tasks::{ConnectionTasks, Spawner};
use super::{ADDED_PEERS, HANDOVER, SENT_AT, TRACEPARENT};
use super::{health, response, routes};
use crate::host::sync::{Arc, Mutex};
use crate::net::transport::inbox::RateLimit;
use crate::net::transport::{HandleError, Inbox};
use crate::net::wire::{FRAME_LEN_MAX, parse_addresses};
use crate::raft::message::{HandoverNote, SentAt};
use crate::raft::message::{Reason, Reply, Request, RequestKind, Verdict};
use crate::raft::types::{NodeId, TraceContext};

/// The timeout for the TLS handshake, which takes a round trip. A member that is too far away must
/// still connect, to measure and report its distance.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
/// The timeout for the bytes that identify the protocol, which follow the handshake at once.
const PREFACE_MAX: Duration = Duration::from_secs(2);
/// The maximum concurrent requests on one connection, for all groups. Further ones queue.
const STREAMS_MAX: u32 = 256;
/// The HTTP/2 flow control windows, in bytes.
const STREAM_WINDOW: u32 = 64 * 1024;
const CONNECTION_WINDOW: u32 = 256 * 1024;
/// The timeout from a request's headers to its response's. Members use shorter deadlines; this
/// catches requests that never end.
const REQUEST_MAX: Duration = Duration::from_mins(1);
/// The refusals per second and connection that are sent at once. Further ones are delayed, so that
/// a client that keeps retrying does not monopolize the election loop's thread.
const REFUSALS_PER_SECOND: u32 = 8;
const REFUSAL_DELAY: Duration = Duration::from_secs(1);
/// The largest list of headers, in bytes.
const HEADERS_LEN_MAX: u32 = 8 * 1024;
/// The delay after `accept` fails, usually for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(10);

/// Accepts connections forever. Dropping the future closes the listener and every connection.
pub(super) async fn serve(listener: Listener, inbox: Inbox, peers: Arc<Peers>) {
    let user_check = matches!(peers.security(), Security::Loopback)
        .then(|| Arc::new(UserCheck::start(listener.local_addr().ok())));
    let server = Arc::new(ServerState::new(peers));
    let mut connections = Connections::new();
    let accepts = Scheduler::new();
    let mut accept_log = AcceptLog::default();

    loop {
        tokio::select! {
            biased;
            Some(_) = connections.tasks.join_next() => {}
            accepted = listener.accept() => match accepted {
                Ok(stream) => {
                    let client = Arc::new(Client::new(server.clone(), stream.peer_ip()));
                    let activity = Arc::new(Activity::new());
                    let user = user_check.clone().map(|check| LocalUser::new(check, stream.ends()));
                    let serving =
                        connection(stream, user, inbox.clone(), client.clone(), activity.clone());
                    let admission = async { connections.admit(client, activity, serving) };
                    scheduler::run(|| &accepts, admission).await;
                }
                Err(error) => {
                    accept_log.record_failure(error);
                    connections.evict_one();
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
}

/// Serves one connection: runs the handshake, and then the protocol that the client speaks.
async fn connection(
    stream: Stream,
    user: Option<LocalUser>,
    inbox: Inbox,
    client: Arc<Client>,
    activity: Arc<Activity>,
) {
    let serving = async {
        if stream.set_nodelay().is_err() {
            return;
        }

        let unheard = inbox.admission().expect_request();
        let peers = client.server().peers().clone();
        let accepted = tokio::time::timeout(HANDSHAKE_MAX, peers.security().accept(stream)).await;
        let (stream, caller) = match accepted {
            Ok(Ok(accepted)) => accepted,
            Ok(Err(error)) => {
                return client.server().handshake_log.record_failure(client.address, &error);
            }
            Err(_) => return,
        };
        if let Some(is_member) = peers.is_member(&caller) {
            client.set_member(is_member);
        }

        let mut framed = Framed::new(MeteredStream::new(stream, activity, inbox.traffic().clone()));
        let session = Session { inbox, peers, caller, user, refusals: Mutex::default() };
        // `OFFER` is HTTP/2's `PREFACE` followed by a private setting that asks for frames.
        match tokio::time::timeout(PREFACE_MAX, framed.begins_with(OFFER)).await {
            Ok(Ok(true)) => frame_server::serve(framed, session, client.clone(), unheard).await,
            Ok(Ok(false)) => {
                // Only members offer frames: probes and the CLI use HTTP.
                drop(unheard);
                if framed.unread().starts_with(PREFACE) {
                    serve_http2(framed.into_stream(), session, client.clone()).await;
                } else {
                    // Boxed, to keep the future of a member's connection small.
                    Box::pin(serve_http1(framed.into_stream(), session, client.clone())).await;
                }
            }
            Ok(Err(_)) | Err(_) => {}
        }
    };

    client.run(serving).await;
    // A *claim* lets one connection from a member's IP address count as that member. Free it now,
    // because `Connections` may keep the `Client` alive until the next connection arrives.
    client.release_claim();
}

async fn serve_http1(stream: MeteredStream, session: Session, client: Arc<Client>) {
    let router = Router::new(session, client, &stream);
    let request_seen = Notify::new();
    let downloads = router.downloads.clone();
    let service = service_fn(|request| {
        request_seen.notify_one();
        router.clone().answer(request)
    });
    let serving = http1::Builder::new()
        .header_read_timeout(None)
        .half_close(true)
        .max_buf_size(HEADERS_LEN_MAX as usize)
        .serve_connection(TokioIo::new(stream), service);

    // One limit for clients that are idle, that send slowly, and that do not read their answers.
    let idle = async {
        loop {
            tokio::select! {
                biased;
                () = request_seen.notified() => {}
                () = downloads.progress.notified() => {}
                () = tokio::time::sleep(bodies::ARRIVAL_MAX) => return,
            }
        }
    };

    tokio::select! {
        biased;
        _ = serving => {}
        () = idle => {}
        () = downloads.overdue.notified() => {}
    }
}

async fn serve_http2(stream: MeteredStream, session: Session, client: Arc<Client>) {
    let tasks = ConnectionTasks::new();
    let executor = ScheduledExecutor { spawner: tasks.spawner(), client: client.clone() };
    let service = Router::new(session, client, &stream);
    let downloads = service.downloads.clone();
    let service = service_fn(move |request| service.clone().answer(request));

    let serving = http2::Builder::new(executor)
        .timer(TokioTimer::new())
        .keep_alive_interval(KEEPALIVE)
        .keep_alive_timeout(KEEPALIVE)
        .max_concurrent_streams(STREAMS_MAX)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_header_list_size(HEADERS_LEN_MAX)
        .serve_connection(TokioIo::new(stream), service);

    tokio::select! {
        biased;
        _ = serving => {}
        () = downloads.overdue.notified() => {}
    }
}

/// Runs hyper's tasks for a connection under that client's [`Scheduler`].
#[derive(Clone)]
struct ScheduledExecutor {
    spawner: Spawner,
    client: Arc<Client>,
}

impl<F> hyper::rt::Executor<F> for ScheduledExecutor
where
    F: Future + Send + 'static,
    F::Output: Send,
{
    fn execute(&self, task: F) {
        let client = self.client.clone();
        self.spawner.spawn(async move {
            client.run(task).await;
        });
    }
}

/// Dispatches the HTTP requests of one connection.
#[derive(Clone)]
struct Router {
    inbox: Inbox,
    rights: Rights,
    session: Arc<Session>,
    downloads: Arc<Downloads>,
    /// Keeps `/metrics` pages out of the traffic counters: see [`MeteredStream::is_uncounted`].
    is_uncounted: Arc<AtomicBool>,
    client: Arc<Client>,
}

impl Router {
    fn new(session: Session, client: Arc<Client>, stream: &MeteredStream) -> Router {
        let inbox = session.inbox.clone();
        let rights = session.peers.security().rights(&session.caller, client.address);
        let downloads = Arc::new(Downloads::new(client.server().downloads.clone()));
        let is_uncounted = stream.is_uncounted.clone();
        Router { inbox, rights, session: Arc::new(session), downloads, is_uncounted, client }
    }

    /// Handles a request. A non-member over its limit is refused before anything is allocated.
    fn answer(
        self,
        request: http::Request<Incoming>,
    ) -> impl Future<Output = Result<http::Response<bodies::Response>, tokio::time::error::Elapsed>> + Send
    {
        self.client.identify(&self.session.caller);
        self.is_uncounted.store(request.uri().path() == routes::METRICS, Ordering::Relaxed);
        let is_grpc = routes::is_grpc(&request);

        let answer = if let Some(permit) = self.client.begin_request() {
            // A handover takes as long as the drain limit allows. The route refuses all but
            // operators at once, and limits the time that a command takes to arrive.
            let limit = if request.uri().path() == ORDER { Duration::MAX } else { REQUEST_MAX };
            let answer = self.dispatch(request, is_grpc, permit);
            Some(Box::pin(tokio::time::timeout(limit, answer)))
        } else {
            drop(request);
            self.inbox.driver_gauges().count_turned_away();
            None
        };

        async move {
            match answer {
                Some(answer) => answer.await,
                None => Ok(busy_response(is_grpc)),
            }
        }
    }

    /// Passes an admitted request to the plain routes, the health service or the election service.
    async fn dispatch(
        self,
        request: http::Request<Incoming>,
        is_grpc: bool,
        permit: RequestPermit,
    ) -> http::Response<bodies::Response> {
        let answer = if !is_grpc {
            let security = self.client.server().peers().security();
            let user = self.session.user.as_ref();
            let rights = routes::rights(self.rights, security, user, &request).await;
            let order_log = &self.client.server().order_log;
            routes::answer(&self.inbox, &rights, &self.downloads, order_log, request).await
        } else if health::is_health_request(&request) {
            health::answer(self.inbox, request).await
        } else {
            let request = request.map(|body| bodies::Request::new(body, &self.client));
            self.session.answer(request).await
        };

        answer.map(|body| bodies::Response { body, _permit: Some(permit) })
    }
}

fn busy_response(is_grpc: bool) -> http::Response<bodies::Response> {
    let reason = "too many requests are under way";

    // A gRPC error has the HTTP status 200, which on /leader means yes.
    let busy = if is_grpc {
        Status::resource_exhausted(reason).into_http()
    } else {
        response::text_response(http::StatusCode::SERVICE_UNAVAILABLE, reason)
    };
    busy.map(|body| bodies::Response { body, _permit: None })
}

/// The state that the election requests of one connection share.
struct Session {
    inbox: Inbox,
    peers: Arc<Peers>,
    caller: Caller,
    /// `None` if the mode of security does not depend on the user.
    user: Option<LocalUser>,
    refusals: Mutex<RateLimit>,
}

impl Session {
    /// Answers a gRPC call of the election service.
    async fn answer(
        self: Arc<Self>,
        request: http::Request<bodies::Request>,
    ) -> http::Response<Body> {
        let Some(kind) = kind_at(request.uri().path()) else {
            return Status::unimplemented("").into_http();
        };
        let mut grpc = Grpc::new(ElectionCodec::default()).max_decoding_message_size(FRAME_LEN_MAX);
        grpc.unary(Method { session: self, kind }, request).await
    }

    /// Whether a reply may be sent without delay. Only the refusals listed here are rate-limited.
    fn may_reply_now(&self, reply: Result<&Reply, &HandleError>) -> bool {
        let refused = match reply {
            Ok(reply) => matches!(
                reply.verdict,
                Verdict::Refused(
                    Reason::WrongCluster
                        | Reason::NotAMember
                        | Reason::DuplicateNode
                        | Reason::Unsupported
                        | Reason::Overloaded
                )
            ),
            Err(error) => *error == HandleError::Overloaded,
        };

        let mut refusals = self.refusals.lock();
        !refused || refusals.allows(self.inbox.admission().now(), REFUSALS_PER_SECOND)
    }

    /// Passes a request and its metadata to the driver, and waits for the reply.
    async fn handle(
        &self,
        request: tonic::Request<Request>,
        kind: RequestKind,
    ) -> Result<tonic::Response<Reply>, Status> {
        let context = trace_context(request.metadata());
        let metadata = |key| request.metadata().get(key).map(MetadataValue::as_bytes);
        let addresses = metadata(ADDED_PEERS).and_then(parse_addresses);
        let handover = metadata(HANDOVER).and_then(HandoverNote::parse);
        let sent_at = metadata(SENT_AT).and_then(SentAt::parse);

        let request = request.into_inner();
        if request.body.kind() != kind {
            return Err(Status::invalid_argument(format!(
                "{} in a call of {kind}",
                request.body.kind()
            )));
        }

        let sender = self.authenticate(&request)?;
        let request = Request { addresses, handover, sent_at, ..request };
        let reply = self.inbox.deliver(request, context, sender).await;
        if !self.may_reply_now(reply.as_ref()) {
            tokio::time::sleep(REFUSAL_DELAY).await;
        }
        reply.map(tonic::Response::new).map_err(status_of_handle)
    }

    /// Returns the sender that the certificate names, or `None` for an unverified caller. The core
    /// refuses a request that claims another name. Otherwise the request shows that the peer is
    /// alive, which prompts a dial if this node's connection to it is down.
    fn authenticate(&self, request: &Request) -> Result<Option<NodeId>, Status> {
        if !self.peers.carries_elections() {
            return Err(Status::unavailable("this is the admin port of a custom transport"));
        }

        let sender = self.caller.authenticate(&request.from.node)?;
        if sender.as_ref().is_none_or(|sender| *sender == request.from.node)
            && let Some(peer) = self.peers.get(&request.from.node)
        {
            peer.notify_alive();
        }
        Ok(sender)
    }
}

/// One method of the election service.
struct Method {
    session: Arc<Session>,
    kind: RequestKind,
}

impl UnaryService<Request> for Method {
    type Response = Reply;
    type Future = BoxFuture<tonic::Response<Reply>, Status>;

    fn call(&mut self, request: tonic::Request<Request>) -> Self::Future {
        let session = self.session.clone();
        let kind = self.kind;
        Box::pin(async move { session.handle(request, kind).await })
    }
}

fn trace_context(metadata: &MetadataMap) -> TraceContext {
    let text = metadata.get(TRACEPARENT).and_then(|value| value.to_str().ok());
    text.and_then(TraceContext::from_traceparent).unwrap_or(TraceContext::NONE)
}
