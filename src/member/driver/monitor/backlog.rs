//! Recognizes the *late* requests: those that waited long while this process was paused. Their
//! answers would stretch the sender's trace (`telemetry/spans/late.rs`).
//!
//! That takes two facts. The pause alone does not tell an old request from one that arrives just
//! after it. A request's age alone does not tell a delay from a difference between the wall clocks.

use std::time::Duration;

use crate::raft::config::Timing;
use crate::raft::types::Time;

#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// The end of the newest pause.
    resumed_at: Option<Time>,
}

impl Backlog {
    /// Records how late the loop is for a deadline. More than a heartbeat is a pause.
    pub(crate) fn record_lag(&mut self, now: Time, lag: Duration, timing: &Timing) {
        if lag > timing.heartbeat {
            self.resumed_at = Some(now);
        }
    }

    /// Whether a request of this age was sent more than a round of votes before the pause ended.
    pub(crate) fn is_late(&self, now: Time, age: Duration, timing: &Timing) -> bool {
        let Some(resumed_at) = self.resumed_at else { return false };

        // The backlog is read at once. Much later, only a clock that is behind gives such an age.
        let awake = now.since(resumed_at);
        awake < timing.election_timeout_min && age > awake + timing.round_timeout()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_late_only_if_it_was_sent_well_before_a_recent_pause_ended() {
        let ms = Duration::from_millis;
        let timing = Timing::tolerating(ms(2_000)).expect("a tolerance");
        let is_late = |lag, awake, age| {
            let mut backlog = Backlog::default();
            backlog.record_lag(Time::ZERO, ms(lag), &timing);
            backlog.is_late(Time::ZERO + ms(awake), ms(age), &timing)
        };

        assert!(is_late(5_000, 0, 3_000) && is_late(5_000, 500, 3_000));
        assert!(!is_late(5_000, 0, 100), "sent just before the pause ended");
        assert!(!is_late(5_000, 500, 400), "sent after the pause, on a slow link");
        assert!(!is_late(1, 0, 60_000), "no pause, and the sender's clock is behind");
        assert!(!is_late(5_000, 10_000, 60_000), "an old pause, and such a clock");
    }
}
