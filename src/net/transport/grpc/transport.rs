//! The built-in transport: its start and its calls.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::task::JoinSet;

use super::backoff::Pacing;
use super::net::{Listener, Net};
use super::peer::PeerContext;
use super::peers::Peers;
use super::{GrpcConfig, loopback, server};
use crate::host::debug::debug_in_one_line;
use crate::host::sync::{Arc, Mutex};
use crate::net::transport::{AddressRule, Inbox, PendingHeartbeat, Transport, TransportError};
use crate::raft::config::Config;
use crate::raft::message::{CallError, Reply, Request};
use crate::raft::types::{NodeId, TraceContext};

/// A [`Transport`] over gRPC.
///
/// Create and start it within a tokio runtime, which runs its tasks. Dropping it stops it.
pub struct GrpcTransport {
    config: GrpcConfig,
    rule: Option<AddressRule>,
    pacing: Option<Pacing>,
    carries_elections: bool,
    net: Net,
    /// A socket from [`GrpcTransport::with_listener`], until the start takes it.
    listener: Mutex<Option<std::net::TcpListener>>,
    running: Mutex<Option<Running>>,
}

debug_in_one_line!(GrpcTransport, |it| node: it.config.node.as_str(), listen: it.config.listen);

#[derive(Debug)]
struct Running {
    address: SocketAddr,
    peers: Arc<Peers>,
    tasks: JoinSet<()>,
}

impl GrpcTransport {
    /// Creates a transport, which neither listens nor connects until it is started.
    #[must_use]
    pub fn new(config: GrpcConfig) -> GrpcTransport {
        GrpcTransport::with_net(Net::default(), config)
    }

    /// Like [`GrpcTransport::new`], on a network that may be simulated.
    pub(crate) fn with_net(net: Net, config: GrpcConfig) -> GrpcTransport {
        GrpcTransport {
            config,
            rule: None,
            pacing: None,
            carries_elections: true,
            net,
            listener: Mutex::new(None),
            running: Mutex::new(None),
        }
    }

    /// Sets the rule that finds the addresses of unlisted peers.
    pub(crate) fn with_rule(mut self, rule: Option<AddressRule>) -> GrpcTransport {
        self.rule = rule;
        self
    }

    /// Refuses election requests, which would bypass a custom transport's authentication.
    pub(crate) fn without_elections(mut self) -> GrpcTransport {
        self.carries_elections = false;
        self
    }

    /// Allows pauses beyond `backoff_max` where the member's timing does not depend on it.
    /// `listen_time` is how long a member with an empty disk waits for contact.
    pub(crate) fn with_pacing(mut self, config: &Config, listen_time: Duration) -> GrpcTransport {
        self.pacing = Some(Pacing::new(config, listen_time));
        self
    }

    /// Uses an already listening socket instead of binding [`GrpcConfig::listen`]: one from a
    /// service manager, or from a test that must know its port in advance.
    #[must_use]
    pub fn with_listener(self, listener: std::net::TcpListener) -> GrpcTransport {
        *self.listener.lock() = Some(listener);
        self
    }

    /// Returns the bound address, or `None` if the transport is not running.
    #[must_use]
    pub fn local_addr(&self) -> Option<SocketAddr> {
        self.running.lock().as_ref().map(|running| running.address)
    }

    fn peers(&self, inbox: Inbox) -> Result<Peers, TransportError> {
        let context = PeerContext {
            node: self.config.node.clone(),
            security: self.config.security.clone(),
            backoff_max: self.config.backoff_max,
            pacing: self.pacing,
            carries_elections: self.carries_elections,
            rule: self.rule.clone(),
            net: self.net.clone(),
            inbox,
        };
        Peers::new(context, &self.config.peers)
    }

    async fn bind(&self) -> Result<Listener, TransportError> {
        let given = self.listener.lock().take();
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
        if let super::Security::Tls(tls) = &self.config.security {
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
        if let super::Security::Tls(tls) = &self.config.security {
            tasks.spawn(tls.clone().watch(inbox.driver_gauges().clone()));
        }
        if let Some(warning) = loopback::warning(&self.config, address, &self.net) {
            tasks.spawn(warning);
        }

        tasks.spawn(server::serve(listener, inbox, peers.clone()));
        peers.connect();
        *self.running.lock() = Some(Running { address, peers, tasks });
        Ok(())
    }

    async fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        let peer = self.running.lock().as_ref().and_then(|running| running.peers.find(&request.to));
        match peer {
            Some(peer) => peer.call(request, context, deadline).await,
            None => Err(CallError::Unreachable(format!("no address of {}", request.to))),
        }
    }

    fn send_heartbeat(&self, heartbeat: PendingHeartbeat, deadline: Duration) {
        if let Some(running) = self.running.lock().as_ref()
            && let Some(peer) = running.peers.find(&heartbeat.request().to)
        {
            peer.send_heartbeat(heartbeat, deadline);
        }
    }

    async fn stop(&self) {
        let running = self.running.lock().take();
        if let Some(mut running) = running {
            running.peers.disconnect().await;
            running.tasks.shutdown().await;
        }
    }

    fn reach(&self, node: &NodeId, address: &str) -> Result<(), TransportError> {
        match self.running.lock().as_ref() {
            Some(running) => running.peers.reach(node, address),
            None => Err(TransportError::Other("the transport has not started".to_owned())),
        }
    }

    fn forget(&self, node: &NodeId) {
        if let Some(running) = self.running.lock().as_ref() {
            running.peers.forget(node);
        }
    }

    async fn call_at(
        &self,
        address: &str,
        request: Request,
        deadline: Duration,
    ) -> Option<Result<Reply, CallError>> {
        let peers = self.running.lock().as_ref()?.peers.clone();
        Some(peers.call_at(address, request, deadline).await)
    }
}
