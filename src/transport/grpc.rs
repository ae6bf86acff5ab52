//! gRPC: a port of its own, and exactly one connection to each peer, opened eagerly and kept up.
//!
//! Members that reach each other directly agree on plain frames for that connection, with or without
//! TLS: the same messages without HTTP/2 around them, and a heartbeat in 23 bytes. With an earlier
//! release, and through a proxy that speaks HTTP/2, each request is a call of gRPC.
//!
//! The same port answers `grpc.health.v1.Health`. The services `readiness`, `hustings.v1.Election`
//! and the empty name are `SERVING` while the member is ready ([`Unready`](super::Unready) lists
//! what may be lacking), whatever its role: a rollout that is paced by it, `readinessProbe: {grpc:
//! {port: 7300}}`, does not go on over a member without a vote. The service `liveness` is `SERVING`
//! while the member is alive ([`Health::is_alive`](super::Health::is_alive)): `livenessProbe:
//! {grpc: {port: 7300, service: liveness}}`, and never without that name, since no restart cures
//! what readiness waits for. The service `leader` is `SERVING` while work may act as leader here, and
//! `leader/GROUP` while it may in that group: for proxies that route by health. A kubelet asks in
//! plaintext, at the address of the pod, so that the member must listen there.
//!
//! It also answers `/leader`, `/ready`, `/live`, `/status` and `/journal` over HTTP/1.1 and HTTP/2: see
//! [the guide](crate::guide::http). [`status`] is a client for the status and for admin commands.
//!
//! The trace context travels as `traceparent`. `tracestate` is ignored: it has no fixed
//! size, and nothing here depends on it.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::task::JoinSet;

use self::net::{Listener, Net};
use self::peers::{PeerContext, Peers};
use super::{AddressRule, Inbox, PendingHeartbeat, Transport, TransportError};
use crate::message::{CallError, Reply, Request};
use crate::types::{NodeId, TraceContext};

mod activity;
pub(crate) mod address;
pub(crate) mod codec;
#[cfg(feature = "cli")]
#[doc(hidden)]
pub mod download;
mod error;
mod frame_client;
mod frames;
mod health;
mod journal;
mod link;
mod loopback;
mod metered;
pub(crate) mod net;
mod peer;
mod peers;
mod race;
mod resolver;
mod response;
mod routes;
mod security;
mod server;
#[rustfmt::skip] // generated
#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic)]
mod service;
pub mod status;
mod tasks;
#[cfg(feature = "tls-no-provider")]
pub mod tls;

pub use security::Security;
#[cfg(feature = "tls-no-provider")]
pub use tls::Tls;

/// The metadata key of the trace context.
const TRACEPARENT: &str = "traceparent";
/// The metadata key of the addresses of members that were added or moved.
const ADDED_PEERS: &str = "hustings-peers";

/// Where this node listens and where its peers are.
#[derive(Debug, Clone)]
pub struct GrpcConfig {
    /// This node: its own entry among the peers is passed over.
    pub node: NodeId,
    /// Where to listen: `host:port`. Port 0 takes a free one, see [`GrpcTransport::local_addr`].
    pub listen: String,
    /// Where the members are: `host:port`, with or without `http://`. A name is looked up again for
    /// each new connection, and its addresses are tried side by side.
    pub peers: Vec<(NodeId, String)>,
    /// How connections are protected.
    pub security: Security,
    /// The longest pause between two attempts to reach a peer: less than half an election timeout,
    /// so that a peer that returns hears from a leader before it campaigns.
    pub backoff_max: Duration,
}

/// A [`Transport`] by gRPC.
///
/// Made and started within a tokio runtime, whose tasks carry it. Dropping it stops it.
#[derive(Debug)]
pub struct GrpcTransport {
    config: GrpcConfig,
    rule: Option<AddressRule>,
    net: Net,
    listener: Mutex<Option<std::net::TcpListener>>,
    running: Mutex<Option<Running>>,
}

#[derive(Debug)]
struct Running {
    address: SocketAddr,
    peers: Arc<Peers>,
    tasks: JoinSet<()>,
}

impl GrpcTransport {
    /// A transport that has not started: nothing listens and nothing connects.
    #[must_use]
    pub fn new(config: GrpcConfig) -> GrpcTransport {
        GrpcTransport::on(Net::default(), config)
    }

    /// The same on sockets that a simulation may keep.
    pub(crate) fn on(net: Net, config: GrpcConfig) -> GrpcTransport {
        let (listener, running) = (Mutex::new(None), Mutex::new(None));
        GrpcTransport { config, rule: None, net, listener, running }
    }

    /// Finds peers by this rule that are not on the list.
    pub(crate) fn with_rule(mut self, rule: Option<AddressRule>) -> GrpcTransport {
        self.rule = rule;
        self
    }

    /// Takes a socket that listens already, instead of `listen`: from a service manager, or a test
    /// that must know its port beforehand.
    #[must_use]
    pub fn with_listener(self, listener: std::net::TcpListener) -> GrpcTransport {
        *self.listener.lock().unwrap_or_else(PoisonError::into_inner) = Some(listener);
        self
    }

    /// Where it listens; `None` unless it has started.
    #[must_use]
    pub fn local_addr(&self) -> Option<SocketAddr> {
        self.running().as_ref().map(|running| running.address)
    }

    fn running(&self) -> std::sync::MutexGuard<'_, Option<Running>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn peers(&self, inbox: Inbox) -> Result<Peers, TransportError> {
        let context = PeerContext {
            node: self.config.node.clone(),
            security: self.config.security.clone(),
            backoff_max: self.config.backoff_max,
            rule: self.rule.clone(),
            net: self.net.clone(),
            inbox,
        };
        Peers::new(context, &self.config.peers)
    }

    async fn bind(&self) -> Result<Listener, TransportError> {
        let given = self.listener.lock().unwrap_or_else(PoisonError::into_inner).take();
        let listen =
            |source| TransportError::Listen { address: self.config.listen.clone(), source };
        if let Some(listener) = given {
            let address = listener.local_addr().map_err(listen)?;
            self.config.security.check(&address.to_string(), address.ip().is_loopback())?;
            listener.set_nonblocking(true).map_err(listen)?;
            let listener = tokio::net::TcpListener::from_std(listener).map_err(listen)?;
            return Ok(Listener::given(listener));
        }
        let address = self.config.security.parse_address(&self.config.listen)?;
        self.net.listen(&address.host, address.port).await.map_err(listen)
    }
}

impl Transport for GrpcTransport {
    async fn start(&self, inbox: Inbox) -> Result<(), TransportError> {
        #[cfg(feature = "tls-no-provider")]
        if let Security::Tls(tls) = &self.config.security {
            tls.check(&self.config.node)?;
        }
        let peers = Arc::new(self.peers(inbox.clone())?);
        let listener = self.bind().await?;
        let address = listener.local_addr().map_err(|source| TransportError::Listen {
            address: self.config.listen.clone(),
            source,
        })?;
        let mut tasks = JoinSet::new();
        #[cfg(feature = "tls-no-provider")]
        if let Security::Tls(tls) = &self.config.security {
            tasks.spawn(tls.clone().watch(inbox.driver_gauges().clone()));
        }
        if let Some(warning) = loopback::warning(&self.config, address, &self.net) {
            tasks.spawn(warning);
        }
        tasks.spawn(server::serve(listener, inbox, peers.clone()));
        peers.connect();
        *self.running() = Some(Running { address, peers, tasks });
        Ok(())
    }

    async fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        let found = self
            .running()
            .as_ref()
            .map(|running| (running.peers.find(&request.to), running.peers.added_peers()));
        match found {
            Some((Some(peer), added_peers)) => {
                peer.call(request, context, added_peers, deadline).await
            }
            _ => Err(CallError::Unreachable(format!("no address of {}", request.to))),
        }
    }

    fn send_heartbeat(&self, heartbeat: PendingHeartbeat, deadline: Duration) {
        if let Some(running) = self.running().as_ref()
            && let Some(peer) = running.peers.find(&heartbeat.request().to)
        {
            peer.send_heartbeat(heartbeat, running.peers.added_peers().as_ref(), deadline);
        }
    }

    async fn stop(&self) {
        let running = self.running().take();
        if let Some(mut running) = running {
            running.peers.disconnect().await;
            running.tasks.shutdown().await;
        }
    }

    fn reach(&self, node: &NodeId, address: &str) -> Result<(), TransportError> {
        match self.running().as_ref() {
            Some(running) => running.peers.reach(node, address),
            None => Err(TransportError::Other("the transport has not started".to_owned())),
        }
    }

    fn forget(&self, node: &NodeId) {
        if let Some(running) = self.running().as_ref() {
            running.peers.forget(node);
        }
    }

    async fn call_at(
        &self,
        address: &str,
        request: Request,
        deadline: Duration,
    ) -> Option<Result<Reply, CallError>> {
        let peers = self.running().as_ref()?.peers.clone();
        let answer = tokio::time::timeout(deadline, peers.call_at(address, request)).await;
        Some(answer.unwrap_or(Err(CallError::Timeout)))
    }
}
