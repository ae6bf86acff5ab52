//! One peer: the task that keeps exactly one connection to it, and the calls that use it.
//!
//! A *wrong peer* is another node, cluster or program that answers at the peer's address. A *flap*
//! is a connection that ends too soon to show that the link works.
//!
//! When a connection ends, the task *reconnects* at once to the same address, to learn whether the
//! peer has crashed. If that fails, it *dials*: it resolves the name and retries with backoff.
//!
//! Each connection has an `Activity` (`activity.rs`). It is *verified* once the expected peer has
//! replied, and its *silence* is the time for which a request has waited without any byte arriving.
//! The `Inbox` passes news of the connection to this member's driver.

use std::io;
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

use super::activity::Activity;
use super::backoff::{Backoff, PAUSE_MAX, PAUSE_MIN, Pacing};
use super::error::connect_error;
use super::link::{Connection, Link, Protocol, Route, Target};
use super::peers::PeerContext;
use super::race;
use super::resolver::Resolver;
use crate::message::{CallError, Reply, Request, RequestKind};
use crate::observer::Traffic;
use crate::transport::{Inbox, PendingHeartbeat};
use crate::types::{NodeId, TraceContext};
use crate::wire::Envelope;

/// The cap on `backoff_max` as a pause between attempts: a peer that restarts without its disk
/// waits only a second for contact before it bootstraps a cluster.
const DIAL_PAUSE_MAX: Duration = Duration::from_millis(500);
/// The timeout of a connection attempt, in multiples of `backoff_max`.
const ATTEMPT_PAUSES: u32 = 8;
/// The maximum number of concurrent attempts, so that a hanging one does not delay the next. The
/// extra six are the first five, which start sooner, and the long attempt.
const ATTEMPTS_MAX: usize = ATTEMPT_PAUSES as usize + 6;
/// One attempt at a time gets this multiple of the timeout, to reach a slow or distant peer.
const LONG_ATTEMPT_FACTOR: u32 = 8;
/// The least timeouts of a connection attempt and of a reconnect, however small `backoff_max` is.
const ATTEMPT_TIMEOUT_MIN: Duration = Duration::from_millis(200);
const RECONNECT_TIMEOUT_MIN: Duration = Duration::from_millis(50);

/// A connection that ends sooner than this is a flap.
const FLAP: Duration = Duration::from_millis(20);
/// The same for a connection without requests. It is short, because a follower detects its
/// leader's crash through such a connection.
const IDLE_FLAP: Duration = Duration::from_millis(100);
/// After more consecutive flaps the address is avoided and dialling pauses, so that a server that
/// accepts and closes is not flooded.
const FLAPS_MAX: u32 = 3;

/// A request still unanswered after its deadline divided by this makes the connection suspect.
const OVERDUE_DIVISOR: u32 = 4;
/// The cap on that time, so that a long deadline does not hide a dead connection.
const OVERDUE_MAX: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Peer {
    from: NodeId,
    to: Arc<Target>,
    resolver: Resolver,
    /// The usual limit on the pause between connection attempts. The timeouts scale with it.
    backoff_max: Duration,
    /// The member's lease length and bootstrap timing, which tell when a pause may exceed
    /// `backoff_max`. `None` if the application has set `backoff_max`, which then always applies.
    pacing: Option<Pacing>,
    /// The time at which this member last had a heartbeat for the peer.
    heartbeat_at: Mutex<Option<Instant>>,
    inbox: Inbox,
    state: Mutex<State>,
    /// The IP address at which the peer was last reached.
    address: Mutex<Option<IpAddr>>,
    /// Notified when the peer connects or sends a request while our connection is down.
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
    pub(super) fn new(to: Target, resolver: Resolver, context: &PeerContext) -> Peer {
        Peer {
            from: context.node.clone(),
            to: Arc::new(to),
            resolver,
            backoff_max: context.backoff_max.max(PAUSE_MIN),
            pacing: context.pacing,
            heartbeat_at: Mutex::default(),
            inbox: context.inbox.clone(),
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
        let mut backoff = Backoff::new(&self.from, &self.to.node);
        let mut flaps = 0;
        let mut link = self.dial(&mut backoff).await;

        loop {
            let (lifetime, was_closed) = self.use_link(&mut link, inbox).await;
            let route = link.route;
            let activity = link.connection.activity.clone();
            drop(link);

            self.resolver.record_connection(route.address);
            if activity.is_verified() {
                self.resolver.record_verified(route.address);
            }

            if is_flap(lifetime, &activity) {
                flaps += 1;
            } else {
                flaps = 0;
                backoff.reset();
            }

            if activity.is_wrong_peer() || flaps > FLAPS_MAX {
                self.avoid_address(route, &mut backoff).await;
                link = self.dial(&mut backoff).await;
                continue;
            }

            let began = Instant::now();
            link = match self.reconnect(route, inbox.traffic()).await {
                Ok(again) => again,
                Err(error) => {
                    self.set(State::Down(connect_error(&error)));
                    if suggests_crash(&error, was_closed) {
                        let refused = error.kind() == io::ErrorKind::ConnectionRefused;
                        inbox.peer_lost(self.to.node.clone(), refused).await;

                        // The connection was short because the peer crashed, not because the link
                        // flaps. Forget the flaps, so that its next crash is detected too.
                        if lifetime >= FLAP {
                            flaps = 0;
                            backoff.reset();
                        }
                    }

                    // A path that is slow to fail may be overloaded, and a burst would add to that.
                    backoff.raise_to(began.elapsed());
                    // An immediate retry would fail too, and compete with the election.
                    tokio::time::sleep(PAUSE_MIN).await;
                    self.dial(&mut backoff).await
                }
            };
        }
    }

    /// Backs off from an address at which another node answers (DNS may be stale) or connections
    /// flap.
    async fn avoid_address(&self, route: Route, backoff: &mut Backoff) {
        self.resolver.avoid(route.address);
        self.set(State::untried());

        backoff.raise_to(self.backoff_max);
        let limit = if self.is_lease_at_stake(backoff) { self.backoff_max } else { PAUSE_MAX };
        self.pause(backoff, limit).await;
    }

    /// Waits out the backoff, for at most `limit`. A sign of life from the peer may shorten the
    /// wait, and its name is then resolved afresh.
    async fn pause(&self, backoff: &mut Backoff, limit: Duration) {
        let is_alive = backoff.wait(limit, &self.alive).await;
        if is_alive {
            self.resolver.clear_cache();
        }
    }

    /// Returns the longest pause that may follow a connection attempt now.
    fn pause_limit(&self, backoff: &Backoff) -> Duration {
        let short = self.backoff_max.min(DIAL_PAUSE_MAX);
        let Some(pacing) = self.pacing else { return short };

        if self.is_lease_at_stake(backoff) {
            short
        } else if pacing.has_joined || self.inbox.has_address_of(&self.from) {
            // This member was added or moved, so the peer's configured list may lack it. After
            // losing its disk the peer would not connect here, and must be reached before it
            // bootstraps a second cluster.
            short.max(pacing.bootstrap_pause)
        } else {
            PAUSE_MAX
        }
    }

    /// Whether this member leads, and a reconnect may still be in time to renew its lease. The
    /// pause tolerance leaves only `backoff_max` for that.
    fn is_lease_at_stake(&self, backoff: &Backoff) -> bool {
        let Some(Pacing { lease, .. }) = self.pacing else { return false };
        let heartbeat_at = *self.heartbeat_at.lock().unwrap_or_else(PoisonError::into_inner);
        backoff.outage() < lease && heartbeat_at.is_some_and(|at| at.elapsed() < lease)
    }

    fn record_heartbeat(&self, now: Instant) {
        *self.heartbeat_at.lock().unwrap_or_else(PoisonError::into_inner) = Some(now);
    }

    /// Sends a request and waits for the reply. Fails at once if there is no connection.
    pub(super) async fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        if request.body.kind() == RequestKind::AppendEntries {
            self.record_heartbeat(Instant::now());
        }

        let Connection { protocol, activity } = self.connection()?;
        let sender = request.from.clone();
        let call = pin!(protocol.call(self.inbox.seal(request, context)));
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
        link.connection.protocol.clone().call(Envelope::bare(request, TraceContext::NONE)).await
    }

    /// Sends a heartbeat. On a gRPC connection, drops it to have it resent by [`Peer::call`].
    pub(super) fn send_heartbeat(&self, heartbeat: PendingHeartbeat, deadline: Duration) {
        let now = Instant::now();
        self.record_heartbeat(now);

        let state = self.lock();
        let Connection { protocol, activity } = match &*state {
            State::Up(connection) => connection,
            State::Down(error) => return heartbeat.end(Err(error.clone())),
        };
        let Protocol::Frames(frame_client) = protocol else { return };

        activity.record_request(now);
        frame_client.send_heartbeat(heartbeat, self.inbox.addresses().as_ref(), now, deadline);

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
        // A vanished machine sends no end of file, and its replacement may have another address. So
        // check the connection early: the deadline may outlast the reply's usefulness.
        let interval = (deadline / OVERDUE_DIVISOR).min(OVERDUE_MAX);
        let began = Instant::now();

        let answer = loop {
            activity.record_request(Instant::now());
            let wait = interval.min(deadline.saturating_sub(began.elapsed()));
            if let Ok(answer) = tokio::time::timeout(wait, call.as_mut()).await {
                break answer;
            }

            if activity.silence(Instant::now()) >= interval {
                self.suspect.notify_one();
            }
            if wait.is_zero() || began.elapsed() >= deadline {
                return Err(CallError::Timeout);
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

    /// Reports a sign of life from the peer. If the connection is down, this prompts a dial.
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
        // Then one group's mismatch with the peer need not close the connection for all groups.
        if inbox.admission().has_several_groups() {
            link.connection.activity.mark_shared();
        }

        self.set(State::Up(link.connection.clone()));
        inbox.peer_connected(self.to.node.clone()).await;

        let unusable = self.until_unusable(link.connection.clone(), link.route.connect_time);
        let was_closed = tokio::select! {
            biased;
            () = link.ended() => true,
            () = unusable => false,
        };

        self.set(State::Down(CallError::Closed));
        inbox.peer_closed(self.to.node.clone()).await;
        (since.elapsed(), was_closed)
    }

    /// Returns when a wrong peer has answered, or a request and then a ping have gone unanswered.
    async fn until_unusable(&self, connection: Connection, connect_time: Duration) {
        let Connection { protocol, activity } = connection;
        loop {
            self.suspect.notified().await;
            if activity.is_wrong_peer() {
                return;
            }
            let silence = activity.silence(Instant::now());
            if silence.is_zero() {
                continue;
            }

            // The reply may be waiting for the peer's disk, but the answer to a ping does not. The
            // longer the caller has waited for the reply, the more time the ping gets.
            let silence_max = (self.backoff_max * 2).max(activity.latency_allowance(connect_time));
            let ping_time = silence_max.max(silence.min(OVERDUE_MAX)) / 2;
            let wait = ping_time.max(silence_max.saturating_sub(silence));
            let is_answered = tokio::time::timeout(wait, protocol.ping()).await.is_ok();

            // Any bytes received during the ping show that the connection works.
            let is_dead = !is_answered && activity.silence(Instant::now()) >= silence + wait;
            if is_dead || activity.is_wrong_peer() {
                return;
            }

            // Discards the suspicions that were raised meanwhile, which this check has settled.
            pin!(self.suspect.notified()).enable();
        }
    }

    /// Reconnects at once, to distinguish a dead peer from a broken connection. Uses the same
    /// address, since a refusal at another one says nothing about the peer. Retries an attempt that
    /// is cut off, because a dying process closes its sockets one by one.
    async fn reconnect(&self, route: Route, traffic: &Arc<Traffic>) -> io::Result<Link> {
        let wait_max = self.backoff_max.max(RECONNECT_TIMEOUT_MIN).max(route.connect_time * 2);
        let limit = Instant::now() + wait_max;

        let mut pause = Duration::ZERO;
        loop {
            match Link::connect(&self.to, route.address, wait_max, traffic.clone()).await {
                Err(error) if is_cut_off(&error) && Instant::now() < limit => {
                    // Usually the listener has just closed, and the next attempt is refused.
                    if !pause.is_zero() {
                        tokio::time::sleep_until(limit.min(Instant::now() + pause)).await;
                    }
                    pause = (pause * 4).max(PAUSE_MIN);
                }
                done => return done,
            }
        }
    }

    /// Tries until the peer is reached. Attempts overlap, so that one that hangs does not delay the
    /// next.
    async fn dial(self: &Arc<Self>, backoff: &mut Backoff) -> Link {
        let mut attempts = JoinSet::new();
        let mut long_attempt: Option<AbortHandle> = None;
        loop {
            if attempts.len() < ATTEMPTS_MAX {
                let peer = self.clone();
                let traffic = self.inbox.traffic().clone();
                let is_long = long_attempt.as_ref().is_none_or(AbortHandle::is_finished);
                let factor = if is_long { LONG_ATTEMPT_FACTOR } else { 1 };
                let attempt = attempts.spawn(async move { peer.attempt(&traffic, factor).await });
                if is_long {
                    long_attempt = Some(attempt);
                }
            }

            let limit = self.pause_limit(backoff);
            let mut pause = pin!(self.pause(backoff, limit));
            loop {
                tokio::select! {
                    biased;
                    Some(done) = attempts.join_next() => match done {
                        Ok(Ok(link)) => return link,
                        Ok(Err(error)) => self.set(State::Down(connect_error(&error))),
                        Err(_) => {}
                    },
                    () = &mut pause => break,
                }
            }
        }
    }

    /// Resolves the name and connects once, with the connect timeout multiplied by `factor`. If the
    /// lookup fails, tries the last known address.
    async fn attempt(&self, traffic: &Arc<Traffic>, factor: u32) -> io::Result<Link> {
        let limit = (self.backoff_max * ATTEMPT_PAUSES).max(ATTEMPT_TIMEOUT_MIN);
        let connect = |address| {
            let to = self.to.clone();
            let traffic = traffic.clone();
            async move { Link::connect(&to, address, limit * factor, traffic).await }
        };

        // With an address to fall back on, a slow name server is given up sooner.
        let fallback = self.resolver.fallback();
        let lookup_limit = if fallback.is_some() { limit / 4 } else { limit };
        match (self.resolver.addresses(lookup_limit).await, fallback) {
            (Ok(addresses), _) => race::first(addresses, connect).await,
            (Err(error), Some(fallback)) => connect(fallback).await.map_err(|_| error),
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

/// Whether a connection ended too soon to show that the link works.
fn is_flap(lifetime: Duration, activity: &Activity) -> bool {
    if activity.is_verified() {
        lifetime < FLAP
    } else if activity.has_requested() {
        // The peer never replied, so this was no better than a failed attempt.
        lifetime < PAUSE_MAX
    } else {
        lifetime < IDLE_FLAP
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
