//! Reads the `tracestate` that accompanies the caller's `traceparent`.
//!
//! It comes from the application's current span: that of `tracing` if it has a valid context, and
//! otherwise that of OpenTelemetry.

use opentelemetry::Context;
use opentelemetry::trace::TraceContextExt;
use tracing_opentelemetry::OpenTelemetrySpanExt;

/// The `tracestate` of the span that [`caller`](super::caller) names; empty if it has none.
pub(crate) fn caller_state() -> String {
    let contexts = [tracing::Span::current().context(), Context::current()];
    let caller = contexts.iter().find(|context| context.span().span_context().is_valid());
    caller.map(|context| context.span().span_context().trace_state().header()).unwrap_or_default()
}
