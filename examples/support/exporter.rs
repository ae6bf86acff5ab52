//! The optional OTLP exporter of the examples `watch` and `node`. Without the feature `otlp` it is
//! a stub, so that the first `cargo run --example watch` has less to compile.

use hustings::elector::BoxError;

pub(crate) use imp::Exporter;

/// Setting any of these turns the export on.
const ENDPOINT_VARIABLES: [&str; 3] = [
    "OTEL_EXPORTER_OTLP_ENDPOINT",
    "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
    "OTEL_EXPORTER_OTLP_METRICS_ENDPOINT",
];

/// Starts the exporter if the environment names a collector.
pub(crate) fn from_env(example: &str) -> Result<Option<Exporter>, BoxError> {
    let is_set = |name| std::env::var(name).is_ok_and(|value| !value.trim().is_empty());
    match ENDPOINT_VARIABLES.into_iter().find(|name| is_set(*name)) {
        Some(variable) => Exporter::start(example, variable),
        None => Ok(None),
    }
}

#[cfg(feature = "otlp")]
mod imp {
    use hustings::elector::BoxError;
    use hustings::telemetry::{self, SpansBuilder};

    pub(crate) struct Exporter(telemetry::Exporter);

    impl Exporter {
        pub(super) fn start(example: &str, _: &str) -> Result<Option<Exporter>, BoxError> {
            Ok(Some(Exporter(telemetry::init(example)?)))
        }

        /// Describes the configuration that was read from the `OTEL_*` variables.
        pub(crate) fn resolved(&self) -> String {
            self.0.resolved().to_string()
        }

        /// Returns the endpoint for traces.
        pub(crate) fn endpoint(&self) -> Option<&str> {
            self.0.resolved().endpoint()
        }

        pub(crate) fn spans_for(&self, cluster: &str, node: &str) -> SpansBuilder {
            self.0.spans_for(cluster, node)
        }

        /// Flushes pending telemetry, and returns whether the collector accepted all of it.
        pub(crate) fn shutdown(self) -> bool {
            self.0.shutdown()
        }
    }
}

#[cfg(not(feature = "otlp"))]
mod imp {
    use std::io::{self, Write};

    use hustings::elector::BoxError;
    use hustings::telemetry::SpansBuilder;

    /// A stub without values: `start` only prints a hint, so the other methods are never called.
    pub(crate) enum Exporter {}

    impl Exporter {
        pub(super) fn start(example: &str, variable: &str) -> Result<Option<Exporter>, BoxError> {
            writeln!(
                io::stderr(),
                "{variable} is set, and this build exports nothing. One that does:\n  \
                 cargo run --features otlp --example {example}\n"
            )?;
            Ok(None)
        }

        pub(crate) fn resolved(&self) -> String {
            match *self {}
        }

        pub(crate) fn endpoint(&self) -> Option<&str> {
            match *self {}
        }

        pub(crate) fn spans_for(&self, _cluster: &str, _node: &str) -> SpansBuilder {
            match *self {}
        }

        pub(crate) fn shutdown(self) -> bool {
            match self {}
        }
    }
}
