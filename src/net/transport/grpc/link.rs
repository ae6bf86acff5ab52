//! One outbound connection, whose end is detected even while it is idle. Uses the compact framing
//! if the peer supports it, and gRPC otherwise.
//!
//! A heartbeat is not repeated on a spare connection. That would keep the work going through most
//! sudden delays. But the last heartbeat of a leader that cannot receive would bind its followers
//! for another lease, and nearly double that failover.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::Uri;
use hyper::body::Incoming;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::TokioIo;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::codegen::{Service, http, tokio_stream};
use tonic::metadata::MetadataValue;

use super::activity::Activity;
use super::address::Address;
use super::codec::ElectionCodec;
use super::error::{NoHandshake, call_error, tls_failure};
use super::frame_client::FrameClient;
use super::frames::{ACCEPT, Framed, OFFER};
use super::metered::MeteredStream;
use super::net::Net;
use super::security::Security;
use super::service::{PING_PATH, path_of};
use super::tasks::ConnectionTasks;
use super::{ADDED_PEERS, HANDOVER, SENT_AT, TRACEPARENT};
use crate::host::sync::{Arc, Mutex};
use crate::net::grpc_details::{CleanBody, without_malformed_details};
use crate::net::wire::FRAME_LEN_MAX;
use crate::observe::gauges::Traffic;
use crate::raft::message::{CallError, Reply, Request};
use crate::raft::types::NodeId;
use crate::raft::types::TraceContext;

/// The time allowed for the handshake, in multiples of the time that the TCP connect took.
const HANDSHAKE_ROUND_TRIPS: u32 = 6;

/// A peer to connect to, and the means of reaching it.
#[derive(Debug, Clone)]
pub(super) struct Target {
    pub(super) node: NodeId,
    pub(super) address: Address,
    pub(super) net: Net,
    pub(super) security: Security,
}

/// An established connection. Dropping it closes it, and ends every call on it.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) connection: Connection,
    pub(super) route: Route,
    ended: Ended,
    _tasks: ConnectionTasks,
}

/// Resolves when a connection ends, with the HTTP/2 error if there is one.
type Ended = oneshot::Receiver<Option<hyper::Error>>;

/// The part of a [`Link`] that calls share.
#[derive(Debug, Clone)]
pub(super) struct Connection {
    pub(super) protocol: Protocol,
    pub(super) activity: Arc<Activity>,
}

#[derive(Debug, Clone)]
pub(super) enum Protocol {
    Frames(FrameClient),
    Grpc(Box<Grpc<Channel>>),
}

impl Protocol {
    /// Sends a request and waits for the reply, without a timeout.
    pub(super) async fn call(
        self,
        request: Request,
        context: TraceContext,
    ) -> Result<Reply, CallError> {
        match self {
            Protocol::Frames(frame_client) => frame_client.call(request, context).await,
            // Boxed: this future has several kilobytes, which would enlarge every call's future.
            Protocol::Grpc(client) => Box::pin(call_by_grpc(*client, request, context)).await,
        }
    }

    /// Waits for one round trip, or for the end of the connection. A ping is an empty request,
    /// which the transport of every release rejects at once, without involving its member.
    pub(super) async fn ping(&self) {
        match self {
            Protocol::Frames(frame_client) => frame_client.ping().await,
            Protocol::Grpc(client) => Box::pin(ping_by_grpc(Grpc::clone(client))).await,
        }
    }

    /// Times out the unanswered heartbeats, which the end of the connection would have resent.
    pub(super) fn expire_heartbeats(&self) {
        if let Protocol::Frames(frame_client) = self {
            frame_client.expire_all_heartbeats();
        }
    }
}

async fn ping_by_grpc(mut client: Grpc<Channel>) {
    let path = http::uri::PathAndQuery::from_static(PING_PATH);
    let request = tonic::Request::new(tokio_stream::empty::<Request>());
    if client.ready().await.is_ok() {
        let _: Result<tonic::Response<Reply>, Status> =
            client.client_streaming(request, path, ElectionCodec::default()).await;
    }
}

async fn call_by_grpc(
    mut client: Grpc<Channel>,
    request: Request,
    context: TraceContext,
) -> Result<Reply, CallError> {
    let Request { handover, sent_at, .. } = request;
    let addresses = request.addresses.clone();
    let path = http::uri::PathAndQuery::from_static(path_of(request.body.kind()));
    let mut request = tonic::Request::new(request);

    let added_peers = addresses.and_then(|text| text.parse().ok());
    let traceparent = context.to_traceparent().and_then(|text| text.try_into().ok());
    let handover = handover.map(|note| MetadataValue::from_static(note.code()));
    let sent_at = sent_at.map(|at| MetadataValue::from(at.0));
    for (key, value) in [
        (ADDED_PEERS, added_peers),
        (TRACEPARENT, traceparent),
        (HANDOVER, handover),
        (SENT_AT, sent_at),
    ] {
        if let Some(value) = value {
            request.metadata_mut().insert(key, value);
        }
    }

    let reply = match client.ready().await {
        Ok(()) => client.unary(request, path, ElectionCodec::default()).await,
        Err(error) => Err(Status::unknown(format!("Service was not ready: {error}"))),
    };
    reply.map(tonic::Response::into_inner).map_err(|status| call_error(&status))
}

/// The remote address of a connection, and the time that connecting took, handshake included.
#[derive(Debug, Clone, Copy)]
pub(super) struct Route {
    pub(super) address: SocketAddr,
    pub(super) connect_time: Duration,
}

/// The time at which an attempt last completed a handshake, of TCP or of TLS.
#[derive(Debug, Default)]
pub(super) struct Progress(Mutex<Option<Instant>>);

impl Progress {
    pub(super) fn advanced_at(&self) -> Option<Instant> {
        *self.0.lock()
    }

    fn advance(&self) {
        *self.0.lock() = Some(Instant::now());
    }
}

impl Link {
    /// Connects and waits for the peer's first bytes, so that a proxy that accepts and closes, or a
    /// suspended process, does not count as connected. After a slow TCP connect, the handshake may
    /// take longer than `limit`.
    pub(super) async fn connect(
        to: &Target,
        address: SocketAddr,
        limit: Duration,
        traffic: Arc<Traffic>,
        progress: &Progress,
    ) -> io::Result<Link> {
        let begun = Instant::now();
        let tasks = ConnectionTasks::new();

        let opened = OpenStream::open(to, address, limit, &traffic, progress).await?;
        let (connection, ended) =
            match with_deadline(opened.deadline, opened.offer_frames(&tasks)).await? {
                Some(accepted) => accepted,
                None => {
                    // The offer has used up the HTTP/2 preface, so gRPC needs a new connection.
                    let opened = OpenStream::open(to, address, limit, &traffic, progress).await?;
                    with_deadline(opened.deadline, opened.start_grpc(&to.address, &tasks)).await?
                }
            };

        let route = Route { address, connect_time: begun.elapsed() };
        Ok(Link { connection, route, ended, _tasks: tasks })
    }

    /// Waits until the connection has ended: closed by the peer, reset or broken.
    pub(super) async fn ended(&mut self) {
        let _ = (&mut self.ended).await;
    }
}

async fn with_deadline<T>(
    deadline: Instant,
    future: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    tokio::time::timeout_at(deadline, future)
        .await
        .unwrap_or_else(|_| Err(io::Error::new(io::ErrorKind::TimedOut, "no answer")))
}

/// A connection after the TCP and TLS handshakes, before any protocol is negotiated.
struct OpenStream {
    stream: MeteredStream,
    activity: Arc<Activity>,
    /// The deadline for the peer's first bytes.
    deadline: Instant,
}

impl OpenStream {
    async fn open(
        to: &Target,
        address: SocketAddr,
        limit: Duration,
        traffic: &Arc<Traffic>,
        progress: &Progress,
    ) -> io::Result<OpenStream> {
        let begun = Instant::now();
        let stream = with_deadline(begun + limit, to.net.connect(address)).await?;
        let deadline = begun + limit.max(begun.elapsed() * (1 + HANDSHAKE_ROUND_TRIPS));
        // Linux's `TCP_THIN_LINEAR_TIMEOUTS` stays off. With it, distant members survive more
        // blackouts, but a sudden delay of half the tolerance often stops their work.
        stream.set_nodelay()?;
        progress.advance();

        let stream =
            with_deadline(deadline, to.security.connect(stream, &to.address, &to.node)).await?;
        progress.advance();

        let activity = Arc::new(Activity::new());
        let stream = MeteredStream::new(stream, activity.clone(), traffic.clone());
        Ok(OpenStream { stream, activity, deadline })
    }

    /// Negotiates the compact framing. Returns `None` if the peer does not accept it.
    async fn offer_frames(
        self,
        tasks: &ConnectionTasks,
    ) -> io::Result<Option<(Connection, Ended)>> {
        let OpenStream { stream, activity, .. } = self;
        let mut framed = Framed::new(stream);
        framed.outgoing.extend(OFFER);

        // If the write fails, the following read reports the cause.
        let _ = poll_fn(|context| framed.poll_flush(context)).await;
        if !framed.begins_with(ACCEPT).await.map_err(|cause| handshake_error(Some(cause)))? {
            return Ok(None);
        }

        let (frame_client, io_task) = FrameClient::new(framed, activity.clone());
        let (end_sender, ended) = oneshot::channel();
        tasks.spawner().spawn(async move {
            io_task.await;
            drop(end_sender);
        });
        Ok(Some((Connection { protocol: Protocol::Frames(frame_client), activity }, ended)))
    }

    async fn start_grpc(
        self,
        address: &Address,
        tasks: &ConnectionTasks,
    ) -> io::Result<(Connection, Ended)> {
        let OpenStream { stream, activity, .. } = self;
        let first_bytes = activity.next_bytes();
        let builder = Builder::new(tasks.spawner());
        let (sender, connection) =
            builder.handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;

        let (end_sender, mut ended) = oneshot::channel();
        tasks.spawner().spawn(async move {
            let _ = end_sender.send(connection.await.err());
        });

        tokio::select! {
            biased;
            () = first_bytes => {}
            cause = &mut ended => return Err(handshake_error(cause.ok().flatten())),
        }

        let origin: Uri =
            format!("http://{}", address.authority()).parse().map_err(io::Error::other)?;
        let client =
            Grpc::with_origin(Channel { sender }, origin).max_decoding_message_size(FRAME_LEN_MAX);
        Ok((Connection { protocol: Protocol::Grpc(Box::new(client)), activity }, ended))
    }
}

/// The error for a connection that closed before the peer's first bytes. A peer's rejection of our
/// certificate shows only at this point.
fn handshake_error(cause: Option<impl std::error::Error + 'static>) -> io::Error {
    match cause.and_then(|cause| tls_failure(&cause)) {
        Some(failure) => failure,
        None => io::Error::new(io::ErrorKind::ConnectionReset, NoHandshake),
    }
}

/// Adapts an HTTP/2 connection to the `Service` that tonic's client needs.
#[derive(Debug, Clone)]
pub(super) struct Channel {
    sender: SendRequest<Body>,
}

impl Service<http::Request<Body>> for Channel {
    type Response = http::Response<CleanBody<Incoming>>;
    type Error = hyper::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.sender.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let sent = self.sender.send_request(request);
        Box::pin(async move { sent.await.map(without_malformed_details) })
    }
}
