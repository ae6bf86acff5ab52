//! A web service with an embedded member and its own tracer provider. It injects no faults.
//!
//! `shop PORT` is the service of `tests/chaos/services`, and `support PORT` that of
//! `tests/chaos/ledger`.

mod agent;
mod shop;
mod support;

use axum::Router;
use hustings::BoxError;
use opentelemetry::trace::TracerProvider;
use opentelemetry_otlp::SpanExporter;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};
use tokio::net::TcpListener;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::prelude::*;

const USAGE: &str = "usage: hustings-rust-service shop|support PORT";

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let mut arguments = std::env::args().skip(1);
    let application = arguments.next().ok_or(USAGE)?;
    let port = arguments.next().ok_or(USAGE)?.parse()?;

    let provider = install_provider()?;
    let result = match application.as_str() {
        "shop" => shop::run(port).await,
        "support" => support::run(port).await,
        _ => Err(USAGE.into()),
    };

    let flushed = provider.shutdown();
    result?;
    Ok(flushed?)
}

fn install_provider() -> Result<SdkTracerProvider, BoxError> {
    let exporter = SpanExporter::builder().with_http().build()?;
    let sampler = Sampler::ParentBased(Box::new(Sampler::AlwaysOn));
    let provider = hustings::telemetry::tracer_provider(exporter, sampler).build();
    opentelemetry::global::set_tracer_provider(provider.clone());

    tracing_subscriber::registry()
        .with(LevelFilter::INFO)
        .with(tracing_subscriber::fmt::layer().with_ansi(false))
        .with(tracing_opentelemetry::layer().with_tracer(provider.tracer("service")))
        .try_init()?;
    Ok(provider)
}

/// Serves `routes` until the process exits.
async fn spawn_server(routes: Router, port: u16) -> Result<(), BoxError> {
    let listener = TcpListener::bind(("127.0.0.1", port)).await?;
    tokio::spawn(axum::serve(listener, routes).into_future());
    Ok(())
}

fn variable(name: &str) -> Result<String, BoxError> {
    std::env::var(name).map_err(|error| format!("{name}: {error}").into())
}
