//! One peer: the task that keeps exactly one connection to it, and the calls that use it.
//!
//! A *wrong peer* is another node, cluster or program that answers at the peer's address.

use std::io;
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;
use tonic::metadata::{Ascii, MetadataValue};

use super::activity::Activity;
use super::error::connect_error;
use super::link::{Connection, Link, Protocol, Route, Target};
use super::race;
use super::resolver::Resolver;
use crate::message::{CallError, Reply, Request};
use crate::observer::Traffic;
use crate::transport::{Inbox, PendingHeartbeat};
use crate::types::TraceContext;

/// The first delay between connection attempts. It doubles up to `backoff_max`.
const BACKOFF_MIN: Duration = Duration::from_millis(2);
/// The cap on that delay, even if `backoff_max` is higher: a peer that restarts without its disk
/// waits only a second for contact before it bootstraps a cluster.
const DIAL_PAUSE_MAX: Duration = Duration::from_millis(500);
/// The timeout of a connection attempt, in multiples of `backoff_max`.
const ATTEMPT_PAUSES: u32 = 8;
/// The maximum number of concurrent attempts, so that a hanging one does not delay the next. The
/// extra six are the first five, which start sooner, and the long attempt.
const ATTEMPTS_MAX: usize = ATTEMPT_PAUSES as usize + 6;
/// One attempt at a time gets this multiple of the timeout, to reach a slow or distant peer.
const LONG_ATTEMPT_FACTOR: u32 = 8;
/// A connection that ends sooner than this is a flap.
const FLAP: Duration = Duration::from_millis(20);
/// After more consecutive flaps the address is avoided and dialling pauses, so that a server that
/// accepts and closes is not flooded.
const FLAPS_MAX: u32 = 3;

/// A request still unanswered after its deadline divided by this makes the connection suspect.
const OVERDUE_DIVISOR: u32 = 4;

/// The maximum delay before dialling again after a wrong peer was found.
const WRONG_PEER_PAUSE_MAX: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Peer {
    to: Arc<Target>,
    resolver: Resolver,
    backoff_max: Duration,
    inbox: Inbox,
    state: Mutex<State>,
    /// The IP address at which the peer was last reached.
    address: Mutex<Option<IpAddr>>,
    /// Notified when the peer sends a request while our connection is down, to dial at once.
    alive: Notify,
    /// Notified when a reply is overdue, invalid or from a wrong peer, to check the connection.
    suspect: Notify,
}

#[derive(Debug, Clone)]
enum State {
    Up(Connection),
    /// The error with which a call fails at once.
    Down(CallError),
}

impl State {
    fn untried() -> State {
        State::Down(CallError::Unreachable("no connection yet".to_owned()))
    }
}

impl Peer {
    pub(super) fn new(to: Target, resolver: Resolver, backoff_max: Duration, inbox: Inbox) -> Peer {
        Peer {
            to: Arc::new(to),
            resolver,
            backoff_max: backoff_max.max(BACKOFF_MIN),
            inbox,
            state: Mutex::new(State::untried()),
            address: Mutex::default(),
            alive: Notify::new(),
            suspect: Notify::new(),
        }
    }

    pub(super) fn is_at(&self, address: IpAddr) -> bool {
        *self.address.lock().unwrap_or_else(PoisonError::into_inner) == Some(address)
    }

    /// Keeps a connection to the peer open, reconnecting as needed. Never returns.
    pub(super) async fn maintain(self: Arc<Self>) {
        let inbox = &self.inbox;
        let (mut flaps, mut wrong_peers) = (0, 0);
        loop {
            let mut link = self.dial(inbox.traffic()).await;
            loop {
                let (lifetime, was_closed) = self.use_link(&mut link, inbox).await;
                let (route, activity) = (link.route, link.connection.activity.clone());
                drop(link);
                if activity.is_verified() {
                    self.resolver.remember(route.address);
                }
                flaps = if lifetime < FLAP { flaps + 1 } else { 0 };
                if activity.is_wrong_peer() || flaps > FLAPS_MAX {
                    self.avoid_address(route, wrong_peers).await;
                    wrong_peers += 1;
                    break;
                }
                wrong_peers = 0;
                match self.reconnect(route, inbox.traffic()).await {
                    Ok(again) => link = again,
                    Err(error) => {
                        self.set(State::Down(connect_error(&error)));
                        if suggests_crash(&error, was_closed) {
                            let refused = error.kind() == io::ErrorKind::ConnectionRefused;
                            inbox.peer_lost(self.to.node.clone(), refused).await;
                        }
                        // An immediate retry would fail too, and compete with the election.
                        tokio::time::sleep(BACKOFF_MIN).await;
                        break;
                    }
                }
            }
        }
    }

    /// Backs off from an address at which another node answers (DNS may be stale) or connections
    /// flap. `earlier` is the number of consecutive previous backoffs.
    async fn avoid_address(&self, route: Route, earlier: u32) {
        self.resolver.avoid(route.address);
        self.set(State::untried());
        let pause = self.backoff_max.saturating_mul(2_u32.saturating_pow(earlier));
        tokio::select! {
            biased;
            () = self.alive.notified() => self.resolver.clear_cache(),
            () = tokio::time::sleep(pause.min(WRONG_PEER_PAUSE_MAX)) => {}
        }
    }

    /// Sends a request and waits for the reply. Fails at once if there is no connection.
    pub(super) async fn call(
        &self,
        request: Request,
        context: TraceContext,
        added_peers: Option<MetadataValue<Ascii>>,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        let Connection { protocol, activity } = self.connection()?;
        let sender = request.from.clone();
        let handover = self.inbox.handover_of(&request);
        let call = pin!(protocol.call(request, context, added_peers, handover));
        let reply = self.await_reply(call, &activity, deadline).await?;
        // The reply may come from another node than the expected one.
        activity.check_responder(&sender, &self.to.node, &reply);
        if activity.is_wrong_peer() {
            self.suspect.notify_one();
        }
        Ok(reply)
    }

    /// Sends one request on a new connection, and closes the connection.
    pub(super) async fn call_once(
        &self,
        request: Request,
        traffic: &Arc<Traffic>,
    ) -> Result<Reply, CallError> {
        let link = self.attempt(traffic, 1).await.map_err(|error| connect_error(&error))?;
        link.connection.protocol.clone().call(request, TraceContext::NONE, None, None).await
    }

    /// Sends a heartbeat. On a gRPC connection, drops it to have it resent by [`Peer::call`].
    pub(super) fn send_heartbeat(
        &self,
        heartbeat: PendingHeartbeat,
        added_peers: Option<&MetadataValue<Ascii>>,
        deadline: Duration,
    ) {
        let state = self.lock();
        let Connection { protocol, activity } = match &*state {
            State::Up(connection) => connection,
            State::Down(error) => return heartbeat.end(Err(error.clone())),
        };
        let Protocol::Frames(frame_client) = protocol else { return };
        let now = Instant::now();
        activity.record_request(now);
        frame_client.send_heartbeat(heartbeat, added_peers, now, deadline);
        // No task waits for a heartbeat, so each one checks whether earlier ones are overdue.
        if activity.is_wrong_peer() || activity.silence(now) > deadline / OVERDUE_DIVISOR {
            self.suspect.notify_one();
        }
    }

    async fn await_reply(
        &self,
        mut call: Pin<&mut impl Future<Output = Result<Reply, CallError>>>,
        activity: &Activity,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        activity.record_request(Instant::now());
        // A vanished machine sends no end of file, and its replacement may have another address. So
        // check the connection early: the deadline may outlast the reply's usefulness.
        let wait_max = deadline / OVERDUE_DIVISOR;
        let answer = match tokio::time::timeout(wait_max, call.as_mut()).await {
            Ok(answer) => answer,
            Err(_) => {
                self.suspect.notify_one();
                let rest = deadline - wait_max;
                tokio::time::timeout(rest, call).await.map_err(|_| {
                    self.suspect.notify_one();
                    CallError::Timeout
                })?
            }
        };
        if let Err(CallError::Malformed(_)) = answer {
            activity.record_invalid_reply();
            self.suspect.notify_one();
        }
        answer
    }

    fn connection(&self) -> Result<Connection, CallError> {
        match self.state() {
            State::Up(connection) => Ok(connection),
            State::Down(error) => Err(error),
        }
    }

    /// Reports an inbound request from the peer. If the connection is down, this triggers a dial.
    pub(super) fn notify_alive(&self) {
        if matches!(*self.lock(), State::Down(_)) {
            self.alive.notify_one();
        }
    }

    /// Makes a connection available to calls until it ends or becomes unusable. Returns its
    /// lifetime, and whether the other side closed it.
    async fn use_link(&self, link: &mut Link, inbox: &Inbox) -> (Duration, bool) {
        let since = Instant::now();
        *self.address.lock().unwrap_or_else(PoisonError::into_inner) =
            Some(link.route.address.ip().to_canonical());
        if inbox.admission().has_several_groups() {
            link.connection.activity.mark_shared();
        }
        self.set(State::Up(link.connection.clone()));
        inbox.peer_connected(self.to.node.clone()).await;
        let activity = link.connection.activity.clone();
        let connect_time = link.route.connect_time;
        let unusable = async {
            loop {
                self.suspect.notified().await;
                let wait_max = (self.backoff_max * 2).max(activity.latency_allowance(connect_time));
                if activity.is_wrong_peer() || activity.silence(Instant::now()) > wait_max {
                    break;
                }
            }
        };
        let was_closed = tokio::select! {
            biased;
            () = link.ended() => true,
            () = unusable => false,
        };
        self.set(State::Down(CallError::Closed));
        inbox.peer_closed(self.to.node.clone()).await;
        (since.elapsed(), was_closed)
    }

    /// Reconnects at once, to distinguish a dead peer from a broken connection. Uses the same
    /// address, since a refusal at another one says nothing about the peer. Retries an attempt that
    /// is cut off, because a dying process closes its sockets one by one.
    async fn reconnect(&self, route: Route, traffic: &Arc<Traffic>) -> io::Result<Link> {
        let wait_max = self.backoff_max.max(Duration::from_millis(50)).max(route.connect_time * 2);
        let limit = Instant::now() + wait_max;
        let mut was_cut = false;
        loop {
            match Link::connect(&self.to, route.address, wait_max, traffic.clone()).await {
                Err(error) if is_cut_off(&error) && Instant::now() < limit => {
                    // Usually the listener has just closed, and the next attempt is refused.
                    if std::mem::replace(&mut was_cut, true) {
                        tokio::time::sleep(BACKOFF_MIN).await;
                    }
                }
                done => return done,
            }
        }
    }

    /// Tries until the peer is reached. Attempts overlap, so that one that hangs does not delay the
    /// next.
    async fn dial(self: &Arc<Self>, traffic: &Arc<Traffic>) -> Link {
        let mut attempts = JoinSet::new();
        let mut pause = BACKOFF_MIN;
        let mut long_attempt: Option<AbortHandle> = None;
        loop {
            if attempts.len() < ATTEMPTS_MAX {
                let (peer, traffic) = (self.clone(), traffic.clone());
                let is_long = long_attempt.as_ref().is_none_or(AbortHandle::is_finished);
                let factor = if is_long { LONG_ATTEMPT_FACTOR } else { 1 };
                let attempt = attempts.spawn(async move { peer.attempt(&traffic, factor).await });
                if is_long {
                    long_attempt = Some(attempt);
                }
            }
            let next = Instant::now() + pause;
            pause = (pause * 2).min(self.backoff_max).min(DIAL_PAUSE_MAX);
            loop {
                tokio::select! {
                    biased;
                    Some(done) = attempts.join_next() => match done {
                        Ok(Ok(link)) => return link,
                        Ok(Err(error)) => self.set(State::Down(connect_error(&error))),
                        Err(_) => {}
                    },
                    () = tokio::time::sleep_until(next) => break,
                    () = self.alive.notified() => {
                        self.resolver.clear_cache();
                        pause = BACKOFF_MIN;
                        tokio::time::sleep(pause).await;
                        break;
                    }
                }
            }
        }
    }

    /// Resolves the name and connects once, with the connect timeout multiplied by `factor`. If the
    /// lookup fails, tries the last known address.
    async fn attempt(&self, traffic: &Arc<Traffic>, factor: u32) -> io::Result<Link> {
        let limit = self.backoff_max.max(Duration::from_millis(25)) * ATTEMPT_PAUSES;
        let known = self.resolver.known();
        let wait_max = if known.is_some() { limit / 4 } else { limit };
        let connect = |address| {
            let (to, traffic) = (self.to.clone(), traffic.clone());
            async move { Link::connect(&to, address, limit * factor, traffic).await }
        };
        match (self.resolver.addresses(wait_max).await, known) {
            (Ok(addresses), _) => race::first(addresses, connect).await,
            (Err(error), Some(known)) => connect(known).await.map_err(|_| error),
            (Err(error), None) => Err(error),
        }
    }

    fn state(&self) -> State {
        self.lock().clone()
    }

    fn set(&self, state: State) {
        *self.lock() = state;
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether the connection was accepted and then closed.
fn is_cut_off(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    matches!(
        error.kind(),
        ConnectionReset | ConnectionAborted | BrokenPipe | UnexpectedEof | io::ErrorKind::Other
    )
}

/// Whether a failed reconnect suggests that the peer has crashed. Running out of descriptors,
/// memory or routes is a local problem, and a timeout may be a paused process or network. An
/// unreachable host counts only if the peer had closed the connection.
fn suggests_crash(error: &io::Error, was_closed: bool) -> bool {
    use io::ErrorKind::{ConnectionRefused, HostUnreachable, Other};
    match error.kind() {
        ConnectionRefused => true,
        HostUnreachable => was_closed,
        Other => false,
        _ => is_cut_off(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_errors_do_not_suggest_a_crash() {
        const OUT_OF_DESCRIPTORS: i32 = 24;
        let suggests_crash = |error: &io::Error| suggests_crash(error, true);
        assert!(!suggests_crash(&io::Error::from_raw_os_error(OUT_OF_DESCRIPTORS)));
        assert!(!suggests_crash(&io::ErrorKind::NetworkUnreachable.into()));
        assert!(!suggests_crash(&io::Error::other("the handshake of TLS failed")));
        assert!(suggests_crash(&io::ErrorKind::ConnectionRefused.into()));
        assert!(suggests_crash(&io::ErrorKind::ConnectionReset.into()));
    }

    #[test]
    fn errors_caused_by_a_pause_do_not_suggest_a_crash() {
        for was_closed in [false, true] {
            assert!(!suggests_crash(&io::ErrorKind::TimedOut.into(), was_closed));
            assert_eq!(
                suggests_crash(&io::ErrorKind::HostUnreachable.into(), was_closed),
                was_closed
            );
        }
    }
}
