//! The application's own tracer provider.

use hustings::{BoxError, telemetry::tracer_provider};
use opentelemetry::trace::TracerProvider;
use opentelemetry_otlp::SpanExporter;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};
use tracing_subscriber::{filter::LevelFilter, prelude::*};

/// Installs nothing without an endpoint. `Service` then sets up the log.
pub(crate) fn install() -> Result<Option<SdkTracerProvider>, BoxError> {
    if std::env::var("OTEL_EXPORTER_OTLP_ENDPOINT").unwrap_or_default().is_empty() {
        return Ok(None);
    }

    let exporter = SpanExporter::builder().with_tonic().build()?;
    let sampler = Sampler::ParentBased(Box::new(Sampler::AlwaysOn));
    // Jaeger labels each row with its service name, so that must name the member.
    let name = format!("tickets/{}", std::env::var("HUSTINGS_ID")?);
    let resource = Resource::builder().with_service_name(name).build();
    let provider = tracer_provider(exporter, sampler).with_resource(resource).build();

    // Elections and jobs use the global provider. Tasks and agents use the layer.
    opentelemetry::global::set_tracer_provider(provider.clone());
    tracing_subscriber::registry()
        .with(tracing_opentelemetry::layer().with_tracer(provider.tracer("tickets")))
        .with(tracing_subscriber::fmt::layer())
        .with(LevelFilter::INFO)
        .try_init()?;
    Ok(Some(provider))
}
