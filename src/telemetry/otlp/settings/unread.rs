//! Warns of the variables in the OpenTelemetry specification that hustings does not read. It
//! exports no logs, so their variables are meant for the application.

use super::environment::Environment;
use crate::telemetry::TARGET;

const USE_VARIABLES: &str = "configure the export with OTEL_EXPORTER_OTLP_* variables";
const USE_SCRAPE: &str = "scrape /metrics on the member's own port";
const USE_COLLECTOR: &str = "export OTLP to a collector that forwards to Zipkin";

/// Each variable, with its remedy or with the behaviour that applies instead.
const UNREAD: [(&str, &str); 12] = [
    ("OTEL_CONFIG_FILE", USE_VARIABLES),
    ("OTEL_EXPERIMENTAL_CONFIG_FILE", USE_VARIABLES),
    ("OTEL_ENTITIES", "use OTEL_RESOURCE_ATTRIBUTES"),
    ("OTEL_LOG_LEVEL", "use RUST_LOG"),
    ("OTEL_METRIC_EXPORT_TIMEOUT", "use OTEL_EXPORTER_OTLP_METRICS_TIMEOUT"),
    ("OTEL_METRIC_EXPORT_MAX_BATCH_SIZE", "only an export of over 4 MiB by gRPC is split"),
    ("OTEL_METRICS_EXEMPLAR_FILTER", "its metrics have no exemplars"),
    ("OTEL_EXPORTER_OTLP_METRICS_DEFAULT_HISTOGRAM_AGGREGATION", "its buckets are explicit"),
    ("OTEL_EXPORTER_PROMETHEUS_HOST", USE_SCRAPE),
    ("OTEL_EXPORTER_PROMETHEUS_PORT", USE_SCRAPE),
    ("OTEL_EXPORTER_ZIPKIN_ENDPOINT", USE_COLLECTOR),
    ("OTEL_EXPORTER_ZIPKIN_TIMEOUT", USE_COLLECTOR),
];

/// Logs the notes for a member that starts no exporter.
pub(crate) fn warn() {
    let mut env = Environment::new(&|name| std::env::var(name).ok());
    note_all(&mut env);
    for note in env.into_notes() {
        tracing::warn!(name: "raft.telemetry.setting", target: TARGET, "{note}");
    }
}

/// Adds a note for each such variable that is set. It leaves out the value, which may be a secret.
pub(super) fn note_all(env: &mut Environment<'_>) {
    if env.boolean("OTEL_SDK_DISABLED") == Some(true) {
        return;
    }

    for (name, remedy) in UNREAD {
        if env.get(name).is_some() {
            env.note(format!("{name} is not read by hustings: {remedy}"));
        }
    }
}
