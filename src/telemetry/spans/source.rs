//! Selects the tracer provider that a node's spans go to.

use std::fmt;
use std::sync::Arc;

use opentelemetry::global::{self, BoxedTracer, ObjectSafeTracerProvider};
use opentelemetry::trace::noop::NoopTracer;

use crate::message::Identity;
use crate::telemetry::scope;

/// A tracer provider of whatever make.
pub(in crate::telemetry) type Provider = Arc<dyn ObjectSafeTracerProvider + Send + Sync>;

/// Finds the provider of a start of a node; `None` exports nothing.
pub(super) type Finder = Arc<dyn Fn(&Identity) -> Option<Provider> + Send + Sync>;

/// Where tracers come from.
#[derive(Clone)]
pub(super) enum Source {
    /// The global provider.
    Global,
    /// One that was given.
    Given(Provider),
    /// One for each start of a node, so that its resource can name it.
    #[cfg_attr(not(feature = "otlp"), allow(dead_code))]
    ByIdentity(Finder),
    /// None.
    Nowhere,
}

impl Source {
    /// A tracer, taken anew: one that was taken before the SDK was installed stays dead for ever.
    pub(super) fn tracer(&self) -> Arc<BoxedTracer> {
        Arc::new(match self {
            Source::Given(provider) => BoxedTracer::new(provider.boxed_tracer(scope())),
            Source::Global => global::tracer_with_scope(scope()),
            Source::ByIdentity(_) | Source::Nowhere => {
                BoxedTracer::new(Box::new(NoopTracer::new()))
            }
        })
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
