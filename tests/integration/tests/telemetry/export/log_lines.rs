//! A service's log names the job of each line, and is right about where the metrics go.

use std::collections::BTreeSet;
use std::time::Duration;

use hustings::agent::Task;
use hustings::jobs::Job;
use hustings::telemetry::tracer_provider;
use hustings::transport::memory::MemoryNetwork;
use hustings::{Leadership, Service};
use opentelemetry::global;
use opentelemetry::trace::{SpanId, TracerProvider as _};
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};
use tokio::sync::mpsc::unbounded_channel;
use tracing::Instrument;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::prelude::*;

use crate::support::site::{Site, lead, start_one};
use crate::support::{electors, process};
use crate::telemetry::stage::Exported;

const NOT_EXPORTED: &str = "election metrics are not exported";

#[test]
fn the_default_subscriber_names_the_job() {
    if process::is_child() {
        return run_jobs();
    }

    assert_named(&run_child(&[]));
    assert_named(&run_child(&[("RUST_LOG", "info")]));
}

#[test]
fn the_default_subscriber_names_the_job_beside_a_provider_of_hustings() {
    if process::is_child() {
        return run_traced(stamping_provider, |_| {}, true);
    }

    assert_named(&run_child(&[]));
    assert_named(&run_child(&[("RUST_LOG", "info")]));
}

#[test]
fn the_default_subscriber_names_the_job_beside_any_provider() {
    if process::is_child() {
        return run_traced(Exported::provider, |_| {}, false);
    }

    assert_named(&run_child(&[]));
}

#[test]
fn the_applications_subscriber_names_the_job() {
    if process::is_child() {
        tracing_subscriber::fmt().with_ansi(false).with_writer(std::io::stderr).init();
        return run_jobs();
    }

    assert_named(&run_child(&[]));
}

#[test]
fn the_applications_subscriber_names_the_job_beside_its_layer() {
    if process::is_child() {
        return run_traced(stamping_provider, subscribe, true);
    }

    assert_named(&run_child(&[]));
}

#[test]
fn a_layer_of_any_provider_exports_no_span_for_the_log() {
    if !process::passed_in_child() {
        run_traced(Exported::provider, subscribe, false);
    }
}

#[test]
fn served_metrics_are_not_denied() {
    if process::is_child() {
        return elect(true);
    }

    let log = run_child(&[]);
    assert!(!log.contains("election metrics"), "{log}");

    let log = run_child(&[("OTEL_METRICS_EXPORTER", "otlp")]);
    assert!(log.contains("election metrics are not pushed"), "{log}");
}

#[test]
fn metrics_that_go_nowhere_are_logged() {
    if process::is_child() {
        return elect(false);
    }

    let log = run_child(&[]);
    assert!(log.contains(NOT_EXPORTED), "{log}");
}

/// Runs the current test in a child that has these variables, and returns its log.
fn run_child(variables: &[(&str, &str)]) -> String {
    let mut child = process::child();
    let output = child.env_remove("RUST_LOG").envs(variables.iter().copied()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn assert_named(log: &str) {
    for (text, job) in [
        ("in the job", "planner"),
        ("in a spawned task", "planner"),
        ("in a step", "planner"),
        ("in a blocking run", "digest"),
    ] {
        let line = log.lines().find(|line| line.ends_with(text));
        let line = line.unwrap_or_else(|| panic!("{text}: {log}"));
        let names = format!(r#"{{job="{job}" member="n0" fence=1}}"#);
        assert_eq!(line.matches(&names).count(), 1, "{line}");
    }
}

fn stamping_provider(exported: &Exported) -> SdkTracerProvider {
    tracer_provider(exported.clone(), Sampler::AlwaysOn).build()
}

fn subscribe(provider: &SdkTracerProvider) {
    tracing_subscriber::registry()
        .with(tracing_opentelemetry::layer().with_tracer(provider.tracer("app")))
        .with(tracing_subscriber::fmt::layer().with_ansi(false).with_writer(std::io::stderr))
        .with(LevelFilter::INFO)
        .init();
}

/// Runs the jobs, and checks the exported spans and their parents.
fn run_traced(
    provider: fn(&Exported) -> SdkTracerProvider,
    subscribe: fn(&SdkTracerProvider),
    is_stamped: bool,
) {
    let exported = Exported::default();
    let provider = provider(&exported);
    global::set_tracer_provider(provider.clone());
    subscribe(&provider);
    run_jobs();
    provider.force_flush().unwrap();

    let spans = exported.all();
    let parent = |name| {
        let id = exported.one(name).parent_span_id;
        let found = spans.iter().find(|span| span.span_context.span_id() == id);
        (id != SpanId::INVALID).then(|| &*found.expect("an exported parent").name)
    };
    assert_eq!(parent("item"), (!is_stamped).then_some("raft.job"));
    assert_eq!(parent("spawned"), None);
    assert_eq!(parent("task.step"), None, "its task is not traced");
    assert_eq!(parent("call"), Some("task.step"));

    // Only the provider of hustings exports `work`, for a scheduled run.
    let names = spans.iter().map(|span| &*span.name).filter(|name| !name.starts_with("raft."));
    let mut expected = BTreeSet::from(["call", "item", "spawned", "task.award", "task.step"]);
    expected.extend(is_stamped.then_some("work"));
    assert_eq!(names.collect::<BTreeSet<_>>(), expected);
}

/// Runs a service until a continuous job and a blocking run have logged.
#[tokio::main(flavor = "current_thread")]
async fn run_jobs() {
    let (planned, mut has_planned) = unbounded_channel();
    let planner = Job::continuous("planner", move |lead: Leadership| {
        let planned = planned.clone();
        async move {
            tracing::warn!("in the job");
            drop(tracing::info_span!("item"));

            let spawned = async {
                tracing::warn!("in a spawned task");
                drop(tracing::info_span!("spawned"));
            };
            tokio::spawn(spawned.in_current_span()).await?;

            let step = async |_| {
                tracing::warn!("in a step");
                drop(tracing::info_span!("call"));
                Ok(())
            };
            Task::recall("trip", "").run(&lead, "book", step).await?;

            planned.send(())?;
            Ok(lead.sleep(Duration::MAX).await?)
        }
    });

    let (digested, mut has_digested) = unbounded_channel();
    let digest = Job::blocking("digest", "1s", move |_, _| {
        tracing::warn!("in a blocking run");
        let _ = digested.send(());
        Ok(())
    });

    let service = Service::start(electors::builder(&MemoryNetwork::new(1), 1, 0)).await.unwrap();
    let service = service.until(async move {
        has_planned.recv().await;
        has_digested.recv().await;
    });
    service.run_jobs([planner, digest]).await.unwrap();
}

/// Elects a member with a port, in a process that has a tracer provider and no meter provider.
#[tokio::main(flavor = "current_thread")]
async fn elect(is_service: bool) {
    let provider = stamping_provider(&Exported::default());
    global::set_tracer_provider(provider.clone());
    subscribe(&provider);

    let site = Site::new();
    if is_service {
        let service = Service::start(site.member(0, &[0])).await.unwrap();
        let (worked, mut has_worked) = unbounded_channel();
        let service = service.until(async move { has_worked.recv().await });
        service
            .run(move |_| std::future::ready(worked.send(()).map_err(Into::into)))
            .await
            .unwrap();
    } else {
        let elector = start_one(site.member(0, &[0])).await;
        lead(&elector).await;
        electors::stop([&elector]).await;
    }
}
