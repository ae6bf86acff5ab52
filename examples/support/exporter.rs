//! The OTLP exporter of the examples. Only a build with the feature `otlp` has one, so that the
//! first `cargo run --example watch` need not compile it.

use hustings::elector::BoxError;

pub(crate) use built::Exporter;

/// Any of these says where traces or metrics are to go.
const ENDPOINTS: [&str; 3] = [
    "OTEL_EXPORTER_OTLP_ENDPOINT",
    "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
    "OTEL_EXPORTER_OTLP_METRICS_ENDPOINT",
];

/// The exporter, where the environment names a collector.
pub(crate) fn from_env(example: &str) -> Result<Option<Exporter>, BoxError> {
    let is_set = |name| std::env::var(name).is_ok_and(|value| !value.trim().is_empty());
    match ENDPOINTS.into_iter().find(|name| is_set(*name)) {
        Some(variable) => Exporter::start(example, variable),
        None => Ok(None),
    }
}

#[cfg(feature = "otlp")]
mod built {
    use hustings::elector::BoxError;
    use hustings::telemetry::{self, SpansBuilder};

    pub(crate) struct Exporter(telemetry::Exporter);

    impl Exporter {
        pub(super) fn start(example: &str, _: &str) -> Result<Option<Exporter>, BoxError> {
            Ok(Some(Exporter(telemetry::init(example)?)))
        }

        /// What was made of the `OTEL_*` variables.
        pub(crate) fn resolved(&self) -> String {
            self.0.resolved().to_string()
        }

        /// Where the traces go.
        pub(crate) fn endpoint(&self) -> Option<&str> {
            self.0.resolved().endpoint()
        }

        pub(crate) fn spans_for(&self, cluster: &str, node: &str) -> SpansBuilder {
            self.0.spans_for(cluster, node)
        }

        /// Sends what is left; whether all of it was taken.
        pub(crate) fn shutdown(self) -> bool {
            self.0.shutdown()
        }
    }
}

#[cfg(not(feature = "otlp"))]
mod built {
    use std::io::{self, Write};

    use hustings::elector::BoxError;
    use hustings::telemetry::SpansBuilder;

    /// There is none in this build.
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
