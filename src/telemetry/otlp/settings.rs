//! Resolves the `OTEL_*` variables, including those that the Rust SDK does not read.

use std::fmt;
use std::time::Duration;

use opentelemetry_sdk::metrics::Temporality;

mod credentials;
mod environment;
mod proxy;
mod route;
mod service;
mod signal;
mod system_cas;
mod tracing;
pub(super) mod unread;

pub(super) use credentials::Secret;
pub(super) use environment::{Environment, InvalidSetting};
pub(super) use proxy::Proxy;
pub use proxy::backend_proxy;
#[cfg(feature = "otlp-tls-no-provider")]
pub(super) use route::FileSetting;
pub(super) use route::Route;
pub(super) use service::{Attributes, Service};
pub(super) use signal::{Protocol, Signal};
pub use system_cas::check_system_cas;
pub(super) use tracing::Tracing;

/// The default interval between metric exports, in milliseconds. With the usual minute, an alert on
/// a missing leader would fire too late.
const METRICS_EVERY: u64 = 10_000;

/// The exporter's settings, resolved from the argument of [`init`](super::init()) and the
/// environment. `Display` summarizes them for a start-up log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resolved {
    /// `None` if spans are not exported.
    pub(super) traces: Option<Route>,
    /// `None` if metrics are not exported.
    pub(super) metrics: Option<Route>,
    pub(super) service: Service,
    pub(super) propagators: Vec<Propagation>,
    pub(super) off: Option<Off>,
    pub(super) tracing: Tracing,
    pub(super) temporality: Temporality,
    /// The interval between metric exports in milliseconds, if it is set.
    interval: Option<u64>,
    /// Notes on ignored settings and disabled exports.
    pub(super) notes: Vec<String>,
}

/// The reason why no spans are exported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Off {
    /// The named setting switches the export of spans off.
    By(&'static str),
    /// Only metrics have an endpoint.
    NoEndpoint,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Propagation {
    TraceContext,
    Baggage,
}

impl Resolved {
    /// Returns the address that spans go to, without credentials or query; over HTTP with its full
    /// path. `None` if spans are not exported.
    #[must_use]
    pub fn endpoint(&self) -> Option<&str> {
        self.traces.as_ref().map(|route| route.endpoint.as_str())
    }

    /// Returns the address that metrics go to, without credentials or query; over HTTP with its
    /// full path. `None` if metrics are not exported.
    #[must_use]
    pub fn metrics_endpoint(&self) -> Option<&str> {
        self.metrics.as_ref().map(|route| route.endpoint.as_str())
    }

    pub(super) fn metrics_every(&self) -> Duration {
        Duration::from_millis(self.interval.unwrap_or(METRICS_EVERY))
    }

    /// Returns the `service.name` of the application's own spans. Election spans use
    /// `<cluster>/<node>`, unless the environment names the service.
    #[must_use]
    pub fn service(&self) -> &str {
        &self.service.name
    }

    /// Returns notes on settings that are invalid, unsupported or disable an export. A note on an
    /// invalid value names the fallback.
    pub fn notes(&self) -> impl Iterator<Item = &str> {
        self.notes.iter().map(String::as_str)
    }

    /// The notes without those that only say that the user switched an export off.
    pub(super) fn warnings(&self) -> impl Iterator<Item = &str> {
        const OFF: [&str; 3] =
            ["OTEL_SDK_DISABLED=true", "OTEL_TRACES_EXPORTER=none", "OTEL_METRICS_EXPORTER=none"];
        self.notes().filter(|note| !OFF.contains(note))
    }

    /// Whether metrics go to a collector only because traces do.
    pub(super) fn metrics_follow_traces(&self) -> bool {
        [&self.traces, &self.metrics].iter().all(|route| route.as_ref().is_some_and(|r| r.shared))
    }

    /// Exports no signal to localhost unless a setting asks for it.
    pub(super) fn drop_default_routes(&mut self) {
        if self.traces.take_if(|route| route.is_default).is_some() {
            self.off = Some(Off::NoEndpoint);
        }
        if self.metrics.take_if(|route| route.is_default).is_some() {
            self.interval = None;
        }
    }

    pub(super) fn from(
        service: Service,
        endpoint: Option<&str>,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Resolved, InvalidSetting> {
        let mut env = Environment::new(&variable);
        let disabled = env.boolean("OTEL_SDK_DISABLED").unwrap_or(false);
        if disabled {
            env.note("OTEL_SDK_DISABLED=true");
        }

        let mut route = |signal: Signal| {
            let exports = !disabled && exports(signal, &mut env);
            exports.then(|| Route::of(signal, endpoint, &mut env)).transpose()
        };
        let (traces, metrics) = (route(Signal::Traces)?, route(Signal::Metrics)?);

        let interval =
            env.positive("OTEL_METRIC_EXPORT_INTERVAL", "a number of milliseconds", METRICS_EVERY);
        let (tracing, temporality) = (Tracing::from(&mut env), temporality(&mut env));
        unread::note_all(&mut env);

        let off = if disabled { "OTEL_SDK_DISABLED=true" } else { "OTEL_TRACES_EXPORTER=none" };
        Ok(Resolved {
            off: traces.is_none().then_some(Off::By(off)),
            tracing,
            temporality,
            interval: interval.filter(|_| metrics.is_some()),
            traces,
            metrics,
            service: service.resolved(&mut env),
            propagators: propagators(&mut env),
            notes: env.into_notes(),
        })
    }
}

/// Returns whether a signal is exported. Exporters other than OTLP are noted as unsupported.
fn exports(signal: Signal, env: &mut Environment<'_>) -> bool {
    let name = format!("OTEL_{}_EXPORTER", signal.name());
    let exporters = env.get(&name).unwrap_or_else(|| "otlp".to_owned());
    if exporters.eq_ignore_ascii_case("none") {
        env.note(format!("{name}=none"));
        return false;
    }
    let is_other = |name: &&str| !name.is_empty() && !name.eq_ignore_ascii_case("otlp");
    for other in exporters.split(',').map(str::trim).filter(is_other) {
        env.note(format!("{name}={other} is not supported (use otlp or none): otlp is used"));
    }
    true
}

fn temporality(env: &mut Environment<'_>) -> Temporality {
    let name = "OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE";
    let Some(value) = env.get(name) else { return Temporality::Cumulative };
    value.parse().unwrap_or_else(|()| {
        env.note(format!(
            "{name}={value} is not supported (use cumulative, delta or lowmemory): cumulative is used"
        ));
        Temporality::Cumulative
    })
}

fn propagators(env: &mut Environment<'_>) -> Vec<Propagation> {
    let wanted = env.get("OTEL_PROPAGATORS").unwrap_or_else(|| "tracecontext,baggage".to_owned());
    let mut propagators = Vec::new();
    for name in wanted.split(',').map(str::trim) {
        let propagation = match name.to_ascii_lowercase().as_str() {
            "tracecontext" => Propagation::TraceContext,
            "baggage" => Propagation::Baggage,
            "none" | "" => continue,
            _ => {
                env.note(format!(
                    "OTEL_PROPAGATORS: {name} is not supported (use tracecontext, baggage or none)"
                ));
                continue;
            }
        };
        if !propagators.contains(&propagation) {
            propagators.push(propagation);
        }
    }
    propagators
}

impl fmt::Display for Resolved {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.traces, &self.metrics) {
            (Some(traces), Some(metrics))
                if traces.shown == metrics.shown && traces.to_string() == metrics.to_string() =>
            {
                write!(f, "traces and metrics go to {} ({traces})", traces.shown)?;
            }
            (Some(traces), Some(metrics)) if traces.to_string() == metrics.to_string() => {
                write!(
                    f,
                    "traces go to {}, metrics to {} ({traces})",
                    traces.shown, metrics.shown
                )?;
            }
            (Some(traces), Some(metrics)) => {
                write!(
                    f,
                    "traces go to {} ({traces}), metrics to {} ({metrics})",
                    traces.shown, metrics.shown
                )?;
            }
            (Some(traces), None) => write!(f, "traces go to {} ({traces})", traces.shown)?,
            (None, Some(metrics)) => write!(f, "metrics go to {} ({metrics})", metrics.shown)?,
            (None, None) => f.write_str("nothing is exported")?,
        }

        write!(f, ", service {}", self.service())?;
        if self.traces.is_some()
            && let Some(delay) = self.tracing.batching.delay
        {
            write!(f, ", traces every {delay} ms")?;
        }
        if let Some(interval) = self.interval {
            write!(f, ", metrics every {interval} ms")?;
        }

        for note in &self.notes {
            write!(f, "; {note}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
