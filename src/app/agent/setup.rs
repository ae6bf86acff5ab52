//! One warning for each mistake in an application's set-up that loses agent spans.
//!
//! Agent spans are `tracing` spans, which reach OpenTelemetry only through a
//! `tracing-opentelemetry` *layer* of the matching version in the application's subscriber.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use opentelemetry::{Context, StringValue};
use tracing::{Level, Span};
use tracing_opentelemetry::{OpenTelemetrySpanExt, SetParentError};

use super::TARGET;
use crate::telemetry::{OPENTELEMETRY_VERSION, has_batch_processor};

/// Sets the first attribute of a new span, and warns if OpenTelemetry is in use but does not get it.
pub(super) fn set_first(span: &Span, key: &'static str, value: &str) {
    static CHECKED: AtomicBool = AtomicBool::new(false);
    // The layer does not say whether it has kept an attribute. If it has, it holds a clone of this
    // `Arc`, which the reference count shows.
    let value: Arc<str> = value.into();
    span.set_attribute(key, StringValue::from(Arc::clone(&value)));
    if Arc::strong_count(&value) > 1 || !is_first(&CHECKED) {
        return;
    }

    // With a layer, a filter must have hidden the span. Without one, warn only if the export thread
    // of some OpenTelemetry SDK is running: otherwise the application may want no traces.
    if has_layer(span) {
        tracing::warn!(
            name: "agent.telemetry.spans_filtered",
            target: TARGET,
            "a log filter disables the spans of agents and tasks, so they are not exported and their \
             traceparent is empty: add `{TARGET}=info` to the filter (RUST_LOG), or filter only the \
             layer that prints logs"
        );
    } else if has_batch_processor() {
        tracing::warn!(
            name: "agent.telemetry.layer_missing",
            target: TARGET,
            "the spans of agents and tasks lose their attributes, and their traceparent is empty: the \
             tracing subscriber needs a layer of the tracing-opentelemetry release for opentelemetry \
             {OPENTELEMETRY_VERSION}. If you use another release, see \"Use another version of \
             OpenTelemetry\" in docs/telemetry.md"
        );
    }
}

/// Warns once that a traced task's span went to the no-op global tracer provider.
pub(super) fn warn_missing_provider() {
    static CHECKED: AtomicBool = AtomicBool::new(false);
    if is_first(&CHECKED) && has_layer(&Span::none()) {
        tracing::warn!(
            name: "agent.telemetry.provider_missing",
            target: TARGET,
            "`task.wait` spans are lost, because there is no global tracer provider: call \
             `opentelemetry::global::set_tracer_provider(provider.clone())` at start"
        );
    }
}

/// Warns once that a task was taken over without its announcement time.
pub(super) fn warn_unknown_announcement() {
    static CHECKED: AtomicBool = AtomicBool::new(false);
    if is_first(&CHECKED) {
        tracing::warn!(
            name: "agent.task.announcement_unknown",
            target: TARGET,
            "`take_over` records no time without a leader, because the task may be newer than the \
             failover: store the whole task with serde, or call `Task::announced_at`"
        );
    }
}

/// Returns `true` only for the first call that is made while warnings are enabled.
fn is_first(checked: &AtomicBool) -> bool {
    !checked.load(Ordering::Relaxed)
        && tracing::event_enabled!(target: TARGET, Level::WARN)
        && !checked.swap(true, Ordering::Relaxed)
}

/// Whether the subscriber has an OpenTelemetry layer. `span` is one that no such layer records.
fn has_layer(span: &Span) -> bool {
    // `set_parent` is called only for its error, which tells whether it found the layer.
    let ask = |span: &Span| {
        let answer = span.set_parent(Context::new());
        !matches!(answer, Err(SetParentError::LayerNotFound | SetParentError::SpanDisabled))
    };
    if !span.is_disabled() {
        return ask(span);
    }
    // Only an enabled span can detect the layer. This one is never closed, and so never exported.
    ask(&std::mem::ManuallyDrop::new(tracing::warn_span!(target: TARGET, parent: None, "probe")))
}
