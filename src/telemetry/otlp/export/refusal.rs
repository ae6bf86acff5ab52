//! Pauses the export of metrics to a collector that takes only traces, as Jaeger and Tempo do.

use std::time::{Duration, Instant};

/// The time between two attempts, so that a collector that begins to take metrics gets them.
const PAUSE: Duration = Duration::from_mins(10);

/// A collector's refusal of all metrics.
#[derive(Debug, Default)]
pub(super) struct Refusal {
    accepted_at: Option<Instant>,
    has_refused: bool,
    paused_until: Option<Instant>,
}

impl Refusal {
    pub(super) fn is_paused(&self, now: Instant) -> bool {
        self.paused_until.is_some_and(|until| now < until)
    }

    pub(super) fn accepted(&mut self, now: Instant) {
        *self = Refusal { accepted_at: Some(now), ..Refusal::default() };
    }

    /// Pauses the export, unless this is the first refusal or the collector took metrics lately. A
    /// proxy may give the same answer during an outage, which may end just after it.
    pub(super) fn refused(&mut self, now: Instant) {
        if self.has_refused && self.accepted_at.is_none_or(|at| now >= at + PAUSE) {
            self.paused_until = Some(now + PAUSE);
        }
        self.has_refused = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the minutes of an hour in which the export is tried, if one is due each minute.
    fn attempts(takes_metrics: impl Fn(u64) -> bool) -> Vec<u64> {
        let began = Instant::now();
        let mut refusal = Refusal::default();
        let mut attempts = Vec::new();
        for minute in 0..60 {
            let now = began + Duration::from_mins(minute);
            if refusal.is_paused(now) {
                continue;
            }
            attempts.push(minute);
            match takes_metrics(minute) {
                true => refusal.accepted(now),
                false => refusal.refused(now),
            }
        }
        attempts
    }

    #[test]
    fn a_collector_that_begins_to_take_metrics_gets_them_from_the_next_attempt_on() {
        assert_eq!(attempts(|_| false), [0, 1, 11, 21, 31, 41, 51]);
        let resumed = Vec::from_iter([0, 1, 11].into_iter().chain(21..60));
        assert_eq!(attempts(|minute| minute >= 15), resumed);
    }

    #[test]
    fn a_single_refusal_pauses_nothing() {
        assert_eq!(attempts(|minute| minute > 0), Vec::from_iter(0..60));
    }

    #[test]
    fn a_collector_that_took_metrics_is_paused_only_after_ten_minutes() {
        assert_eq!(attempts(|minute| !(5..12).contains(&minute)), Vec::from_iter(0..60));
        let paused = Vec::from_iter((0..=15).chain([25, 35, 45, 55]));
        assert_eq!(attempts(|minute| minute <= 5), paused);
    }
}
