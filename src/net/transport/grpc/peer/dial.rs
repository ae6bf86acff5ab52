//! Opens a connection to the peer: decides when each attempt starts, and how long it may take.
//!
//! At the default tolerance, an attempt gets 0.6 s while a lease is at stake, and otherwise 2.4 s.
//! One attempt at a time is the *long attempt*, and gets 9.6 s. `peer.rs` lists the other times.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until};

use super::super::backoff::{Backoff, PAUSE_MAX};
use super::super::error::{connect_error, first_connect_error, lookup_error};
use super::super::link::{Link, Progress};
use super::super::race;
use super::{Peer, State};
use crate::host::sync::{Arc, Weak};
use crate::net::transport::LOOKUP_TIME_MAX;
use crate::raft::message::CallError;

/// The cap on `backoff_max` as a pause between attempts: a peer that restarts without its disk
/// waits only a second for contact before it bootstraps a cluster.
const DIAL_PAUSE_MAX: Duration = Duration::from_millis(500);
/// The timeout of a connection attempt, in multiples of `backoff_max`. By default it just exceeds
/// the longest round trip of the recommended tolerance, which TCP's handshake takes.
const ATTEMPT_PAUSES: u32 = 10;
/// The least timeout, however small `backoff_max` is.
const ATTEMPT_TIMEOUT_MIN: Duration = Duration::from_millis(200);
/// One attempt at a time gets this multiple of the timeout, to reach a slow or distant peer.
const LONG_ATTEMPT_FACTOR: u32 = 16;
/// While no lease is at stake, attempts are rare, and each gets up to this multiple. Behind a local
/// proxy, all round trips of the handshakes count against the timeout.
const PATIENT_ATTEMPT_FACTOR: u32 = 4;
/// The number of attempts that follow a shortened pause when a dial begins. By default, those
/// pauses are 2, 4, 8, 16 and 32 ms.
const EARLY_ATTEMPTS: usize = 5;
/// The maximum number of concurrent attempts. Attempts overlap, so that a hanging one does not
/// delay the next. There is room for one in each pause of a timeout, the early ones, and the long
/// attempt.
const ATTEMPTS_MAX: usize = ATTEMPT_PAUSES as usize + EARLY_ATTEMPTS + 1;

/// Dials one peer. Its attempts outlive a dropped call, so the next call continues them.
#[derive(Debug)]
pub(super) struct Dialler {
    peer: Arc<Peer>,
    pub(super) backoff: Backoff,
    attempts: Attempts,
}

#[derive(Debug, Default)]
struct Attempts {
    running: JoinSet<io::Result<Link>>,
    /// The latest one with the long timeout.
    long: Option<AbortHandle>,
    /// Each is dropped with its attempt.
    progress: Vec<Weak<Progress>>,
    /// The error of the latest one that failed.
    failure: Option<CallError>,
}

impl Dialler {
    pub(super) fn new(peer: Arc<Peer>) -> Dialler {
        let backoff = Backoff::new(&peer.from, &peer.to.node);
        Dialler { peer, backoff, attempts: Attempts::default() }
    }

    /// Dials until the peer is reached.
    pub(super) async fn dial(&mut self) -> Link {
        loop {
            if let Some(link) = self.round().await {
                return link;
            }
        }
    }

    /// Dials until the peer is reached, or has refused an attempt.
    pub(super) async fn dial_unless_refused(&mut self) -> Option<Link> {
        loop {
            let link = self.round().await;
            if link.is_some() || self.failure() == Some(CallError::Refused) {
                return link;
            }
        }
    }

    /// Ends all attempts, because a connection works.
    pub(super) fn cancel(&mut self) {
        self.attempts = Attempts::default();
    }

    pub(super) fn failure(&self) -> Option<CallError> {
        self.attempts.failure.clone()
    }

    /// Backs off from an address at which another node answers (DNS may be stale) or connections
    /// flap.
    pub(super) async fn avoid(&mut self, address: SocketAddr) {
        let limit = if self.is_lease_at_stake() { self.peer.pause_max() } else { PAUSE_MAX };
        let Dialler { peer, backoff, .. } = self;
        peer.resolver.avoid(address);
        peer.resolver.refresh();
        peer.set(State::untried());

        backoff.raise_to(peer.pause_max());
        tokio::select! {
            biased;
            is_alive = backoff.wait(limit, &peer.alive) => if is_alive {
                peer.resolver.expire();
            },
            () = peer.resolver.until_new_address() => {}
        }
    }

    /// Starts an attempt. Returns when any attempt has succeeded, or the next one is due.
    async fn round(&mut self) -> Option<Link> {
        let is_urgent = self.is_lease_at_stake();
        let limit = self.pause_limit(is_urgent);
        let Dialler { peer, backoff, attempts } = self;
        peer.resolver.refresh();
        attempts.start(peer, is_urgent);

        let mut pause = pin!(backoff.wait(limit, &peer.alive));
        let mut is_due = false;
        loop {
            // A second handshake would only slow down a busy peer. But behind a proxy the first
            // may hang, so it gets no more than the longest pause for each of its steps.
            let now = Instant::now();
            let held_until = attempts.advanced_at().map_or(now, |at| at + limit);
            if is_due && held_until <= now {
                return None;
            }

            tokio::select! {
                biased;
                Some(done) = attempts.running.join_next() => match done {
                    Ok(Ok(link)) => return Some(link),
                    Ok(Err(error)) => attempts.record_failure(peer, &error),
                    Err(_) => {}
                },
                is_alive = &mut pause, if !is_due => {
                    if is_alive {
                        break;
                    }
                    is_due = true;
                }
                () = peer.alive.notified(), if is_due => break,
                () = sleep_until(held_until), if is_due => {}
                () = peer.resolver.until_new_address() => attempts.start(peer, is_urgent),
            }
        }

        // The peer has shown a sign of life, perhaps from a new address.
        peer.resolver.expire();
        None
    }

    /// Returns the longest pause that may follow a connection attempt now.
    fn pause_limit(&self, is_urgent: bool) -> Duration {
        let peer = &self.peer;
        let short = peer.pause_max().min(DIAL_PAUSE_MAX);
        let Some(pacing) = peer.pacing else { return short };

        if is_urgent {
            short
        } else if pacing.has_joined || peer.inbox.has_moved() {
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
    fn is_lease_at_stake(&self) -> bool {
        let Some(pacing) = self.peer.pacing else { return false };
        let renewal = *self.peer.renewal.lock();
        self.backoff.outage() < pacing.lease
            && renewal.is_some_and(|renewal| renewal.at.elapsed() < pacing.lease)
    }
}

impl Attempts {
    /// Starts an attempt at the known addresses, unless too many run or the first lookup does.
    fn start(&mut self, peer: &Arc<Peer>, is_urgent: bool) {
        let addresses = peer.resolver.addresses_to_try(is_urgent);
        let awaits_lookup = addresses.is_empty() && peer.resolver.failure().is_none();
        if awaits_lookup || self.running.len() >= ATTEMPTS_MAX {
            return;
        }

        let progress = Arc::new(Progress::default());
        self.progress.retain(|progress| progress.strong_count() > 0);
        self.progress.push(Arc::downgrade(&progress));

        let is_long = self.long.as_ref().is_none_or(AbortHandle::is_finished);
        let limit = peer.attempt_timeout(is_long, is_urgent);
        let peer = peer.clone();
        let attempt =
            self.running.spawn(async move { peer.attempt(addresses, limit, progress).await });
        if is_long {
            self.long = Some(attempt);
        }
    }

    /// Returns the last time at which the handshake of a running attempt advanced.
    fn advanced_at(&self) -> Option<Instant> {
        self.progress.iter().filter_map(|progress| progress.upgrade()?.advanced_at()).max()
    }

    fn record_failure(&mut self, peer: &Peer, error: &io::Error) {
        let has_answered = peer.address.lock().is_some();
        let failure = match peer.resolver.failure() {
            Some(failure) => lookup_error(&failure),
            None if has_answered => connect_error(error),
            None => first_connect_error(error),
        };

        if let State::Down(known) = &mut *peer.state.lock() {
            known.clone_from(&failure);
        }
        self.failure = Some(failure);
    }
}

impl Peer {
    /// Opens another connection when the driver asks for one, because the wrong process answers at
    /// `address`. The driver repeats its request, so each gets one lookup and one attempt.
    pub(super) async fn redial(&self, address: SocketAddr) -> Link {
        loop {
            self.inbox.until_redial(&self.to.node).await;
            self.resolver.avoid(address);
            self.resolver.look_up_again(LOOKUP_TIME_MAX).await;

            let addresses = self.resolver.addresses_to_try(false);
            let limit = self.attempt_timeout(false, false);
            if let Ok(link) = self.attempt(addresses, limit, Arc::default()).await {
                return link;
            }
        }
    }

    /// Connects to one of the addresses, with the connect timeout `limit`.
    pub(super) async fn attempt(
        &self,
        addresses: Vec<SocketAddr>,
        limit: Duration,
        progress: Arc<Progress>,
    ) -> io::Result<Link> {
        let connect = |address| {
            let to = self.to.clone();
            let traffic = self.inbox.traffic().clone();
            let progress = progress.clone();
            async move { Link::connect(&to, address, limit, traffic, &progress).await }
        };
        race::first(addresses, connect).await
    }

    /// Returns the longest pause between attempts while a lease is at stake.
    pub(super) fn pause_max(&self) -> Duration {
        self.backoff_max
    }

    /// Returns the timeout of an attempt. `is_urgent`: a lease is at stake.
    fn attempt_timeout(&self, is_long: bool, is_urgent: bool) -> Duration {
        let short = (self.backoff_max * ATTEMPT_PAUSES).max(ATTEMPT_TIMEOUT_MIN);
        match self.pacing {
            _ if is_long => short * LONG_ATTEMPT_FACTOR,
            // Elections allow for a round trip of up to a fifth of the lease. So a timeout of one
            // lease leaves the handshakes five such round trips.
            Some(pacing) if !is_urgent => pacing.lease.clamp(short, short * PATIENT_ATTEMPT_FACTOR),
            _ => short,
        }
    }
}
