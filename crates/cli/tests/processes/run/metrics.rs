//! `/metrics` on the member's port.

mod long;

use std::io::Write;
use std::net::TcpStream;
use std::process::Command;

use super::cluster::{HUSTINGS, RunCluster, with_script};
use crate::support::collector::Collector;
use crate::support::waiting::wait_for;

/// Sends a request to the member `a`, and returns the connection that will have the answer.
fn send(cluster: &RunCluster, request: &str, headers: &str) -> TcpStream {
    let mut stream = TcpStream::connect(cluster.address("a")).unwrap();
    stream.write_all(format!("{request} HTTP/1.0\r\n{headers}\r\n").as_bytes()).unwrap();
    stream
}

fn ask(cluster: &RunCluster, request: &str, headers: &str) -> String {
    std::io::read_to_string(send(cluster, request, headers)).unwrap()
}

/// Scrapes the member `a`, and returns the sum of a metric's series.
pub(super) fn scrape(cluster: &RunCluster, metric: &str) -> Option<f64> {
    let page = ask(cluster, "GET /metrics", "");
    page.lines()
        .filter(|line| line.starts_with(&format!("{metric}{{")))
        .map(|line| line.rsplit_once(' ').unwrap().1.parse::<f64>().unwrap())
        .reduce(|sum, value| sum + value)
}

/// Starts a single member with a port, and waits until its page shows the election.
fn leader_with(variables: &[(&str, &str)]) -> RunCluster {
    let mut cluster = RunCluster::of(&["a"]);
    let mut member = cluster.member(Command::new(HUSTINGS), "a");
    member.arg("--single").envs(variables.iter().copied());
    cluster.spawn("a", with_script(&mut member, "work"));

    cluster.note("start", 0);
    wait_for("the election", || scrape(&cluster, "raft_leader_changes_total") == Some(1.0));
    cluster
}

#[test]
fn every_mode_serves_metrics_before_it_has_a_quorum() {
    for mode in [
        "-- true",
        "--standby -- sleep 600",
        "--socket socket",
        "--witness",
        "--schedule 1h -- true",
    ] {
        let mut cluster = RunCluster::of(&["a", "b", "c"]);
        cluster.spawn("a", cluster.member(Command::new(HUSTINGS), "a").args(mode.split(' ')));
        cluster.wait_until_listening("a");

        // `RaftNoLeader` needs this one.
        wait_for(mode, || scrape(&cluster, "raft_leader_contact_age_seconds"));
        cluster.wait_for_log("a", "the member started");

        // A rate shows the first vote only if its series was 0 before.
        wait_for("the votes", || ask(&cluster, "GET /metrics", "").contains(r#"role="voter""#));
    }
}

#[test]
fn no_export_setting_changes_the_page_and_the_status_still_describes_traces() {
    let collector = Collector::start();
    let address = collector.endpoint();
    let endpoint = ("OTEL_EXPORTER_OTLP_ENDPOINT", address.as_str());
    let delta = ("OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE", "delta");

    for (variables, exports_traces) in [
        (&[][..], false),
        (&[endpoint], true),
        (&[endpoint, delta, ("OTEL_METRIC_EXPORT_INTERVAL", "20")], true),
        (&[endpoint, ("OTEL_SDK_DISABLED", "true")], false),
        (&[endpoint, ("OTEL_TRACES_EXPORTER", "none")], false),
        (&[endpoint, ("OTEL_METRICS_EXPORTER", "none")], true),
        (&[endpoint, ("OTEL_METRICS_EXPORTER", "prometheus")], true),
        (&[endpoint, ("OTEL_METRICS_EXPORTER", "otlp, Prometheus")], true),
        (&[("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", &address)], true),
        (&[("OTEL_EXPORTER_OTLP_METRICS_ENDPOINT", &address)], false),
    ] {
        let cluster = leader_with(variables);

        assert_eq!(scrape(&cluster, "raft_leader_changes_total"), Some(1.0), "{variables:?}");
        assert_eq!(scrape(&cluster, "raft_work_running"), Some(1.0), "{variables:?}");
        let status = cluster.status("a");
        assert_eq!(!status.contains("no traces from"), exports_traces, "{variables:?}: {status}");
        assert!(!cluster.log("a").contains("is not supported"), "{variables:?}");
    }
}

#[test]
fn a_variable_that_is_not_read_is_a_warning_without_an_endpoint_too() {
    let cluster = leader_with(&[("OTEL_CONFIG_FILE", "otel.yaml")]);
    cluster.wait_for_log("a", "OTEL_CONFIG_FILE");
}

#[test]
fn lost_spans_are_on_the_page() {
    // A member answers 404 to an export, and such a refusal is not retried.
    let other = leader_with(&[]);
    let cluster = leader_with(&[
        ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", &format!("http://{}/", other.address("a"))),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf"),
    ]);

    wait_for("a loss", || scrape(&cluster, "raft_telemetry_dropped_total") > Some(0.0));
}

#[test]
fn metrics_have_the_access_rules_of_the_status() {
    let cluster = leader_with(&[]);

    for (method, query, headers, code) in [
        ("GET", "", "", "200"),
        ("HEAD", "", "", "200"),
        ("POST", "", "Content-Length: 0\r\n", "405"),
        ("GET", "?group=unknown", "", "503"),
        ("GET", "", "Origin: http://page.example\r\n", "403"),
        ("GET", "", "Host: page.example\r\n", "403"),
    ] {
        for path in ["/status", "/metrics"] {
            let answer = ask(&cluster, &format!("{method} {path}{query}"), headers);
            assert_eq!(answer.split(' ').nth(1), Some(code), "{method} {path}{query} {headers}");
        }
    }
}

#[test]
fn concurrent_scrapes_are_all_answered_and_do_not_count_as_traffic() {
    let cluster = leader_with(&[]);

    let scrapers: Vec<_> = (0..50).map(|_| send(&cluster, "GET /metrics", "")).collect();
    for scraper in scrapers {
        let page = std::io::read_to_string(scraper).unwrap();
        assert!(page.contains("text/plain; version=0.0.4") && page.contains("raft_node_term{"));
    }

    let page_bytes = ask(&cluster, "GET /metrics", "").len();
    assert!(scrape(&cluster, "raft_rpc_bytes_total").unwrap() < page_bytes as f64);
}
