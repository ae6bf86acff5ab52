//! Tests correct and incorrect telemetry setups in an application. Providers and subscribers are
//! global, so each test runs in its own process.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use hustings::elector::{Elector, ElectorBuilder};
use hustings::event::Event;
use hustings::status::TelemetryStatus;
use hustings::telemetry::{ElectionSampler, Metrics, Spans};
use hustings::transport::memory::MemoryNetwork;
use opentelemetry::global;
use opentelemetry::trace::{SpanId, TracerProvider as _};
use opentelemetry_sdk::metrics::data::{AggregatedMetrics, MetricData};
use opentelemetry_sdk::metrics::{InMemoryMetricExporter, SdkMeterProvider};
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use super::stage::{Exported, text};
use crate::support::log::Buffer;
use crate::support::waiting::until;
use crate::support::{electors, process, virtual_time};

static LOG: LazyLock<Buffer> = LazyLock::new(Buffer::default);

fn subscribe(layer_of: Option<&SdkTracerProvider>) {
    let layer = layer_of.map(|it| tracing_opentelemetry::layer().with_tracer(it.tracer("app")));
    let lines = tracing_subscriber::fmt::layer().with_ansi(false).with_writer(|| LOG.clone());
    tracing_subscriber::registry().with(LevelFilter::INFO).with(layer).with(lines).init();
}

fn lines(with: &str) -> Vec<String> {
    hustings::internal::logging::flush();
    LOG.text().lines().filter(|line| line.contains(with)).map(str::to_owned).collect()
}

/// Returns only the warnings about providers, since a busy machine may cause unrelated ones.
fn warnings() -> Vec<String> {
    lines(" WARN ").into_iter().filter(|line| line.contains("provider")).collect()
}

#[track_caller]
fn assert_one_warning(words: &[&str]) {
    let warnings = warnings();
    assert_eq!(warnings.len(), 1, "{warnings:#?}");
    assert!(words.iter().all(|word| warnings[0].contains(word)), "{warnings:#?}");
}

struct Application {
    spans: Exported,
    meters: SdkMeterProvider,
    metrics: InMemoryMetricExporter,
}

/// Global providers of both kinds, and a subscriber.
fn application() -> Application {
    subscribe(None);
    let (spans, metrics) = (Exported::default(), InMemoryMetricExporter::default());
    let meters = SdkMeterProvider::builder().with_periodic_exporter(metrics.clone()).build();
    global::set_tracer_provider(spans.provider());
    global::set_meter_provider(meters.clone());
    Application { spans, meters, metrics }
}

impl Application {
    /// The elections that the metrics count, with any outcome.
    fn elections_measured(&self) -> u64 {
        self.meters.force_flush().unwrap();
        let exports = self.metrics.get_finished_metrics().unwrap();
        let scopes = exports.last().into_iter().flat_map(|export| export.scope_metrics());
        let counters = scopes.flat_map(|scope| scope.metrics());
        let total = |data: &AggregatedMetrics| match data {
            AggregatedMetrics::U64(MetricData::Sum(sum)) => {
                sum.data_points().map(|point| point.value()).sum::<u64>()
            }
            other => panic!("{other:?}"),
        };
        counters.filter(|it| it.name() == "raft.elections").map(|it| total(it.data())).sum()
    }

    /// Every election is traced, measured and logged once, and votes are part of its trace.
    #[track_caller]
    fn assert_reported_once(&self) {
        let all = self.spans.all();
        let roots: Vec<_> = all.iter().filter(|it| it.name.starts_with("raft.election")).collect();
        let distinct: BTreeSet<_> =
            roots.iter().map(|it| (text(it, "raft.node.id"), text(it, "raft.summary"))).collect();
        assert!(!roots.is_empty());
        assert_eq!(distinct.len(), roots.len(), "{distinct:#?}");
        assert_eq!(self.elections_measured(), roots.len() as u64);
        assert_eq!(lines("event=\"raft.election.started\"").len(), roots.len());
        let grants = self.spans.named("raft.vote.grant");
        assert!(grants.iter().any(|grant| grant.parent_span_id != SpanId::INVALID), "{grants:?}");
        assert!(!self.spans.named("raft.alive").is_empty(), "notices arrive");
        assert_eq!(warnings(), [""; 0]);
    }
}

/// Runs three members until one has led, and returns what their status said of the telemetry.
fn elect(change: impl Fn(ElectorBuilder) -> ElectorBuilder) -> TelemetryStatus {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let network = MemoryNetwork::new(1);
        let build = |_, builder: ElectorBuilder| change(builder.timing(virtual_time::timing()));
        let members = virtual_time::members_with(&network, 3, build).await;
        let has_seen = |member: &Elector| member.leader().is_some() && !member.explain().is_empty();
        until("all know the leader", || members.iter().all(has_seen)).await;
        for member in &members {
            member.shutdown().await;
        }
        let mut statuses = Vec::new();
        for member in &members {
            statuses.push(member.status().await.telemetry.expect("this release says"));
        }
        assert!(statuses.iter().all(|status| *status == statuses[0]), "{statuses:#?}");
        statuses.remove(0)
    })
}

/// Declares tests that run in a child process.
macro_rules! isolated {
    ($(fn $name:ident() $body:block)*) => {$(
        #[test]
        fn $name() {
            if !process::passed_in_child() $body
        }
    )*};
}

isolated! {
    fn an_elector_reports_to_the_global_providers_by_default() {
        let application = application();
        assert_eq!(elect(|builder| builder).exported, Some(true));
        application.assert_reported_once();
    }

    fn explicit_spans_replace_the_default() {
        let application = application();
        assert_eq!(elect(|builder| builder.telemetry(Spans::new())).exported, Some(true));
        application.assert_reported_once();
    }

    fn spans_given_as_a_plain_observer_work() {
        let application = application();
        assert_eq!(elect(|builder| builder.observer(Spans::new())).exported, Some(true));
        application.assert_reported_once();
    }

    fn spans_inside_a_closure_work() {
        let application = application();
        let status = elect(|builder| {
            let spans = Spans::new();
            builder.observer(move |event: &Event| spans.record(event))
        });
        assert_eq!(status.exported, Some(true));
        application.assert_reported_once();
    }

    fn metrics_of_the_application_are_not_doubled() {
        let application = application();
        elect(|builder| builder.observer(Metrics::new()));
        application.assert_reported_once();
    }

    fn telemetry_can_be_turned_off() {
        let application = application();
        let status = elect(ElectorBuilder::without_telemetry);
        assert_eq!((status.exported, status.state.as_str()), (Some(false), "off"));
        assert_eq!((application.spans.all().len(), application.elections_measured()), (0, 0));
        assert!(!lines("raft.election.started").is_empty(), "the log stays");
    }

    fn the_event_log_can_be_turned_off() {
        let application = application();
        elect(ElectorBuilder::without_event_log);
        assert!(!application.spans.named("raft.election.won").is_empty());
        assert_eq!(lines("raft.election.started"), [""; 0]);
    }

    fn a_program_without_opentelemetry_gets_no_warning() {
        subscribe(None);
        assert_eq!(elect(|builder| builder).state, "no_provider");
        assert_eq!(warnings(), [""; 0]);
        assert_eq!(lines("elections are not exported").len(), 1);
    }

    fn explicit_spans_without_a_provider_warn() {
        subscribe(None);
        assert_eq!(elect(|builder| builder.telemetry(Spans::new())).state, "no_provider");
        assert_one_warning(&["set_tracer_provider", "0.33"]);
    }

    fn a_provider_that_only_the_layer_has_warns() {
        let spans = Exported::default();
        subscribe(Some(&spans.provider()));
        assert_eq!(elect(|builder| builder).state, "no_provider");
        assert_one_warning(&["layer", "set_tracer_provider"]);
        assert_eq!(spans.all().len(), 0, "the probe is not exported");
    }

    fn a_sampler_that_drops_elections_warns() {
        let application = application();
        let sampler = Sampler::ParentBased(Box::new(Sampler::TraceIdRatioBased(0.01)));
        let provider = SdkTracerProvider::builder().with_simple_exporter(application.spans.clone());
        global::set_tracer_provider(provider.with_sampler(sampler).build());
        let status = elect(|builder| builder);
        assert_eq!((status.exported, status.state.as_str()), (Some(false), "not_sampled"));
        assert_one_warning(&["ElectionSampler"]);
    }

    fn the_election_sampler_keeps_elections_that_the_inner_sampler_drops() {
        let application = application();
        let sampler = ElectionSampler::new(Sampler::AlwaysOff).heartbeats(0.0);
        let provider = SdkTracerProvider::builder().with_simple_exporter(application.spans.clone());
        global::set_tracer_provider(provider.with_sampler(sampler).build());
        assert_eq!(elect(|builder| builder).exported, Some(true));
        application.assert_reported_once();
    }

    fn a_missing_meter_provider_is_noted_without_a_warning() {
        subscribe(None);
        global::set_tracer_provider(Exported::default().provider());
        let traces_alone = || Spans::builder().without_metrics().build();
        elect(|builder| builder.telemetry(traces_alone()));
        assert_eq!(lines("set_meter_provider"), [""; 0]);
        assert_eq!(elect(|builder| builder).exported, Some(true));
        assert_eq!((lines("set_meter_provider").len(), warnings().len()), (1, 0));
    }
}

/// Stands for an SDK of another version, whose global this crate cannot see.
#[cfg(target_os = "linux")]
#[test]
fn a_batch_processor_without_a_global_provider_warns() {
    if process::passed_in_child() {
        return;
    }
    subscribe(None);
    let provider = SdkTracerProvider::builder().with_batch_exporter(Exported::default()).build();
    provider.force_flush().expect("its thread runs");
    elect(|builder| builder);
    assert_one_warning(&["span processor", "each version has its own global"]);
}

#[test]
fn an_endpoint_without_a_provider_warns_unless_tracing_is_disabled() {
    if process::is_child() {
        subscribe(None);
        elect(|builder| builder);
        let is_disabled = std::env::var_os("OTEL_SDK_DISABLED").is_some();
        return assert_eq!(warnings().len(), usize::from(!is_disabled));
    }
    for disabled in [None, Some(("OTEL_SDK_DISABLED", "TRUE"))] {
        let mut child = process::child();
        child.env("OTEL_EXPORTER_OTLP_ENDPOINT", "http://collector.invalid").envs(disabled);
        let output = child.output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}

mod with_init {
    use hustings::telemetry::{Exporter, Init, init};

    use super::*;
    use crate::support::waiting::until_told;

    /// The socket is bound and does not listen, so connections fail.
    fn failing_exporter() -> (Exporter, tokio::net::TcpSocket) {
        subscribe(None);
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let endpoint = format!("http://{}", socket.local_addr().unwrap());
        (init(Init::new("planner").endpoint(endpoint).without_subscriber()).unwrap(), socket)
    }

    #[tokio::test]
    async fn the_status_names_a_collector_that_fails() {
        if process::passed_in_child() {
            return;
        }
        let (_exporter, socket) = failing_exporter();
        let members = electors::members(&MemoryNetwork::new(1), 1).await;
        let status = until_told("an export has failed", async || {
            members[0].status().await.telemetry.filter(|status| status.state == "exporter")
        })
        .await;
        let address = socket.local_addr().unwrap();
        assert!(status.message.contains(&format!("{address} fails")), "{status:?}");
    }

    isolated! {
        fn an_exporter_that_was_dropped_warns() {
            drop(failing_exporter());
            assert_eq!(elect(|builder| builder).state, "exporter");
            assert_eq!(lines("keep it until the program ends").len(), 1);
            assert!(lines("keep it until the program ends")[0].contains(" WARN "));
        }
    }
}
