//! Rate-limits the warnings about failing exports, which the SDK does not log.

use std::fmt;
use std::time::{Duration, Instant};

/// The first interval between two warnings. It doubles with each warning.
const WARNING_INTERVAL_MIN: Duration = Duration::from_mins(1);
const WARNING_INTERVAL_MAX: Duration = Duration::from_hours(1);

/// The failed exports of one signal to one collector since the last logged recovery.
#[derive(Debug, Default)]
pub(in crate::telemetry) struct Outage {
    since: Option<Instant>,
    lost: u64,
    warning: Option<Warning>,
}

/// The newest warning, which holds the next one back.
#[derive(Debug, Clone, Copy)]
struct Warning {
    at: Instant,
    interval: Duration,
    /// Whether the recovery after this warning was logged.
    is_resolved: bool,
}

/// The duration of an outage, and the number of items lost in it.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::telemetry) struct Summary {
    pub(in crate::telemetry) lasted: Duration,
    pub(in crate::telemetry) lost: u64,
}

/// `62s, 840 lost`
impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}s, {} lost", self.lasted.as_secs(), self.lost)
    }
}

impl Outage {
    /// Records a failed export that lost `items`. Returns a summary if a warning is due.
    pub(in crate::telemetry) fn fail(&mut self, now: Instant, items: u64) -> Option<Summary> {
        let since = *self.since.get_or_insert(now);
        self.lost += items;
        let lasted = now.duration_since(since);
        let interval = match self.warning {
            Some(warning) if now.duration_since(warning.at) < warning.interval => return None,
            // The interval doubles, or resets if no warning was due for twice that long.
            Some(warning) if now.duration_since(warning.at) < warning.interval * 2 => {
                warning.interval * 2
            }
            _ => WARNING_INTERVAL_MIN,
        };
        self.warning = Some(Warning {
            at: now,
            interval: interval.min(WARNING_INTERVAL_MAX),
            is_resolved: false,
        });
        Some(Summary { lasted, lost: self.lost })
    }

    /// Adds lost items to the current outage, if there is one.
    pub(in crate::telemetry) fn add(&mut self, items: u64) {
        self.lost += if self.since.is_some() { items } else { 0 };
    }

    /// Records a successful export. Returns a summary of the outage if it was warned of. Failures
    /// that have not been logged yet are kept for the next warning.
    pub(in crate::telemetry) fn succeed(&mut self, now: Instant) -> Option<Summary> {
        let warning = self.warning.as_mut().filter(|warning| !warning.is_resolved)?;
        warning.is_resolved = true;
        let lasted = now.duration_since(self.since.take()?);
        Some(Summary { lasted, lost: std::mem::take(&mut self.lost) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(summary: Option<Summary>) -> Option<String> {
        summary.map(|summary| summary.to_string())
    }

    #[test]
    fn warnings_back_off_during_an_outage_and_its_end_is_logged_at_once() {
        let (mut outage, start) = (Outage::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let warned: Vec<u64> = (0..86_400)
            .step_by(5)
            .filter(|seconds| outage.fail(at(*seconds), 2).is_some())
            .collect();
        assert_eq!(warned[..5], [0, 60, 180, 420, 900]);
        assert!(warned.len() < 32, "once an hour in the end: {warned:?}");
        assert_eq!(text(outage.succeed(at(86_400))), Some("86400s, 34560 lost".to_owned()));
        assert_eq!(outage.succeed(at(86_405)), None, "once");
        assert_eq!(text(outage.fail(at(200_000), 0)), Some("0s, 0 lost".to_owned()), "another one");
    }

    #[test]
    fn a_flapping_collector_causes_few_warnings_and_losses_accumulate() {
        let (mut outage, start) = (Outage::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let (mut lines, mut lost) = (0, 0);
        for second in 0..3_600 {
            let line = if second % 2 == 0 {
                outage.fail(at(second), 1).map(|_| 0)
            } else {
                outage.succeed(at(second)).map(|over| over.lost)
            };
            lines += usize::from(line.is_some());
            lost += line.unwrap_or_default();
        }
        assert!(lines <= 14, "{lines} lines in an hour"); // Six warnings, each with its recovery.
        assert!(lost > 900, "{lost} of 1800 were told of"); // The last warning comes at 1860 s.
    }
}
