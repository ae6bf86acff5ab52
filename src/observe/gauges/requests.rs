//! The counts of a member's `Requests`, for the metrics and the status. Handlers update them.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::Gauges;
use crate::host::sync::{Arc, Mutex, Weak};

/// Records the wait of one request in a meter provider's histogram.
pub(crate) type WaitRecorder = dyn Fn(Duration) + Send + Sync;

#[derive(Debug, Default)]
pub(crate) struct RequestCounts {
    pub(crate) admitted: Count,
    /// The admitted requests whose guards are dropped.
    pub(crate) ended: Count,
    pub(crate) elsewhere: Count,
    pub(crate) unavailable: Count,
    pub(crate) waits_begun: Count,
    pub(crate) waits_ended: Count,
    /// The admitted requests whose guard was dropped by a panic.
    pub(crate) panicked: Count,
    pub(crate) last_panic: Mutex<Option<String>>,
    /// The error of the health check, while that fails.
    pub(crate) check_error: Mutex<Option<String>>,
}

#[derive(Debug, Default)]
pub(crate) struct Count(AtomicU64);

/// The histograms of waits. Each counts until its recorder is dropped.
#[derive(Default)]
pub(super) struct WaitRecorders(Mutex<Vec<Weak<WaitRecorder>>>);

impl RequestCounts {
    pub(crate) fn open(&self) -> u64 {
        self.admitted.get().saturating_sub(self.ended.get())
    }

    pub(crate) fn waiting(&self) -> u64 {
        self.waits_begun.get().saturating_sub(self.waits_ended.get())
    }
}

impl Count {
    pub(crate) fn add(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Gauges {
    pub(crate) fn add_wait_recorder(&self, recorder: &Arc<WaitRecorder>) {
        let mut recorders = self.wait_recorders.0.lock();
        recorders.retain(|known| known.strong_count() > 0);
        recorders.push(Arc::downgrade(recorder));
    }

    pub(crate) fn record_wait(&self, waited: Duration) {
        for record in self.wait_recorders.0.lock().iter().filter_map(Weak::upgrade) {
            record(waited);
        }
    }
}
