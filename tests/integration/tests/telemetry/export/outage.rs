//! Tests span export to a collector that is temporarily unavailable, or rejects some spans.

use std::time::{Duration, Instant};

use hustings::telemetry::{Exporter, init, tracer_provider};
use opentelemetry::trace::{Span, Tracer};
use opentelemetry::{KeyValue, global};
use opentelemetry_otlp::{SpanExporter, WithExportConfig as _};
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};

use super::members::Members;
use super::receiver::{Mode, Receiver};
use super::{By, to};
use crate::support::waiting::wait_for;
use crate::support::{log, process};

/// Emits `count` spans, each with an attribute of about `bytes` bytes.
pub(super) fn emit(name: &'static str, count: usize, bytes: usize) {
    let tracer = global::tracer("test");
    for _ in 0..count {
        tracer.start(name).set_attribute(KeyValue::new("text", "é".repeat(bytes / 2)));
    }
}

pub(super) fn arrived(receiver: &Receiver, name: &str) -> usize {
    receiver.spans().iter().filter(|(_, found)| found == name).count()
}

pub(super) fn attempts(receiver: &Receiver) -> Vec<Instant> {
    receiver.posts().iter().filter(|post| !post.of_metrics).map(|post| post.at).collect()
}

/// Runs `test` by gRPC and by HTTP, in a process of its own.
fn by_both(mode: Mode, test: impl Fn(&Receiver, Exporter)) {
    if process::passed_in_child() {
        return;
    }
    log::start();
    for by in [By::Grpc, By::Http] {
        let receiver = by.receiver();
        receiver.set(mode);
        test(&receiver, init(to(&receiver.address(), by)).expect("it is set up"));
    }
}

/// The two ways in which spans leave a process.
enum Route {
    BuiltIn(Box<Exporter>),
    Own(SdkTracerProvider),
}

impl Route {
    fn start_members(&self) -> Members {
        Members::start(if let Route::BuiltIn(exporter) = self { Some(exporter) } else { None })
    }

    fn shut_down(self) {
        match self {
            Route::BuiltIn(exporter) => drop(exporter.shutdown()),
            Route::Own(provider) => drop(provider.shutdown()),
        }
    }
}

/// Runs `test` with the built-in exporter by gRPC and by HTTP, and with an application's own.
fn on_all_routes(mode: Mode, test: impl Fn(&Receiver, Route, &dyn Fn(&str))) {
    by_both(mode, |receiver, exporter| {
        test(receiver, Route::BuiltIn(Box::new(exporter)), &|text| {
            assert_logged(&receiver.address(), text);
        });
    });
    if !process::is_child() {
        return;
    }

    let receiver = By::Grpc.receiver();
    receiver.set(mode);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let exporter = SpanExporter::builder().with_tonic();
    let exporter = exporter.with_endpoint(format!("http://{}", receiver.address()));
    let exporter = runtime.block_on(async { exporter.build() }).expect("an exporter");
    let provider = tracer_provider(exporter, Sampler::AlwaysOn).build();
    global::set_tracer_provider(provider.clone());
    test(&receiver, Route::Own(provider), &|text| {
        assert_logged("the application's exporter", text);
    });
}

fn assert_logged(destination: &str, text: &str) {
    let all = log::all();
    assert!(all.lines().any(|it| it.contains(destination) && it.contains(text)), "{text}: {all}");
}

#[test]
fn an_election_during_an_outage_arrives_after_it() {
    on_all_routes(Mode::Unavailable(0), |receiver, route, assert_logged| {
        let warnings = || log::all().matches("cannot be exported").count();
        let warned_before = warnings();
        let members = route.start_members();
        members.wait_for_leader();
        wait_for("retries", || attempts(receiver).len() >= 5 && warnings() > warned_before);

        receiver.set(Mode::Up);
        wait_for("the election", || arrived(receiver, "raft.election.won") > 0);
        members.stop();
        route.shut_down();

        assert_logged(" queued)");
        assert_logged("again (after ");
        assert!(!log::all().contains("were lost"), "{}", log::all());
    });
}

#[test]
fn a_retry_waits_as_long_as_the_collector_asks() {
    by_both(Mode::Unavailable(1), |receiver, _guard| {
        emit("raft.transition", 1, 0);
        wait_for("a retry", || attempts(receiver).len() >= 2);
        receiver.set(Mode::Up);
        let at = attempts(receiver);
        assert!(at[1] - at[0] >= Duration::from_secs(1), "{at:?}");
    });
}

#[test]
fn a_full_queue_keeps_the_elections_and_counts_the_rest() {
    on_all_routes(Mode::Unavailable(0), |receiver, route, assert_logged| {
        // More than the SDK's batch processor holds.
        emit("raft.vote", 2_500, 0);
        emit("raft.alive", 10, 0);
        emit("task", 200, 100_000);
        emit("raft.peer.lost", 10, 0);
        receiver.set(Mode::Up);
        let kept = || ["raft.vote", "raft.alive", "raft.peer.lost"].map(|n| arrived(receiver, n));
        wait_for("the elections", || kept() == [2_500, 10, 10]);
        let has_metrics = matches!(route, Route::BuiltIn(_));
        route.shut_down();
        let lost = 200 - arrived(receiver, "task");
        assert!((100..150).contains(&lost), "{lost}");
        assert_logged(&format!("({lost} since the start): the export queue is full"));
        assert_eq!(receiver.lost().get("").copied(), has_metrics.then_some(lost as i64));
    });
}

#[test]
fn a_shutdown_says_how_many_spans_a_hanging_collector_did_not_get() {
    on_all_routes(Mode::Hanging, |_, route, assert_logged| {
        emit("raft.vote", 3_000, 0);
        let began = Instant::now();
        route.shut_down();
        assert!(began.elapsed() < Duration::from_secs(9), "as long as an export waits");
        assert_logged("(3000 since the start): still queued at shutdown");
    });
}

#[test]
fn a_batch_that_is_too_large_is_split() {
    by_both(Mode::Limited(10_000), |receiver, guard| {
        emit("raft.vote", 20, 1_000);
        emit("raft.huge", 1, 20_000);
        emit("raft.vote", 20, 1_000);
        wait_for("all that fit", || arrived(receiver, "raft.vote") == 40);
        guard.shutdown();
        assert_logged(&receiver.address(), "were lost (1 since the start)");
    });
}

#[test]
fn rejected_spans_are_counted_and_logged_and_not_sent_again() {
    by_both(Mode::Rejecting(1), |receiver, guard| {
        let members = Members::start(Some(&guard));
        members.wait_for_leader();
        wait_for("a line", || {
            log::all().contains(&format!("spans for http://{}", receiver.address()))
        });
        assert!(!guard.shutdown(), "data points are rejected");
        members.stop();
        assert!(receiver.lost().get("main").is_some_and(|lost| *lost > 0), "{:?}", receiver.lost());
        assert_logged(&receiver.address(), "rejected by the collector: too old for");
        assert_logged(&receiver.address(), " data points for ");
        let mut ids: Vec<_> = receiver.whole_spans().into_iter().map(|span| span.span_id).collect();
        ids.sort();
        assert!(ids.windows(2).all(|pair| pair[0] != pair[1]));
    });
}
