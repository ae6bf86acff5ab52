//! Metrics, when the collector fails. Each test runs in a child that exports every 20 ms.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use hustings::telemetry::{Exporter, init};
use opentelemetry::metrics::Counter;
use opentelemetry::{KeyValue, global};

use super::receiver::{Mode, Receiver};
use super::{By, to};
use crate::support::waiting::wait_for;
use crate::support::{log, process};

const DROPPED: &str = "raft.telemetry.dropped";

/// Runs `test` by gRPC and by HTTP, with a counter `tasks` to which 1 was added.
fn by_both(temporality: &str, mode: Mode, test: impl Fn(&Receiver, Exporter, Counter<u64>)) {
    if !process::is_child() {
        let mut child = process::child();
        child.env("OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE", temporality);
        let done = child.env("OTEL_METRIC_EXPORT_INTERVAL", "20").output().expect("it runs");
        return assert!(done.status.success(), "{done:?}");
    }
    log::start();
    for by in [By::Grpc, By::Http] {
        let receiver = by.receiver();
        receiver.set(mode);
        let exporter = init(to(&receiver.address(), by)).expect("it is set up");
        let tasks = global::meter("test").u64_counter("tasks").build();
        tasks.add(1, &[]);
        test(&receiver, exporter, tasks);
    }
}

fn is_logged(receiver: &Receiver, text: &str) -> bool {
    log::all().lines().any(|line| line.contains(&receiver.address()) && line.contains(text))
}

fn wait_five_intervals() {
    let collections = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&collections);
    global::meter("test")
        .u64_observable_gauge("collections")
        .with_callback(move |it| it.observe(counted.fetch_add(1, Ordering::Relaxed), &[]))
        .build();
    wait_for("five intervals", || collections.load(Ordering::Relaxed) > 5);
}

#[test]
fn deltas_arrive_after_an_outage() {
    by_both("delta", Mode::Unavailable(0), |receiver, exporter, tasks| {
        wait_for("the failure", || is_logged(receiver, "0 lost, 1 queued)"));
        tasks.add(2, &[]);
        receiver.set(Mode::Up);
        assert!(exporter.shutdown(), "{}", log::all());
        assert_eq!((receiver.sum("tasks"), receiver.sum(DROPPED)), (3, 0));
    });
}

#[test]
fn a_large_export_arrives_once_although_a_part_is_retried() {
    by_both("delta", Mode::Busy, |receiver, exporter, _| {
        let attributes = |at| [KeyValue::new("text", format!("{at:050000}"))];
        global::meter("test")
            .u64_observable_counter("large")
            .with_callback(move |it| (0..100).for_each(|at| it.observe(1, &attributes(at))))
            .build();

        wait_for("all parts", || receiver.sum("large") >= 100);
        exporter.shutdown();
        assert_eq!(receiver.sum("large"), 100);
    });
}

#[test]
fn refused_deltas_are_counted_and_logged_with_the_collectors_reason() {
    by_both("lowmemory", Mode::Invalid, |receiver, exporter, _| {
        // The second and third exports carry the count of the first loss, which must survive their
        // refusal.
        wait_for("three refusals", || receiver.posts().len() >= 3);
        receiver.set(Mode::Up);
        wait_for("the count", || receiver.sum(DROPPED) > 0);
        exporter.shutdown();
        assert_eq!((receiver.sum("tasks"), receiver.sum(DROPPED)), (0, 1));
        assert!(is_logged(receiver, "were lost (1 since the start)"), "{}", log::all());
        assert!(is_logged(receiver, "the project is unknown"), "{}", log::all());
    });
}

#[test]
fn deltas_that_wait_at_the_shutdown_are_logged_as_lost() {
    by_both("delta", Mode::Unavailable(600), |receiver, exporter, _| {
        wait_for("the failure", || is_logged(receiver, "1 queued)"));
        assert!(!exporter.shutdown());
        assert!(is_logged(receiver, "were lost (1 since the start)"), "{}", log::all());
        assert_eq!(receiver.posts().len(), 1);
    });
}

#[test]
fn no_metrics_are_sent_for_as_long_as_the_collector_asks() {
    by_both("cumulative", Mode::Unavailable(600), |receiver, exporter, _| {
        wait_five_intervals();
        assert!(!exporter.shutdown());
        assert_eq!(receiver.posts().len(), 1);
        assert!(!is_logged(receiver, "were lost"), "{}", log::all());
    });
}

#[test]
fn a_collector_that_takes_no_metrics_gets_no_more_not_even_at_the_shutdown() {
    by_both("cumulative", Mode::OnlySpans, |receiver, exporter, _| {
        wait_five_intervals();
        assert!(exporter.shutdown(), "{}", log::all());
        let of_metrics = Vec::from_iter(receiver.posts().iter().map(|post| post.of_metrics));
        assert_eq!(of_metrics, [true, false, true, false]);
        assert!(is_logged(receiver, "does not accept metrics"), "{}", log::all());
    });
}

#[test]
fn metrics_arrive_right_after_an_outage() {
    by_both("cumulative", Mode::Unavailable(0), |receiver, exporter, _| {
        wait_for("the failure", || is_logged(receiver, "cannot be exported"));
        receiver.set(Mode::Up);
        wait_for("the metrics", || receiver.sum("tasks") > 0);
        assert!(exporter.shutdown(), "{}", log::all());
    });
}

#[test]
fn metrics_arrive_right_after_a_refusal_of_everything_at_the_start() {
    by_both("cumulative", Mode::NotFound, |receiver, exporter, _| {
        wait_for("the refusal", || is_logged(receiver, "does not accept metrics"));
        receiver.set(Mode::Up);
        wait_for("the metrics", || receiver.sum("tasks") > 0);
        assert!(exporter.shutdown(), "{}", log::all());
    });
}

/// A proxy may answer 404 while the collector behind it is replaced.
#[test]
fn a_collector_that_took_metrics_gets_them_right_after_a_refusal() {
    by_both("cumulative", Mode::Up, |receiver, exporter, _| {
        wait_for("the metrics", || receiver.sum("tasks") > 0);
        receiver.set(Mode::OnlySpans);
        wait_for("the refusal", || is_logged(receiver, "does not accept metrics"));

        let before = receiver.sum("tasks");
        receiver.set(Mode::Up);
        wait_for("more metrics", || receiver.sum("tasks") > before);
        assert!(exporter.shutdown(), "{}", log::all());
    });
}
