//! Leader leases (dissertation §6.4.1): what a follower promises, and what a leader may claim from
//! it. Clocks in, facts out.
//!
//! A follower remembers every promise until its time is over. A new leader, a resignation or a
//! restart ends no promise to another leader.

use std::time::Duration;

use crate::config::Timing;
use crate::message::Instance;
use crate::types::{Term, Time};

/// A promise to the leader that this node follows: not to vote for another before `until`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Promise {
    /// The leader: one start of a node on one disk.
    pub to: Instance,
    /// Its term.
    pub term: Term,
    /// The end, on this node's clock.
    pub until: Time,
}

/// Every promise that binds one node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Promises {
    current: Option<Promise>,
    /// The latest end of all other promises that this node ever gave. Only time clears it.
    others_until: Time,
    /// The end of this node's own lease, if it stepped down while work ran.
    own_lease_until: Time,
    /// No vote at all before that: promises from before a restart are forgotten.
    quarantine_until: Time,
    /// The newest resignation.
    released: Option<(Instance, Term)>,
}

impl Promises {
    /// After a start the node is bound by whatever it may have promised before, and votes for
    /// nobody until that is over (E3).
    #[must_use]
    pub fn after_start(now: Time, promise_max: Duration) -> Promises {
        let until = now + promise_max;
        Promises { others_until: until, quarantine_until: until, ..Promises::default() }
    }

    /// Another start of the same disk may have given promises until now. They bind this one like
    /// those from before a restart (D1).
    pub fn quarantine_again(&mut self, now: Time, promise_max: Duration) {
        self.others_until = self.others_until.max(now + promise_max);
        self.quarantine_until = self.quarantine_until.max(now + promise_max);
    }

    /// A cluster that has just been formed had no leader to promise anything to (E3).
    pub fn clear_quarantine(&mut self) {
        self.others_until = Time::ZERO;
        self.quarantine_until = Time::ZERO;
    }

    /// Promises `length` from `now` to this leader. A promise to another leader stays in force.
    /// Returns false, and promises nothing, if this leader has resigned in that term.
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

    /// The leader has resigned. That ends the promise to exactly this start of it in this term, and
    /// no other (E4).
    pub fn release(&mut self, to: &Instance, term: Term) {
        if self.current.as_ref().is_some_and(|promise| promise.to.is(to) && promise.term == term) {
            self.current = None;
        }
        // A late message of an earlier term must not displace the resignation of a later one.
        if self.released.as_ref().is_none_or(|(_, newest)| *newest <= term) {
            self.released = Some((to.clone(), term));
        }
    }

    /// Whether that leader has resigned in that term.
    #[must_use]
    #[inline]
    pub fn has_resigned(&self, to: &Instance, term: Term) -> bool {
        self.released
            .as_ref()
            .is_some_and(|(leader, resigned_in)| leader.is(to) && *resigned_in == term)
    }

    /// The connection to the leader was refused, and the user has declared that this proves its
    /// death. A dead leader relies on no promise.
    pub fn drop_current(&mut self) {
        self.current = None;
    }

    /// This node has stepped down as leader while work runs, which may act until the lease ends.
    /// Its own lease binds it like a promise to another (E5).
    pub fn keep_own_lease(&mut self, until: Time) {
        self.own_lease_until = self.own_lease_until.max(until);
    }

    /// The guard is revoked and the work has ended, so that this node's own lease is over. Promises
    /// to others are not.
    pub fn end_own_lease(&mut self) {
        self.own_lease_until = Time::ZERO;
    }

    /// For how long the promise to the current leader still forbids a vote for `candidate`.
    #[must_use]
    pub fn forbids(&self, now: Time, candidate: &Instance) -> Duration {
        match &self.current {
            Some(promise) if !promise.to.is(candidate) => promise.until.since(now),
            _ => Duration::ZERO,
        }
    }

    /// For how long this node votes for nobody after its start.
    #[must_use]
    pub fn quarantine(&self, now: Time) -> Duration {
        self.quarantine_until.since(now)
    }

    /// When the quarantine ends.
    #[must_use]
    pub fn quarantine_until(&self) -> Time {
        self.quarantine_until
    }

    /// When all promises to others than `candidate` are over. A vote may come earlier; the elected
    /// leader's lease may not.
    #[must_use]
    pub fn others_until(&self, candidate: &Instance) -> Time {
        let current = match &self.current {
            Some(promise) if !promise.to.is(candidate) => promise.until,
            _ => Time::ZERO,
        };
        self.others_until.max(self.own_lease_until).max(current)
    }

    /// Whether a promise to this leader would overlap no promise to another, and no quarantine.
    pub(crate) fn is_free_for(&self, now: Time, leader: &Instance, term: Term) -> bool {
        // A promise that is renewed has passed this check when it was first given.
        let renews = self.current.as_ref().is_some_and(|old| old.to.is(leader) && old.term == term);
        self.quarantine_until <= now && (renews || self.others_until(leader) <= now)
    }

    /// When everything is over that binds this node.
    #[must_use]
    pub fn end(&self) -> Time {
        let current = self.current.as_ref().map_or(Time::ZERO, |promise| promise.until);
        self.others_until.max(self.own_lease_until).max(self.quarantine_until).max(current)
    }

    /// The promise to the leader that is followed.
    #[must_use]
    pub fn current(&self) -> Option<&Promise> {
        self.current.as_ref()
    }
}

/// What a leader may claim. It is *exclusive*, and no other node leads or runs work of a former
/// leadership, from [`Lease::begin`] to [`Lease::end`] (E1).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lease {
    /// When a quorum of the voters is free from promises to former leaders.
    pub barrier: Time,
    /// When the promises of a quorum end.
    pub end: Time,
    /// When the first record of its term was committed; [`Time::NEVER`] before.
    pub committed_at: Time,
    /// Given up for the rest of the term (E4).
    pub revoked: bool,
}

impl Lease {
    /// The lease of a leader that has just been elected, and may claim nothing yet.
    #[must_use]
    pub fn new(barrier: Time) -> Lease {
        Lease { barrier, end: Time::ZERO, committed_at: Time::NEVER, revoked: false }
    }

    /// Whether the leader is exclusive at `now`.
    #[must_use]
    pub fn is_exclusive(&self, now: Time) -> bool {
        !self.revoked && self.begin() <= now && now < self.end
    }

    /// When the leader becomes exclusive, if the lease lasts so long.
    #[must_use]
    pub fn begin(&self) -> Time {
        self.barrier.max(self.committed_at)
    }

    /// Whether the leader has been exclusive at some time up to `now`. If it has, the end of the
    /// lease ends its leadership (E6).
    #[must_use]
    pub fn was_exclusive(&self, now: Time) -> bool {
        self.begin() < self.end && self.begin() <= now
    }
}

/// When a follower's promise ends on the leader's clock. The promise began when the follower
/// received the heartbeat; the leader counts from `sent`, when it sent it, and subtracts the drift.
#[must_use]
pub fn lease_end(timing: &Timing, sent: Time, promised: Duration) -> Time {
    sent + timing.lease_of(promised)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{DiskId, Incarnation, NodeId, StartId};

    const MS: Duration = Duration::from_millis(1);

    fn at(ms: u64) -> Time {
        Time(ms * 1_000_000)
    }

    fn instance(name: &str, incarnation: u64) -> Instance {
        let node = NodeId::new(name).expect("a name");
        Instance {
            node,
            disk: DiskId(1),
            incarnation: Incarnation(incarnation),
            start_id: StartId(1),
        }
    }

    #[test]
    fn a_grant_to_a_new_leader_keeps_the_old_grant_in_force() {
        let mut promises = Promises::default();
        promises.give(at(0), &instance("a", 1), Term(1), 100 * MS);
        promises.give(at(10), &instance("b", 1), Term(2), 20 * MS);
        assert_eq!(promises.others_until(&instance("b", 1)), at(100));
        promises.release(&instance("b", 1), Term(2));
        assert_eq!(
            promises.others_until(&instance("c", 1)),
            at(100),
            "a resignation releases nothing that is owed to others"
        );
    }

    #[test]
    fn a_grant_does_not_apply_to_a_restarted_leader() {
        let mut promises = Promises::default();
        promises.give(at(0), &instance("a", 1), Term(1), 100 * MS);
        assert_eq!(promises.forbids(at(40), &instance("a", 1)), Duration::ZERO);
        assert_eq!(promises.forbids(at(40), &instance("a", 2)), 60 * MS);
        promises.release(&instance("a", 2), Term(1));
        assert_eq!(
            promises.forbids(at(40), &instance("b", 1)),
            60 * MS,
            "released by another life"
        );
    }

    /// D1: two processes on copies of one disk can have the same incarnation.
    #[test]
    fn a_grant_does_not_apply_to_a_copy_of_the_leader() {
        let mut promises = Promises::default();
        let (one, twin) = (instance("a", 1), Instance { start_id: StartId(2), ..instance("a", 1) });
        promises.give(at(0), &one, Term(1), 100 * MS);
        assert_eq!(promises.forbids(at(40), &twin), 60 * MS);
        assert_eq!(promises.others_until(&twin), at(100));
        promises.release(&twin, Term(1));
        assert_eq!(promises.forbids(at(40), &instance("b", 1)), 60 * MS, "released by a twin");
        let without_start_id = Instance { start_id: StartId(0), ..one };
        assert_eq!(
            promises.forbids(at(40), &without_start_id),
            Duration::ZERO,
            "as an earlier release repeats it"
        );
    }

    #[test]
    fn a_shorter_grant_never_shortens_a_longer_one() {
        let mut promises = Promises::default();
        promises.give(at(0), &instance("a", 1), Term(1), 100 * MS);
        promises.give(at(10), &instance("a", 1), Term(1), 20 * MS);
        assert_eq!(promises.others_until(&instance("b", 1)), at(100));
    }

    #[test]
    fn a_resigned_leader_gets_no_more_grants_in_its_term() {
        let mut promises = Promises::default();
        promises.release(&instance("a", 1), Term(1));
        assert!(!promises.give(at(0), &instance("a", 1), Term(1), MS));
        assert!(promises.give(at(0), &instance("a", 1), Term(2), MS));
    }

    #[test]
    fn a_restart_is_quarantined_for_the_longest_grant() {
        let promises = Promises::after_start(at(5), 100 * MS);
        assert_eq!(promises.quarantine(at(5)), 100 * MS);
        assert_eq!(promises.others_until(&instance("a", 1)), at(105));
    }

    #[test]
    fn clearing_the_own_lease_clears_nothing_else() {
        let mut promises = Promises::after_start(at(0), 100 * MS);
        promises.keep_own_lease(at(300));
        promises.end_own_lease();
        assert_eq!(promises.others_until(&instance("a", 1)), at(100));
    }

    /// `exclusive <=> leader, no-op committed, not resigned, barrier <= now < lease_end`.
    #[test]
    fn exclusive_needs_commit_barrier_and_lease() {
        let mut lease = Lease::new(at(50));
        lease.end = at(100);
        assert!(!lease.is_exclusive(at(60)), "not committed");
        lease.committed_at = at(20);
        assert!(!lease.is_exclusive(at(49)) && lease.is_exclusive(at(50)));
        assert!(lease.is_exclusive(at(99)) && !lease.is_exclusive(at(100)));
        assert!(lease.was_exclusive(at(100)) && !lease.was_exclusive(at(49)));
        lease.revoked = true;
        assert!(!lease.is_exclusive(at(60)));
    }
}
