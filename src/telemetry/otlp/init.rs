//! Sets up exporting in one call, for programs without a telemetry set-up of their own.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::Ordering;

use opentelemetry::global::{self, BoxedTracer};
use opentelemetry::propagation::{TextMapCompositePropagator, TextMapPropagator};
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_sdk::propagation::{BaggagePropagator, TraceContextPropagator};

use super::error::InitError;
use super::live::Live;
use super::providers::Providers;
use super::settings::{Propagation, Resolved, Secret, Service, unread};
use super::subscriber;
use crate::host::logging;
use crate::host::sync::{Arc, Mutex, MutexGuard};
use crate::telemetry::spans::SpansBuilder;
use crate::telemetry::{Metrics, TARGET, batch, setup_check};

const ENDPOINTS: [&str; 3] = [
    "OTEL_EXPORTER_OTLP_ENDPOINT",
    "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
    "OTEL_EXPORTER_OTLP_METRICS_ENDPOINT",
];

/// The log filter of a service without `RUST_LOG`.
const SERVICE_LOG: &str = "warn,hustings::jobs=info,hustings::service=info";

/// The exporter of every `Service` in this process. It is never shut down: the subscriber and the
/// application's instruments cannot be given other providers for a service that starts later.
static OF_SERVICES: Mutex<Option<Exporter>> = Mutex::new(None);

const NO_LAYER: &str = "the application's spans are not exported, because its tracing subscriber has no \
    OpenTelemetry layer: install no subscriber, or add the layer of tracing-opentelemetry with a \
    provider from hustings::telemetry::tracer_provider";

const LAYER_OF_OTHER_PROVIDER: &str = "the application's spans do not name their election, because the \
    provider of its OpenTelemetry layer is not the global one: build that provider with \
    hustings::telemetry::tracer_provider, and pass it to opentelemetry::global::set_tracer_provider";

/// The settings of [`init`], which sets up OTLP export. Only the service name is required.
#[derive(Debug, Clone)]
#[must_use]
pub struct Init {
    service: Service,
    endpoint: Option<Secret<String>>,
    /// Overrides of the variables `OTEL_EXPORTER_OTLP_*`, by suffix.
    settings: Secret<BTreeMap<&'static str, String>>,
    subscriber: bool,
    /// Whether OTLP is optional, as under `hustings run` and `Service`. There is then no default
    /// endpoint, and `OTEL_METRICS_EXPORTER` may name `prometheus`.
    is_otlp_optional: bool,
}

impl Init {
    /// Creates settings for the named service. `OTEL_SERVICE_NAME` overrides the name, also on
    /// election spans.
    pub fn new(service: impl Into<String>) -> Init {
        Init {
            service: Service::new(&service.into()),
            endpoint: None,
            settings: Secret(BTreeMap::new()),
            subscriber: true,
            is_otlp_optional: false,
        }
    }

    /// Sets `service.instance.id`, such as the pod name. The default is `<host>:<pid>`.
    /// `OTEL_RESOURCE_ATTRIBUTES` overrides it.
    pub fn instance(mut self, id: impl Into<String>) -> Init {
        self.service.instance = Some(id.into());
        self
    }

    /// Sets `service.version`, usually to `env!("CARGO_PKG_VERSION")`. `OTEL_RESOURCE_ATTRIBUTES`
    /// overrides it.
    pub fn version(mut self, version: impl Into<String>) -> Init {
        self.service.version = Some(version.into());
        self
    }

    /// Adds an attribute to the application's resource, such as one from `agent::Agent::resource`.
    pub fn attribute(mut self, key: &'static str, value: impl Into<String>) -> Init {
        self.service.more.push((key, value.into()));
        self
    }

    /// Sets the collector's address, such as `http://host:4317`, overriding the environment. Over
    /// HTTP each signal's path is appended. `user:password@` is sent as Basic authorization.
    pub fn endpoint(mut self, endpoint: impl Into<String>) -> Init {
        self.endpoint = Some(Secret(endpoint.into()));
        self
    }

    /// Uses OTLP over HTTP (protobuf), overriding `OTEL_EXPORTER_OTLP_PROTOCOL`.
    pub fn over_http(mut self) -> Init {
        self.settings.0.insert("PROTOCOL", "http/protobuf".to_owned());
        self
    }

    /// Verifies the collector with only the CA certificates in this PEM file, overriding
    /// `OTEL_EXPORTER_OTLP_CERTIFICATE`.
    pub fn trust(mut self, file: impl Into<String>) -> Init {
        self.settings.0.insert("CERTIFICATE", file.into());
        self
    }

    /// Sets the PEM files of the client certificate and key for mutual TLS, overriding
    /// `OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE` and `_CLIENT_KEY`.
    pub fn identity(mut self, certificate: impl Into<String>, key: impl Into<String>) -> Init {
        self.settings.0.insert("CLIENT_CERTIFICATE", certificate.into());
        self.settings.0.insert("CLIENT_KEY", key.into());
        self
    }

    /// Installs no `tracing` subscriber, for applications that install their own.
    pub fn without_subscriber(mut self) -> Init {
        self.subscriber = false;
        self
    }

    /// For `hustings run`, and not part of the API: a signal without an endpoint is not exported,
    /// unless `OTEL_TRACES_EXPORTER` or `OTEL_METRICS_EXPORTER` asks for it. The latter may also
    /// name `prometheus`.
    pub(crate) fn without_default_endpoint(mut self) -> Init {
        self.is_otlp_optional = true;
        self
    }

    /// For `hustings run`, and not part of the API: whether the environment names an endpoint. If
    /// not, it warns of the variables that are not read, as [`init`] would have.
    pub(crate) fn check_for_endpoint() -> bool {
        let has_endpoint = ENDPOINTS.into_iter().any(setup_check::is_set);
        if !has_endpoint {
            unread::warn();
        }
        has_endpoint
    }

    fn resolve(&self) -> Result<Resolved, InitError> {
        let endpoint = self.endpoint.as_ref().map(|endpoint| endpoint.0.as_str());
        let mut resolved =
            Resolved::from(self.service.clone(), endpoint, |name| self.variable(name))?;
        if self.is_otlp_optional {
            resolved.drop_default_routes();
        }
        Ok(resolved)
    }

    /// Returns a variable's value: the override in these settings, or else the environment's.
    fn variable(&self, name: &str) -> Option<String> {
        if let Some(suffix) = name.strip_prefix("OTEL_EXPORTER_OTLP_") {
            if let Some(value) = self.settings.0.get(suffix) {
                return Some(value.clone());
            }

            // Hide a signal's own variable, which would take precedence over the override.
            let general = suffix.strip_prefix("TRACES_").or(suffix.strip_prefix("METRICS_"));
            if general.is_some_and(|general| self.settings.0.contains_key(general)) {
                return None;
            }
        }

        let value = std::env::var_os(name)?.to_string_lossy().into_owned();
        if self.is_otlp_optional && name == "OTEL_METRICS_EXPORTER" {
            return Some(without_prometheus(&value));
        }
        Some(value)
    }
}

/// Removes `prometheus` from a list of exporters, since `hustings run` always serves `/metrics`.
fn without_prometheus(exporters: &str) -> String {
    let others: Vec<&str> = exporters
        .split(',')
        .filter(|name| !name.trim().eq_ignore_ascii_case("prometheus"))
        .collect();
    if others.is_empty() { "none".to_owned() } else { others.join(",") }
}

impl<S: Into<String>> From<S> for Init {
    fn from(service: S) -> Init {
        Init::new(service)
    }
}

/// The guard that [`init`] returns; keep it until the program ends. [`Exporter::shutdown`], or
/// dropping it, flushes the remaining telemetry and waits at most three seconds.
pub struct Exporter {
    resolved: Resolved,
    live: Option<Arc<Live>>,
}

/// Sets up OTLP export over gRPC or HTTP. It runs on its own thread, and needs no async runtime.
///
/// Reads `OTEL_EXPORTER_OTLP_ENDPOINT`, `_PROTOCOL` (`grpc`, `http/protobuf` or `http/json`),
/// `_TIMEOUT`, `_HEADERS`, `_COMPRESSION` (`gzip` by default, or `none`), `_CERTIFICATE`,
/// `_CLIENT_CERTIFICATE`, `_CLIENT_KEY` and `_INSECURE`, whose `_TRACES_` and `_METRICS_` forms
/// take precedence; `OTEL_SDK_DISABLED`, `OTEL_TRACES_EXPORTER`, `OTEL_METRICS_EXPORTER`,
/// `OTEL_PROPAGATORS`, `OTEL_SERVICE_NAME`, `OTEL_RESOURCE_ATTRIBUTES`, `OTEL_BSP_*`,
/// `OTEL_*_LIMIT`, `OTEL_TRACES_SAMPLER`, `OTEL_METRIC_EXPORT_INTERVAL` (10 s if unset) and
/// `OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE`. Empty variables count as unset, and
/// keywords are case-insensitive. The result is logged, and returned by [`Exporter::resolved`].
/// Any other variable of the OpenTelemetry specification, such as `OTEL_CONFIG_FILE`, is a warning,
/// unless it is about logs. A `Service` with its own tracer provider gives no such warning.
///
/// OTLP over HTTP follows `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY`. OTLP over gRPC
/// connects directly, and warns if a proxy is set for the collector. The variables may be in upper
/// or lower case, and SOCKS is not supported. An entry of `NO_PROXY` is a name, `.domain`,
/// `*.domain` or an address, each with or without a port. It can also be a network such as
/// `10.0.0.0/8`, or `*`. A collector on loopback is reached directly, unless an HTTP proxy is on
/// loopback too.
///
/// The default protocol is `http/protobuf` if the endpoint has the port 4318, or a path on any port
/// but 4317. Otherwise it is `grpc`.
///
/// An endpoint without a scheme is plaintext, unless certificates are set or
/// `OTEL_EXPORTER_OTLP_INSECURE` is `false`. Beyond loopback, it is refused if it would get a
/// header, a password or a query in plaintext, unless that variable is `true`.
///
/// `https` addresses need the feature `otlp-tls`. Without `OTEL_EXPORTER_OTLP_CERTIFICATE` the
/// system's certificates are trusted, as they are now. The files of the CA, the client certificate
/// and its key are read here, and again for each new connection. If they cannot be used then, the
/// exporter logs a warning and keeps the previous ones. An open connection stays open until an
/// export fails.
///
/// Installs the global providers of the exported signals, the propagators and a `tracing`
/// subscriber, unless one exists or [`Init::without_subscriber`] was called. The subscriber exports
/// the application's spans, but not the exporter's own. It logs to standard error as `RUST_LOG`
/// selects, by default WARN and ERROR. [`Exporter::spans_for`] gives each node its own provider.
///
/// # A collector that fails
///
/// An unreachable or slow collector never blocks the application. Spans wait in a queue of 8 MiB
/// and are retried. Delta metrics are retried too. Every loss is logged, and counted in
/// `raft.telemetry.dropped`. A full queue drops spans in this order:
///
/// 1. heartbeats and the application's spans
/// 2. tasks, agents and model calls
/// 3. `raft.alive` and `raft.job`
/// 4. the other `raft.*` spans
/// 5. the traces of elections
///
/// After a failed export, the exporter looks the collector's name up again, and opens a new
/// connection. So it leaves a load balancer without backends as soon as the name leads elsewhere.
///
/// The message of a failure names the protocol, and the proxy if one was used. It shows the
/// endpoint's path as `/***` unless that consists of OTLP's own segments, because some vendors put
/// a token there.
///
/// A proxy in front of the collector may answer with its own error page. The exporter then acts on
/// the HTTP status, over gRPC as over HTTP:
///
/// | HTTP status | the exporter |
/// |---|---|
/// | 408, 429, 502, 503, 504 | Retries, and waits as `Retry-After` asks, up to ten minutes. |
/// | 413 | Sends spans again in smaller batches. It drops metrics, and a span that is too large. |
/// | 404, 405, 501 | Drops the data. For metrics, this counts as a refusal (see below). |
/// | any other error | Drops the data, and logs the status. |
///
/// Over gRPC, an error in the header `grpc-status` overrides the HTTP status. For example, the
/// exporter drops the data after 503 with `INVALID_ARGUMENT`. It does retry after 429 with
/// `RESOURCE_EXHAUSTED`.
///
/// # A collector that takes only traces
///
/// Jaeger and Tempo accept no metrics. So after the endpoint has refused metrics twice, they are
/// sent only every ten minutes. A refusal is HTTP 404, 405 or 501, or gRPC `UNIMPLEMENTED`. The
/// change is logged once, under `RUST_LOG=hustings=info`. Metrics keep their usual interval in
/// three cases:
///
/// - The endpoint refuses spans too, which the exporter tests with an empty export. It then assumes
///   an outage, because a proxy that has lost its collector may refuse everything.
/// - The endpoint has accepted metrics in the last ten minutes.
/// - Traces or metrics have an endpoint of their own.
///
/// # Errors
/// [`InitError`]; nothing was installed.
pub fn init(service: impl Into<Init>) -> Result<Exporter, InitError> {
    let init = service.into();
    let mut exporter = Exporter::start(init.resolve()?)?;
    exporter.install_propagators();

    if init.subscriber && !exporter.install_subscriber("warn") {
        let note = "a tracing subscriber is already installed, and was not replaced";
        exporter.resolved.notes.push(note.to_owned());
    }
    exporter.log_settings();
    Ok(exporter)
}

/// Sets up those parts of [`init`] that the application has not. Only a signal with an endpoint in
/// the environment is exported.
#[cfg_attr(not(feature = "service"), allow(dead_code))]
pub(crate) fn init_if_needed(service_name: &str) -> Result<(), InitError> {
    let mut installed = of_services();
    let has_provider = app_has_tracer_provider();
    let has_endpoint = ENDPOINTS.into_iter().any(setup_check::is_set);
    if has_provider || !has_endpoint {
        // This chooses the remedy in `raft.telemetry.provider_missing`. An application that traces
        // should make its provider global, and any other should set an endpoint.
        let is_tracing =
            has_provider || setup_check::has_batch_processor() || setup_check::has_layer();
        setup_check::LACKS_ENDPOINT.store(!is_tracing, Ordering::Relaxed);

        let tracer =
            setup_check::has_global_provider().then(|| global::tracer(service_name.to_owned()));
        subscriber::install(tracer, false, SERVICE_LOG);
        if !is_tracing {
            unread::warn();
        }
        return Ok(());
    }

    let mut resolved = Init { is_otlp_optional: true, ..Init::new(service_name) }.resolve()?;
    if app_has_meter_provider() {
        resolved.metrics = None;
    }
    let mut exporter = Exporter::start(resolved)?;
    if !app_has_propagator() {
        exporter.install_propagators();
    }

    let app_has_subscriber = !exporter.install_subscriber(SERVICE_LOG);
    if app_has_subscriber && exporter.resolved.endpoint().is_some() {
        // The application's layer is older than this exporter, so it has another provider.
        let has_layer = setup_check::has_layer();
        setup_check::HAS_UNSTAMPED_LAYER.store(has_layer, Ordering::Relaxed);
        let note = if has_layer { LAYER_OF_OTHER_PROVIDER } else { NO_LAYER };
        exporter.resolved.notes.push(note.to_owned());
    }
    exporter.log_settings();
    *installed = Some(exporter);
    Ok(())
}

/// Sends what the exporter of `init_if_needed` has queued. Blocks for at most three seconds.
#[cfg_attr(not(feature = "service"), allow(dead_code))]
pub(crate) fn flush_service_exporter() {
    let providers = of_services().as_ref().and_then(Exporter::providers);
    if let Some(providers) = providers {
        providers.flush();
    }
}

fn of_services() -> MutexGuard<'static, Option<Exporter>> {
    OF_SERVICES.lock()
}

/// Whether the application has called `init` or `tracer_provider`, or has set a global provider.
fn app_has_tracer_provider() -> bool {
    Live::exists() || batch::application::has_own_provider() || setup_check::has_global_provider()
}

fn app_has_meter_provider() -> bool {
    !Metrics::new().lacks_provider()
}

/// The default propagator has no fields.
fn app_has_propagator() -> bool {
    global::get_text_map_propagator(|propagator| propagator.fields().next().is_some())
}

impl Exporter {
    /// Returns the settings in effect. Their `Display` suits a start-up log.
    #[must_use]
    pub fn resolved(&self) -> &Resolved {
        &self.resolved
    }

    /// Returns a builder for one node's spans and metrics. They get their own providers, whose
    /// `service.name` and `service.instance.id` are `<cluster>/<node>`, so a trace viewer shows
    /// each node as a service. The service `<cluster>/elections` lists the elections of all. Set
    /// `OTEL_SERVICE_NAME` to have only one service.
    pub fn spans_for(&self, cluster: &str, node: &str) -> SpansBuilder {
        Providers::spans_for(self.providers(), cluster, node)
    }

    /// Flushes for at most three seconds, and returns whether everything was delivered. A warning
    /// gives the number of lost spans. Spans that are still open are lost, so stop the nodes first.
    pub fn shutdown(mut self) -> bool {
        self.close()
    }

    fn close(&mut self) -> bool {
        let providers = self.live.take().and_then(|live| live.providers.clone());
        let is_exported = providers.is_none_or(|providers| providers.shut_down());
        logging::flush();
        is_exported
    }

    fn providers(&self) -> Option<Arc<Providers>> {
        self.live.as_ref()?.providers.clone()
    }

    /// Starts the export, and sets the global providers.
    fn start(resolved: Resolved) -> Result<Exporter, InitError> {
        let providers = Providers::start(&resolved)?;
        if let Some((_, meters)) = providers.as_ref().and_then(|all| all.meters.as_ref()) {
            crate::telemetry::metrics::install_built_in(meters.clone());
        }
        if let Some((_, traces)) = providers.as_ref().and_then(|all| all.traces.as_ref()) {
            global::set_tracer_provider(traces.clone());
        }
        Ok(Exporter { live: Some(Live::register(providers, resolved.off)), resolved })
    }

    fn log_settings(&self) {
        tracing::info!(name: "raft.telemetry.resolved", target: TARGET, "{}", self.resolved);
        for note in self.resolved.warnings() {
            tracing::warn!(name: "raft.telemetry.setting", target: TARGET, "{note}");
        }
    }

    /// Returns `false` if a subscriber exists.
    fn install_subscriber(&self, log_filter: &str) -> bool {
        let providers = self.providers();
        let traces = providers.as_ref().and_then(|all| all.traces.as_ref());
        let has_meters = providers.as_ref().is_some_and(|all| all.meters.is_some());

        let service = self.resolved.service().to_owned();
        let tracer = traces.map(|(_, traces)| BoxedTracer::new(Box::new(traces.tracer(service))));
        subscriber::install(tracer, has_meters, log_filter)
    }

    fn install_propagators(&self) {
        let propagators = self.resolved.propagators.iter().map(|propagation| match propagation {
            Propagation::TraceContext => {
                Box::new(TraceContextPropagator::new()) as Box<dyn TextMapPropagator + Send + Sync>
            }
            Propagation::Baggage => Box::new(BaggagePropagator::new()),
        });
        global::set_text_map_propagator(TextMapCompositePropagator::new(propagators.collect()));
    }
}

impl Drop for Exporter {
    fn drop(&mut self) {
        self.close();
    }
}

impl fmt::Debug for Exporter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Exporter").finish_non_exhaustive()
    }
}
