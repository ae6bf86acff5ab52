//! Records a span in the tracer provider, or in memory until it is known whether to export it.
//!
//! Memory is for elections beyond the rate limit, which are exported only if they turn out to
//! matter (`elections.rs`), and for answers whose trace is not chosen yet (`late.rs`).

use std::time::SystemTime;

use opentelemetry::global::{BoxedSpan, BoxedTracer};
use opentelemetry::trace::{Event, Link, Span, SpanBuilder, Status, TraceContextExt, Tracer};
use opentelemetry::{Context, KeyValue};

use crate::raft::types::TraceContext;
use crate::telemetry::context::{span_context, trace_context};
use crate::telemetry::ids;

/// The destination of a span's data.
pub(super) enum Recorder {
    Noop,
    Provider(BoxedSpan),
    Memory(Draft),
    /// The span will be exported, once its trace is chosen (`tree/deferred.rs`).
    Deferred(Draft),
    /// The span was exported ahead of its children (`tree/snapshots.rs`).
    Released,
}

/// A span in memory, which can still be exported or discarded.
pub(super) struct Draft {
    builder: SpanBuilder,
    /// The ids that were reserved for the span.
    ids: Option<TraceContext>,
    failure: Option<String>,
    /// `None` while it is open.
    end: Option<SystemTime>,
}

impl Draft {
    pub(super) fn new(builder: SpanBuilder) -> Draft {
        Draft { builder, ids: ids::chosen(), failure: None, end: None }
    }

    pub(super) fn ended(mut self, at: SystemTime) -> Draft {
        self.end = Some(at);
        self
    }

    pub(super) fn link(&mut self, to: TraceContext, attributes: Vec<KeyValue>) {
        let link = Link::new(span_context(to, true), attributes, 0);
        self.builder.links.get_or_insert_default().push(link);
    }

    /// Replays the span into the provider, with its original times, below `parent`.
    /// Returns the recorder for its further data, which is `Noop` if the span has ended.
    pub(super) fn export(
        self,
        tracer: &BoxedTracer,
        parent: TraceContext,
        is_remote: bool,
    ) -> (Recorder, TraceContext) {
        let (mut recorder, context) =
            ids::with(self.ids, || start(tracer, self.builder, parent, is_remote));
        if let Some(failure) = self.failure {
            recorder.fail(failure);
        }
        match self.end {
            Some(end) => recorder.end(end),
            None => return (recorder, context),
        }
        (Recorder::Noop, context)
    }
}

/// Starts a span in the provider. The returned context is `NONE` if no provider records it.
pub(super) fn start(
    tracer: &BoxedTracer,
    builder: SpanBuilder,
    parent: TraceContext,
    is_remote: bool,
) -> (Recorder, TraceContext) {
    // Not `Context::current()`: an election must not become a child of an application span.
    let otel_context = match parent.is_valid() {
        true => Context::new().with_remote_span_context(span_context(parent, is_remote)),
        false => Context::new(),
    };
    let span = tracer.build_with_context(builder, &otel_context);
    let context = trace_context(span.span_context());
    // Without a provider the API echoes the parent's context, which must not be propagated.
    match context.is_valid() && context.span_id != parent.span_id {
        true => (Recorder::Provider(span), context),
        false => (Recorder::Noop, TraceContext::NONE),
    }
}

impl Recorder {
    pub(super) fn set(&mut self, attribute: KeyValue) {
        match self {
            Recorder::Noop | Recorder::Released => {}
            Recorder::Provider(span) => span.set_attribute(attribute),
            Recorder::Memory(draft) | Recorder::Deferred(draft) => {
                draft.builder.attributes.get_or_insert_default().push(attribute);
            }
        }
    }

    pub(super) fn rename(&mut self, name: String) {
        match self {
            Recorder::Noop | Recorder::Released => {}
            Recorder::Provider(span) => span.update_name(name),
            Recorder::Memory(draft) | Recorder::Deferred(draft) => draft.builder.name = name.into(),
        }
    }

    pub(super) fn event(&mut self, name: &'static str, at: SystemTime, attributes: Vec<KeyValue>) {
        match self {
            Recorder::Noop | Recorder::Released => {}
            Recorder::Provider(span) => span.add_event_with_timestamp(name, at, attributes),
            Recorder::Memory(draft) | Recorder::Deferred(draft) => {
                draft
                    .builder
                    .events
                    .get_or_insert_default()
                    .push(Event::new(name, at, attributes, 0));
            }
        }
    }

    pub(super) fn link(&mut self, to: TraceContext, attributes: Vec<KeyValue>) {
        match self {
            Recorder::Noop | Recorder::Released => {}
            Recorder::Provider(span) => span.add_link(span_context(to, true), attributes),
            Recorder::Memory(draft) | Recorder::Deferred(draft) => draft.link(to, attributes),
        }
    }

    pub(super) fn fail(&mut self, description: String) {
        match self {
            Recorder::Noop | Recorder::Released => {}
            Recorder::Provider(span) => span.set_status(Status::error(description)),
            Recorder::Memory(draft) | Recorder::Deferred(draft) => {
                draft.failure = Some(description);
            }
        }
    }

    pub(super) fn end(self, at: SystemTime) {
        if let Recorder::Provider(mut span) = self {
            span.end_with_timestamp(at);
        }
    }
}
