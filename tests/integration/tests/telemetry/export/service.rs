//! `Service` sets up only those parts of the telemetry that the application has not.

use hustings::jobs::Job;
use hustings::status::TelemetryStatus;
use hustings::telemetry::tracer_provider;
use hustings::transport::memory::MemoryNetwork;
use hustings::{Leadership, Service, Settings};
use opentelemetry::global;
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_sdk::metrics::SdkMeterProvider;
use opentelemetry_sdk::propagation::BaggagePropagator;
use opentelemetry_sdk::trace::Sampler;
use tokio_util::sync::CancellationToken;
use tracing::Instrument;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::prelude::*;

use super::receiver::Receiver;
use crate::support::{electors, process};
use crate::telemetry::stage::Exported;

const NO_LAYER: &str = "the application's spans are not exported";

#[test]
fn without_an_endpoint_the_status_says_how_to_export() {
    if !process::passed_in_child() {
        let status = serve();
        assert_eq!((status.exported, status.state.as_str()), (Some(false), "off"));
        assert!(status.message.contains("OTEL_EXPORTER_OTLP_ENDPOINT"), "{status:?}");
    }
}

#[test]
fn a_variable_that_is_not_read_is_a_warning_without_an_endpoint_too() {
    if process::is_child() {
        return drop(serve());
    }

    assert!(warns_of_config_file(&[]));
    assert!(!warns_of_config_file(&[("OTEL_SDK_DISABLED", "true")]));
}

#[test]
fn an_application_with_its_own_provider_may_read_any_variable() {
    if process::is_child() {
        let provider = tracer_provider(Exported::default(), Sampler::AlwaysOn).build();
        global::set_tracer_provider(provider);
        return drop(serve());
    }

    assert!(!warns_of_config_file(&[]));
}

#[test]
fn an_endpoint_gets_the_election_and_the_stamped_spans_of_the_work() {
    if process::is_child() {
        return drop(serve());
    }
    let (receiver, log) = run_child();
    let spans = receiver.whole_spans();
    let named = |name| spans.iter().find(|span| span.name == name).expect(name);
    assert_eq!(named("item").links[0].span_id, named("raft.election.won").span_id);
    assert!(!receiver.metrics().is_empty() && !log.contains(NO_LAYER), "{log}");
}

#[test]
fn services_in_turn_all_export() {
    if process::is_child() {
        return drop([serve(), serve()]);
    }

    let (receiver, log) = run_child();
    let spans = receiver.whole_spans();
    for name in ["item", "raft.election.won"] {
        assert_eq!(spans.iter().filter(|span| span.name == name).count(), 2, "{name}");
    }
    assert!(!log.contains("set_tracer_provider"), "{log}");
}

#[test]
fn the_end_of_one_service_leaves_another_exporting() {
    if process::is_child() {
        return outlive_another_service();
    }

    let (receiver, _) = run_child();
    assert!(receiver.whole_spans().iter().any(|span| span.name == "later"));
}

#[test]
fn a_crate_whose_name_begins_like_one_of_the_exporter_is_exported() {
    if process::is_child() {
        let _exporter = hustings::telemetry::init("hyperion").unwrap();
        drop(tracing::info_span!(target: "hyperion", "application"));
        drop(tracing::info_span!(target: "tower_http::trace", "request"));
        drop(tracing::debug_span!(target: "hyperion", "detail"));
        drop(tracing::info_span!(target: "hyper::client", "connection"));
        return;
    }

    let (receiver, _) = run_child();
    let names: Vec<String> = receiver.whole_spans().into_iter().map(|span| span.name).collect();
    assert_eq!(names, ["application", "request"]);
}

#[test]
fn the_applications_provider_is_kept_and_flushed() {
    if process::is_child() {
        let exported = Exported::default();
        global::set_tracer_provider(tracer_provider(exported.clone(), Sampler::AlwaysOn).build());
        serve();
        assert_eq!(exported.named("item").len(), 1, "the service's subscriber exports to it");
        return assert!(exported.all().iter().any(|it| it.name.starts_with("raft.leadership.")));
    }
    assert!(run_child().0.posts().is_empty());
}

#[test]
fn the_applications_subscriber_meters_and_propagator_are_kept() {
    if process::is_child() {
        tracing_subscriber::fmt().with_writer(std::io::stderr).init();
        global::set_meter_provider(SdkMeterProvider::builder().build());
        global::set_text_map_propagator(BaggagePropagator::new());
        serve();
        return assert!(global::get_text_map_propagator(|it| it.fields().eq(["baggage"])));
    }
    let (receiver, log) = run_child();
    assert!(!receiver.spans().is_empty() && receiver.metrics().is_empty());
    assert_eq!(
        log.lines().filter(|it| it.contains("WARN") && it.contains(NO_LAYER)).count(),
        1,
        "{log}"
    );
}

#[test]
fn ignored_settings_are_warned_of_before_a_subscriber_exists() {
    if process::is_child() {
        drop(tracer_provider(Exported::default(), Sampler::AlwaysOn));
        return drop(Settings::from_env().unwrap().builder().unwrap());
    }

    let variables = [
        ("HUSTINGS_SINGLE", "true"),
        ("HUSTINGS_VOLATILE", "true"),
        ("HUSTINGS_TIMEOUT", "1h"),
        ("OTEL_BSP_SCHEDULE_DELAY", "1s"),
    ];
    let output = process::child().envs(variables).output().unwrap();
    let log = String::from_utf8_lossy(&output.stderr);
    for warning in ["has no effect", "=1s is ignored"] {
        assert!(log.contains(warning), "{warning}: {output:?}");
    }
}

#[test]
fn a_layer_whose_provider_is_not_global_keeps_its_spans_below_the_job_and_is_warned_of() {
    if process::is_child() {
        let exported = Exported::default();
        let provider = exported.provider();
        tracing_subscriber::registry()
            .with(tracing_opentelemetry::layer().with_tracer(provider.tracer("app")))
            .with(tracing_subscriber::fmt::layer().with_writer(std::io::stderr))
            .with(LevelFilter::INFO)
            .init();
        serve_consumer();
        tracing::info!("parent {:?}", exported.named("item")[0].parent_span_id.to_bytes());
        return;
    }

    let (receiver, log) = run_child();
    let job = receiver.whole_spans().into_iter().find(|span| span.name == "raft.job").unwrap();
    assert!(log.contains(&format!("parent {:?}", job.span_id)), "{log}");
    assert!(log.contains("set_tracer_provider"), "{log}");
}

/// Runs the current test in a child that has a collector. Returns that, and the child's log.
fn run_child() -> (Receiver, String) {
    let receiver = Receiver::grpc(None);
    let endpoint = format!("http://{}", receiver.address());
    let output = process::child().env("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    (receiver, String::from_utf8_lossy(&output.stderr).into_owned())
}

fn warns_of_config_file(variables: &[(&str, &str)]) -> bool {
    let mut child = process::child();
    child.env("OTEL_CONFIG_FILE", "otel.yaml").envs(variables.iter().copied());

    let output = child.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stderr).contains("OTEL_CONFIG_FILE")
}

/// Runs a service until a task of its work has recorded the span `item`.
#[tokio::main(flavor = "current_thread")]
async fn serve() -> TelemetryStatus {
    let service = Service::start(electors::builder(&MemoryNetwork::new(1), 1, 0)).await.unwrap();
    let elector = service.elector().clone();
    let stop = CancellationToken::new();
    let service = service.until(stop.clone().cancelled_owned());

    let work = move |lead: Leadership| {
        let stop = stop.clone();
        async move {
            tokio::spawn(async { drop(tracing::info_span!("item")) }.in_current_span()).await?;
            stop.cancel();
            lead.lost().await;
            Ok(())
        }
    };
    service.run(work).await.unwrap();
    elector.status().await.telemetry.unwrap()
}

/// Starts two services, and records the span `later` in the second once the first has ended.
#[tokio::main(flavor = "current_thread")]
async fn outlive_another_service() {
    let start = || Service::start(electors::builder(&MemoryNetwork::new(1), 1, 0));
    let first = start().await.unwrap();
    let second = start().await.unwrap();
    first.until(async {}).run(async |_| Ok(())).await.unwrap();

    let stop = CancellationToken::new();
    let second = second.until(stop.clone().cancelled_owned());
    let work = move |_| {
        drop(tracing::info_span!("later"));
        stop.cancel();
        async { Ok(()) }
    };
    second.run(work).await.unwrap();
}

/// Runs a service until its continuous job has recorded the span `item`.
#[tokio::main(flavor = "current_thread")]
async fn serve_consumer() {
    let service = Service::start(electors::builder(&MemoryNetwork::new(1), 1, 0)).await.unwrap();
    let stop = CancellationToken::new();
    let service = service.until(stop.clone().cancelled_owned());

    let consumer = Job::continuous("consumer", move |lead: Leadership| {
        let stop = stop.clone();
        async move {
            drop(tracing::info_span!("item"));
            stop.cancel();
            lead.lost().await;
            Ok(())
        }
    });
    service.run_jobs([consumer]).await.unwrap();
}
