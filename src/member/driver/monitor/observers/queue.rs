//! Lets other threads make calls on the observers' thread, where blocking delays no work.
//!
//! `app/jobs/span.rs` uses it to end the span of a job's attempt, because an exporter may block.

use std::sync::Arc;

use tokio::sync::mpsc::WeakUnboundedSender;

use super::{Item, Observers, SAMPLES_WAITING_MAX};
use crate::observe::gauges::DriverGauges;

/// A handle that does not keep the observers' thread alive.
#[derive(Debug, Clone)]
pub(crate) struct ObserverQueue {
    sender: WeakUnboundedSender<Vec<Item>>,
    gauges: Arc<DriverGauges>,
}

impl Observers {
    pub(crate) fn queue(&self) -> ObserverQueue {
        ObserverQueue { sender: self.sender.downgrade(), gauges: self.driver_gauges.clone() }
    }
}

impl ObserverQueue {
    /// Returns whether the backlog has room for a later `run`. If not, counts a dropped sample. The
    /// caller asks before it starts a span, because `run` itself has no limit.
    pub(crate) fn admit(&self) -> bool {
        let has_room = self.gauges.observers().waiting() < SAMPLES_WAITING_MAX;
        if !has_room {
            self.gauges.observers().count_dropped_sample();
        }
        has_room
    }

    /// Queues `call`. If the member has stopped, makes it at once.
    pub(crate) fn run(&self, call: impl FnOnce() + Send + 'static) {
        let Some(sender) = self.sender.upgrade().filter(|sender| !sender.is_closed()) else {
            return call();
        };
        self.gauges.observers().count_queued(1);

        // `Item::Log` carries any closure.
        let _ = sender.send(vec![Item::Log(Box::new(call))]);
    }
}
