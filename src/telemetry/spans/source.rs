//! Selects the tracer provider that a node's spans go to.

use std::fmt;
use std::sync::Arc;

use opentelemetry::global::{self, BoxedTracer, ObjectSafeTracerProvider};
use opentelemetry::trace::noop::NoopTracer;

use crate::raft::message::Identity;
use crate::telemetry::scope;
use crate::telemetry::setup_check::{self, Support};

pub(in crate::telemetry) type Provider = Arc<dyn ObjectSafeTracerProvider + Send + Sync>;

/// Selects the provider for an incarnation of a node; `None` exports nothing.
pub(super) type Finder = Arc<dyn Fn(&Identity) -> Option<Provider> + Send + Sync>;

#[derive(Clone)]
pub(super) enum Source {
    Global,
    Given(Provider),
    /// A provider per incarnation, so that its resource can name the node. Once the node's identity
    /// is known, `select_provider` in `tree.rs` resolves this to `Given` or `Nowhere`.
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

    /// Whether a real provider is behind this source, and not OpenTelemetry's no-op default.
    pub(super) fn has_provider(&self) -> bool {
        setup_check::has_provider(&self.new_tracer())
    }

    pub(super) fn support(&self, who: &Identity) -> Support {
        match self {
            Source::ByIdentity(find) => find(who).map_or(Support::None, |_| Support::Full),
            source => Support::of(|| source.new_tracer()),
        }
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

#[cfg(feature = "jobs")]
impl super::Spans {
    /// Returns a tracer for the spans of `who`'s jobs, which start outside the observer thread. It
    /// takes no lock that is held during an export, so a slow exporter delays no job.
    pub(in crate::telemetry) fn tracer(&self, who: &Identity) -> Option<Arc<BoxedTracer>> {
        match &self.shared.source {
            Source::ByIdentity(find) => Some(Source::Given(find(who)?).tracer()),
            source => Some(source.tracer()),
        }
    }
}

#[cfg(feature = "otel-sdk")]
impl super::Spans {
    /// Returns the support for the spans of `who`'s work, by its own provider or the global one.
    pub(in crate::telemetry) fn support(
        gauges: &crate::observe::gauges::DriverGauges,
        who: &Identity,
    ) -> Support {
        if setup_check::HAS_UNSTAMPED_LAYER.load(std::sync::atomic::Ordering::Relaxed) {
            return Support::None;
        }

        let spans = gauges.spans().as_ref().and_then(Self::upgrade);
        let own = spans.map_or(Support::None, |spans| spans.shared.source.support(who));
        own.max(Source::Global.support(who))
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
