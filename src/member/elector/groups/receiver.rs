//! Decides when the balancer may hand groups over to one other member, and how many at once. That
//! member must first have been able to run their work for a while. It then gets growing batches,
//! and waits longer each time that it does not keep them.

use std::time::Duration;

use crate::raft::types::Time;

/// A member that loses a group this soon after a move has not kept it.
const PROBATION: Duration = Duration::from_secs(10);
/// Each setback doubles the time for which the member must be able, at most this many times.
const DOUBLINGS_MAX: u32 = 5;
/// The number of groups that a member gets in successive rounds. The first one tests its work.
const BATCHES: [usize; 3] = [1, 8, 64];

/// The balancer's history of one other member.
#[derive(Debug, Default)]
pub(super) struct Receiver {
    /// Since when the member has been able to take groups without a break.
    able_since: Option<Time>,
    /// The number of groups led here that the member could not take in the last survey.
    unable_in: usize,
    /// The rounds of moves since `able_since`.
    rounds: usize,
    /// The end of the probation after the last move, and the load that it has to keep until then.
    probation: Option<(Time, usize)>,
    /// Consecutive moves that failed or did not last.
    setbacks: u32,
}

impl Receiver {
    /// Starts the wait again, at the next [`Receiver::record_able`].
    pub(super) fn reset(&mut self) {
        self.able_since = None;
        self.rounds = 0;
    }

    /// Records that the member can take groups, except for `unable_in` of them.
    pub(super) fn record_able(&mut self, now: Time, unable_in: usize, restarted_at: Option<Time>) {
        // Start the wait again if the member has restarted, or is unable in more groups than
        // before: one that stops its groups one by one still looks able in the rest.
        if unable_in > self.unable_in || restarted_at > self.able_since {
            self.reset();
        }

        self.unable_in = unable_in;
        self.able_since.get_or_insert(now);
    }

    /// Ends the probation: with a setback if the member has too few groups, or else once it is
    /// over.
    pub(super) fn record_load(&mut self, now: Time, load: usize) {
        let Some((until, expected)) = self.probation else { return };
        if load < expected {
            self.setbacks = DOUBLINGS_MAX.min(self.setbacks + 1);
            self.probation = None;
            self.reset();
        } else if now >= until {
            self.setbacks = 0;
            self.probation = None;
        }
    }

    /// Records a round of moves, after which the member should lead `load` groups.
    pub(super) fn record_round(&mut self, now: Time, load: usize) {
        self.rounds += 1;
        self.probation = Some((now + PROBATION, load));
    }

    /// Returns how many groups the member may get now, if it has to be able for `stable` first.
    pub(super) fn allowance(&self, now: Time, stable: Duration) -> usize {
        let wait = stable.saturating_mul(1 << self.setbacks);
        match self.able_since {
            Some(since) if now.since(since) >= wait => BATCHES[self.rounds.min(BATCHES.len() - 1)],
            _ => 0,
        }
    }
}
