//! Mistakes in the set-up that lose agent spans: one warning each, and none without OpenTelemetry.

use std::assert_matches;
use std::time::SystemTime;

use hustings::agent::{Agent, Task};
use opentelemetry::trace::TracerProvider;
use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::{EnvFilter, Layer, fmt, registry};

use crate::support::process;

/// Runs agents in a child process, and returns its warnings. `traces` is the filter of the
/// OpenTelemetry layer, if there is one. `None` in the child.
fn warnings(filter: &str, traces: Option<&str>, is_global: bool) -> Option<Vec<String>> {
    if !process::is_child() {
        let child = process::child().output().unwrap();
        let out = String::from_utf8_lossy(&child.stdout);
        assert!(child.status.success() && out.contains("ok. 1 passed"), "{child:?}");
        return Some(out.lines().filter(|line| line.contains("WARN")).map(str::to_owned).collect());
    }
    drop(Task::announce("before there is a subscriber"));
    let spans = InMemorySpanExporter::default();
    let provider = SdkTracerProvider::builder().with_simple_exporter(spans.clone()).build();
    if is_global {
        opentelemetry::global::set_tracer_provider(provider.clone());
    }
    let layer = traces.map(|filter| {
        let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("svc"));
        layer.with_filter(EnvFilter::new(filter))
    });
    let subscriber = registry().with(EnvFilter::new(filter)).with(fmt::layer()).with(layer);
    tracing::subscriber::set_global_default(subscriber).unwrap();
    for _ in 0..2 {
        drop((Agent::new("writer").invoke(), Task::announce("trip-44")));
        let task = Task::recall("trip-44", &format!("00-{:032x}-{:016x}-01", 1, 2));
        task.waited("leader", SystemTime::now());
        drop(task.report("done"));
    }
    assert!(spans.get_finished_spans().unwrap().iter().all(|span| span.name != "probe"));
    None
}

fn assert_one(warnings: Option<Vec<String>>, fix: &str) {
    if let Some(warnings) = warnings {
        assert_matches!(&warnings[..], [one] if one.contains(fix));
    }
}

fn assert_none(warnings: Option<Vec<String>>) {
    assert_eq!(warnings.unwrap_or_default(), [""; 0]);
}

#[test]
fn a_global_filter_that_disables_the_spans_is_named() {
    assert_one(warnings("warn,svc=info", Some("trace"), true), "hustings::agent=info");
}

#[test]
fn a_filter_of_the_layer_is_named() {
    assert_one(warnings("info", Some("svc=info"), true), "hustings::agent=info");
}

#[test]
fn a_provider_that_is_not_global_is_named() {
    assert_one(warnings("info", Some("info"), false), "set_tracer_provider");
}

#[test]
fn the_fixes_end_the_warnings() {
    assert_none(warnings("warn,svc=info,hustings::agent=info", Some("info"), true));
}

#[test]
fn a_program_without_opentelemetry_gets_no_warning() {
    assert_none(warnings("info", None, false));
}

#[test]
fn a_program_without_opentelemetry_gets_no_warning_about_its_filter() {
    assert_none(warnings("warn,svc=info", None, false));
}
