//! One peer: the task that keeps exactly one connection to it, and the calls that use it.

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

/// The first pause between two attempts to connect; the next is twice as long, up to the configured
/// one.
const BACKOFF_MIN: Duration = Duration::from_millis(2);
/// The longest pause with any timing: a peer that restarts without its disk listens for a second
/// before it bootstraps a cluster.
const DIAL_PAUSE_MAX: Duration = Duration::from_millis(500);
/// For how many of the longest pauses an attempt may hang.
const ATTEMPT_PAUSES: u32 = 8;
/// How many attempts may be under way at once: one that hangs must not delay the next. The first
/// five follow each other sooner, and one is [`LONG_ATTEMPT_FACTOR`].
const ATTEMPTS_MAX: usize = ATTEMPT_PAUSES as usize + 6;
/// How many times longer one attempt at a time may take, so that a starved or distant peer is
/// reached at all.
const LONG_ATTEMPT_FACTOR: u32 = 8;
/// A connection that ends sooner than this is a flap.
const FLAP: Duration = Duration::from_millis(20);
/// After more flaps in a row the peer is looked for elsewhere, and after a pause, so that who accepts
/// only to close is not flooded.
const FLAPS_MAX: u32 = 3;

/// After this part of its deadline a question without an answer raises doubts.
const OVERDUE_DIVISOR: u32 = 4;

/// The longest pause after somebody else was found where the peer should be.
const WRONG_PEER_PAUSE_MAX: Duration = Duration::from_secs(1);

/// A peer and the state of the connection to it.
#[derive(Debug)]
pub(super) struct Peer {
    to: Arc<Target>,
    resolver: Resolver,
    backoff_max: Duration,
    inbox: Inbox,
    state: Mutex<State>,
    /// Where it was reached last.
    address: Mutex<Option<IpAddr>>,
    /// The peer was heard on a connection of its own: it is worth an attempt.
    alive: Notify,
    /// A call has timed out, or somebody else has answered: perhaps the connection is of no use.
    suspect: Notify,
}

#[derive(Debug, Clone)]
enum State {
    Up(Connection),
    /// The error with which a call fails at once.
    Down(CallError),
}

impl State {
    /// Before anything is known.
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

    /// Whether it was reached at that address last.
    pub(super) fn is_at(&self, address: IpAddr) -> bool {
        *self.address.lock().unwrap_or_else(PoisonError::into_inner) == Some(address)
    }

    /// Keeps the connection for as long as it is polled.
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
                        // Another attempt now would fail alike, and be in the way of an election.
                        tokio::time::sleep(BACKOFF_MIN).await;
                        break;
                    }
                }
            }
        }
    }

    /// The address belongs to somebody else now, and the name server may not know it yet; or whoever
    /// is there closes each connection at once.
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

    /// Asks the peer, if there is a connection.
    pub(super) async fn call(
        &self,
        request: Request,
        context: TraceContext,
        added_peers: Option<MetadataValue<Ascii>>,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        let Connection { protocol, activity } = self.connection()?;
        let sender = request.from.clone();
        let call = pin!(protocol.call(request, context, added_peers));
        let reply = self.await_reply(call, &activity, deadline).await?;
        // Whoever has answered may be another node than the one that was asked.
        activity.check_responder(&sender, &self.to.node, &reply);
        if activity.is_wrong_peer() {
            self.suspect.notify_one();
        }
        Ok(reply)
    }

    /// Connects, asks, and closes the connection.
    pub(super) async fn call_once(
        &self,
        request: Request,
        traffic: &Arc<Traffic>,
    ) -> Result<Reply, CallError> {
        let link = self.attempt(traffic, 1).await.map_err(|error| connect_error(&error))?;
        link.connection.protocol.clone().call(request, TraceContext::NONE, None).await
    }

    /// Sends a heartbeat. Where gRPC is spoken it is dropped: whoever sent it asks by
    /// [`Peer::call`].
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
        // Nobody waits for this one: the next finds what has become of those before.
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
        // A machine that vanished sends no end of file, and its successor may have another address.
        // A question may be listened for longer than its answer is of use.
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

    /// Notes that the peer was heard on a connection of its own.
    pub(super) fn notify_alive(&self) {
        if matches!(*self.lock(), State::Down(_)) {
            self.alive.notify_one();
        }
    }

    /// Publishes a connection until it ends. Returns for how long it stood, and whether the other
    /// side closed it.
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
        let wait_max = (self.backoff_max * 2).max(link.route.connect_time * 2);
        let unusable = async {
            loop {
                self.suspect.notified().await;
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

    /// The attempt that tells a dead peer from a broken connection, at the very address of that
    /// connection: who refuses at another one says nothing of the peer. A process that dies closes
    /// its sockets one by one: an attempt that is cut off halfway is repeated, until one is refused.
    async fn reconnect(&self, route: Route, traffic: &Arc<Traffic>) -> io::Result<Link> {
        let wait_max = self.backoff_max.max(Duration::from_millis(50)).max(route.connect_time * 2);
        let limit = Instant::now() + wait_max;
        let mut was_cut = false;
        loop {
            match Link::connect(&self.to, route.address, wait_max, traffic.clone()).await {
                Err(error) if is_cut_off(&error) && Instant::now() < limit => {
                    // As a rule the listener has just closed, and the next one is refused.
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

    /// One attempt, wherever the name leads. While no name server knows or answers, the peer may
    /// still be where it was.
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

/// Whether a reconnect that failed like that says something of the peer. A node that is out of
/// descriptors, memory or network says it of itself. A paused process or network lets a connect
/// time out; an unreachable host counts only if the peer had closed the connection.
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

    /// N3.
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
