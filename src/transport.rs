//! How messages travel: [`Transport::call`] sends requests, and the [`Inbox`] receives them.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use crate::message::{CallError, Reply, Request};
use crate::status::Order;
use crate::types::{NodeId, TraceContext};

mod addresses;
pub mod contract;
#[cfg(any(feature = "tls-no-provider", feature = "otlp-tls-no-provider"))]
pub(crate) mod crypto;
#[cfg(feature = "grpc")]
pub mod grpc;
mod health;
mod heartbeat;
mod inbox;
pub mod memory;
mod readiness;

pub(crate) use addresses::{ADDRESSES_LEN_MAX, AddressRule};
pub(crate) use health::Condition;
pub use health::{Health, HealthWatch};
pub(crate) use heartbeat::HeartbeatSender;
pub use heartbeat::PendingHeartbeat;
pub use inbox::Inbox;
pub(crate) use inbox::{Arrivals, InboundRequest, Responder};
pub use readiness::Unready;

/// Carries requests between members. One transport serves every group of a process.
///
/// **Contract** (checked by [`contract`]): a call ends by its deadline whatever the peer does; a
/// dead peer delays no call to a live one; a peer that returns is reached within the longest
/// backoff; an error tells [`CallError::Refused`] from [`CallError::Closed`] from
/// [`CallError::Timeout`]; and when an established connection to a peer ends, the inbox hears
/// [`Inbox::peer_closed`], then whether an immediate reconnect worked, also when no call is in
/// flight.
///
/// A panic of a transport fails that one call, and the election goes on. The process's panic hook
/// runs on the thread that keeps the lease, though: the usual one with `RUST_BACKTRACE=1` reads the
/// symbols of the whole program at first, for some 300 ms, and a leader can lose its lease by that.
pub trait Transport: Send + Sync + 'static {
    /// Begins to listen and to connect. Returns when it listens, and never waits for a peer.
    fn start(&self, inbox: Inbox) -> impl Future<Output = Result<(), TransportError>> + Send;

    /// Asks a member, and waits for its answer for at most `deadline`.
    fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> impl Future<Output = Result<Reply, CallError>> + Send;

    /// Sends a heartbeat, and waits for nothing: its sender hears what became of it, at the latest
    /// when the first one after `deadline` is sent. Heartbeats are most of what members send, and so
    /// none of them needs a task and timers.
    ///
    /// A transport that does not know this drops it, and each goes by [`Transport::call`].
    fn send_heartbeat(&self, heartbeat: PendingHeartbeat, deadline: Duration) {
        let _ = (heartbeat, deadline);
    }

    /// Closes the listener and every connection.
    fn stop(&self) -> impl Future<Output = ()> + Send;

    /// Uses this address for a node from now on, whatever it was configured with: the node is being
    /// added, or has moved. A transport that needs no addresses ignores it.
    ///
    /// # Errors
    /// [`TransportError`]: that is no address to connect to. Nothing was changed.
    fn reach(&self, node: &NodeId, address: &str) -> Result<(), TransportError> {
        let _ = (node, address);
        Ok(())
    }

    /// Forgets what [`Transport::reach`] said of a node that is no member any more.
    fn forget(&self, node: &NodeId) {
        let _ = node;
    }

    /// Sends one request to that address, and changes nothing: a member's address is changed only
    /// after the member has answered at the new one. A transport that cannot do that keeps the
    /// default, `None`. Its members move by being removed and added again.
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

pub(crate) type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A [`Transport`] without its type, so that its owner needs no type parameter.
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

/// Answers outsiders for whoever runs the member behind an [`Inbox`]; `None` once nobody does. Whoever
/// names no group means the first one.
#[cfg_attr(not(feature = "grpc"), allow(dead_code, reason = "only a port has outsiders"))]
pub(crate) trait Reception: Send + Sync + 'static {
    /// Whether work may act as leader of that group here; `None` if it is not here.
    fn leads(&self, group: Option<&str>) -> Option<bool>;
    /// The same, with a JSON object that says who leads. Never from a cache.
    fn leader(&self, group: Option<&str>) -> Option<(bool, serde_json::Value)>;
    /// The [`Status`](crate::status::Status) as JSON.
    fn status(&self, group: Option<String>) -> Boxed<'_, Option<Arc<str>>>;
    /// The journal of all groups, if the member keeps one.
    fn journal(&self) -> Option<crate::observer::journal::Source>;
    /// Has the member do something for an operator, and says what has come of it.
    fn carry_out(
        &self,
        group: Option<String>,
        order: Order,
    ) -> Boxed<'_, Option<Result<String, String>>>;
}

/// Why a request got no reply from this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HandleError {
    /// Too many requests wait. This one was not seen.
    #[error("too many requests are queued")]
    Overloaded,
    /// The sender is not authenticated. The request was not seen.
    #[error(
        "the sender is not authenticated, so anyone could impersonate a member: pass its authenticated name as `peer`, or write .insecure()"
    )]
    Unauthenticated,
    /// The node has stopped. The request was not seen.
    #[error("the node has stopped")]
    Stopped,
    /// The request was taken and will not be answered: its round is over, or the node stopped
    /// meanwhile.
    #[error("the request was dropped unanswered")]
    Unanswered,
}

/// Why a transport cannot start. Nothing listens.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransportError {
    /// The address cannot be listened on.
    #[error("cannot listen on {address}: {source}{}", listening_advice(source))]
    Listen {
        /// The address.
        address: String,
        /// The system's error.
        source: std::io::Error,
    },
    /// Plaintext beyond loopback was not asked for.
    #[error(
        "{address} is not a loopback address, and anyone who reaches it can vote: give certificates with .tls(..) (feature `tls`), or write .insecure() where only members reach it"
    )]
    Insecure {
        /// The address.
        address: String,
    },
    /// The certificate of this node cannot be used.
    #[cfg(feature = "tls-no-provider")]
    #[error(transparent)]
    Tls(#[from] grpc::tls::TlsError),
    /// An address cannot be understood.
    #[error("{} is not an address: {reason}", address.escape_debug())]
    Address {
        /// The address.
        address: String,
        /// Why.
        reason: String,
    },
    /// A transport of the user's own failed.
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

/// How many requests may wait for the driver.
#[deprecated(note = "the inbox applies its limits itself")]
pub const INBOX_CAPACITY: usize = inbox::CAPACITY;
