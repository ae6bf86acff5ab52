//! An in-memory network for tests and demos, with one-way partitions, delay, loss and duplication.
//!
//! Every message goes through the wire codec. All randomness comes from one seed, but the runtime's
//! task order does not, so runs with the same seed are similar, not identical.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use tokio_util::sync::CancellationToken;

use super::{Inbox, PendingHeartbeat, Transport, TransportError};
use crate::host::clock::Clock;
use crate::host::debug::debug_in_one_line;
use crate::host::sync::{Arc, Mutex};
use crate::net::wire::{self, WireError};
use crate::observe::gauges::Traffic;
use crate::raft::message::{CallError, Reply, Request};
use crate::raft::node::Input;
use crate::raft::types::{NodeId, TraceContext};

/// The faults of the one-way link from one node to another.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Link {
    /// Drops all messages without an error, so that calls time out.
    pub cut: bool,
    /// The range from which each message's delay is drawn uniformly. Default 0.
    pub delay: Range<Duration>,
    /// The share of messages that are lost, 0 to 1. Default 0.
    pub loss: f64,
    /// The share of messages that arrive twice, 0 to 1. Default 0.
    pub duplication: f64,
}

/// An in-memory network that connects [`MemoryTransport`]s. Clones share the same network.
#[derive(Clone)]
pub struct MemoryNetwork {
    state: Arc<Mutex<State>>,
    clock: Clock,
}

debug_in_one_line!(MemoryNetwork);

#[derive(Debug)]
struct State {
    random: Xoshiro256PlusPlus,
    listeners: BTreeMap<NodeId, Listener>,
    /// Links that differ from the default one.
    links: BTreeMap<(NodeId, NodeId), Link>,
    default_link: Link,
    /// The established outbound connections, each with the `start_id` of its peer.
    connections: BTreeMap<(NodeId, NodeId), u64>,
    starts: u64,
}

#[derive(Debug, Clone)]
struct Listener {
    start_id: u64,
    inbox: Inbox,
    /// Cancelled when the node is killed or replaced.
    killed: CancellationToken,
}

/// The faults drawn for one message.
struct Delivery {
    arrives: bool,
    is_duplicated: bool,
    delay: Duration,
}

impl MemoryNetwork {
    /// Creates a network without faults. `seed` seeds the faults that are added later.
    #[must_use]
    pub fn new(seed: u64) -> MemoryNetwork {
        MemoryNetwork::with_clock(seed, Clock::default())
    }

    pub(crate) fn with_clock(seed: u64, clock: Clock) -> MemoryNetwork {
        let state = State {
            random: Xoshiro256PlusPlus::seed_from_u64(seed),
            listeners: BTreeMap::new(),
            links: BTreeMap::new(),
            default_link: Link::default(),
            connections: BTreeMap::new(),
            starts: 0,
        };
        MemoryNetwork { state: Arc::new(Mutex::new(state)), clock }
    }

    /// Returns a transport that connects `node` to this network. A restarted node needs a new one.
    #[must_use]
    pub fn transport(&self, node: &NodeId) -> MemoryTransport {
        MemoryTransport { network: self.clone(), node: node.clone(), start_id: Mutex::new(None) }
    }

    /// Disconnects a node for good. To its peers it looks like a crash: its connections close, and
    /// new ones are refused. Its own calls time out.
    ///
    /// **This does not stop the node or its work.** A leader works on until its lease ends.
    /// `testing::TestCluster::kill` (feature `testing`) stops them too.
    pub fn kill(&self, node: &NodeId) {
        self.change(|state| {
            if let Some(listener) = state.listeners.remove(node) {
                listener.killed.cancel();
            }
            state.connections.retain(|(from, _), _| from != node);
        });
    }

    /// Drops all messages from `from` to `to`. Neither side gets an error, so calls time out.
    pub fn cut(&self, from: &NodeId, to: &NodeId) {
        self.shape(from, to, |link| link.cut = true);
    }

    /// Restores the link from `from` to `to` after [`MemoryNetwork::cut`].
    pub fn heal(&self, from: &NodeId, to: &NodeId) {
        self.shape(from, to, |link| link.cut = false);
    }

    /// Silently cuts both directions between `node` and each of `others`.
    pub fn isolate(&self, node: &NodeId, others: &[NodeId]) {
        for other in others.iter().filter(|other| *other != node) {
            self.cut(node, other);
            self.cut(other, node);
        }
    }

    /// Undoes all cuts and faults of single links. Those from [`MemoryNetwork::shape_all`] remain.
    pub fn heal_all(&self) {
        self.change(|state| state.links.clear());
    }

    /// Calls `change` to edit the faults, such as delay and loss, of the link from `from` to `to`.
    pub fn shape(&self, from: &NodeId, to: &NodeId, change: impl FnOnce(&mut Link)) {
        self.change(|state| {
            let default = state.default_link.clone();
            change(state.links.entry((from.clone(), to.clone())).or_insert(default));
        });
    }

    /// Calls `change` to edit the default faults, such as delay and loss. They apply to every link
    /// that was not changed individually.
    pub fn shape_all(&self, change: impl FnOnce(&mut Link)) {
        self.change(|state| change(&mut state.default_link));
    }

    #[cfg(feature = "sim")]
    pub(crate) fn listens(&self, node: &NodeId) -> bool {
        self.state.lock().listeners.contains_key(node)
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        change(&mut state);
        state.update_connections();
    }
}

impl State {
    fn link(&self, from: &NodeId, to: &NodeId) -> &Link {
        self.links.get(&(from.clone(), to.clone())).unwrap_or(&self.default_link)
    }

    fn draw_delivery(&mut self, from: &NodeId, to: &NodeId) -> Delivery {
        let Link { cut, delay, loss, duplication } = self.link(from, to).clone();
        let delay = if delay.is_empty() { delay.start } else { self.random.random_range(delay) };
        let arrives = !cut && self.random.random::<f64>() >= loss;
        Delivery { arrives, is_duplicated: self.random.random::<f64>() < duplication, delay }
    }

    /// Reports connection changes to every listener. A cut link hides them until it is healed.
    fn update_connections(&mut self) {
        let names: Vec<NodeId> = self.listeners.keys().cloned().collect();
        // These include killed nodes, which no longer listen.
        let connected: Vec<NodeId> = self.connections.keys().map(|(_, to)| to.clone()).collect();

        for from in &names {
            for to in names.iter().chain(&connected).filter(|to| *to != from) {
                self.update_connection(from, to);
            }
        }
    }

    /// Reports to `from` if `to` has started, restarted or died.
    fn update_connection(&mut self, from: &NodeId, to: &NodeId) {
        if self.link(from, to).cut || self.link(to, from).cut {
            return;
        }

        let key = (from.clone(), to.clone());
        let before = self.connections.get(&key).copied();
        let after = self.listeners.get(to).map(|listener| listener.start_id);
        if before == after {
            return;
        }

        if before.is_some() {
            self.report(from, Input::PeerClosed(to.clone()));
            self.connections.remove(&key);
        }
        match after {
            Some(start_id) => {
                self.connections.insert(key, start_id);
                self.report(from, Input::PeerConnected(to.clone()));
            }
            None => self.report(from, Input::PeerLost { peer: to.clone(), refused: true }),
        }
    }

    fn traffic(&self, node: &NodeId) -> Arc<Traffic> {
        self.listeners
            .get(node)
            .map(|listener| listener.inbox.traffic().clone())
            .unwrap_or_default()
    }

    fn report(&self, node: &NodeId, connection: Input) {
        if let Some(listener) = self.listeners.get(node) {
            listener.inbox.report(connection);
        }
    }
}

/// One node's [`Transport`] on a [`MemoryNetwork`], for one run of the node.
pub struct MemoryTransport {
    network: MemoryNetwork,
    node: NodeId,
    start_id: Mutex<Option<u64>>,
}

debug_in_one_line!(MemoryTransport, |it| node: it.node.as_str());

impl MemoryTransport {
    fn start_id(&self) -> Option<u64> {
        *self.start_id.lock()
    }

    /// Whether this run of the node has started, and was neither killed nor replaced.
    fn is_alive(&self, state: &State) -> bool {
        state
            .listeners
            .get(&self.node)
            .is_some_and(|listener| Some(listener.start_id) == self.start_id())
    }

    /// Whether this node notices a connection that `peer` closes, which needs the return link.
    fn notices_close_by(&self, peer: &NodeId) -> bool {
        let state = self.network.state.lock();
        !state.link(peer, &self.node).cut && self.is_alive(&state)
    }

    async fn send_request(
        &self,
        request: Request,
        context: TraceContext,
    ) -> Result<Reply, CallError> {
        let to = request.to.clone();
        let frame = wire::encode_traced(&request, &context);
        let traffic = self.network.state.lock().traffic(&self.node);
        traffic.count_sent(frame.len());

        let (listener, outbound) = {
            let mut state = self.network.state.lock();
            let silent = state.link(&self.node, &to).cut || !self.is_alive(&state);
            let listener = if silent {
                None
            } else {
                Some(state.listeners.get(&to).cloned().ok_or(CallError::Refused)?)
            };
            (listener, state.draw_delivery(&self.node, &to))
        };
        let Some(listener) = listener else { return no_reply().await };
        if !outbound.arrives {
            // A lost request must not keep the peer's inbox alive until the call times out.
            drop(listener);
            return no_reply().await;
        }

        let killed = listener.killed.clone();
        tokio::select! {
            biased;
            () = killed.cancelled() => {
                if self.notices_close_by(&to) { Err(CallError::Closed) } else { no_reply().await }
            }
            reply = self.deliver_request(&listener, &frame, &outbound) => {
                let reply = reply?;
                listener.inbox.traffic().count_sent(reply.len());
                self.deliver_reply(&to, reply, &traffic).await
            }
        }
    }

    async fn deliver_request(
        &self,
        listener: &Listener,
        frame: &[u8],
        outbound: &Delivery,
    ) -> Result<Vec<u8>, CallError> {
        if outbound.delay > Duration::ZERO {
            self.network.clock.sleep(outbound.delay).await;
        }

        let arrived = || {
            listener.inbox.traffic().count_received(frame.len());
            wire::decode_traced(frame).map_err(|error| malformed(&error))
        };
        if outbound.is_duplicated {
            let inbox = listener.inbox.clone();
            let (request, context) = arrived()?;
            let peer = self.node.clone();
            self.network
                .clock
                .spawn(async move { drop(inbox.deliver(request, context, Some(peer)).await) });
        }

        let (request, context) = arrived()?;
        match listener.inbox.deliver(request, context, Some(self.node.clone())).await {
            Ok(reply) => {
                let mut frame = Vec::new();
                wire::encode_reply(&reply, &mut frame);
                Ok(frame)
            }
            // The caller of an unanswered request times out, as on a stream that stays open.
            Err(_) => no_reply().await,
        }
    }

    async fn deliver_reply(
        &self,
        from: &NodeId,
        frame: Vec<u8>,
        traffic: &Traffic,
    ) -> Result<Reply, CallError> {
        let (inbound, alive) = {
            let mut state = self.network.state.lock();
            (state.draw_delivery(from, &self.node), self.is_alive(&state))
        };
        if inbound.delay > Duration::ZERO {
            self.network.clock.sleep(inbound.delay).await;
        }

        if !inbound.arrives || !alive {
            return no_reply().await;
        }
        traffic.count_received(frame.len());
        wire::decode_reply(&frame).map_err(|error| malformed(&error))
    }
}

fn malformed(error: &WireError) -> CallError {
    CallError::Malformed(error.to_string())
}

async fn no_reply<T>() -> T {
    std::future::pending().await
}

impl Transport for MemoryTransport {
    fn start(&self, inbox: Inbox) -> impl Future<Output = Result<(), TransportError>> + Send {
        self.network.change(|state| {
            state.starts += 1;
            *self.start_id.lock() = Some(state.starts);

            let listener =
                Listener { start_id: state.starts, inbox, killed: CancellationToken::new() };
            if let Some(former) = state.listeners.insert(self.node.clone(), listener) {
                former.killed.cancel();
            }
            state.connections.retain(|(from, _), _| *from != self.node);
        });
        std::future::ready(Ok(()))
    }

    async fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        self.network
            .clock
            .timeout(deadline, self.send_request(request, context))
            .await
            .unwrap_or(Err(CallError::Timeout))
    }

    fn send_heartbeat(&self, heartbeat: PendingHeartbeat, deadline: Duration) {
        // Without a connection the heartbeat is dropped, which resends it through `call`.
        let link = (self.node.clone(), heartbeat.request().to.clone());
        if !self.network.state.lock().connections.contains_key(&link) {
            return;
        }

        let me = MemoryTransport {
            network: self.network.clone(),
            node: self.node.clone(),
            start_id: Mutex::new(self.start_id()),
        };
        self.network.clock.spawn(async move {
            let request = heartbeat.request().clone();
            match me.call(request, TraceContext::NONE, deadline).await {
                // Dropping the heartbeat resends it.
                Err(CallError::Closed) => {}
                outcome => heartbeat.end(outcome),
            }
        });
    }

    fn stop(&self) -> impl Future<Output = ()> + Send {
        let alive = self.is_alive(&self.network.state.lock());
        if alive {
            self.network.kill(&self.node);
        }
        std::future::ready(())
    }
}
