//! Notes, per thread, which of the application's observers recorded the current event, so that an
//! elector's default telemetry does not record it twice.
//!
//! An application may install its own `Spans` and `Metrics` observers. They call `note_spans` and
//! `note_metrics`. When the default telemetry (`automatic.rs`) gets the same event on that thread,
//! `take_recorders` tells it which of the two already exist.

use std::any::Any;
use std::cell::RefCell;
use std::sync::{Arc, Weak};

use crate::raft::event::Event;

/// The state of a `Spans`, without keeping its spans open.
pub(super) type WeakSpans = Weak<dyn Any + Send + Sync>;

/// The observers that recorded the newest event on this thread.
#[derive(Default)]
struct Recorders {
    /// The address of the event's `Identity`, and the event's sequence number.
    event: (usize, u64),
    spans: Option<WeakSpans>,
    metrics: bool,
}

thread_local!(static RECORDERS: RefCell<Recorders> = RefCell::default());

/// Returns the `Spans` that recorded this event, and whether a `Metrics` did.
pub(super) fn take_recorders(event: &Event) -> (Option<WeakSpans>, bool) {
    recorders_of(event, |recorders| (recorders.spans.take(), recorders.metrics)).unwrap_or_default()
}

pub(super) fn note_spans(event: &Event, spans: WeakSpans) {
    recorders_of(event, |recorders| recorders.spans = Some(spans));
}

pub(super) fn note_metrics(event: &Event) {
    recorders_of(event, |recorders| recorders.metrics = true);
}

/// Accesses the recorders of `event`. Returns `None` during thread teardown.
fn recorders_of<T>(event: &Event, access: impl FnOnce(&mut Recorders) -> T) -> Option<T> {
    let event = (Arc::as_ptr(&event.who).addr(), event.sequence);
    let accessed = RECORDERS.try_with(|recorders| {
        let mut recorders = recorders.borrow_mut();
        if recorders.event != event {
            *recorders = Recorders { event, ..Recorders::default() };
        }
        access(&mut recorders)
    });
    accessed.ok()
}
