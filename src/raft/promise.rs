//! Leader leases (dissertation §6.4.1). A [`Promise`] is a *lease grant*: a voter's agreement to
//! elect no other leader for a limited time. A quorum of grants makes a leader's [`Lease`].
//!
//! For example, `a` leads `b` and `c`, and its link to `c` fails. If `b` could vote for `c` at
//! once, `c` would start its work before `a` had learned of the election. So `b` refuses until its
//! grant to `a` has expired. `a` counts that grant from the time at which it sent the heartbeat,
//! and subtracts a margin for clock drift. Its lease therefore ends before the grant does.
//!
//! A grant binds the follower until it expires. A new leader, another leader's resignation or a
//! restart does not end it.
//!
//! For example, `b` answers a heartbeat of `a`, and restarts a millisecond later. `b` has forgotten
//! the grant, but `a` still relies on it. So `b` votes for nobody until the longest grant that it
//! may have given has expired. This wait is the *quarantine*.
//!
//! This module reads no clock: times are arguments.

use std::time::Duration;

use crate::raft::config::Timing;
use crate::raft::message::Instance;
use crate::raft::types::{Term, Time};

/// A lease grant to the current leader: the node votes for no other candidate before `until`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Promise {
    /// The leader: one run of a node's process on one disk.
    pub to: Instance,
    /// The leader's term.
    pub term: Term,
    /// The end of the grant, on this node's clock.
    pub until: Time,
}

/// All lease grants that bind one node, and its quarantine: the time without votes after a restart.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Promises {
    current: Option<Promise>,
    /// The latest end of all other grants that this node gave. Only time clears it.
    others_until: Time,
    /// The end of this node's own lease, if it stepped down while work ran.
    own_lease_until: Time,
    /// No vote is given before this time, since grants from before a restart are forgotten.
    quarantine_until: Time,
    /// The newest resignation.
    released: Option<(Instance, Term)>,
}

impl Promises {
    /// Returns the state after a start. The node may have given a grant of up to `promise_max`
    /// before, so it does not vote until that has expired.
    #[must_use]
    pub fn after_start(now: Time, promise_max: Duration) -> Promises {
        let until = now + promise_max;
        Promises { others_until: until, quarantine_until: until, ..Promises::default() }
    }

    /// Extends the quarantine to `promise_max` from `now`, because another process on a copy of
    /// this disk may have given grants until now.
    pub(crate) fn quarantine_again(&mut self, now: Time, promise_max: Duration) {
        self.others_until = self.others_until.max(now + promise_max);
        self.quarantine_until = self.quarantine_until.max(now + promise_max);
    }

    /// Lets the node vote at once after a bootstrap. The elected leader's lease still begins only
    /// when a grant to the leader of an earlier cluster would have ended.
    pub(crate) fn clear_quarantine(&mut self) {
        self.quarantine_until = Time::ZERO;
    }

    /// Lets a sole member lead at once after its bootstrap: it has granted no lease to another.
    pub(crate) fn forget_earlier_life(&mut self) {
        self.others_until = Time::ZERO;
        self.quarantine_until = Time::ZERO;
    }

    /// Grants the leader a lease of `length` from `now`. A grant to another leader stays in force.
    /// Returns false, and grants nothing, if this leader has resigned in `term`.
    #[inline]
    pub fn give(&mut self, now: Time, to: &Instance, term: Term, length: Duration) -> bool {
        if self.has_resigned(to, term) {
            return false;
        }
        let until = now + length;
        match &mut self.current {
            Some(promise) if promise.to.is(to) && promise.term == term => {
                promise.until = promise.until.max(until);
            }
            other => {
                let old = other.replace(Promise { to: to.clone(), term, until });
                if let Some(old) = old {
                    self.others_until = self.others_until.max(old.until);
                }
            }
        }
        true
    }

    /// Records that leader `to` resigned in `term`, and ends its current grant for that term.
    pub fn release(&mut self, to: &Instance, term: Term) {
        if self.current.as_ref().is_some_and(|promise| promise.to.is(to) && promise.term == term) {
            self.current = None;
        }
        // A late message of an earlier term must not displace the resignation of a later one.
        if self.released.as_ref().is_none_or(|(_, newest)| *newest <= term) {
            self.released = Some((to.clone(), term));
        }
    }

    /// Whether the newest resignation that `release` recorded is that of leader `to` in `term`.
    #[must_use]
    #[inline]
    pub fn has_resigned(&self, to: &Instance, term: Term) -> bool {
        self.released
            .as_ref()
            .is_some_and(|(leader, resigned_in)| leader.is(to) && *resigned_in == term)
    }

    /// Ends the grant to the current leader early. This is safe only if that leader has crashed. A
    /// node calls it if the leader refuses a connection and `trust_connection_refused` is set.
    pub(crate) fn drop_current(&mut self) {
        self.current = None;
    }

    /// Treats this node's own lease like a grant to another leader that ends at `until`. Call it on
    /// stepping down while work still runs, since it may act until then.
    pub fn keep_own_lease(&mut self, until: Time) {
        self.own_lease_until = self.own_lease_until.max(until);
    }

    /// Ends this node's own lease, which `keep_own_lease` kept, once its work has ended. Grants to
    /// other nodes stay in force.
    pub fn end_own_lease(&mut self) {
        self.own_lease_until = Time::ZERO;
    }

    /// Returns how long the grant to the current leader still forbids a vote for `candidate`.
    #[must_use]
    pub fn forbids(&self, now: Time, candidate: &Instance) -> Duration {
        match &self.current {
            Some(promise) if !promise.to.is(candidate) => promise.until.since(now),
            _ => Duration::ZERO,
        }
    }

    /// Returns the remaining restart quarantine, during which this node does not vote.
    #[must_use]
    pub fn quarantine(&self, now: Time) -> Duration {
        self.quarantine_until.since(now)
    }

    /// Returns the end of the restart quarantine.
    #[must_use]
    pub fn quarantine_until(&self) -> Time {
        self.quarantine_until
    }

    /// Returns when all grants to nodes other than `candidate` have ended. A vote may be given
    /// earlier, but the elected leader's lease may not begin earlier.
    #[must_use]
    pub fn others_until(&self, candidate: &Instance) -> Time {
        let current = match &self.current {
            Some(promise) if !promise.to.is(candidate) => promise.until,
            _ => Time::ZERO,
        };
        self.others_until.max(self.own_lease_until).max(current)
    }

    /// Whether a grant to this leader would overlap neither a grant to another nor the quarantine.
    pub(crate) fn is_free_for(&self, now: Time, leader: &Instance, term: Term) -> bool {
        // A grant that is being renewed passed this check when it was first given.
        let renews = self.current.as_ref().is_some_and(|old| old.to.is(leader) && old.term == term);
        self.quarantine_until <= now && (renews || self.others_until(leader) <= now)
    }

    /// Returns when all grants, the quarantine and this node's own lease have ended.
    #[must_use]
    pub fn end(&self) -> Time {
        let current = self.current.as_ref().map_or(Time::ZERO, |promise| promise.until);
        self.others_until.max(self.own_lease_until).max(self.quarantine_until).max(current)
    }

    /// Returns the grant to the current leader.
    #[must_use]
    pub fn current(&self) -> Option<&Promise> {
        self.current.as_ref()
    }
}

/// A leader's lease. From [`Lease::begin`] to [`Lease::end`] the leader is *exclusive*: no other
/// node leads, or still runs work from an earlier term.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lease {
    /// The time at which a quorum of voters is free of grants to former leaders.
    pub barrier: Time,
    /// The time until which a quorum has granted the lease.
    pub end: Time,
    /// The commit time of the term's first record; [`Time::NEVER`] until then.
    pub committed_at: Time,
    /// Whether the lease is given up for the rest of the term.
    pub revoked: bool,
}

impl Lease {
    /// Returns a new leader's lease, which is not yet in force and cannot begin before `barrier`.
    #[must_use]
    pub fn new(barrier: Time) -> Lease {
        Lease { barrier, end: Time::ZERO, committed_at: Time::NEVER, revoked: false }
    }

    /// Whether the lease is in force at `now`, so that no other node can act as leader.
    #[must_use]
    pub fn is_exclusive(&self, now: Time) -> bool {
        !self.revoked && self.begin() <= now && now < self.end
    }

    /// Returns when the leader becomes exclusive, provided that the lease lasts until then.
    #[must_use]
    pub fn begin(&self) -> Time {
        self.barrier.max(self.committed_at)
    }

    /// Whether the leader has been exclusive at some time up to `now`. If it has, the end of the
    /// lease ends its leadership.
    #[must_use]
    pub fn was_exclusive(&self, now: Time) -> bool {
        self.begin() < self.end && self.begin() <= now
    }
}

/// Returns until when, on its own clock, a leader may rely on a follower's grant of length
/// `promised`: the heartbeat's send time `sent`, plus `promised`, less a margin for clock drift.
#[must_use]
pub fn lease_end(timing: &Timing, sent: Time, promised: Duration) -> Time {
    sent + timing.lease_of(promised)
}
