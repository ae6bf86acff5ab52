//! Gives spans the ids that a [`Reservation`](crate::observer::Reservation) fixed before they
//! began. The OpenTelemetry API accepts no ids, so a thread-local passes them to the id generator.

use std::cell::Cell;

use crate::raft::types::TraceContext;

thread_local!(static CHOSEN: Cell<Option<TraceContext>> = const { Cell::new(None) });

/// Runs `start`. The span that it starts gets `ids` if its provider uses [`ChosenIds`].
pub(super) fn with<T>(ids: Option<TraceContext>, start: impl FnOnce() -> T) -> T {
    CHOSEN.set(ids);
    let started = start();
    CHOSEN.set(None);
    started
}

/// Returns the ids passed to the enclosing [`with`].
pub(super) fn chosen() -> Option<TraceContext> {
    CHOSEN.get()
}

/// An id generator that returns the ids passed to [`with`], and otherwise random ones.
#[cfg(feature = "otel-sdk")]
#[derive(Debug, Default)]
pub(super) struct ChosenIds(opentelemetry_sdk::trace::RandomIdGenerator);

#[cfg(feature = "otel-sdk")]
impl opentelemetry_sdk::trace::IdGenerator for ChosenIds {
    fn new_trace_id(&self) -> opentelemetry::TraceId {
        CHOSEN.get().map_or_else(|| self.0.new_trace_id(), |ids| ids.trace_id.into())
    }

    fn new_span_id(&self) -> opentelemetry::SpanId {
        CHOSEN.get().map_or_else(|| self.0.new_span_id(), |ids| ids.span_id.into())
    }
}
