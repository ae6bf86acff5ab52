//! Keeps a connection to the peer in use, and replaces it when it ends. `peer.rs` has an overview.

use std::pin::pin;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::super::activity::Activity;
use super::super::backoff::{PAUSE_MAX, PAUSE_MIN};
use super::super::error::connect_error;
use super::super::link::{Connection, Link, Route};
use super::dial::Dialler;
use super::reconnect::suggests_crash;
use super::{Peer, State};
use crate::host::sync::Arc;
use crate::raft::message::CallError;

/// A connection that ends sooner than this is a flap.
const FLAP: Duration = Duration::from_millis(20);
/// The same for a connection without requests. It is short, because a follower detects its
/// leader's crash through such a connection.
const IDLE_FLAP: Duration = Duration::from_millis(100);
/// After more consecutive flaps the address is avoided and dialling pauses, so that a server that
/// accepts and closes is not flooded.
const FLAPS_MAX: u32 = 3;

struct Lifecycle {
    peer: Arc<Peer>,
    dialler: Dialler,
    /// The number of consecutive connections that have ended too soon.
    flaps: u32,
    /// Holds the connections that a redial has replaced, until their calls have ended.
    retired: JoinSet<()>,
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
#[derive(Debug)]
enum Ending {
    /// The other side closed it.
    Closed,
    /// It fell silent, and its replacement was refused.
    Refused,
    /// It fell silent, and this replacement is ready.
    Replaced(Box<Link>),
    /// It was silent for a lease, and its replacement is still being dialled.
    Expired,
    /// A wrong peer answered, or it is one flap too many.
    Useless,
    /// It was never verified, and the peer's name no longer has its address.
    Outdated,
}

impl Peer {
    /// Keeps a connection to the peer open, reconnecting as needed. Never returns.
    pub(in super::super) async fn maintain(self: Arc<Self>) {
        let dialler = Dialler::new(self.clone());
        let mut lifecycle = Lifecycle { dialler, peer: self, flaps: 0, retired: JoinSet::new() };
        let mut next = (lifecycle.dialler.dial().await, Origin::Dial);
        loop {
            next = lifecycle.use_link(next).await;
        }
    }
}

impl Lifecycle {
    /// Makes a connection available to calls until it ends. Returns the next one.
    async fn use_link(&mut self, (mut link, origin): (Link, Origin)) -> (Link, Origin) {
        let since = Instant::now();
        self.open(&link).await;

        let peer = self.peer.clone();
        let outdated = peer.until_outdated(&link, origin == Origin::Dial);
        let (connection, route) = (link.connection.clone(), link.route);
        let ending = tokio::select! {
            biased;
            () = link.ended() => Ending::Closed,
            ending = self.until_given_up(&connection, route, since) => ending,
            () = outdated, if origin != Origin::Reconnect => Ending::Outdated,
            next = peer.redial(route.address) => {
                self.retire(link);
                return (next, Origin::Dial);
            }
        };

        peer.set(State::Down(self.dialler.failure().unwrap_or(CallError::Closed)));
        peer.inbox.peer_closed(peer.to.node.clone()).await;
        // Resent heartbeats of a silent connection would be old, and hold up the new ones.
        if matches!(ending, Ending::Replaced(_)) {
            connection.protocol.expire_heartbeats();
        }
        drop(link);

        self.replace(ending, route, &connection.activity, since.elapsed()).await
    }

    async fn open(&mut self, link: &Link) {
        let peer = &self.peer;
        self.dialler.cancel();
        *peer.address.lock() = Some(link.route.address.ip().to_canonical());
        // Then one group's mismatch with the peer need not close the connection for all groups.
        if peer.inbox.admission().has_several_groups() {
            link.connection.activity.mark_shared();
        }

        peer.set(State::Up(link.connection.clone()));
        peer.inbox.peer_connected(peer.to.node.clone()).await;
    }

    /// Closes a working connection once its calls have had their time. The new connection may reach
    /// the same process, whose replies must not be lost: they may be votes in another group.
    fn retire(&mut self, link: Link) {
        let calls_max = self.silence_max(link.route);
        // The set keeps finished tasks until they are joined.
        while self.retired.try_join_next().is_some() {}
        self.retired.spawn(async move {
            sleep(calls_max).await;
            drop(link);
        });
    }

    /// Dials whenever the connection falls silent. Returns unless it recovers first.
    async fn until_given_up(
        &mut self,
        connection: &Connection,
        route: Route,
        since: Instant,
    ) -> Ending {
        let peer = self.peer.clone();
        let activity = &connection.activity;
        loop {
            peer.until_suspect(connection).await;
            let received = activity.next_bytes();
            let is_flap = is_flap(since.elapsed(), activity);
            if activity.is_wrong_peer() || (is_flap && self.flaps >= FLAPS_MAX) {
                return Ending::Useless;
            }

            // A silent path may be overloaded, and a burst of attempts would add to that.
            if !is_flap {
                self.dialler.backoff.reset();
            }
            self.dialler.backoff.raise_to(peer.pause_max());
            self.record_address(route, activity);
            peer.set(State::Silent(connection.clone()));

            let time_left =
                self.silence_max(route).saturating_sub(activity.silence(Instant::now()));
            tokio::select! {
                biased;
                () = received => {}
                link = self.dialler.dial_unless_refused() => {
                    return link.map_or(Ending::Refused, |link| Ending::Replaced(Box::new(link)));
                }
                () = sleep(time_left) => return Ending::Expired,
            }

            self.dialler.cancel();
            peer.set(State::Up(connection.clone()));
        }
    }

    /// Returns how long a silent connection stays in use: for a lease, or for longer if the peer is
    /// too far away for that lease. Its reply then measures the distance for `too_far`.
    fn silence_max(&self, route: Route) -> Duration {
        let configured = self.peer.pacing.map(|pacing| pacing.lease);
        let requested = self.peer.renewal.lock().map(|renewal| renewal.lease);
        configured.max(requested).unwrap_or(PAUSE_MAX).max(route.connect_time * 2)
    }

    /// Returns the successor of a connection that has ended.
    async fn replace(
        &mut self,
        ending: Ending,
        route: Route,
        activity: &Activity,
        lifetime: Duration,
    ) -> (Link, Origin) {
        if let Ending::Outdated = ending {
            return (self.dialler.dial().await, Origin::Correction);
        }

        self.record_address(route, activity);
        self.flaps = if is_flap(lifetime, activity) { self.flaps + 1 } else { 0 };
        // The outage of an expired connection has begun with its silence.
        if self.flaps == 0 && !matches!(ending, Ending::Expired) {
            self.dialler.backoff.reset();
        }

        // `Ending::Useless` has the same two causes, but does not decide this: a wrong or flapping
        // peer may close the connection first.
        let is_bad_address = activity.is_wrong_peer() || self.flaps > FLAPS_MAX;
        match ending {
            Ending::Replaced(link) => return (*link, Origin::Dial),
            _ if is_bad_address => self.dialler.avoid(route.address).await,
            Ending::Closed => return self.reconnect(route, lifetime, true).await,
            Ending::Refused => return self.reconnect(route, lifetime, false).await,
            Ending::Expired | Ending::Useless | Ending::Outdated => {}
        }
        (self.dialler.dial().await, Origin::Dial)
    }

    /// Reconnects, and reports a failure that suggests a crash. Dials if that takes long or fails.
    async fn reconnect(
        &mut self,
        route: Route,
        lifetime: Duration,
        was_closed: bool,
    ) -> (Link, Origin) {
        let Lifecycle { peer, dialler, flaps, .. } = self;
        let began = Instant::now();
        let outcome = {
            // The reconnect's SYN may be lost, and the lease cannot wait for its timeout.
            let dial = pin!(async {
                sleep(peer.reconnect_head_start()).await;
                dialler.backoff.raise_to(peer.pause_max());
                dialler.dial().await
            });
            tokio::select! {
                biased;
                outcome = peer.reconnect(route) => outcome,
                link = dial => return (link, Origin::Dial),
            }
        };
        let error = match outcome {
            Ok(link) => return (link, Origin::Reconnect),
            Err(error) => error,
        };

        peer.set(State::Down(connect_error(&error)));
        if suggests_crash(&error, was_closed) {
            let is_refused = error.kind() == std::io::ErrorKind::ConnectionRefused;
            peer.inbox.peer_lost(peer.to.node.clone(), is_refused).await;

            // The connection was short because the peer crashed, not because the link flaps.
            // Forget the flaps, so that its next crash is detected too.
            if lifetime >= FLAP {
                *flaps = 0;
                dialler.backoff.reset();
            }
        }

        // A path that is slow to fail may be overloaded, and a burst would add to that.
        dialler.backoff.raise_to(began.elapsed());
        // An immediate retry would fail too, and compete with the election.
        sleep(PAUSE_MIN).await;
        (dialler.dial().await, Origin::Dial)
    }

    /// Tells the resolver where the peer was, so that the next attempts prefer that address.
    fn record_address(&self, route: Route, activity: &Activity) {
        self.peer.resolver.record_connection(route.address);
        if activity.is_verified() {
            self.peer.resolver.record_verified(route.address);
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
