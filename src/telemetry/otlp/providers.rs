//! Creates and shuts down the OpenTelemetry tracer and meter providers of one OTLP exporter.
//!
//! A provider has one resource, which names the service and its instance. So the application has
//! one provider for each *signal* (spans, metrics), and each node in the process gets its own on
//! first use. All share the signal's `Destination` (export.rs), whose `reporter` counts lost items.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use opentelemetry::KeyValue;
use opentelemetry::metrics::MeterProvider as _;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::metrics::SdkMeterProvider;
use opentelemetry_sdk::resource::TelemetryResourceDetector;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider, SpanProcessor};

use super::InitError;
use super::export::{Destination, ExportRuntime, OWN_SCOPE};
use super::index::Indexer;
use super::settings::{Attributes, Resolved};
use crate::host::sync::{Arc, Mutex, mpsc};
use crate::raft::message::Identity;
use crate::telemetry::batch::outbox::{Outbox, SpanSender};
use crate::telemetry::spans::{Provider, Spans, SpansBuilder};
use crate::telemetry::{ElectionSampler, Metrics, TARGET, provider};

/// How long a shutdown waits for the last spans and metrics to be delivered.
const SHUTDOWN_LIMIT: Duration = Duration::from_secs(3);
/// Spans go first for at most this long, so that the last metrics count those that are rejected.
const SPANS_FIRST: Duration = Duration::from_millis(500);

pub(super) struct Providers {
    settings: Resolved,
    nodes: Mutex<Nodes>,
    /// The span queue that all providers share, and the application's tracer provider.
    pub(super) traces: Option<(Arc<Outbox>, SdkTracerProvider)>,
    spans_to: Option<Arc<Destination>>,
    /// Shared, so that the members' spans report that the application's are sampled.
    sampler: ElectionSampler<Sampler>,
    /// The destination of all metrics, and the application's meter provider.
    pub(super) meters: Option<(Arc<Destination>, SdkMeterProvider)>,
    runtime: ExportRuntime,
}

/// The providers of each node, keyed by cluster and node name.
#[derive(Default)]
struct Nodes {
    /// Set by the shutdown. No provider is created after it.
    closed: bool,
    tracers: BTreeMap<(String, String), (SdkTracerProvider, Vec<SpanSender>)>,
    meters: BTreeMap<(String, String), SdkMeterProvider>,
}

impl Providers {
    /// `None` if nothing is exported.
    pub(super) fn start(settings: &Resolved) -> Result<Option<Arc<Providers>>, InitError> {
        let traces = settings.traces.clone().map(|route| Destination::of("spans", route, None));
        let traces = traces.transpose()?;
        let shared = traces.clone().filter(|_| settings.metrics_follow_traces());
        let metrics = settings.metrics.clone().map(|to| Destination::of("metrics", to, shared));
        let metrics = metrics.transpose()?;
        if traces.is_none() && metrics.is_none() {
            return Ok(None);
        }

        let runtime = ExportRuntime::start()?;
        let resource = resource(settings, settings.service.of_application(process_instance_id));
        let meters = metrics.as_ref().map(|to| {
            let provider = runtime.meters(to, resource.clone(), settings);
            let meter = provider.meter(OWN_SCOPE);
            let dropped = meter.u64_counter("raft.telemetry.dropped").with_unit("{item}").build();
            traces.iter().chain([to]).for_each(|to| to.reporter.set_drop_counter(dropped.clone()));
            (Arc::clone(to), provider)
        });

        let sampler = ElectionSampler::new(settings.tracing.sampler());
        let spans_to = traces;
        let traces = spans_to.as_ref().map(|to| {
            let outbox = Outbox::new(to.reporter.clone(), settings.tracing.batching.clone());
            let sender = runtime.sender(&outbox, to, resource.clone());
            (outbox, tracers(settings, &sampler, sender, resource))
        });
        let (settings, nodes) = (settings.clone(), Mutex::default());
        Ok(Some(Arc::new(Providers {
            settings,
            nodes,
            traces,
            spans_to,
            sampler,
            meters,
            runtime,
        })))
    }

    /// Returns a builder of `Spans`, the observer that turns a node's events into spans and
    /// metrics, with the node's own providers. `providers` is `None` if nothing is exported.
    pub(super) fn spans_for(
        providers: Option<Arc<Providers>>,
        cluster: &str,
        node: &str,
    ) -> SpansBuilder {
        let key = (cluster.to_owned(), node.to_owned());
        let prefix = providers.as_ref().map(|providers| providers.settings.service.prefix(cluster));
        let meters = providers.as_ref().and_then(|providers| providers.node_meters(&key));
        let metrics = meters.map_or_else(Metrics::new, Metrics::with_provider);
        let counted = metrics.clone();
        // Called for each incarnation of the node. Dropped spans count in its group's metrics.
        let provider = move |who: &Identity| -> Option<Provider> {
            let (provider, senders) = providers.as_ref()?.node_tracers(&key)?;
            for sender in senders {
                sender.set_drop_counter(&who.group, counted.drops(&who.group));
            }
            Some(Arc::new(provider))
        };
        let builder = Spans::builder().providers(provider).metrics(metrics);
        builder.service_prefix(prefix.unwrap_or_default())
    }

    /// Sends what is queued, and warns of spans that have not arrived in time.
    pub(super) fn flush(&self) {
        let until = Instant::now() + SHUTDOWN_LIMIT;
        let time_left = || until.saturating_duration_since(Instant::now());
        if let Some((outbox, _)) = &self.traces {
            outbox.flush(SPANS_FIRST);
        }

        let mut meters: Vec<_> = self.nodes.lock().meters.values().cloned().collect();
        meters.extend(self.meters.iter().map(|(_, provider)| provider.clone()));
        let finished = on_threads(meters, SdkMeterProvider::force_flush);

        if let Some((outbox, _)) = &self.traces
            && !outbox.flush(time_left())
        {
            let problem = outbox.problem().unwrap_or_else(|| "no response in time".to_owned());
            tracing::warn!(target: TARGET, "the last spans were not exported: {problem}");
        }
        while finished.recv_timeout(time_left()).is_ok() {}
    }

    /// Sends what is left, and returns whether all of that arrived in time.
    pub(super) fn shut_down(&self) -> bool {
        let until = Instant::now() + SHUTDOWN_LIMIT;
        let time_left = || until.saturating_duration_since(Instant::now());
        let lost_before = self.lost();
        let nodes =
            std::mem::replace(&mut *self.nodes.lock(), Nodes { closed: true, ..Nodes::default() });

        if let Some((outbox, application)) = &self.traces {
            for provider in nodes.tracers.values().map(|(own, _)| own).chain([application]) {
                let _ = provider.shutdown();
            }
            outbox.flush(SPANS_FIRST);
        }

        // Each meter provider exports once more as it shuts down. `closing` tells an export that
        // keeps retrying to give up.
        self.meters.iter().for_each(|(to, _)| to.closing.cancel());
        let application = self.meters.iter().map(|(_, provider)| provider.clone());
        let meters: Vec<_> = nodes.meters.into_values().chain(application).collect();
        let meter_count = meters.len();
        let finished = on_threads(meters, SdkMeterProvider::shutdown);

        // Meanwhile, the remaining spans get the rest of the time.
        if let Some((outbox, _)) = &self.traces {
            outbox.flush(time_left());
            outbox.close();
        }

        let failed =
            (0..meter_count).filter(|_| finished.recv_timeout(time_left()) != Ok(true)).count();
        self.meters
            .iter()
            .for_each(|(to, _)| to.reporter.close(to.pending.load(Ordering::Relaxed)));
        failed == 0 && self.lost() == lost_before
    }

    /// The number of spans and metric points lost so far.
    fn lost(&self) -> u64 {
        self.spans_to
            .iter()
            .chain(self.meters.iter().map(|(to, _)| to))
            .map(|to| to.reporter.lost())
            .sum()
    }

    fn node_tracers(&self, key: &(String, String)) -> Option<(SdkTracerProvider, Vec<SpanSender>)> {
        let ((outbox, _), to) = self.traces.as_ref().zip(self.spans_to.as_ref())?;
        let mut nodes = Some(self.nodes.lock()).filter(|nodes| !nodes.closed)?;

        let build = || {
            let own = self.runtime.sender(outbox, to, self.resource_of(key));
            let elections = self.settings.service.of_elections(&key.0, &key.1);
            let index =
                elections.map(|it| self.runtime.sender(outbox, to, resource(&self.settings, it)));

            let senders = index.iter().chain([&own]).cloned().collect();
            let indexer = Indexer::new(own, index);
            (tracers(&self.settings, &self.sampler, indexer, self.resource_of(key)), senders)
        };
        Some(nodes.tracers.entry(key.clone()).or_insert_with(build).clone())
    }

    fn node_meters(&self, key: &(String, String)) -> Option<SdkMeterProvider> {
        let (to, _) = self.meters.as_ref()?;
        let mut nodes = Some(self.nodes.lock()).filter(|nodes| !nodes.closed)?;
        let build = || self.runtime.meters(to, self.resource_of(key), &self.settings);
        Some(nodes.meters.entry(key.clone()).or_insert_with(build).clone())
    }

    fn resource_of(&self, (cluster, node): &(String, String)) -> Resource {
        resource(&self.settings, self.settings.service.of_node(cluster, node))
    }
}

fn tracers(
    settings: &Resolved,
    sampler: &ElectionSampler<Sampler>,
    export: impl SpanProcessor + 'static,
    resource: Resource,
) -> SdkTracerProvider {
    let builder = provider::builder(export, sampler.clone()).with_resource(resource);
    builder.with_span_limits(settings.tracing.limits()).build()
}

/// Makes a call on each provider, and returns a channel that tells of each whether it succeeded.
/// The SDK's calls ignore their timeouts, so they run on threads that can be abandoned.
fn on_threads(
    providers: Vec<SdkMeterProvider>,
    call: fn(&SdkMeterProvider) -> OTelSdkResult,
) -> mpsc::Receiver<bool> {
    let (done, finished) = mpsc::channel();
    for provider in providers {
        let done = done.clone();
        let run = move || done.send(call(&provider).is_ok());
        let _ = thread::Builder::new().name("hustings-otlp-close".to_owned()).spawn(run);
    }
    finished
}

/// Builds a resource. The SDK's detector of `OTEL_RESOURCE_ATTRIBUTES` is not used, because it does
/// not percent-decode.
fn resource(settings: &Resolved, attributes: Attributes) -> Resource {
    let of_environment = settings.service.of_environment.iter().cloned();
    Resource::builder_empty()
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_attributes(of_environment.map(|(key, value)| KeyValue::new(key, value)))
        .with_attributes(attributes.into_iter().map(|(key, value)| KeyValue::new(key, value)))
        .build()
}

/// Returns `<host>:<pid>`, which is readable and distinguishes replicas on one machine.
fn process_instance_id() -> String {
    format!("{}:{}", host(), std::process::id())
}

#[cfg(unix)]
fn host() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

#[cfg(not(unix))]
fn host() -> String {
    std::env::var("COMPUTERNAME").unwrap_or_else(|_| "localhost".to_owned())
}
