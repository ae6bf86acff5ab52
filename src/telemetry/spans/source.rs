//! Selects the tracer provider that a node's spans go to.

use std::fmt;
use std::sync::Arc;

use opentelemetry::global::{self, BoxedTracer, ObjectSafeTracerProvider};
use opentelemetry::trace::SpanBuilder;
use opentelemetry::trace::noop::NoopTracer;

use super::recorder;
use crate::message::Identity;
use crate::telemetry::scope;
use crate::types::TraceContext;

pub(in crate::telemetry) type Provider = Arc<dyn ObjectSafeTracerProvider + Send + Sync>;

/// Selects the provider for an incarnation of a node; `None` exports nothing.
pub(super) type Finder = Arc<dyn Fn(&Identity) -> Option<Provider> + Send + Sync>;

#[derive(Clone)]
pub(super) enum Source {
    Global,
    Given(Provider),
    /// A provider per incarnation, so that its resource can name the node.
    #[cfg_attr(not(feature = "otlp"), allow(dead_code))]
    ByIdentity(Finder),
    /// The `Finder` of `ByIdentity` returned no provider, so nothing is recorded.
    Nowhere,
}

impl Source {
    /// Returns a new tracer. A cached one from before the SDK was installed would never record.
    pub(super) fn tracer(&self) -> Arc<BoxedTracer> {
        Arc::new(self.new_tracer())
    }

    /// Whether spans get ids of their own. The API shows that only when a span is started, so this
    /// starts one, which is never exported: its parent is not sampled, and it is never ended.
    pub(super) fn has_provider(&self) -> bool {
        let parent = TraceContext { trace_id: u128::MAX, span_id: u64::MAX, flags: 0 };
        let probe = SpanBuilder::from_name("hustings.probe");
        let (span, context) = recorder::start(&self.new_tracer(), probe, parent, true);
        std::mem::forget(span);
        context.is_valid()
    }

    fn new_tracer(&self) -> BoxedTracer {
        match self {
            Source::Given(provider) => BoxedTracer::new(provider.boxed_tracer(scope())),
            Source::Global => global::tracer_with_scope(scope()),
            Source::ByIdentity(_) | Source::Nowhere => {
                BoxedTracer::new(Box::new(NoopTracer::new()))
            }
        }
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Source::Global => "Global",
            Source::Given(_) => "Given",
            Source::ByIdentity(_) => "ByIdentity",
            Source::Nowhere => "Nowhere",
        })
    }
}
