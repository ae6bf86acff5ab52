//! Per-peer gauges for metrics: last contact, heartbeat gaps and clock offset.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crate::host::debug::debug_in_one_line;
use crate::host::sync::{Arc, Mutex};
use crate::observe::clock_offset::ClockOffset;
use crate::raft::types::{NodeId, Time, nanos};

/// The metrics of a node's peers: one [`PeerGauges`] for each, listed by [`Peers::known`].
#[derive(Default)]
pub struct Peers {
    known: Mutex<BTreeMap<NodeId, Arc<PeerGauges>>>,
    /// How long a silent peer still counts as in contact, in nanoseconds.
    contact_max: AtomicU64,
}

debug_in_one_line!(Peers);

/// The gauges of one peer: its last contact, heartbeat gaps and clock offset.
#[derive(Debug, Default)]
pub struct PeerGauges {
    /// A `Time`, or zero for `None`.
    last_contact: AtomicU64,
    votes: AtomicBool,
    /// It has not answered this leader yet. Or its last reply was a refusal, or showed a disk that is
    /// stalled or is not admitted. Or its restart quarantine outlasts the present lease.
    is_barred: AtomicBool,
    gaps: AtomicU64,
    /// Seconds, as the bits of an `f64`.
    clock_offset: AtomicU64,
}

impl Peers {
    /// Returns every peer that has been this node's follower or leader since it started.
    #[must_use]
    pub fn known(&self) -> Vec<(NodeId, Arc<PeerGauges>)> {
        let known = self.known.lock();
        known.iter().map(|(name, peer)| (name.clone(), peer.clone())).collect()
    }

    /// Returns the number of followers that match, and the number of those in contact.
    pub(super) fn count(&self, now: Time, matches: fn(&PeerGauges) -> bool) -> (u32, u32) {
        let contact_max = Duration::from_nanos(self.contact_max.load(Ordering::Relaxed));
        let known = self.known.lock();
        let heard = known.values().filter(|peer| matches(peer)).filter_map(|peer| peer.heard());
        heard.fold((0, 0), |(voters, in_contact), heard| {
            (voters + 1, in_contact + u32::from(now.since(heard) < contact_max))
        })
    }

    pub(crate) fn set_contact_max(&self, limit: Duration) {
        self.contact_max.store(nanos(limit), Ordering::Relaxed);
    }

    pub(crate) fn get(&self, name: &NodeId) -> Arc<PeerGauges> {
        let mut known = self.known.lock();
        known.entry(name.clone()).or_default().clone()
    }
}

impl PeerGauges {
    /// Returns the time of the last contact with this follower, or of this node's election if there
    /// was none since. `None` while this node does not lead.
    #[must_use]
    pub fn heard(&self) -> Option<Time> {
        Some(Time(self.last_contact.load(Ordering::Relaxed))).filter(|at| *at != Time::ZERO)
    }

    /// Returns whether this peer is a voter. The value is current only while this node leads.
    #[must_use]
    pub fn votes(&self) -> bool {
        self.votes.load(Ordering::Relaxed)
    }

    /// Returns how often contact with the peer resumed after more than two heartbeat intervals.
    #[must_use]
    pub fn gaps(&self) -> u64 {
        self.gaps.load(Ordering::Relaxed)
    }

    /// Returns how many seconds this follower's wall clock is ahead of this node's (negative if
    /// behind). Returns 0 until that is measured, and while this node is not the leader.
    #[must_use]
    pub fn clock_offset(&self) -> f64 {
        f64::from_bits(self.clock_offset.load(Ordering::Relaxed))
    }

    pub(crate) fn can_vote(&self) -> bool {
        self.votes() && !self.is_barred.load(Ordering::Relaxed)
    }

    pub(crate) fn set_barred(&self, is_barred: bool) {
        self.is_barred.store(is_barred, Ordering::Relaxed);
    }

    pub(crate) fn set_clock_offset(&self, offset: ClockOffset) {
        self.clock_offset.store(offset.as_secs_f64().to_bits(), Ordering::Relaxed);
    }

    /// Starts tracking the peer as a follower, or updates whether it votes.
    pub(crate) fn track_follower(&self, now: Time, votes: bool) {
        self.votes.store(votes, Ordering::Relaxed);
        if self.heard().is_none() {
            self.set_barred(true);
            self.record_contact(now);
        }
    }

    /// Records contact with the follower, and returns the time of the previous contact.
    pub(crate) fn record_contact(&self, now: Time) -> Time {
        // Only the driver writes this, so a load and a store avoid the cost of an atomic swap.
        let before = self.last_contact.load(Ordering::Relaxed);
        self.last_contact.store(now.0, Ordering::Relaxed);
        Time(before)
    }

    pub(crate) fn forget(&self) {
        self.last_contact.store(Time::ZERO.0, Ordering::Relaxed);
        self.clock_offset.store(0, Ordering::Relaxed);
    }

    pub(crate) fn count_gap(&self) {
        self.gaps.fetch_add(1, Ordering::Relaxed);
    }
}
