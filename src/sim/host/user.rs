//! A simulated application. It starts its work when the guard permits it, and ends the work some
//! time after the guard is revoked.
//!
//! The *guard* is its view of the lease. The cluster calls `read_guard` after each step, and
//! schedules the returned `Intent`. When a start is due, it calls `may_start` and then `start`.

use std::time::Duration;

use crate::member::elector::StartWhen;
use crate::raft::promise::Lease;
use crate::raft::types::{Term, Time};
use crate::sim::options::UserOptions;
use crate::sim::rng::Rng;

#[derive(Debug, Clone)]
pub(crate) struct Work {
    /// Its fencing token.
    pub(crate) term: Term,
    /// Whether it relies on an exclusive leadership: that no other node can act as leader.
    pub(crate) exclusive: bool,
    /// The start, on the simulator's clock.
    pub(crate) began: Time,
    /// The work's deadline on the local clock: the end of the lease, as last read from the guard.
    pub(crate) until: Time,
    /// Whether the guard was seen revoked.
    pub(crate) cancelled: bool,
}

/// An action that the cluster must schedule for a user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Intent {
    /// Start work under this term, at this local time.
    Start(Term, Time),
    /// End the work at this local time.
    End(Time),
}

#[derive(Debug)]
pub(crate) struct User {
    pub(crate) options: UserOptions,
    pub(crate) work: Option<Work>,
    /// The term for which a start is planned.
    planned: Option<Term>,
    rng: Rng,
}

impl User {
    pub(crate) fn new(seed: u64, host: usize, options: UserOptions) -> User {
        User { options, work: None, planned: None, rng: Rng::stream(seed, &format!("user {host}")) }
    }

    /// Drops the work when its process ends.
    pub(crate) fn forget(&mut self) {
        self.work = None;
        self.planned = None;
    }

    /// Reads the guard after a step. `held` is the node's term and lease, if it leads.
    pub(crate) fn read_guard(&mut self, now: Time, held: Option<(Term, &Lease)>) -> Option<Intent> {
        if self.work.is_some() {
            self.read_guard_while_working(now, held)
        } else {
            held.and_then(|(term, lease)| self.plan_start(now, term, lease))
        }
    }

    fn read_guard_while_working(
        &mut self,
        now: Time,
        held: Option<(Term, &Lease)>,
    ) -> Option<Intent> {
        let work = self.work.as_mut()?;
        let lease = held.filter(|(term, _)| *term == work.term).map(|(_, lease)| lease);
        if let Some(lease) = lease {
            // The end can move earlier: after a membership change, other grants form the quorum.
            work.until = lease.end;
        }
        if work.cancelled || lease.is_some_and(|lease| !lease.revoked) {
            return None;
        }
        work.cancelled = true;
        // The work takes a random time to react to its cancellation.
        let linger = self.rng.between(self.options.linger);
        Some(Intent::End(now + linger))
    }

    /// Plans the start of work, once the leader's no-op is committed. With `StartWhen::Exclusive`
    /// it also waits for `lease.begin()`, when all former leases have ended. A user without
    /// `options.start` never works.
    fn plan_start(&mut self, now: Time, term: Term, lease: &Lease) -> Option<Intent> {
        let mode = self.options.start?;
        if self.planned == Some(term) || lease.revoked || lease.committed_at == Time::NEVER {
            return None;
        }
        self.planned = Some(term);
        let earliest = if mode == StartWhen::Exclusive { lease.begin() } else { now };
        Some(Intent::Start(term, earliest.max(now) + self.rng.between(self.options.start_delay)))
    }

    /// Whether the guard still permits the planned start, which is now due.
    pub(crate) fn may_start(
        &mut self,
        now: Time,
        planned: Term,
        held: Option<(Term, &Lease)>,
    ) -> bool {
        self.planned = None;
        let Some((term, lease)) = held else { return false };
        let permitted = match self.options.start {
            Some(StartWhen::Exclusive) => lease.is_exclusive(now),
            Some(StartWhen::Elected) => {
                !lease.revoked && lease.committed_at <= now && now < lease.end
            }
            None => false,
        };
        term == planned && permitted && self.work.is_none()
    }

    /// Starts the work. Returns the time after which it ends by itself, if it does.
    pub(crate) fn start(&mut self, term: Term, began: Time, until: Time) -> Option<Duration> {
        let exclusive = self.options.start == Some(StartWhen::Exclusive);
        self.work = Some(Work { term, exclusive, began, until, cancelled: false });
        self.options.length.map(|length| self.rng.between(length))
    }
}
