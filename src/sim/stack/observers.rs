//! Faulty observers and propagators, which panic or block the calling thread.
//!
//! The full-stack simulator installs them to check that neither disturbs elections.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::executor::{Executor, panic_quietly};
use crate::observe::observer::{Notice, Observer, Propagator};
use crate::raft::event::Event;
use crate::raft::message::RequestId;
use crate::raft::types::{GroupId, TraceContext};
use crate::sim::rng::Rng;

/// Panics after the given number of calls.
#[derive(Debug)]
pub(super) struct PanickingObserver(pub(super) u64);

impl PanickingObserver {
    fn called(&mut self) {
        self.0 = self.0.checked_sub(1).unwrap_or_else(|| panic_quietly());
    }
}

impl Observer for PanickingObserver {
    fn observe(&mut self, _: &Event) {
        self.called();
    }
    fn notice(&mut self, _: &Notice) {
        self.called();
    }
}

impl Propagator for PanickingObserver {
    fn request(&mut self, _: &GroupId, _: RequestId) -> TraceContext {
        self.called();
        TraceContext::NONE
    }
    fn election(&mut self, _: &GroupId) -> TraceContext {
        self.called();
        TraceContext::NONE
    }
}

/// Blocks its thread, like an observer that writes to a full pipe.
#[derive(Debug)]
pub(super) struct BlockingObserver {
    pub(super) executor: Executor,
    pub(super) rng: Rng,
    /// The time for which every event blocks.
    pub(super) takes: Duration,
    pub(super) share: f64,
    /// The longest extra block. One occurs at an event with probability `share`.
    pub(super) most: Duration,
    /// Cleared when the faults end, which turns all blocking off.
    pub(super) blocks: Arc<AtomicBool>,
}

impl Observer for BlockingObserver {
    fn observe(&mut self, _: &Event) {
        let Some(lane) = self.executor.running().filter(|_| self.blocks.load(Ordering::Relaxed))
        else {
            return;
        };
        self.executor.stall(lane, self.takes);
        if self.rng.chance(self.share) {
            self.executor.stall(lane, self.rng.between((Duration::from_millis(1), self.most)));
        }
    }
}
