//! The network layer: [`Transport::call`] sends requests, and the [`Inbox`] receives them.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use crate::observe::status::{NotDone, Order, Reader};
use crate::raft::message::{CallError, Reply, Request};
use crate::raft::types::{NodeId, TraceContext};

mod addresses;
mod byte_transport;
pub mod contract;
#[cfg(any(feature = "tls-no-provider", feature = "otlp-tls-no-provider"))]
pub(crate) mod crypto;
mod custom;
#[cfg(feature = "grpc")]
pub mod grpc;
mod health;
mod heartbeat;
mod inbox;
pub mod memory;
mod readiness;

pub(crate) use addresses::AddressRule;
pub use byte_transport::{ByteTransport, ReceiveError, Recipient};
pub(crate) use custom::{CustomTransport, RuntimeWatch};
pub use health::{Health, HealthWatch};
pub(crate) use health::{HealthCell, StuckProbes};
pub(crate) use heartbeat::HeartbeatSender;
pub use heartbeat::PendingHeartbeat;
pub use inbox::Inbox;
pub(crate) use inbox::{Arrivals, CustomSetup, InboundRequest, Responder};
pub use readiness::Unready;

/// Carries requests between members. One transport serves every election group of a process.
///
/// For a protocol of your own, use [`ByteTransport`]. Another implementation carries only the
/// request and its context, so members [learn less](crate::guide::library#your-own-transport) about each other.
///
/// **Contract** (checked by [`contract`]):
/// - A call ends by its deadline, whatever the peer does.
/// - A dead peer delays no call to a live one.
/// - A peer that restarts is reached within the longest backoff.
///
/// If the transport owns its port and connections:
/// - Errors distinguish [`CallError::Refused`], [`CallError::Closed`] and [`CallError::Timeout`].
/// - When an established connection ends, even an idle one, the transport calls
///   [`Inbox::peer_closed`], and then reports whether an immediate reconnect worked.
///
/// A panic in a transport fails only that call. However, the panic hook runs on the thread that
/// renews the lease. With `RUST_BACKTRACE=1` the default hook first loads the program's symbols,
/// for about 300 ms, which can cost a leader its lease.
pub trait Transport: Send + Sync + 'static {
    /// Starts connecting, and delivering requests to `inbox`. Returns once it listens, without
    /// waiting for any peer.
    fn start(&self, inbox: Inbox) -> impl Future<Output = Result<(), TransportError>> + Send;

    /// Sends a request to the member `request.to`, and waits at most `deadline` for the reply.
    fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> impl Future<Output = Result<Reply, CallError>> + Send;

    /// Sends a heartbeat without waiting, which saves a task and timers per heartbeat. Report the
    /// outcome with [`PendingHeartbeat::end`], at the latest when the first heartbeat after
    /// `deadline` is sent.
    ///
    /// The default drops the heartbeat, which resends it through [`Transport::call`].
    fn send_heartbeat(&self, heartbeat: PendingHeartbeat, deadline: Duration) {
        let _ = (heartbeat, deadline);
    }

    /// Closes the listener and every connection, unless they belong to the application.
    fn stop(&self) -> impl Future<Output = ()> + Send;

    /// Sets the address of a node that is being added or has moved, overriding the configured one.
    /// A transport that needs no addresses ignores the call.
    ///
    /// # Errors
    /// [`TransportError`] if the address is unusable. Nothing was changed.
    fn reach(&self, node: &NodeId, address: &str) -> Result<(), TransportError> {
        let _ = (node, address);
        Ok(())
    }

    /// Discards the address that [`Transport::reach`] set for a node that is no longer a member.
    fn forget(&self, node: &NodeId) {
        let _ = node;
    }

    /// Sends one request to `address`, to verify a member's new address before it is adopted.
    /// Resolving the address may take up to 6 s in addition to `deadline`.
    ///
    /// The default returns `None`, for unsupported: a member then moves by being removed and added
    /// again.
    fn call_at(
        &self,
        address: &str,
        request: Request,
        deadline: Duration,
    ) -> impl Future<Output = Option<Result<Reply, CallError>>> + Send {
        let _ = (address, request, deadline);
        std::future::ready(None)
    }
}

/// The time that [`Transport::call_at`] may spend on a DNS lookup, in addition to its deadline. A
/// lookup takes just over 5 s if the first name server is down.
pub(crate) const LOOKUP_TIME_MAX: Duration = Duration::from_secs(6);

pub(crate) type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// An object-safe [`Transport`], so that its owner needs no type parameter.
pub(crate) trait AnyTransport: Send + Sync + 'static {
    fn start(&self, inbox: Inbox) -> Boxed<'_, Result<(), TransportError>>;
    fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Boxed<'_, Result<Reply, CallError>>;
    fn send_heartbeat(&self, heartbeat: PendingHeartbeat, deadline: Duration);
    fn stop(&self) -> Boxed<'_, ()>;
    fn reach(&self, node: &NodeId, address: &str) -> Result<(), TransportError>;
    fn forget(&self, node: &NodeId);
    fn call_at<'a>(
        &'a self,
        address: &'a str,
        request: Request,
        deadline: Duration,
    ) -> Boxed<'a, Option<Result<Reply, CallError>>>;
}

impl<T: Transport> AnyTransport for T {
    fn start(&self, inbox: Inbox) -> Boxed<'_, Result<(), TransportError>> {
        Box::pin(Transport::start(self, inbox))
    }

    fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Boxed<'_, Result<Reply, CallError>> {
        Box::pin(Transport::call(self, request, context, deadline))
    }

    fn send_heartbeat(&self, heartbeat: PendingHeartbeat, deadline: Duration) {
        Transport::send_heartbeat(self, heartbeat, deadline);
    }

    fn stop(&self) -> Boxed<'_, ()> {
        Box::pin(Transport::stop(self))
    }

    fn reach(&self, node: &NodeId, address: &str) -> Result<(), TransportError> {
        Transport::reach(self, node, address)
    }

    fn forget(&self, node: &NodeId) {
        Transport::forget(self, node);
    }

    fn call_at<'a>(
        &'a self,
        address: &'a str,
        request: Request,
        deadline: Duration,
    ) -> Boxed<'a, Option<Result<Reply, CallError>>> {
        Box::pin(Transport::call_at(self, address, request, deadline))
    }
}

/// Handles health probes, status requests and admin commands for the member behind an [`Inbox`].
/// Methods return `None` once the elector is gone. A `group` of `None` means the first group.
#[cfg_attr(not(feature = "grpc"), allow(dead_code, reason = "only the gRPC port calls it"))]
pub(crate) trait AdminService: Send + Sync + 'static {
    /// Whether the application may act as leader of `group` here; `None` for an unknown group.
    fn leads(&self, group: Option<&str>) -> Option<bool>;
    /// Like `leads`, with a JSON object that describes the leader. Never cached.
    fn leader(&self, group: Option<&str>) -> Option<(bool, serde_json::Value)>;
    /// The [`Status`](crate::status::Status) as JSON, with the texts that `reader` may see.
    fn status(&self, group: Option<String>, reader: Reader) -> Boxed<'_, Option<Arc<str>>>;
    /// The journal of all groups, if the member keeps one.
    fn journal(&self) -> Option<crate::observe::journal::Source>;
    /// Asks for the metrics in Prometheus's text format, if the member serves them.
    fn metrics(&self) -> Option<tokio::sync::oneshot::Receiver<bytes::Bytes>> {
        None
    }
    /// Runs an admin command, and returns its success message. `certified` is the
    /// operator's name, if a certificate proves it.
    fn run_command(
        &self,
        group: Option<String>,
        order: Order,
        certified: Option<String>,
    ) -> Boxed<'_, Option<Result<String, NotDone>>>;
}

/// Why a request got no reply from this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HandleError {
    /// The request queue is full. The request was not processed.
    #[error("too many requests are queued")]
    Overloaded,
    /// The sender is not authenticated. The request was not processed.
    #[error(
        "the sender is not authenticated, so anyone could impersonate a member: pass its authenticated name as `peer`, or write .insecure()"
    )]
    Unauthenticated,
    /// The node has stopped. The request was not processed.
    #[error("the node has stopped")]
    Stopped,
    /// The request was accepted but gets no reply: its election round ended, or the node stopped.
    #[error("the request was dropped unanswered")]
    Unanswered,
}

/// Why a transport cannot start or use an address. After a failed start, nothing listens.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransportError {
    /// The address cannot be listened on.
    #[error("cannot listen on {address}: {source}{}", listening_advice(source))]
    Listen {
        /// The configured listen address.
        address: String,
        /// The system's error.
        source: std::io::Error,
    },
    /// A plaintext address is not on loopback, and insecure mode is off.
    #[error(
        "{address} is not a loopback address, and anyone who reaches it can vote: give certificates with `tls`, or set `insecure` where only members reach it"
    )]
    Insecure {
        /// The rejected address.
        address: String,
    },
    /// The certificate of this node cannot be used.
    #[cfg(feature = "tls-no-provider")]
    #[error(transparent)]
    Tls(#[from] grpc::tls::TlsError),
    /// An address cannot be parsed.
    #[error("{} is not an address: {reason}", address.escape_debug())]
    Address {
        /// The rejected text.
        address: String,
        /// The syntax error.
        reason: String,
    },
    /// Any other failure, such as that of a custom transport.
    #[error("{0}")]
    Other(String),
}

fn listening_advice(source: &std::io::Error) -> &'static str {
    match source.kind() {
        std::io::ErrorKind::AddrInUse => {
            ": another process, or another elector in this process, is using the port"
        }
        std::io::ErrorKind::AddrNotAvailable => ": it is not an address of this host",
        _ => "",
    }
}
