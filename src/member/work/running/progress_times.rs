//! Remembers when a run of the leader's work reported progress, for journals and spans.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::observe::reports::Progress;
use crate::raft::types::{Time, whole_millis};

/// The `Time`s from which `Progress` is computed. Recording one takes no lock, and wakes no thread.
#[derive(Debug)]
pub(crate) struct ProgressTimes {
    first: AtomicU64,
    last: AtomicU64,
    renewed: AtomicU64,
}

const UNSET: u64 = Time::NEVER.0;

impl Progress {
    /// Combines the progress of runs that overlap.
    pub(crate) fn merge(self, other: Progress) -> Progress {
        Progress {
            first_ago: self.first_ago.max(other.first_ago),
            last_ago: self.last_ago.into_iter().chain(other.last_ago).min(),
            renewed_ago: self.renewed_ago.or(other.renewed_ago),
        }
    }
}

impl ProgressTimes {
    pub(crate) fn new() -> ProgressTimes {
        ProgressTimes { first: UNSET.into(), last: 0.into(), renewed: UNSET.into() }
    }

    pub(crate) fn record_progress(&self, at: Time) {
        // In this order, a reader that finds a first report also finds a last one.
        self.last.store(at.0, Ordering::Relaxed);
        if self.first.load(Ordering::Relaxed) > at.0 {
            self.first.fetch_min(at.0, Ordering::Release);
        }
    }

    pub(crate) fn record_renewal(&self, at: Time) {
        self.renewed.store(at.0, Ordering::Relaxed);
    }

    pub(crate) fn before(&self, now: Time) -> Progress {
        let ago = |time: &AtomicU64| match time.load(Ordering::Acquire) {
            UNSET => None,
            at => Some(whole_millis(now.since(Time(at)))),
        };

        let first_ago = ago(&self.first);
        let last_ago = first_ago.and_then(|_| ago(&self.last));
        Progress { first_ago, last_ago, renewed_ago: ago(&self.renewed) }
    }
}
