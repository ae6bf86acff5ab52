//! A circuit breaker. After repeated failures it rejects calls for a while, so that callers fail
//! fast instead of waiting for an unhealthy service.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Guards the calls to one service.
///
/// | state | permits | next state |
/// |---|---|---|
/// | closed | every call | open, after `failures_max` consecutive failures |
/// | open | no call | half-open, after `cooldown` |
/// | half-open | one trial call | closed if it succeeds, otherwise open |
#[derive(Debug)]
pub struct Breaker {
    failures_max: u32,
    cooldown: Duration,
    state: Mutex<State>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Closed { failures: u32 },
    Open { since: Instant },
    HalfOpen,
}

/// The permission for one call. Dropping it without a result counts as a failure.
#[derive(Debug)]
pub struct Permit<'b> {
    breaker: &'b Breaker,
    has_ended: bool,
}

impl Breaker {
    /// Returns a closed breaker.
    #[must_use]
    pub fn new(failures_max: u32, cooldown: Duration) -> Breaker {
        Breaker { failures_max, cooldown, state: Mutex::new(State::Closed { failures: 0 }) }
    }

    /// Returns a permit, or `None` if the call must not be made.
    pub fn permit(&self, now: Instant) -> Option<Permit<'_>> {
        let mut state = self.state();
        match *state {
            State::Closed { .. } => {}
            State::Open { since } if now.saturating_duration_since(since) >= self.cooldown => {
                *state = State::HalfOpen;
            }
            State::Open { .. } | State::HalfOpen => return None,
        }
        Some(Permit { breaker: self, has_ended: false })
    }

    /// `closed`, `open` or `half_open`.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match *self.state() {
            State::Closed { .. } => "closed",
            State::Open { .. } => "open",
            State::HalfOpen => "half_open",
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Permit<'_> {
    /// Records that the call succeeded in time.
    pub fn succeeded(mut self) {
        self.has_ended = true;
        let mut state = self.breaker.state();
        // A call that began before the breaker opened must not cut its cooldown short.
        if !matches!(*state, State::Open { .. }) {
            *state = State::Closed { failures: 0 };
        }
    }

    /// Records that the call failed or was too slow.
    pub fn failed(mut self, now: Instant) {
        self.fail(now);
    }

    fn fail(&mut self, now: Instant) {
        self.has_ended = true;
        let mut state = self.breaker.state();
        *state = match *state {
            State::Closed { failures } if failures + 1 < self.breaker.failures_max => {
                State::Closed { failures: failures + 1 }
            }
            State::Open { since } => State::Open { since },
            State::Closed { .. } | State::HalfOpen => State::Open { since: now },
        };
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        if !self.has_ended {
            self.fail(Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COOLDOWN: Duration = Duration::from_secs(1);

    /// Returns a breaker that has just opened.
    fn open(now: Instant) -> Breaker {
        let breaker = Breaker::new(3, COOLDOWN);
        for _ in 0..3 {
            assert_eq!(breaker.code(), "closed");
            breaker.permit(now).expect("it is closed").failed(now);
        }
        assert_eq!(breaker.code(), "open");
        breaker
    }

    #[test]
    fn it_opens_after_some_failures_in_a_row() {
        let now = Instant::now();
        assert!(open(now).permit(now + COOLDOWN / 2).is_none());
        let breaker = Breaker::new(2, COOLDOWN);
        for _ in 0..5 {
            breaker.permit(now).expect("it is closed").failed(now);
            breaker.permit(now).expect("it is closed").succeeded();
        }
    }

    #[test]
    fn one_call_decides_whether_it_closes_again() {
        let now = Instant::now();
        let breaker = open(now);
        let probe = breaker.permit(now + COOLDOWN).expect("it has rested");
        assert!(breaker.permit(now + COOLDOWN).is_none(), "one is enough");
        probe.failed(now + COOLDOWN);
        assert!(breaker.permit(now + COOLDOWN).is_none(), "it rests again");
        breaker.permit(now + 2 * COOLDOWN).expect("it has rested").succeeded();
        assert_eq!(breaker.code(), "closed");
    }

    #[test]
    fn a_call_that_is_given_up_has_failed() {
        let breaker = open(Instant::now());
        drop(breaker.permit(Instant::now() + COOLDOWN));
        assert_eq!(breaker.code(), "open");
    }
}
