//! Decides whether and when a run starts again. This is the table in `docs/jobs.md`.
//!
//! Limits on starts, planned stops and crashes always end a run. Within them, a run with
//! `retry_for` gets `ATTEMPTS_DEFAULT` attempts at any time, and more while that time lasts. Only
//! the end of an attempt ends a run, so a retry that a move, a pause or downtime delays still starts.
//!
//! The first backoff is a twentieth of the period, and at least 100 ms. With `retry_for`, it is at
//! most 10 s after a failure. A backoff continues across a change of leader.

use std::time::Duration;

use super::plan::Spec;
use crate::member::elector::{RETRY_MAX, RETRY_MIN};
use crate::observe::job_table::{BACKOFF_MAX, Entry, FIRST_BACKOFF_MAX, Reason, WallTime};

pub(super) const ATTEMPTS_DEFAULT: u32 = 3;
/// Under `retry_for`, a run that kills its process must not do so for hours.
const CRASHES_MAX: u32 = 3;
const PLANNED_STOPS_MAX: u32 = 10;
/// The time before the next due time at which a run under `retry_for` gets its last retry.
const LAST_RETRY_LEAD: Duration = Duration::from_secs(1);

/// The attempts of one run, and its job's limits.
#[derive(Debug, Clone, Copy)]
pub(super) struct Budget {
    /// The job's `attempts` option, which limits `starts`.
    attempts: Option<u32>,
    retry_for: Option<Duration>,
    /// Every attempt that has begun, however it ended.
    starts: u32,
    /// The starts that a planned stop, such as a deploy, cut off. They are not the job's fault.
    stops: u32,
    crashes: u32,
    first_failure: Option<WallTime>,
    next_due: WallTime,
}

impl Budget {
    /// The budget of the last run in `run`.
    pub(super) fn of(spec: &Spec, run: &Entry) -> Budget {
        let details = run.run_details();
        Budget {
            attempts: spec.attempts,
            retry_for: spec.retry_for,
            starts: run.starts(),
            stops: details.map_or(0, |details| details.stops),
            crashes: details.map_or(0, |details| details.crashes),
            first_failure: details.and_then(|details| details.first_failure),
            next_due: run.next.unwrap_or(WallTime::MAX),
        }
    }

    /// The wait after an attempt that `ended` for this reason; `None` if the run gives up.
    pub(super) fn backoff(
        self,
        reason: Reason,
        ended: WallTime,
        period: Duration,
    ) -> Option<Duration> {
        if self.has_reached_count_limit() {
            return None;
        }

        let backoff = self.uncut_backoff(reason, period);
        if self.may_retry_at_any_time() {
            return Some(backoff);
        }

        // Only `retry_for`, counted from the first failure, can allow a retry now. The wait is cut
        // so that the last retry is at the end of that time, and any shorter outage is survived.
        let left = (self.first_failure? + self.retry_for?).since(ended);
        let mut backoff = backoff.min(left);

        // The next due time ends the run, so a retry that would reach it moves to just before it.
        let until_last_retry = self.next_due.since(ended + LAST_RETRY_LEAD);
        if self.has_expired(ended + backoff) && !until_last_retry.is_zero() {
            backoff = until_last_retry;
        }

        // An attempt that a planned stop cut off is repeated even if `retry_for` has run out.
        let is_in_time = !left.is_zero() || reason == Reason::PlannedStop;
        (is_in_time && !self.has_expired(ended + backoff)).then_some(backoff)
    }

    /// Whether the run has only its `retry_for` time left, and the next run is due, which ends it.
    fn has_expired(self, now: WallTime) -> bool {
        !self.may_retry_at_any_time() && now >= self.next_due
    }

    /// Whether the run would give up if one more attempt `ended` in a failure or a crash.
    pub(super) fn is_last(mut self, reason: Reason, ended: WallTime, period: Duration) -> bool {
        self.starts = self.starts.saturating_add(1);
        self.crashes = self.crashes.saturating_add(u32::from(reason == Reason::Crashed));
        self.backoff(reason, ended, period).is_none()
    }

    /// The wait that the last attempt's end calls for, before the limits of `retry_for` cut it.
    fn uncut_backoff(self, reason: Reason, period: Duration) -> Duration {
        // A rare job loses most by giving up, so its few attempts are spread over an outage.
        let first_max = match reason {
            // With `retry_for`, an early retry that fails uses nothing up.
            Reason::Failed | Reason::TimedOut if self.retry_for.is_some() => FIRST_BACKOFF_MAX,
            Reason::Failed | Reason::TimedOut => BACKOFF_MAX,
            // One crash is usually the host's. A second suggests that an outage kills the job's
            // process. `retry_for` allows no more crashes, so it does not shorten this wait.
            Reason::Crashed if self.crashes > 1 => BACKOFF_MAX,
            _ => return Duration::ZERO,
        };

        let first = (period / 20).clamp(RETRY_MIN, first_max);
        doubled(first, self.counted()).min(BACKOFF_MAX)
    }

    /// Whether the run must give up, however much of its `retry_for` is left.
    fn has_reached_count_limit(self) -> bool {
        let at_crash_limit = self.retry_for.is_some() && self.crashes >= CRASHES_MAX;
        match self.attempts {
            Some(attempts) => at_crash_limit || self.starts >= attempts,
            None => at_crash_limit || self.stops >= PLANNED_STOPS_MAX,
        }
    }

    /// Whether a retry is exempt from both time limits: `retry_for` and the next due time.
    fn may_retry_at_any_time(self) -> bool {
        let has_fixed_count = self.attempts.is_some() && self.retry_for.is_none();
        has_fixed_count || self.counted() < ATTEMPTS_DEFAULT
    }

    /// The starts that use up `ATTEMPTS_DEFAULT` and double the backoff: all but the `stops`.
    fn counted(self) -> u32 {
        self.starts.saturating_sub(self.stops)
    }
}

/// The wait before a continuous job starts again.
pub(super) fn restart_backoff(failures: u32) -> Duration {
    doubled(RETRY_MIN, failures).min(RETRY_MAX)
}

fn doubled(first: Duration, failures: u32) -> Duration {
    first.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1)))
}
