//! One peer: the calls to it, and the task that keeps a connection for them.
//!
//! # The life of a connection
//!
//! 1. **Dial** (`dial.rs`). Attempts follow each other with backoff, until one completes its
//!    handshake. They overlap to replace a lost SYN, but wait for a handshake that is advancing.
//! 2. **Use** (`watch.rs`). Calls use the connection. If a reply or the server's keepalive is
//!    overdue, or the peer has connected anew, a ping tests it. Any byte counts as an answer.
//! 3. **End** (`lifecycle.rs`), in one of five ways:
//!
//! | the connection | then |
//! |---|---|
//! | leaves the ping unanswered | It may only be slow, so it stays in use while a dial runs. A byte on it cancels the dial. Otherwise it ends when the new one is ready, or after a lease. |
//! | is closed, or is silent while the peer refuses another | One reconnect to the same address tells a crash from a broken connection (`reconnect.rs`). A dial does not wait for it. |
//! | reaches a wrong peer, or keeps ending early | Its address is tried last, after a pause. |
//! | is answered by a replaced disk, as the driver reports | It stays in use until a new one is ready, after a new lookup. Its calls may finish. |
//! | goes to an address that the peer's name has lost | A dial follows. |
//!
//! # Times
//!
//! Five times derive from the setting `backoff_max`, and each has a method of `Peer`. The figures
//! are for the default tolerance, with a `backoff_max` of 60 ms and a lease of 2.6 s.
//!
//! | method | meaning | by default |
//! |---|---|---|
//! | `pause_max` | the longest pause between attempts while a lease is at stake | 60 ms; otherwise pauses grow to at most 1 s |
//! | `attempt_timeout` | the timeout of an attempt | 0.6 s while a lease is at stake, otherwise 2.4 s; one attempt at a time gets 9.6 s |
//! | `ping_timeout` | the wait for a ping's answer, once a reply is overdue | half of the silence so far, from 60 to 500 ms |
//! | `reconnect_timeout` | the timeout of the reconnect | 60 ms, or twice the last connect time if that is longer |
//! | `reconnect_head_start` | how long the reconnect runs before a dial starts beside it | 60 ms |
//!
//! A lease is *at stake* while this member leads, and a new connection may still be in time to
//! renew the lease.

mod dial;
mod lifecycle;
mod reconnect;
mod watch;

use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use super::Security;
use super::activity::Activity;
use super::backoff::{PAUSE_MIN, Pacing};
use super::error::{first_connect_error, lookup_error};
use super::link::{Connection, Protocol, Target};
use super::net::Net;
use super::resolver::{Resolver, resolve_once};
use crate::host::sync::{Arc, Mutex};
use crate::net::transport::{
    AddressRule, Inbox, LOOKUP_TIME_MAX, PendingHeartbeat, TransportError,
};
use crate::raft::message::{CallError, Reply, Request, RequestBody};
use crate::raft::types::{NodeId, TraceContext};

/// The settings and handles from which each [`Peer`] is made.
#[derive(Debug)]
pub(super) struct PeerContext {
    pub(super) node: NodeId,
    pub(super) security: Security,
    /// The longest pause between two connection attempts, unless `pacing` allows more
    /// (`backoff.rs`).
    pub(super) backoff_max: Duration,
    pub(super) pacing: Option<Pacing>,
    /// False if a custom transport carries the elections. The server then refuses their requests.
    pub(super) carries_elections: bool,
    pub(super) rule: Option<AddressRule>,
    pub(super) net: Net,
    pub(super) inbox: Inbox,
}

#[derive(Debug)]
pub(super) struct Peer {
    from: NodeId,
    to: Arc<Target>,
    resolver: Arc<Resolver>,
    /// The setting from which the five times in this file's header derive.
    backoff_max: Duration,
    /// The member's lease length and bootstrap timing, which tell when a pause may exceed
    /// `backoff_max`. Only a transport that the elector's builder has made knows them. In one that
    /// the application has made, this is `None`, and a dial's pauses never exceed `backoff_max`.
    pacing: Option<Pacing>,
    /// This member's latest request to the peer for a lease grant.
    renewal: Mutex<Option<Renewal>>,
    inbox: Inbox,
    state: Mutex<State>,
    /// The IP address at which the peer was last reached.
    address: Mutex<Option<IpAddr>>,
    /// Notified when the peer connects or sends a request while it is being dialled.
    alive: Notify,
    /// Notified when a reply is overdue, invalid or from a wrong peer, to check the connection.
    suspect: Notify,
    /// Notified when the peer connects, possibly from a new address, while our connection is up.
    reconnected: Notify,
}

#[derive(Debug)]
enum State {
    Up(Connection),
    /// Still in use, while its replacement is dialled.
    Silent(Connection),
    /// The error with which a call fails at once.
    Down(CallError),
}

#[derive(Debug, Clone, Copy)]
struct Renewal {
    at: Instant,
    lease: Duration,
}

impl State {
    fn untried() -> State {
        State::Down(CallError::Unreachable("no connection yet".to_owned()))
    }

    fn connection(&self) -> Result<&Connection, CallError> {
        match self {
            State::Up(connection) | State::Silent(connection) => Ok(connection),
            State::Down(error) => Err(error.clone()),
        }
    }
}

impl PeerContext {
    pub(super) fn peer(
        &self,
        node: &NodeId,
        text: &str,
        resolver: Option<Arc<Resolver>>,
    ) -> Result<Arc<Peer>, TransportError> {
        let address = self.security.parse_address(text)?;
        let node = node.clone();
        let net = self.net.clone();
        let security = self.security.clone();
        let resolver =
            resolver.unwrap_or_else(|| Arc::new(Resolver::new(address.clone(), net.clone())));
        let to = Target { node, address, net, security };
        Ok(Arc::new(Peer::new(to, resolver, self)))
    }
}

impl Peer {
    pub(super) fn new(to: Target, resolver: Arc<Resolver>, context: &PeerContext) -> Peer {
        Peer {
            from: context.node.clone(),
            to: Arc::new(to),
            resolver,
            backoff_max: context.backoff_max.max(PAUSE_MIN),
            pacing: context.pacing,
            renewal: Mutex::default(),
            inbox: context.inbox.clone(),
            state: Mutex::new(State::untried()),
            address: Mutex::default(),
            alive: Notify::new(),
            suspect: Notify::new(),
            reconnected: Notify::new(),
        }
    }

    pub(super) fn resolver(&self) -> Arc<Resolver> {
        self.resolver.clone()
    }

    pub(super) fn is_at(&self, address: IpAddr) -> bool {
        *self.address.lock() == Some(address)
    }

    /// Sends a request and waits for the reply. Fails at once if there is no connection.
    pub(super) async fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        self.record_renewal(&request, Instant::now());
        let limit = self.reply_limit(&request, deadline);

        let Connection { protocol, activity } = self.state.lock().connection()?.clone();
        let sender = request.from.clone();
        let call = pin!(protocol.call(request, context));
        let reply =
            self.await_reply(call, &activity, watch::overdue_after(deadline), limit).await?;

        // The reply may come from another node than the expected one.
        activity.check_responder(&sender, &self.to.node, &reply);
        if activity.is_wrong_peer() {
            self.suspect.notify_one();
        }
        Ok(reply)
    }

    /// Sends one request on a new connection, and closes the connection. The lookup does not count
    /// against the `deadline`, which scales with the election timeout.
    pub(super) async fn call_once(
        &self,
        request: Request,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        let addresses = resolve_once(&self.to.address, &self.to.net, LOOKUP_TIME_MAX).await;
        let addresses = addresses.map_err(|error| lookup_error(&error))?;

        let call = async {
            let link = self.attempt(addresses, deadline, Arc::default()).await;
            let link = link.map_err(|error| first_connect_error(&error))?;
            link.connection.protocol.clone().call(request, TraceContext::NONE).await
        };
        tokio::time::timeout(deadline, call).await.unwrap_or(Err(CallError::Timeout))
    }

    /// Sends a heartbeat. On a gRPC connection, drops it to have it resent by [`Peer::call`].
    pub(super) fn send_heartbeat(&self, heartbeat: PendingHeartbeat, deadline: Duration) {
        let now = Instant::now();
        self.record_renewal(heartbeat.request(), now);
        let limit = self.reply_limit(heartbeat.request(), deadline);

        let state = self.state.lock();
        let Connection { protocol, activity } = match state.connection() {
            Ok(connection) => connection,
            Err(error) => return heartbeat.end(Err(error)),
        };
        let Protocol::Frames(frame_client) = protocol else { return };

        activity.record_request(now);
        frame_client.send_heartbeat(heartbeat, now, limit);

        // No task waits for a heartbeat, so each one checks whether earlier ones are overdue.
        if activity.is_wrong_peer() || activity.silence(now) > watch::overdue_after(deadline) {
            self.suspect.notify_one();
        }
    }

    /// Reports a sign of life from the peer. If it is being dialled, this prompts an attempt.
    pub(super) fn notify_alive(&self) {
        if !matches!(*self.state.lock(), State::Up(_)) {
            self.alive.notify_one();
        }
    }

    /// Reports a new inbound connection that may be the peer's.
    pub(super) fn notify_connected(&self) {
        self.notify_alive();
        if self.resolver.has_name() {
            self.reconnected.notify_waiters();
        }
    }

    fn record_renewal(&self, request: &Request, now: Instant) {
        if let RequestBody::AppendEntries { promise, .. } = request.body {
            *self.renewal.lock() = Some(Renewal { at: now, lease: promise });
        }
    }

    /// Returns how long to wait for the reply: usually the caller's `deadline`.
    ///
    /// A heartbeat waits at least as long as the grant that it requests, because even a late reply
    /// renews the lease. A transport that the application has made always keeps the `deadline`.
    fn reply_limit(&self, request: &Request, deadline: Duration) -> Duration {
        match request.body {
            RequestBody::AppendEntries { promise, record: None, .. } if self.pacing.is_some() => {
                deadline.max(promise)
            }
            _ => deadline,
        }
    }

    /// Waits for at most `limit`, and has the connection checked after each `interval` of silence.
    async fn await_reply(
        &self,
        mut call: Pin<&mut impl Future<Output = Result<Reply, CallError>>>,
        activity: &Activity,
        interval: Duration,
        limit: Duration,
    ) -> Result<Reply, CallError> {
        let began = Instant::now();
        let answer = loop {
            activity.record_request(Instant::now());
            let wait = interval.min(limit.saturating_sub(began.elapsed()));
            if let Ok(answer) = tokio::time::timeout(wait, call.as_mut()).await {
                break answer;
            }

            if activity.silence(Instant::now()) >= interval {
                self.suspect.notify_one();
            }
            if wait.is_zero() || began.elapsed() >= limit {
                return Err(CallError::Timeout);
            }
        };

        if let Err(CallError::Malformed(_)) = answer {
            activity.record_invalid_reply();
            self.suspect.notify_one();
        }
        answer
    }

    fn set(&self, state: State) {
        *self.state.lock() = state;
    }
}
