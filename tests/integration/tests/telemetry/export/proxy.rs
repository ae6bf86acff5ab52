//! Export over gRPC through a proxy that answers with an HTTP error page of its own.

use std::time::Duration;

use hustings::telemetry::{Exporter, init};
use opentelemetry::global;

use super::members::Members;
use super::outage::{arrived, attempts, emit};
use super::receiver::{Mode, Page, Receiver};
use super::{By, to};
use crate::support::backends::program::{Program, addresses, get};
use crate::support::waiting::wait_for;
use crate::support::{log, process};

const TEMPORARY: [u16; 5] = [408, 429, 502, 503, 504];

/// Content types and bodies. Without the HTTP status, tonic gives each a different result.
const BODIES: [(&str, &[u8]); 7] = [
    ("text/html", b"<html><body><h1>Try again later</h1></body></html>\n"),
    ("application/json", br#"{"message":"no upstream"}"#),
    // Shorter than the five bytes that begin a gRPC message.
    ("text/plain", b"no\n"),
    ("text/plain", b""),
    // A valid response to an export, a malformed one, and the start of one of 4 GiB.
    ("application/grpc", b"\0\0\0\0\0"),
    ("application/grpc", b"\0\0\0\0\x01\xff"),
    ("application/octet-stream", b"\0\xff\xff\xff\xff"),
];

pub(super) fn html(status: u16, headers: &'static [(&'static str, &'static str)]) -> Page {
    let (content_type, body) = BODIES[0];
    Page { status, headers, content_type, body }
}

/// Like [`process::passed_in_child`]. The child exports metrics every 20 ms, and as deltas, so that
/// no later export makes up for a dropped one.
pub(super) fn passed_with_deltas() -> bool {
    if process::is_child() {
        log::start();
        return false;
    }

    let mut child = process::child();
    child.env("OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE", "delta");
    let output = child.env("OTEL_METRIC_EXPORT_INTERVAL", "20").output().expect("it runs");
    let [out, err] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert!(output.status.success() && out.contains("ok. 1 passed"), "{out}{err}");
    true
}

/// Starts an exporter, and records the span `raft.vote` and 1 on the counter `tasks`.
fn export_one_of_each(address: &str) -> Exporter {
    let exporter = init(to(address, By::Grpc)).expect("it is set up");
    global::meter("test").u64_counter("tasks").build().add(1, &[]);
    emit("raft.vote", 1, 0);
    exporter
}

/// The numbers of spans and tasks that arrived from [`export_one_of_each`].
fn arrivals(receiver: &Receiver) -> (usize, i64) {
    (arrived(receiver, "raft.vote"), receiver.sum("tasks"))
}

fn answering(page: Page) -> Receiver {
    let receiver = By::Grpc.receiver();
    receiver.set(Mode::Page(page));
    receiver
}

/// Exports one of each to a receiver that answers with `page`, until both signals have got it.
fn export_past(page: Page) -> (Receiver, Exporter) {
    let receiver = answering(page);
    let exporter = export_one_of_each(&receiver.address());
    let was_sent = |of_metrics| receiver.posts().iter().any(|post| post.of_metrics == of_metrics);
    wait_for("an export of each signal", || was_sent(false) && was_sent(true));
    receiver.set(Mode::Up);
    (receiver, exporter)
}

fn assert_retried(page: Page) {
    let (receiver, exporter) = export_past(page);
    wait_for(&format!("the retries after {page:?}"), || arrivals(&receiver) == (1, 1));
    assert!(exporter.shutdown(), "{page:?}: {}", log::all());
    assert_eq!(arrivals(&receiver), (1, 1), "{page:?}");
}

fn assert_dropped(page: Page, reason: &str) {
    // A later receiver may get the same port, so only new lines count.
    let before = log::all().len();
    let (receiver, exporter) = export_past(page);
    wait_for_losses(&receiver.address(), reason, before);
    exporter.shutdown();
    assert_eq!(arrivals(&receiver), (0, 0), "{page:?}");
}

/// Waits until the log reports a loss of spans and one of metrics, after its first `skipped` bytes.
fn wait_for_losses(address: &str, reason: &str, skipped: usize) {
    for items in ["spans", "data points"] {
        let loss = format!("{items} for http://{address} were lost");
        let is_it = |line: &str| line.contains(&loss) && line.contains(reason);
        wait_for(&format!("{loss}: {reason}"), || log::all()[skipped..].lines().any(is_it));
    }
}

#[test]
fn a_temporary_http_error_is_retried_whatever_its_body() {
    if passed_with_deltas() {
        return;
    }

    for status in TEMPORARY {
        for (content_type, body) in BODIES {
            assert_retried(Page { status, headers: &[], content_type, body });
        }
    }
}

#[test]
fn another_http_error_drops_the_data_and_is_logged_with_its_status() {
    if passed_with_deltas() {
        return;
    }

    for status in [302, 400, 401, 403, 500] {
        // The last body must not pass for a temporary error, nor a valid one for a success.
        for (content_type, body) in [BODIES[0], BODIES[4], BODIES[6]] {
            let page = Page { status, headers: &[], content_type, body };
            assert_dropped(page, &format!("answers HTTP {status} "));
        }
    }
}

#[test]
fn a_grpc_error_overrides_the_http_status() {
    if passed_with_deltas() {
        return;
    }

    assert_dropped(html(503, &[("grpc-status", "3")]), "InvalidArgument");
    assert_retried(html(500, &[("grpc-status", "14")]));
    assert_retried(html(503, &[("grpc-status", "0")]));
}

#[test]
fn error_details_that_are_not_base64_are_ignored() {
    if passed_with_deltas() {
        return;
    }

    for status in [200, 503] {
        assert_retried(html(status, &[("grpc-status", "14"), ("grpc-status-details-bin", "?")]));
    }
}

#[test]
fn resource_exhausted_is_retried_if_it_comes_with_429() {
    if passed_with_deltas() {
        return;
    }

    assert_retried(html(429, &[("grpc-status", "8")]));
    assert_dropped(html(200, &[("grpc-status", "8")]), "ResourceExhausted");
    let too_large = &[("grpc-status", "8"), ("grpc-message", "too large")];
    assert_dropped(html(429, too_large), "too large");
}

#[test]
fn a_refusal_that_quotes_an_http_status_is_not_retried() {
    if passed_with_deltas() {
        return;
    }

    const QUOTE: &str = "while receiving response with status: 503 Service Unavailable";
    assert_dropped(html(200, &[("grpc-status", "13"), ("grpc-message", QUOTE)]), QUOTE);
}

#[test]
fn a_retry_waits_as_long_as_the_proxy_asks() {
    if passed_with_deltas() {
        return;
    }

    let by_grpc = html(200, &[("retry-after", "1"), ("grpc-status", "14")]);
    for page in [html(429, &[("retry-after", "1")]), by_grpc] {
        let receiver = answering(page);
        let _exporter = export_one_of_each(&receiver.address());

        for of_metrics in [false, true] {
            let pause = wait_for("a retry", || {
                let mut posts = receiver.posts();
                posts.retain(|post| post.of_metrics == of_metrics);
                Some(posts.get(1)?.at - posts[0].at)
            });
            assert!(pause >= Duration::from_secs(1), "{page:?}: {pause:?}");
        }
        receiver.set(Mode::Up);
    }
}

#[test]
fn a_batch_is_split_after_a_413_page() {
    if passed_with_deltas() {
        return;
    }

    let receiver = answering(html(413, &[]));
    let _exporter = init(to(&receiver.address(), By::Grpc)).expect("it is set up");
    emit("raft.vote", 8, 0);
    wait_for("more requests than spans", || attempts(&receiver).len() > 8);
}

/// A proxy may answer 404 while the collector behind it is replaced.
#[test]
fn metrics_arrive_right_after_404_pages() {
    if passed_with_deltas() {
        return;
    }

    let receiver = answering(html(404, &[]));
    let _exporter = export_one_of_each(&receiver.address());
    let tasks = global::meter("test").u64_counter("tasks").build();
    wait_for("more refusals than pause the metrics of a collector", || {
        tasks.add(1, &[]);
        receiver.posts().iter().filter(|post| post.of_metrics).count() > 3
    });
    wait_for("the loss of the span", || log::all().contains("start): the collector or its proxy"));

    receiver.set(Mode::Up);
    wait_for("the metrics", || {
        tasks.add(1, &[]);
        receiver.sum("tasks") > 0
    });
    assert_eq!(arrived(&receiver, "raft.vote"), 0);
}

/// The real HAProxy, which answers with its built-in page for a status until it is opened.
struct Haproxy {
    address: String,
    control: String,
    _program: Program,
}

impl Haproxy {
    fn start(status: u16, collector: &Receiver) -> Haproxy {
        let [address, control] = addresses();
        let collector = collector.address();
        let config = format!(
            "defaults
                mode http
                timeout connect 60s
                timeout client 60s
                timeout server 60s
            frontend control
                bind {control}
                http-request set-var(proc.open) bool(true) if {{ path /open }}
                http-request return status 200
            listen grpc
                bind {address} proto h2
                http-request deny deny_status {status} unless {{ var(proc.open) -m found }}
                server collector {collector} proto h2\n"
        );

        let mut program =
            Program::start("haproxy", &process::find("haproxy"), |command, folder| {
                std::fs::write(folder.join("haproxy.cfg"), config).expect("a file");
                command.arg("-db").arg("-f").arg(folder.join("haproxy.cfg"));
            });
        program.ready(&control, "/");
        Haproxy { address, control, _program: program }
    }

    fn open(&self) {
        get(&self.control, "/open").expect("HAProxy answers");
    }
}

#[test]
#[ignore = "needs haproxy"]
fn an_election_and_its_metrics_arrive_after_the_error_pages_of_haproxy() {
    if passed_with_deltas() {
        return;
    }

    for status in TEMPORARY {
        let receiver = By::Grpc.receiver();
        let proxy = Haproxy::start(status, &receiver);
        let exporter = export_one_of_each(&proxy.address);
        let members = Members::start(Some(&exporter));
        members.wait_for_leader();

        for signal in ["spans", "metrics"] {
            let failure = format!(
                "{signal} cannot be exported to http://{}: \
                the collector or its proxy answers HTTP {status}",
                proxy.address
            );
            wait_for(&failure, || log::all().contains(&failure));
        }
        proxy.open();

        wait_for("the election", || arrived(&receiver, "raft.election.won") > 0);
        wait_for("its metrics", || receiver.sum("raft.elections") > 0);
        members.stop();
        assert!(exporter.shutdown(), "{status}: {}", log::all());
        assert_eq!(receiver.sum("tasks"), 1, "{status}");
        assert!(!log::all().contains("were lost"), "{status}: {}", log::all());
    }
}

#[test]
#[ignore = "needs haproxy"]
fn data_that_haproxy_or_the_collector_behind_it_refuses_is_dropped() {
    if passed_with_deltas() {
        return;
    }

    for (is_open, reason) in [(false, "HTTP 403 Forbidden"), (true, "the project is unknown")] {
        let receiver = By::Grpc.receiver();
        receiver.set(Mode::Invalid);
        let proxy = Haproxy::start(403, &receiver);
        if is_open {
            proxy.open();
        }
        let exporter = export_one_of_each(&proxy.address);
        wait_for_losses(&proxy.address, reason, 0);

        receiver.set(Mode::Up);
        proxy.open();
        exporter.shutdown();
        assert_eq!(arrivals(&receiver), (0, 0), "{reason}");
    }
}
