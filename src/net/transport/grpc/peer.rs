//! One peer: the task that keeps exactly one connection to it, and the calls that use it.
//!
//! When a connection ends, the task reconnects at once to the same address, to learn whether the
//! peer has crashed. If that fails, it dials: it retries the known addresses with backoff, and
//! resolves the name meanwhile.

use std::future::pending;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::{Pin, pin};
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
use super::resolver::{Resolver, resolve_once};
use super::server::KEEPALIVE;
use crate::host::sync::{Arc, Mutex};
use crate::net::transport::{Inbox, LOOKUP_TIME_MAX, PendingHeartbeat};
use crate::net::wire::Envelope;
use crate::observe::observer::Traffic;
use crate::raft::message::{CallError, Reply, Request, RequestKind};
use crate::raft::types::{NodeId, TraceContext};

/// The cap on `backoff_max` as a pause between attempts: a peer that restarts without its disk
/// waits only a second for contact before it bootstraps a cluster.
const DIAL_PAUSE_MAX: Duration = Duration::from_millis(500);
/// The timeout of a connection attempt, in multiples of `backoff_max`. By default it just exceeds
/// the longest round trip of the recommended tolerance, which TCP's handshake takes.
const ATTEMPT_PAUSES: u32 = 10;
/// The maximum number of concurrent attempts, so that a hanging one does not delay the next. The
/// extra six are the first five, which start sooner, and the long attempt.
const ATTEMPTS_MAX: usize = ATTEMPT_PAUSES as usize + 6;
/// One attempt at a time gets this multiple of the timeout, to reach a slow or distant peer.
const LONG_ATTEMPT_FACTOR: u32 = 16;
/// While no lease is at stake, attempts are rare, and each gets up to this multiple. Behind a local
/// proxy, all round trips of the handshakes count against the timeout.
const PATIENT_ATTEMPT_FACTOR: u32 = 4;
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
/// The time by which the server's keepalive may be late, and which a ping then gets.
const KEEPALIVE_GRACE: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Peer {
    from: NodeId,
    to: Arc<Target>,
    resolver: Arc<Resolver>,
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
    /// Notified when the peer connects, possibly from a new address, while our connection is up.
    reconnected: Notify,
}

#[derive(Debug)]
enum State {
    Up(Connection),
    /// The error with which a call fails at once.
    Down(CallError),
}

/// The connection attempts of one dial.
#[derive(Debug, Default)]
struct Attempts {
    running: JoinSet<io::Result<Link>>,
    /// The latest one with the long timeout.
    long: Option<AbortHandle>,
}

/// How a connection was made.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Origin {
    Dial,
    /// A dial after [`Ending::Outdated`]. It never ends that way itself, because some names give
    /// another address in each answer.
    Correction,
    Reconnect,
}

/// Why a connection ended.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Ending {
    /// The other side closed it.
    Closed,
    /// It fell silent, or a wrong peer answered.
    Unusable,
    /// It was never verified, and the peer's name no longer has its address.
    Outdated,
}

impl State {
    fn untried() -> State {
        State::Down(CallError::Unreachable("no connection yet".to_owned()))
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
            heartbeat_at: Mutex::default(),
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

    /// Keeps a connection to the peer open, reconnecting as needed. Never returns.
    pub(super) async fn maintain(self: Arc<Self>) {
        let inbox = &self.inbox;
        let mut backoff = Backoff::new(&self.from, &self.to.node);
        let mut flaps = 0;
        let mut link = self.dial(&mut backoff).await;
        let mut origin = Origin::Dial;

        loop {
            let (lifetime, ending) = self.use_link(&mut link, origin).await;
            let route = link.route;
            let activity = link.connection.activity.clone();
            drop(link);

            if ending == Ending::Outdated {
                link = self.dial(&mut backoff).await;
                origin = Origin::Correction;
                continue;
            }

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
                origin = Origin::Dial;
                continue;
            }

            let began = Instant::now();
            (link, origin) = match self.reconnect(route, inbox.traffic()).await {
                Ok(again) => (again, Origin::Reconnect),
                Err(error) => {
                    self.set(State::Down(connect_error(&error)));
                    if suggests_crash(&error, ending == Ending::Closed) {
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
                    (self.dial(&mut backoff).await, Origin::Dial)
                }
            };
        }
    }

    /// Backs off from an address at which another node answers (DNS may be stale) or connections
    /// flap.
    async fn avoid_address(&self, route: Route, backoff: &mut Backoff) {
        self.resolver.avoid(route.address);
        self.resolver.refresh();
        self.set(State::untried());

        backoff.raise_to(self.backoff_max);
        let limit = if self.is_lease_at_stake(backoff) { self.backoff_max } else { PAUSE_MAX };
        tokio::select! {
            biased;
            () = self.pause(backoff, limit) => {}
            () = self.resolver.until_new_address() => {}
        }
    }

    /// Waits out the backoff, for at most `limit`. A sign of life from the peer may shorten the
    /// wait, and its name is then resolved afresh.
    async fn pause(&self, backoff: &mut Backoff, limit: Duration) {
        let is_alive = backoff.wait(limit, &self.alive).await;
        if is_alive {
            self.resolver.expire();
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
        let heartbeat_at = *self.heartbeat_at.lock();
        backoff.outage() < lease && heartbeat_at.is_some_and(|at| at.elapsed() < lease)
    }

    fn record_heartbeat(&self, now: Instant) {
        *self.heartbeat_at.lock() = Some(now);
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

    /// Sends one request on a new connection, and closes the connection. The lookup does not count
    /// against the `deadline`, which scales with the election timeout.
    pub(super) async fn call_once(
        &self,
        request: Request,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        let addresses = resolve_once(&self.to.address, &self.to.net, LOOKUP_TIME_MAX).await;
        let addresses = addresses.map_err(|error| connect_error(&error))?;

        let call = async {
            let link = self.attempt(addresses, deadline).await;
            let link = link.map_err(|error| connect_error(&error))?;
            link.connection.protocol.clone().call(Envelope::bare(request, TraceContext::NONE)).await
        };
        tokio::time::timeout(deadline, call).await.unwrap_or(Err(CallError::Timeout))
    }

    /// Sends a heartbeat. On a gRPC connection, drops it to have it resent by [`Peer::call`].
    pub(super) fn send_heartbeat(&self, heartbeat: PendingHeartbeat, deadline: Duration) {
        let now = Instant::now();
        self.record_heartbeat(now);

        let state = self.state.lock();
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
        match &*self.state.lock() {
            State::Up(connection) => Ok(connection.clone()),
            State::Down(error) => Err(error.clone()),
        }
    }

    /// Reports a sign of life from the peer. If the connection is down, this prompts a dial.
    pub(super) fn notify_alive(&self) {
        if matches!(*self.state.lock(), State::Down(_)) {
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

    /// Makes a connection available to calls until it ends or becomes unusable. Returns its
    /// lifetime, and why it ended.
    async fn use_link(&self, link: &mut Link, origin: Origin) -> (Duration, Ending) {
        let inbox = &self.inbox;
        let since = Instant::now();
        *self.address.lock() = Some(link.route.address.ip().to_canonical());
        // Then one group's mismatch with the peer need not close the connection for all groups.
        if inbox.admission().has_several_groups() {
            link.connection.activity.mark_shared();
        }

        self.set(State::Up(link.connection.clone()));
        inbox.peer_connected(self.to.node.clone()).await;

        let unusable = self.until_unusable(link.connection.clone(), link.route.connect_time);
        let abandoned = self.until_abandoned(link.connection.clone(), link.route.connect_time);
        let silent = until_silent(link.connection.clone(), link.route.connect_time);
        let outdated =
            self.until_outdated(link.route.address, link.connection.activity.clone(), origin);
        let ending = tokio::select! {
            biased;
            () = link.ended() => Ending::Closed,
            () = unusable => Ending::Unusable,
            () = abandoned => Ending::Unusable,
            () = silent => Ending::Unusable,
            () = outdated, if origin != Origin::Reconnect => Ending::Outdated,
        };

        self.set(State::Down(CallError::Closed));
        inbox.peer_closed(self.to.node.clone()).await;
        (since.elapsed(), ending)
    }

    /// Returns if a dial has reached a former address of the peer. Another member may be there now,
    /// and on a follower's idle connection no reply would show that.
    async fn until_outdated(&self, address: SocketAddr, activity: Arc<Activity>, origin: Origin) {
        let is_outdated = tokio::select! {
            biased;
            () = self.resolver.until_outdated(address), if origin == Origin::Dial => true,
            () = self.resolver.recheck(address, || activity.is_verified()) => false,
        };
        if !is_outdated || activity.is_verified() {
            pending::<()>().await;
        }
    }

    /// Returns if the peer has connected anew, and does not answer on this connection. A vanished
    /// host closes nothing, and a follower would otherwise notice that only in an election.
    async fn until_abandoned(&self, connection: Connection, connect_time: Duration) {
        loop {
            self.reconnected.notified().await;
            let wait = OVERDUE_MAX.max(connection.activity.latency_allowance(connect_time));
            if tokio::time::timeout(wait, connection.protocol.ping()).await.is_err() {
                return;
            }
        }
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

    /// Dials until the peer is reached. Attempts overlap, so a hung one does not delay the next.
    async fn dial(self: &Arc<Self>, backoff: &mut Backoff) -> Link {
        let mut attempts = Attempts::default();
        loop {
            let is_urgent = self.is_lease_at_stake(backoff);
            self.resolver.refresh();
            self.start_attempt(&mut attempts, is_urgent);

            let limit = self.pause_limit(backoff);
            let mut pause = pin!(self.pause(backoff, limit));
            loop {
                tokio::select! {
                    biased;
                    Some(done) = attempts.running.join_next() => match done {
                        Ok(Ok(link)) => return link,
                        Ok(Err(error)) => {
                            let cause = self.resolver.failure().unwrap_or(error);
                            self.set(State::Down(connect_error(&cause)));
                        }
                        Err(_) => {}
                    },
                    () = &mut pause => break,
                    () = self.resolver.until_new_address() => {
                        self.start_attempt(&mut attempts, is_urgent);
                    }
                }
            }
        }
    }

    /// Starts an attempt at the known addresses, unless too many run or the first lookup does.
    fn start_attempt(self: &Arc<Self>, attempts: &mut Attempts, is_urgent: bool) {
        let addresses = self.resolver.addresses_to_try(is_urgent);
        let awaits_lookup = addresses.is_empty() && self.resolver.failure().is_none();
        if awaits_lookup || attempts.running.len() >= ATTEMPTS_MAX {
            return;
        }

        let peer = self.clone();
        let is_long = attempts.long.as_ref().is_none_or(AbortHandle::is_finished);
        let limit = self.attempt_timeout(is_long, is_urgent);
        let attempt = attempts.running.spawn(async move { peer.attempt(addresses, limit).await });
        if is_long {
            attempts.long = Some(attempt);
        }
    }

    fn attempt_timeout(&self, is_long: bool, is_urgent: bool) -> Duration {
        let short = (self.backoff_max * ATTEMPT_PAUSES).max(ATTEMPT_TIMEOUT_MIN);
        match self.pacing {
            _ if is_long => short * LONG_ATTEMPT_FACTOR,
            // A lease lasts five of the longest round trips with which a leader is elected.
            Some(Pacing { lease, .. }) if !is_urgent => {
                lease.clamp(short, short * PATIENT_ATTEMPT_FACTOR)
            }
            _ => short,
        }
    }

    /// Connects to one of the addresses, with the connect timeout `limit`.
    async fn attempt(&self, addresses: Vec<SocketAddr>, limit: Duration) -> io::Result<Link> {
        let connect = |address| {
            let to = self.to.clone();
            let traffic = self.inbox.traffic().clone();
            async move { Link::connect(&to, address, limit, traffic).await }
        };
        race::first(addresses, connect).await
    }

    fn set(&self, state: State) {
        *self.state.lock() = state;
    }
}

/// Returns if the server's keepalive has not come, and a ping goes unanswered. Nothing else shows
/// that the idle connection between two followers drops its packets.
async fn until_silent(connection: Connection, connect_time: Duration) {
    let Connection { protocol, activity } = connection;
    loop {
        let received_at = activity.received_at();
        tokio::time::sleep_until(received_at + KEEPALIVE + KEEPALIVE_GRACE).await;
        if activity.received_at() != received_at {
            continue;
        }

        let wait = KEEPALIVE_GRACE.max(activity.latency_allowance(connect_time));
        let _ = tokio::time::timeout(wait, protocol.ping()).await;
        if activity.received_at() == received_at {
            return;
        }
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
