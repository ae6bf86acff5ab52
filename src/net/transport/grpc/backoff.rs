//! Paces the connection attempts to one peer, with exponential backoff and jitter. An inbound
//! connection or request from that peer prompts an earlier attempt.

use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt as _, SeedableRng as _};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use crate::raft::config::{Config, RECONNECT_BACKOFF};
use crate::raft::types::NodeId;

/// The first pause between attempts. It doubles up to [`PAUSE_MAX`].
pub(super) const PAUSE_MIN: Duration = Duration::from_millis(2);
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Jitter shortens a pause to no less than this share. It never lengthens one, so limits hold.
const JITTER_MIN: f64 = 0.8;
/// After this time without a contact, the next one gets the shortest pause again. It is longer
/// than [`PAUSE_MAX`], so that two members whose handshakes fail do not keep prompting each other.
const QUIET_PERIOD: Duration = Duration::from_secs(3);
/// The bounds on the time allowed to connect to a peer while it listens for a cluster. The upper
/// one covers the longest round trip of the recommended tolerance.
const CONTACT_TIME_MIN: Duration = Duration::from_millis(250);
const CONTACT_TIME_MAX: Duration = Duration::from_millis(600);

/// The settings that decide when a pause may exceed `GrpcConfig::backoff_max`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pacing {
    /// The longest time for which a lease outlasts a broken connection.
    pub(super) lease: Duration,
    /// Whether the member was started to join an existing cluster.
    pub(super) has_joined: bool,
    /// The longest pause that still reaches a peer with an empty disk before it bootstraps.
    pub(super) bootstrap_pause: Duration,
}

impl Pacing {
    /// `listen_time` is how long a member with an empty disk waits for contact.
    pub(super) fn new(config: &Config, listen_time: Duration) -> Pacing {
        // The peer accepts a connection one round trip after its first segment has arrived, and
        // then listens until it gets a request.
        let contact_time = config.timing.distance_max().saturating_add(RECONNECT_BACKOFF);
        let contact_time = contact_time.clamp(CONTACT_TIME_MIN, CONTACT_TIME_MAX);
        Pacing {
            lease: config.timing.promise,
            has_joined: config.join_existing,
            bootstrap_pause: listen_time.saturating_sub(contact_time),
        }
    }
}

/// The pauses during one outage of a connection.
#[derive(Debug)]
pub(super) struct Backoff {
    outage_began: Instant,
    pause: Duration,
    /// The pause after an inbound contact. It doubles too, as a one-way partition keeps them
    /// coming.
    prompted_pause: Duration,
    prompted_at: Instant,
    jitter: Xoshiro256PlusPlus,
}

impl Backoff {
    pub(super) fn new(from: &NodeId, to: &NodeId) -> Backoff {
        // The names give each link its own jitter, and keep a simulation repeatable.
        let seed = crc32fast::hash(format!("{from} {to}").as_bytes());
        Backoff {
            outage_began: Instant::now(),
            pause: PAUSE_MIN,
            prompted_pause: PAUSE_MIN,
            prompted_at: Instant::now(),
            jitter: Xoshiro256PlusPlus::seed_from_u64(seed.into()),
        }
    }

    /// Begins a new outage, with the shortest pauses.
    pub(super) fn reset(&mut self) {
        self.outage_began = Instant::now();
        self.pause = PAUSE_MIN;
        self.prompted_pause = PAUSE_MIN;
    }

    pub(super) fn outage(&self) -> Duration {
        self.outage_began.elapsed()
    }

    /// Skips the pauses that are shorter than `pause`.
    pub(super) fn raise_to(&mut self, pause: Duration) {
        self.pause = self.pause.max(pause).min(PAUSE_MAX);
    }

    /// Waits until the next attempt is due, at most for `limit`. Returns whether `alive` has
    /// reported a contact from the peer, which may shorten the wait.
    pub(super) async fn wait(&mut self, limit: Duration, alive: &Notify) -> bool {
        let began = Instant::now();
        let pause = self.pause.mul_f64(self.jitter.random_range(JITTER_MIN..1.0)).min(limit);
        self.raise_to(self.pause * 2);

        tokio::select! {
            biased;
            () = alive.notified() => {}
            () = sleep_until(began + pause) => return false,
        }

        if self.prompted_at.elapsed() > QUIET_PERIOD {
            self.prompted_pause = PAUSE_MIN;
        }
        let pause = pause.min(self.prompted_pause);
        self.prompted_at = Instant::now();
        self.prompted_pause = (self.prompted_pause * 2).min(PAUSE_MAX);
        sleep_until(began + pause).await;
        true
    }
}
