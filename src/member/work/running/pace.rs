//! Learns how often one instance of work reports progress, to notice when it has stopped.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::raft::types::{Time, nanos};

/// Reports are regular once there are this many, spread over [`REGULAR_SPAN`].
const REGULAR_COUNT: u64 = 5;
const REGULAR_SPAN: Duration = Duration::from_secs(2);
/// Work is silent after this many of its longest gaps, and at least [`SILENCE_MIN`].
const SILENT_GAPS: u32 = 10;
const SILENCE_MIN: Duration = Duration::from_secs(20);
/// The shortest silence while a step of a task runs. A step cannot be expected to report.
const STEP_SILENCE_MIN: Duration = Duration::from_mins(10);

/// The timing of progress reports, in nanoseconds. Lock-free: concurrent ones may be undercounted.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    /// The number of reports, up to [`REGULAR_COUNT`].
    count: AtomicU64,
    first: AtomicU64,
    last: AtomicU64,
    longest_gap: AtomicU64,
    /// The longest gap that counted as a silence. It may have been an outage, so the next silence
    /// must be only twice as long to be reported, not [`SILENT_GAPS`] times.
    longest_silence: AtomicU64,
    /// When a step of a task last succeeded, or 0. Steps come as tasks do, so they end a silence,
    /// but set no pace.
    last_step: AtomicU64,
    #[cfg(any(feature = "agent", feature = "jobs"))]
    running_steps: AtomicU64,
    /// The number of running steps that began before any silence.
    timely_steps: AtomicU64,
}

impl Pace {
    pub(crate) fn record(&self, at: Time) {
        match self.last_report() {
            Some(last) if self.is_silence(at.since(last)) => {
                self.longest_silence.fetch_max(nanos(at.since(last)), Ordering::Relaxed);
            }
            Some(last) => self.expect_gap(at.since(last)),
            None => self.first.store(at.0, Ordering::Relaxed),
        }
        self.last.store(at.0, Ordering::Relaxed);

        let count = self.count.load(Ordering::Relaxed);
        if count < REGULAR_COUNT {
            self.count.store(count + 1, Ordering::Release);
        }
    }

    /// Records a time without progress that is normal for this work, such as a sleep.
    pub(crate) fn expect_gap(&self, gap: Duration) {
        if self.longest_gap.load(Ordering::Relaxed) < nanos(gap) {
            self.longest_gap.fetch_max(nanos(gap), Ordering::Relaxed);
        }
    }

    /// Returns the time of the last report or successful step.
    pub(crate) fn last(&self) -> Option<Time> {
        let step = Some(self.last_step.load(Ordering::Relaxed)).filter(|at| *at > 0);
        self.last_report().max(step.map(Time))
    }

    /// Returns the time of the last progress, if reports were regular and have stopped.
    pub(crate) fn stopped_at(&self, now: Time) -> Option<Time> {
        let last = self.last()?;
        let gap = now.since(last);
        if gap < STEP_SILENCE_MIN && self.timely_steps.load(Ordering::Relaxed) > 0 {
            return None;
        }

        let is_unusual = nanos(gap) / 2 >= self.longest_silence.load(Ordering::Relaxed);
        (is_unusual && self.is_silence(gap)).then_some(last)
    }

    #[cfg(feature = "jobs")]
    pub(crate) fn is_in_step(&self) -> bool {
        self.running_steps.load(Ordering::Relaxed) > 0
    }

    fn last_report(&self) -> Option<Time> {
        let has_reported = self.count.load(Ordering::Acquire) > 0;
        has_reported.then(|| Time(self.last.load(Ordering::Relaxed)))
    }

    fn is_silence(&self, gap: Duration) -> bool {
        if gap < SILENCE_MIN || self.count.load(Ordering::Relaxed) < REGULAR_COUNT {
            return false;
        }

        let first = Time(self.first.load(Ordering::Relaxed));
        let span = Time(self.last.load(Ordering::Relaxed)).since(first);
        let longest_gap = Duration::from_nanos(self.longest_gap.load(Ordering::Relaxed));
        span >= REGULAR_SPAN && gap >= longest_gap.saturating_mul(SILENT_GAPS)
    }
}

#[cfg(feature = "agent")]
impl Pace {
    /// Counts a running step. Returns whether it is timely: the work is not silent already. So steps
    /// that fail one after another hide no silence.
    pub(crate) fn begin_step(&self, now: Time) -> bool {
        let is_timely = self.stopped_at(now).is_none();
        self.running_steps.fetch_add(1, Ordering::Relaxed);
        self.timely_steps.fetch_add(is_timely.into(), Ordering::Relaxed);
        is_timely
    }

    pub(crate) fn end_step(&self, is_timely: bool) {
        self.running_steps.fetch_sub(1, Ordering::Relaxed);
        self.timely_steps.fetch_sub(is_timely.into(), Ordering::Relaxed);
    }

    pub(crate) fn record_step(&self, at: Time) {
        self.last_step.fetch_max(at.0, Ordering::Relaxed);
    }
}
