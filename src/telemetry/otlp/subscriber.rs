//! The `tracing` subscriber of an application that has none: it logs, and exports spans.

use std::io::IsTerminal as _;
use std::sync::atomic::Ordering;

use opentelemetry::global::BoxedTracer;
use tracing::Level;
use tracing_subscriber::filter::{FilterExt, LevelFilter, Targets, filter_fn};
use tracing_subscriber::layer::{self, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer};

use crate::host::logging::StderrLine;
use crate::telemetry::setup_check;
use crate::telemetry::stamp::{WORK_TARGET, is_log_span};

/// The crates that an export runs through. Exporting their spans would cause further ones: 1,500 for
/// the first. OpenTelemetry also logs under its package names, which have hyphens.
const EXPORTER_CRATES: [&str; 15] = [
    "h2",
    "hyper",
    "hyper_rustls",
    "hyper_timeout",
    "hyper_util",
    "opentelemetry",
    "opentelemetry-http",
    "opentelemetry-otlp",
    "opentelemetry_http",
    "opentelemetry_otlp",
    "opentelemetry_sdk",
    "reqwest",
    "tonic",
    "tonic_prost",
    "tower",
];

/// `agent::TARGET`, which exists only with that feature.
const AGENT_TARGET: &str = "hustings::agent";

/// Returns `false` if a subscriber exists. `log_filter` applies unless `RUST_LOG` is set.
pub(super) fn install(tracer: Option<BoxedTracer>, has_meters: bool, log_filter: &str) -> bool {
    let span_layer = tracer.map(|tracer| {
        let filter = filter_fn(|it| is_exported(it.target(), *it.level()) && !is_log_span(it))
            .with_max_level_hint(Level::INFO);
        tracing_opentelemetry::layer().with_tracer(tracer).with_filter(filter)
    });
    // Enable agent spans for their metrics, even if traces are not exported. A `Service` serves
    // those without any exporter.
    let has_meters = has_meters || cfg!(all(feature = "service", feature = "agent"));
    let metrics_layer = has_meters.then(|| layer::Identity::new().with_filter(agent_targets()));

    let filter = EnvFilter::builder().with_default_directive(LevelFilter::WARN.into());
    let filter = if setup_check::is_set("RUST_LOG") {
        filter.from_env_lossy()
    } else {
        filter.parse_lossy(log_filter)
    };
    // A line of any level names its job, also in a spawned task, which enters only the span `work`.
    let of_work = filter_fn(|it| it.is_span() && it.target() == WORK_TARGET);
    let filter = filter.or(of_work.with_max_level_hint(Level::INFO));
    let colours = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    let log_layer = tracing_subscriber::fmt::layer()
        .with_writer(StderrLine::prompt)
        .with_ansi(colours)
        .with_filter(filter);

    let subscriber = tracing_subscriber::registry().with(span_layer).with(metrics_layer);
    let is_installed = subscriber.with(log_layer).try_init().is_ok();
    setup_check::HAS_BUILT_IN_SUBSCRIBER.fetch_or(is_installed, Ordering::Relaxed);
    is_installed
}

/// Selects the `tracing` spans to export. `Targets` would match by prefix, and so take `tower_http`
/// or an application named `hyperion` for one of the exporter's crates.
fn is_exported(target: &str, level: Level) -> bool {
    if level > Level::INFO {
        return false;
    }

    // Election spans bypass `tracing`, but those of agents and of the work need it.
    if target.starts_with("hustings::") {
        return target.starts_with(AGENT_TARGET) || target.starts_with(WORK_TARGET);
    }

    let crate_name = target.split("::").next().unwrap_or(target);
    !EXPORTER_CRATES.contains(&crate_name)
}

fn agent_targets() -> Targets {
    Targets::new().with_target(AGENT_TARGET, LevelFilter::INFO)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agent_spans_are_exported_and_transport_spans_are_not() {
        let is_exported = |target| is_exported(target, Level::INFO);
        assert!(["planner", "hustings_agents", "hustings::agent"].into_iter().all(is_exported));
        assert!(!["hustings::election", "h2::codec", "tonic"].into_iter().any(is_exported));
    }
}
