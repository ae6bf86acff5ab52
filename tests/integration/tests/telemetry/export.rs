//! OTLP export over gRPC and HTTP, with and without TLS, to working and failing collectors.

#![cfg(unix)]

mod agent_metrics;
mod balancer;
mod certificates;
mod failing;
mod groups;
mod index;
mod jaeger;
mod log_lines;
mod measure;
mod members;
mod metrics;
mod outage;
mod protocols;
mod proxy;
mod reasons;
mod receiver;
mod refused;
mod renewal;
mod reserved;
mod service;
mod usage;
mod variables;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use hustings::telemetry::{Init, InitError, init};

use certificates::Authority;
use failing::{Collector, Failure};
use members::Members;
use receiver::{Receiver, Refusal};

use crate::support::log;
use crate::support::process;
use crate::support::waiting::wait_for;

/// A timeout against hangs, far above any expected duration.
const LIMIT: Duration = Duration::from_mins(1);

/// The export protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum By {
    Grpc,
    Http,
}

impl By {
    fn receiver(self) -> Receiver {
        self.receiver_with(None)
    }

    fn receiver_with(self, tls: Option<&Authority>) -> Receiver {
        if self == By::Grpc { Receiver::grpc(tls) } else { Receiver::http(tls) }
    }
}

/// Returns the settings for exporting to `address`.
fn to(address: &str, by: By) -> Init {
    let init = Init::new("planner").endpoint(address).without_subscriber();
    if by == By::Http { init.over_http() } else { init }
}

/// Runs an election of three members, and asserts that its spans and metrics arrive.
fn assert_arrives(receiver: &Receiver, settings: Init) {
    let guard = init(settings).expect("it is set up");
    let members = Members::start(Some(&guard));
    members.wait_for_leader();
    members.stop();
    assert!(guard.shutdown(), "everything has left: {}", log::all());

    let spans = receiver.spans();
    for wanted in
        ["raft.election.won", "raft.vote", "raft.vote.request", "raft.vote.grant", "raft.establish"]
    {
        assert!(spans.iter().any(|(_, name)| name == wanted), "{wanted} is missing: {spans:?}");
    }
    assert!(
        spans.iter().any(|(service, _)| service == "planner/n0"),
        "each under its own name: {spans:?}"
    );

    let metrics = receiver.metrics();
    for wanted in ["raft.elections", "raft.votes"] {
        assert!(metrics.iter().any(|name| name == wanted), "{wanted} is missing: {metrics:?}");
    }
}

#[test]
fn spans_and_metrics_arrive_over_http() {
    if process::passed_in_child() {
        return;
    }

    log::start();
    let receiver = Receiver::http(None);
    assert_arrives(&receiver, to(&receiver.address(), By::Http));

    let posts = receiver.posts();
    assert!(posts.iter().all(|post| post.content_type == "application/x-protobuf"), "{posts:?}");
    let paths: Vec<&str> = posts.iter().map(|post| post.path.as_str()).collect();
    assert!(paths.contains(&"/v1/traces") && paths.contains(&"/v1/metrics"), "{paths:?}");
    assert!(posts.iter().all(|post| post.host == receiver.address()), "{posts:?}");
}

#[test]
fn spans_and_metrics_arrive_over_grpc() {
    if process::passed_in_child() {
        return;
    }

    log::start();
    let receiver = Receiver::grpc(None);
    assert_arrives(&receiver, to(&receiver.address(), By::Grpc));
}

/// Jaeger and Tempo accept no metrics. That does not count as a failed export.
#[test]
fn a_collector_that_takes_spans_only_gets_all_of_them() {
    if process::passed_in_child() {
        return;
    }

    log::start();
    for by in [By::Grpc, By::Http] {
        let receiver = Receiver::without_metrics(by == By::Grpc, Refusal::Unknown);
        let guard = init(to(&receiver.address(), by)).expect("it is set up");
        let members = Members::start(Some(&guard));
        members.wait_for_leader();
        members.stop();

        assert!(guard.shutdown(), "{by:?}: whatever is taken has left: {}", log::all());
        let names: Vec<String> = receiver.spans().into_iter().map(|(_, name)| name).collect();
        assert!(names.iter().any(|name| name == "raft.election.won"), "{by:?}: {names:?}");
        assert_eq!(log::about(&receiver.address()), None, "nothing has failed");
        assert!(
            log::all().contains(&format!("{} does not accept metrics", address_of(&receiver, by))),
            "{}",
            log::all()
        );
    }
}

/// An immediate failure of the metrics export must not cancel the spans in flight.
#[test]
fn spans_arrive_although_metrics_are_refused() {
    if process::passed_in_child() {
        return;
    }

    log::start();
    for by in [By::Grpc, By::Http] {
        let receiver = Receiver::without_metrics(by == By::Grpc, Refusal::Unauthorized);
        let guard = init(to(&receiver.address(), by)).expect("it is set up");
        let members = Members::start(Some(&guard));
        members.wait_for_leader();
        members.stop();

        assert!(!guard.shutdown(), "metrics are lost");
        let services: BTreeSet<String> =
            receiver.spans().into_iter().map(|(service, _)| service).collect();
        assert_eq!(
            services.into_iter().collect::<Vec<_>>(),
            ["planner/elections", "planner/n0", "planner/n1", "planner/n2"],
            "{by:?}: {}",
            log::all()
        );
    }
}

/// The count lets an operator see from the metrics that traces are missing.
#[test]
fn spans_that_cannot_be_exported_are_counted() {
    if process::passed_in_child() {
        return;
    }

    log::start();
    for by in [By::Grpc, By::Http] {
        let receiver = Receiver::without_spans(by == By::Grpc);
        let guard = init(to(&receiver.address(), by)).expect("it is set up");
        let members = Members::start(Some(&guard));
        members.wait_for_leader();

        wait_for("a word about it", || log::about(&receiver.address()));
        assert!(!guard.shutdown(), "spans are lost");
        members.stop();
        assert_eq!(receiver.spans(), []);
        let lost = receiver.lost();
        assert!(lost.get("main").is_some_and(|count| *count > 0), "{by:?}: {lost:?}");
    }
}

fn address_of(receiver: &Receiver, by: By) -> String {
    let path = if by == By::Http { "/v1/metrics" } else { "" };
    format!("http://{}{path}", receiver.address())
}

#[test]
fn spans_and_metrics_arrive_over_mutual_tls() {
    if process::passed_in_child() {
        return;
    }

    log::start();
    let authority = Authority::new();
    for by in [By::Grpc, By::Http] {
        let receiver = by.receiver_with(Some(&authority));
        let [certificate, key] = authority.client();
        let address = format!("https://{}", receiver.address());
        assert_arrives(
            &receiver,
            to(&address, by).trust(authority.file()).identity(certificate, key),
        );
    }
}

/// Covers a client certificate that the receiver does not trust, and a receiver that the client
/// does not trust.
#[test]
#[ignore = "slow: .ci/backends runs it"]
fn an_untrusted_certificate_fails_the_export_and_is_logged() {
    if process::passed_in_child() {
        return;
    }

    log::start();
    let (authority, stranger) = (Authority::new(), Authority::new());
    let [certificate, key] = stranger.client();
    let refuse = |by: By, is_trusted: bool| {
        let receiver = by.receiver_with(Some(&authority));
        let settings = to(&format!("https://{}", receiver.address()), by);
        let (settings, why) = if is_trusted {
            // A refusal of this side's certificate may look like any end of a connection.
            (settings.trust(authority.file()).identity(&certificate, &key), "cannot be exported")
        } else {
            (settings.trust(stranger.file()), "signed by an unknown CA")
        };

        let guard = init(settings).expect("it is set up");
        let members = Members::start(Some(&guard));
        members.wait_for_leader();
        members.stop();

        assert!(!guard.shutdown(), "nothing can have left");
        assert_eq!(receiver.spans(), []);
        let logged = wait_for("a word about it", || log::about(&receiver.address()));
        assert!(logged.contains(why), "{by:?}: {logged}");
    };

    std::thread::scope(|scope| {
        for by in [By::Grpc, By::Http] {
            scope.spawn(move || refuse(by, false));
            scope.spawn(move || refuse(by, true));
        }
    });
}

#[test]
fn invalid_certificate_files_are_refused_at_init() {
    if process::passed_in_child() {
        return;
    }

    let authority = Authority::new();
    let https = || to("https://127.0.0.1:1", By::Http);
    let refused = |settings: Init| match init(settings) {
        Err(InitError::Setting { name, value, reason }) => (name, value, reason),
        other => panic!("{other:?}"),
    };

    let (name, value, reason) = refused(https().trust("nowhere.pem"));
    assert_eq!((name.as_str(), value.as_str()), ("OTEL_EXPORTER_OTLP_CERTIFICATE", "nowhere.pem"));
    assert!(reason.starts_with("cannot be read"), "{reason}");

    let [certificate, key] = authority.client();
    let (_, value, reason) = refused(https().trust(&key));
    assert_eq!(value, key);
    assert!(reason.starts_with("holds no certificate in PEM"), "{reason}");

    let (name, _, reason) =
        refused(https().trust(authority.file()).identity(&certificate, &certificate));
    assert_eq!(name, "OTEL_EXPORTER_OTLP_CLIENT_KEY");
    assert!(reason.starts_with("holds no private key in PEM"), "{reason}");

    let [_, other] = authority.client();
    let (_, _, reason) = refused(https().trust(authority.file()).identity(&certificate, &other));
    assert!(reason.starts_with("does not match"), "{reason}");

    let error = init(to("htp://a", By::Grpc)).expect_err("no address");
    assert_eq!(error.code(), "setting");
    assert_eq!(
        error.to_string(),
        "endpoint=htp://a has the unsupported scheme htp://: use http://HOST:PORT or https://HOST:PORT"
    );
}

fn to_failing(collector: &Collector, by: By, authority: &Authority) -> Init {
    if collector.failure == Failure::MuteTls {
        return to(&format!("https://{}", collector.address()), by).trust(authority.file());
    }
    to(collector.address(), by)
}

/// Asserts that heartbeats stay on time and shutdown completes despite the export failure.
fn assert_harmless(failure: Failure, by: By) {
    log::start();
    let (collector, authority) = (Collector::start(failure), Authority::new());
    let guard = init(to_failing(&collector, by, &authority)).expect("it is set up");
    let members = Members::start(Some(&guard));
    members.wait_for_leader();
    // Each heartbeat is a span. The first export begins after five seconds.
    let intervals = members.listen_to_heartbeats(24);
    let (median, longest) = (intervals[intervals.len() / 2], intervals[intervals.len() - 1]);

    // A blocking export would take ten seconds. A busy machine alone may cause two or three.
    let late = longest > Duration::from_secs(8) || median > Duration::from_secs(1);
    assert!(
        !late,
        "{failure:?} {by:?}: a follower waited {longest:?} for a heartbeat, and {median:?} for most"
    );
    collector.assert_was_asked();
    members.stop();

    // Shuts down on another thread, so that a hang fails the test.
    let (done, ended) = std::sync::mpsc::channel();
    std::thread::spawn(move || done.send(guard.shutdown()));
    let complete = ended
        .recv_timeout(LIMIT)
        .unwrap_or_else(|_| panic!("{failure:?} {by:?}: the shutdown hangs"));
    assert!(!complete || failure == Failure::Slow, "{failure:?} {by:?}: nothing was acknowledged");
}

/// The cases run in parallel, because each mostly waits.
#[test]
#[ignore = "slow: .ci/backends runs it"]
fn a_failing_collector_delays_no_heartbeat_and_hangs_no_shutdown() {
    if process::passed_in_child() {
        return;
    }

    let both = |failure| [By::Grpc, By::Http].map(|by| (failure, by));
    std::thread::scope(|scope| {
        for (failure, by) in Failure::ALL.into_iter().flat_map(both) {
            let thread = std::thread::Builder::new().name(format!("{failure:?} by {by:?}"));
            thread.spawn_scoped(scope, move || assert_harmless(failure, by)).expect("a thread");
        }
    });
}

#[test]
fn a_failed_export_logs_the_collectors_reason() {
    if process::passed_in_child() {
        return;
    }

    log::start();
    let fails = |failure: Failure, why: &str| {
        let collector = Collector::start(failure);
        let guard = init(to(collector.address(), By::Http)).expect("it is set up");
        let members = Members::start(Some(&guard));
        members.wait_for_leader();
        members.stop();
        guard.shutdown();

        let logged = log::about(collector.address()).expect("something failed");
        assert!(logged.contains(why), "{logged}");
    };

    std::thread::scope(|scope| {
        scope.spawn(|| fails(Failure::Refuses, "503"));
        fails(Failure::Down, "refused");
    });
}

/// The exporter is dropped inside a single-threaded runtime, and must not deadlock it.
#[tokio::test]
async fn a_shutdown_on_the_only_thread_of_a_runtime_ends() {
    if process::passed_in_child() {
        return;
    }

    let collector = Collector::start(Failure::Mute);
    let guard = init(to(collector.address(), By::Grpc)).expect("it is set up");
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let members = Members::start(Some(&guard));
            members.wait_for_leader();
            members.stop();
        });
    });

    let began = Instant::now();
    drop(guard);
    assert!(began.elapsed() < LIMIT);
}
