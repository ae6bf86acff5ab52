//! Rate-limits traced elections with token buckets, which run on event time.

use std::collections::BTreeMap;

use crate::raft::types::{NodeId, Term, Time};

const NANOS_PER_MINUTE: u64 = 60_000_000_000;

/// The number of candidates with their own budget. Further ones share one, because an
/// unauthenticated client can use any number of names.
const CANDIDATES_MAX: usize = 32;

/// A budget per purpose, so that an endlessly campaigning member does not drain the others.
#[derive(Debug, Default)]
pub(super) struct Budgets {
    per_minute: u32,
    /// This node's own elections.
    pub(super) elections: Budget,
    /// This node's elections that reach a vote.
    pub(super) votes: Budget,
    /// Other nodes' elections in which this node is a voter.
    candidates: BTreeMap<NodeId, Budget>,
    /// The budget that the candidates beyond `CANDIDATES_MAX` share.
    others: Budget,
    /// Other nodes' elections that reach a vote after their candidate's budget is spent.
    pub(super) others_votes: Budget,
    /// The newest term with a known leader.
    led: Term,
}

/// A token bucket: each new trace takes a token. It holds two minutes' worth.
#[derive(Debug, Default)]
pub(super) struct Budget {
    /// The nanoseconds between two tokens; 0 means no limit.
    interval: u64,
    /// When the bucket will be full again. This replaces a count: each token taken adds `interval`.
    full_at: Time,
}

impl Budgets {
    pub(super) fn new(per_minute: u32) -> Budgets {
        let budget = || Budget::new(per_minute);
        Budgets {
            per_minute,
            elections: budget(),
            votes: budget(),
            candidates: BTreeMap::new(),
            others: budget(),
            others_votes: budget(),
            led: Term(0),
        }
    }

    /// Refills all budgets for each new leadership: they limit only campaigns that elect nobody.
    pub(super) fn record_leader(&mut self, term: Term) {
        if term > self.led {
            *self = Budgets { led: term, ..Budgets::new(self.per_minute) };
        }
    }

    /// Takes a token for tracing an election of `candidate`. Returns whether there was one.
    pub(super) fn take_for(&mut self, candidate: &NodeId, now: Time) -> bool {
        if !self.candidates.contains_key(candidate) && self.candidates.len() < CANDIDATES_MAX {
            self.candidates.insert(candidate.clone(), Budget::new(self.per_minute));
        }
        self.candidates.get_mut(candidate).unwrap_or(&mut self.others).take(now)
    }
}

impl Budget {
    fn new(per_minute: u32) -> Budget {
        let interval = if per_minute == 0 { 0 } else { NANOS_PER_MINUTE / u64::from(per_minute) };
        Budget { interval, ..Budget::default() }
    }

    pub(super) fn take(&mut self, now: Time) -> bool {
        let is_available = self.has_token(now);
        if is_available {
            self.full_at = Time(self.full_at.max(now).0.saturating_add(self.interval));
        }
        is_available
    }

    pub(super) fn has_token(&self, now: Time) -> bool {
        let nanos_until_full = self.full_at.0.saturating_sub(now.0);
        self.interval == 0 || nanos_until_full <= NANOS_PER_MINUTE * 2 - self.interval
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_burst_is_allowed_and_then_tokens_refill_at_the_rate() {
        let mut budget = Budget::new(30);
        let at = |ms: u64| Time(1) + Duration::from_millis(ms);
        let burst = (0..1000).filter(|_| budget.take(at(0))).count();
        assert_eq!(burst, 60);
        assert!(!budget.take(at(1_900)));
        assert!(budget.take(at(2_100)) && !budget.take(at(2_100)));
        let later = (0..1000).filter(|_| budget.take(at(10_000_000))).count();
        assert_eq!(later, 60, "and never more than that at once");
    }

    #[test]
    fn a_flooding_candidate_does_not_drain_other_budgets() {
        let mut budgets = Budgets::new(1);
        let [cut_off, healthy] =
            ["cut-off", "sound"].map(|name| NodeId::new(name).expect("a name"));
        assert_eq!((0..1000).filter(|_| budgets.take_for(&cut_off, Time(1))).count(), 2);
        assert!(budgets.take_for(&healthy, Time(1)) && budgets.elections.take(Time(1)));
    }

    #[test]
    fn candidates_beyond_the_limit_share_one_budget() {
        let mut budgets = Budgets::new(1);
        let names = (0..1000).map(|n| NodeId::new(format!("n{n}")).expect("a name"));
        let taken = names.filter(|name| budgets.take_for(name, Time(1))).count();
        assert_eq!((taken, budgets.candidates.len()), (CANDIDATES_MAX + 2, CANDIDATES_MAX));
    }

    #[test]
    fn a_rate_of_zero_is_unlimited() {
        let mut budget = Budget::new(0);
        assert!((0..10_000).all(|_| budget.take(Time(1))));
    }
}
