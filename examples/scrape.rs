//! Three replicas that serve their metrics from a meter provider of the application's own, beside
//! any that it records itself. `examples/backends/prometheus.yaml` has the scrape job.
//!
//! ```text
//! cargo run --example scrape -F service 0    # and 1, and 2, in terminals of their own
//! curl 127.0.0.1:7320/metrics
//! ```
//!
//! In your own crate, also depend on `opentelemetry-prometheus` and `prometheus`. The same provider
//! serves an `Elector` without `Service`.

use axum::http::{StatusCode, header::CONTENT_TYPE};
use axum::{Router, routing::get};
use hustings::{BoxError, Elector, Leadership, Service};
use opentelemetry_sdk::metrics::SdkMeterProvider;
use prometheus::{Registry, TEXT_FORMAT, TextEncoder};
use tokio::net::TcpListener;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().init();
    let replica = std::env::args().nth(1).ok_or("which replica: 0, 1 or 2?")?;

    // The elector records to the global meter provider, so install that first.
    let metrics = metrics()?;
    let listener = TcpListener::bind(format!("127.0.0.1:732{replica}")).await?;
    tokio::spawn(async { axum::serve(listener, metrics).await });

    let member = Elector::builder()
        .cluster("scraped")
        .node(format!("scraped-{replica}"))
        .listen(format!("127.0.0.1:733{replica}"))
        .peers((0..3).map(|n| (format!("scraped-{n}"), format!("127.0.0.1:733{n}"))))
        .data_dir(format!("data/scraped-{replica}"));
    Service::start(member).await?.run(work).await
}

/// Installs the global meter provider, and returns the route `/metrics` that reads it.
pub(crate) fn metrics() -> Result<Router, BoxError> {
    let registry = Registry::new();
    let exporter = opentelemetry_prometheus::exporter().with_registry(registry.clone()).build()?;
    let provider = SdkMeterProvider::builder().with_reader(exporter).build();
    opentelemetry::global::set_meter_provider(provider);

    let handler = async move || match TextEncoder::new().encode_to_string(&registry.gather()) {
        Ok(text) => Ok(([(CONTENT_TYPE, TEXT_FORMAT)], text)),
        Err(error) => Err((StatusCode::INTERNAL_SERVER_ERROR, error.to_string())),
    };
    Ok(Router::new().route("/metrics", get(handler)))
}

async fn work(lead: Leadership) -> Result<(), BoxError> {
    tracing::info!("leading with the fencing token {}", lead.fence());
    lead.lost().await;
    Ok(())
}
