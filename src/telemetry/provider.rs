//! Assembles a tracer provider that loses nothing of an election, for the application's exporter and
//! for that of `init`.

use std::time::Duration;

use opentelemetry::Context;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{
    SdkTracerProvider, ShouldSample, Span, SpanData, SpanExporter, SpanProcessor,
    TracerProviderBuilder,
};

use super::batch::application::Batcher;
use super::batch::has_usage;
use super::ids::ChosenIds;
use super::sampler::PartialSampling;
use super::{ElectionSampler, stamp};

/// Returns the builder of a tracer provider for your exporter and sampler. It traces elections as
/// completely as `telemetry::init` does.
///
/// - Vote requests carry span ids that are chosen in advance, so none waits for an observer.
/// - Every election is kept. `sampler` decides on your own spans, as in [`ElectionSampler`].
/// - Elections, job attempts, tasks and model calls are exported after 100 ms, ahead of other
///   spans. Those follow `OTEL_BSP_SCHEDULE_DELAY`, `_MAX_QUEUE_SIZE` and `_MAX_EXPORT_BATCH_SIZE`.
/// - Spans wait in a queue of 8 MiB, and are sent again once a failing collector is back. A full
///   queue drops your own spans first.
/// - Each span of the leader's work names its election and its job.
///
/// A spawned task or thread belongs to the work if it inherits a span or context, until the work
/// has returned and its leadership is over. A root span that you move to another task before it is
/// first entered may not be recognized: call `span.in_scope(|| ())` before you move it.
///
/// An exporter does not say whether its error is temporary. So a span is dropped only if it keeps
/// failing while others get through.
///
/// The exporter runs on a thread of its own, and may use a blocking or an asynchronous client. Add
/// a resource, limits or further processors to the builder, but no other sampler or id generator.
/// Shut the provider down after the elector, to export the last spans.
///
/// Put the member's name in the service name. A viewer labels each row with it, and so shows who
/// voted.
///
/// ```
/// # fn example(exporter: impl opentelemetry_sdk::trace::SpanExporter + 'static) {
/// use opentelemetry_sdk::{Resource, trace::Sampler};
///
/// let provider = hustings::telemetry::tracer_provider(exporter, Sampler::AlwaysOn)
///     .with_resource(Resource::builder().with_service_name("planner/n1").build())
///     .build();
/// opentelemetry::global::set_tracer_provider(provider.clone());
/// # }
/// ```
///
/// # Log lines of the work
///
/// A log line inside the work gets its job, member and fence from a `tracing` span of the target
/// `hustings::work`, which is named `attempt` or `work`. If your subscriber has an OpenTelemetry
/// layer, that span needs this provider, or one with an [`ElectionSampler`]. Any other provider
/// would export the span, so hustings leaves it out.
///
/// hustings cannot see a layer of another OpenTelemetry release. On Linux, it assumes one if the
/// SDK's batch processor runs, and leaves the span `attempt` out. Elsewhere, or with another
/// processor, exclude `hustings::work` in that layer's filter.
///
/// # Panics
/// If the system cannot start a thread, as the SDK's batch processor does.
#[must_use]
pub fn tracer_provider(
    exporter: impl SpanExporter + 'static,
    sampler: impl ShouldSample + Clone + 'static,
) -> TracerProviderBuilder {
    builder(Batcher::start(exporter), ElectionSampler::new(sampler))
}

/// Returns a builder whose finished spans go to `export`.
pub(super) fn builder(
    export: impl SpanProcessor + 'static,
    sampler: ElectionSampler<impl ShouldSample + Clone + 'static>,
) -> TracerProviderBuilder {
    SdkTracerProvider::builder()
        .with_id_generator(ChosenIds::default())
        .with_span_processor(Stamper { export, partial: sampler.partial.clone() })
        .with_sampler(sampler)
}

/// Completes the *stamps* with which the sampler ties spans to their election (`stamp.rs`). It
/// wraps the exporting processor, because the SDK would copy each span for a second one.
#[derive(Debug)]
struct Stamper<P> {
    export: P,
    partial: PartialSampling,
}

impl<P: SpanProcessor> SpanProcessor for Stamper<P> {
    fn on_start(&self, span: &mut Span, parent: &Context) {
        stamp::start_span(span, parent);
    }

    fn on_end(&self, mut span: SpanData) {
        stamp::end_span(&mut span);

        // A model call may have got its attributes after the sampler saw it.
        if let Some(partial) = self.partial.attribute()
            && has_usage(&span.attributes)
            && !span.attributes.contains(&partial)
        {
            span.attributes.push(partial);
        }
        self.export.on_end(span);
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.export.force_flush()
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.export.shutdown_with_timeout(timeout)
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.export.set_resource(resource);
    }
}
