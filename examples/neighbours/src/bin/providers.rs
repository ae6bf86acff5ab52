//! An application that sets up its own OpenTelemetry providers instead of calling
//! `hustings::telemetry::init`. It elects itself in a one-member cluster, runs one task and exits.
//!
//! ```text
//! OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:4318 cargo run -p hustings-neighbours --bin providers
//! ```
//!
//! It prints nothing. The collector receives two traces of the service `planner`: the election, and
//! the task `trip-1`, which links to it.

use std::time::Duration;

use hustings::agent::{Agent, AgentSpan, Task, Usage};
use hustings::telemetry::tracer_provider;
use hustings::{BoxError, Elector, Leadership};
use opentelemetry::global;
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_otlp::{MetricExporter, SpanExporter};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::metrics::SdkMeterProvider;
use opentelemetry_sdk::trace::Sampler;
use tracing::Instrument;
use tracing_subscriber::filter::{EnvFilter, LevelFilter};
use tracing_subscriber::prelude::*;

fn main() -> Result<(), BoxError> {
    let spans = SpanExporter::builder().with_http().build()?;
    let metrics = MetricExporter::builder().with_http().build()?;
    let resource = Resource::builder().with_service_name("planner").build();

    let sampler = Sampler::ParentBased(Box::new(Sampler::AlwaysOn));
    let tracers = tracer_provider(spans, sampler).with_resource(resource.clone()).build();
    let meters =
        SdkMeterProvider::builder().with_periodic_exporter(metrics).with_resource(resource).build();

    // Elections use the global providers.
    global::set_tracer_provider(tracers.clone());
    global::set_meter_provider(meters.clone());
    // Tasks and agents use the layer. `RUST_LOG` filters only the logs, so it cannot hide their spans.
    let layer = tracing_opentelemetry::layer().with_tracer(tracers.tracer("planner"));
    tracing_subscriber::registry()
        .with(layer.with_filter(LevelFilter::INFO))
        .with(tracing_subscriber::fmt::layer().with_filter(EnvFilter::from_default_env()))
        .try_init()?;

    let outcome = tokio::runtime::Runtime::new()?.block_on(run());
    tracers.shutdown()?;
    meters.shutdown()?;
    outcome
}

async fn run() -> Result<(), BoxError> {
    let data = tempfile::tempdir()?;
    let elector = Elector::builder()
        .cluster("planner")
        .node("planner-0")
        .listen("127.0.0.1:0")
        .peers([("planner-0", "127.0.0.1:0")])
        .data_dir(data.path())
        .tolerate_pauses(std::time::Duration::from_secs(2))
        .start()
        .await?;

    elector.while_leader(work).await?;
    elector.shutdown().await;
    Ok(())
}

/// Runs a task with one step: a mock model call that records its token usage.
async fn work(lead: Leadership) -> Result<(), BoxError> {
    let task = Task::announce("trip-1");
    let ask_model = async |_| {
        let chat = Agent::new("writer").chat("hustings.example", "small");
        tokio::time::sleep(Duration::from_millis(3)).instrument(chat.clone()).await;
        chat.used(Usage { input_tokens: 900, output_tokens: 120, ..Usage::default() });
        Ok(())
    };

    task.run(&lead, "write", ask_model).await?;
    lead.link(&task.report("done"));
    Ok(())
}
