//! What a node knows of its peers, for metrics.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::observer::ClockOffset;
use crate::types::{NodeId, Time, nanos};

/// The gauges of a node's peers. The driver holds a handle to each, so that a heartbeat takes no
/// lock.
#[derive(Debug, Default)]
pub struct Peers {
    known: Mutex<BTreeMap<NodeId, Arc<PeerGauges>>>,
    contact_max: AtomicU64,
}

/// The gauges of one peer.
#[derive(Debug, Default)]
pub struct PeerGauges {
    last_contact: AtomicU64,
    votes: AtomicBool,
    gaps: AtomicU64,
    /// In seconds, as bits.
    clock_offset: AtomicU64,
}

impl Peers {
    /// Every peer that was a follower or a leader since the start.
    #[must_use]
    pub fn known(&self) -> Vec<(NodeId, Arc<PeerGauges>)> {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        known.iter().map(|(name, peer)| (name.clone(), peer.clone())).collect()
    }

    /// How many followers vote, and how many of them are in contact.
    pub(super) fn voters(&self, now: Time) -> (u32, u32) {
        let contact_max = Duration::from_nanos(self.contact_max.load(Ordering::Relaxed));
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let heard = known.values().filter(|peer| peer.votes()).filter_map(|peer| peer.heard());
        heard.fold((0, 0), |(voters, in_contact), heard| {
            (voters + 1, in_contact + u32::from(now.since(heard) < contact_max))
        })
    }

    /// How long a silent peer counts as in contact.
    pub(crate) fn set_contact_max(&self, limit: Duration) {
        self.contact_max.store(nanos(limit), Ordering::Relaxed);
    }

    /// The gauges of that peer, for the driver to keep.
    pub(crate) fn get(&self, name: &NodeId) -> Arc<PeerGauges> {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        known.entry(name.clone()).or_default().clone()
    }
}

impl PeerGauges {
    /// As leader: when the follower was heard last, or when this node began to lead. `None` while
    /// it does not lead.
    #[must_use]
    pub fn heard(&self) -> Option<Time> {
        Some(Time(self.last_contact.load(Ordering::Relaxed))).filter(|at| *at != Time::ZERO)
    }

    /// As leader: whether the follower votes.
    #[must_use]
    pub fn votes(&self) -> bool {
        self.votes.load(Ordering::Relaxed)
    }

    /// How often the leader, or a follower, was silent for more than two heartbeats and then heard
    /// again.
    #[must_use]
    pub fn gaps(&self) -> u64 {
        self.gaps.load(Ordering::Relaxed)
    }

    /// As leader: how far the follower's wall clock is ahead, in seconds; 0 until that is measured,
    /// and while this node does not lead.
    #[must_use]
    pub fn clock_offset(&self) -> f64 {
        f64::from_bits(self.clock_offset.load(Ordering::Relaxed))
    }

    pub(crate) fn set_clock_offset(&self, offset: ClockOffset) {
        self.clock_offset.store(offset.as_secs_f64().to_bits(), Ordering::Relaxed);
    }

    /// It is a follower from now on, or has another vote.
    pub(crate) fn follow(&self, now: Time, votes: bool) {
        self.votes.store(votes, Ordering::Relaxed);
        if self.heard().is_none() {
            self.hear(now);
        }
    }

    /// The follower was heard. Returns when it was heard before.
    pub(crate) fn hear(&self, now: Time) -> Time {
        // The driver alone writes it, and a swap would lock the memory bus.
        let before = self.last_contact.load(Ordering::Relaxed);
        self.last_contact.store(now.0, Ordering::Relaxed);
        Time(before)
    }

    /// It is no follower any more.
    pub(crate) fn forget(&self) {
        self.last_contact.store(Time::ZERO.0, Ordering::Relaxed);
        self.clock_offset.store(0, Ordering::Relaxed);
    }

    pub(crate) fn count_gap(&self) {
        self.gaps.fetch_add(1, Ordering::Relaxed);
    }
}
