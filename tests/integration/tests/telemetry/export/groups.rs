//! The telemetry of members with many groups.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::{Cause, Elector, ElectorBuilder};
use hustings::event::{Outcome, Trigger};
use hustings::internal::BuilderInternals;
use hustings::telemetry::{Metrics, init};
use hustings::transport::memory::MemoryNetwork;
use serde_json::{Value, json};

use super::receiver::{Mode, Receiver};
use super::{By, to};
use crate::support::backends::program::{Program, addresses};
use crate::support::electors::{node, stop};
use crate::support::waiting::{poll, until, wait_for};
use crate::support::{log, process, virtual_time};
use crate::telemetry::metrics::{Measured, Seen};

const HEARTBEAT: Duration = Duration::from_secs(1);
const OVERFLOW: &str = "otel.metric.overflow";

/// Returns the builders of a cluster in virtual time.
fn builders(size: usize) -> impl Iterator<Item = ElectorBuilder> {
    let network = MemoryNetwork::new(1);
    (0..size).map(move |at| virtual_time::builder(&network, size, at))
}

/// Returns the electors of each member, once every group has a leader.
async fn start(builders: impl Iterator<Item = ElectorBuilder>, groups: usize) -> Vec<Vec<Elector>> {
    let mut members = Vec::new();
    for builder in builders {
        let builder =
            builder.cluster("tenants-of-the-billing-service").timing(Timing::of(HEARTBEAT));
        let names = (0..groups).map(|group| format!("tenant-{group:029}"));
        members.push(builder.start_groups(names).await.expect("it starts"));
    }

    until_all_are_led(&members).await;
    members
}

async fn until_all_are_led(members: &[Vec<Elector>]) {
    let is_led = |group: usize| {
        members.iter().any(|electors| electors[group].view().cause == Cause::Established)
            && members.iter().all(|electors| electors[group].view().leader.is_some())
    };
    until("every group has a leader", || (0..members[0].len()).all(is_led)).await;
}

/// Moves each group to the next member.
async fn rotate(members: &[Vec<Elector>]) {
    // A new leader learns from its heartbeats which members can take over.
    tokio::time::sleep(2 * HEARTBEAT).await;

    let mut transfers = tokio::task::JoinSet::new();
    for (at, electors) in members.iter().enumerate() {
        for elector in electors.iter().filter(|it| it.view().cause == Cause::Established) {
            let (elector, next) = (elector.clone(), node((at + 1) % members.len()));
            transfers
                .spawn(async move { elector.transfer_to(Some(next)).await.expect("it moves") });
        }
    }
    transfers.join_all().await;
    until_all_are_led(members).await;
}

/// Returns the metrics of a single member, from a provider with the SDK's default limits.
async fn metrics_of(groups: usize) -> BTreeMap<String, Seen> {
    let measured = Measured::default();
    let provider = measured.provider();
    let metrics =
        |builder: ElectorBuilder| builder.observer(Metrics::with_provider(provider.clone()));
    let members = start(builders(1).map(metrics), groups).await;
    stop(&members[0]).await;
    measured.read(&provider)
}

#[tokio::test]
async fn a_member_with_33_groups_keeps_its_zero_series() {
    let seen = metrics_of(33).await;
    assert_eq!(seen["raft.elections"].points.len(), 33 * Outcome::ALL.len() * Trigger::ALL.len());
    assert_eq!(seen["raft.heartbeats"].points.len(), 33 * 8);
}

#[tokio::test]
async fn an_own_provider_counts_the_elections_of_every_group() {
    for groups in [34, 300] {
        let seen = metrics_of(groups).await;
        for (name, Seen { points, .. }) in &seen {
            let overflows = points.iter().any(|point| point.attributes.contains_key(OVERFLOW));
            assert!(!overflows, "{name} overflows with {groups} groups");
        }
        let elections = &seen["raft.elections"].points;
        assert_eq!(elections.iter().filter(|point| point.value == 1.0).count(), groups);
    }
}

/// `RaftLeadershipFlaps` would page for a deploy if it missed each member's first handover.
#[tokio::test]
async fn many_groups_keep_the_zeros_that_alerts_need() {
    let seen = metrics_of(34).await;
    let count = |name: &str, key: &str, value: &str| {
        let values = seen[name].points.iter().filter_map(|point| point.attributes.get(key));
        values.filter(|found| found.as_str() == value).count()
    };

    assert_eq!(count("raft.elections", "raft.election.trigger", "transfer"), 34);
    assert_eq!(count("raft.elections", "raft.election.trigger", "leader_resigned"), 34);
    assert_eq!(count("raft.telemetry.dropped", "raft.telemetry.item", "export"), 34);
}

#[tokio::test]
async fn a_member_beyond_the_limit_warns_once() {
    if process::passed_in_child() {
        return;
    }
    log::start();
    let warnings = || log::all().matches("docs/telemetry.md#many-groups").count();

    // Without a provider, there is nothing to lose.
    stop(&start(builders(1), 301).await[0]).await;
    metrics_of(300).await;
    assert_eq!(warnings(), 0, "{}", log::all());

    metrics_of(302).await;
    assert_eq!(warnings(), 1, "{}", log::all());
}

#[tokio::test]
async fn the_page_counts_every_election_of_300_groups() {
    let addresses = ["127.0.0.1:7300", "127.0.0.1:7301", "127.0.0.1:7302"];
    let peers = [0, 1, 2].map(|at| (node(at).to_string(), addresses[at]));
    let builders = peers.iter().map(|(name, address)| {
        let builder = Elector::builder().node(name).peers(peers.clone()).listen(*address);
        virtual_time::apply(builder.volatile()).serve_metrics().expect("a thread")
    });
    let members = start(builders, 300).await;
    rotate(&members).await;
    rotate(&members).await;

    for address in addresses {
        let page = virtual_time::machine::get(address, "/metrics").await;
        assert_eq!(page.lines().find(|line| line.contains("otel_metric_overflow")), None);
        let elections = page.lines().filter(|line| line.starts_with("raft_elections_total"));
        let won = elections.filter(|line| line.contains("\"won\"") && line.ends_with(" 1"));
        assert_eq!(won.count(), 300);
    }
}

/// Starts a collector with default limits, which writes metrics to its file `metrics`.
fn collector(address: &str) -> Program {
    let collector = Program::start("otelcol", &process::find("otelcol"), |command, folder| {
        let config = json!({
            "receivers": {"otlp": {"protocols": {"grpc": {"endpoint": address}}}},
            "exporters": {"file": {"path": folder.join("metrics")}},
            "service": {
                "pipelines": {"metrics": {"receivers": ["otlp"], "exporters": ["file"]}},
                "telemetry": {"metrics": {"level": "none"}},
            },
        });
        std::fs::write(folder.join("config.yaml"), config.to_string()).expect("a file");
        command.arg("--config").arg(folder.join("config.yaml"));
    });
    poll("the collector to listen", || std::net::TcpStream::connect(address).ok());
    collector
}

/// Returns the attributes of the series of `raft.elections` that have counted one victory.
fn victories(export: &str) -> BTreeSet<String> {
    let items = |parent: &Value, key: &str| parent[key].as_array().cloned().unwrap_or_default();

    let export: Value = serde_json::from_str(export).expect("JSON");
    let scopes = items(&export["resourceMetrics"][0], "scopeMetrics");
    let metrics = scopes.iter().flat_map(|scope| items(scope, "metrics"));
    let elections = metrics.filter(|metric| metric["name"] == "raft.elections");
    let points = elections.flat_map(|metric| items(&metric["sum"], "dataPoints"));

    let counted = points.filter(|point| point["asInt"] == "1");
    let attributes = counted.map(|point| point["attributes"].to_string());
    attributes.filter(|attributes| attributes.contains("\"won\"")).collect()
}

#[tokio::test]
#[ignore = "needs otelcol"]
async fn a_collector_counts_every_election_of_300_groups() {
    if !process::is_child() {
        let mut child = process::child();
        child.env("OTEL_TRACES_EXPORTER", "none").env("OTEL_EXPORTER_OTLP_TIMEOUT", "60000");
        let done = child.output().expect("it runs");
        return assert!(done.status.success(), "{done:?}");
    }
    log::start();
    let [address] = addresses();
    let collector = collector(&address);
    let _exporter = init(to(&address, By::Grpc)).expect("it is set up");

    // Each member wins each group once.
    let members = start(builders(3), 300).await;
    rotate(&members).await;
    rotate(&members).await;

    // Each export has one histogram of writes, after the counters of elections and votes.
    let mut read = 0;
    let mut counted = BTreeSet::new();
    let mut finished_since = 0;
    poll("every election", || {
        assert_eq!(log::about(&address), None);
        let exports = std::fs::read_to_string(collector.folder().join("metrics")).ok()?;
        let end = exports.rfind('\n')? + 1;
        for line in exports[std::mem::replace(&mut read, end)..end].lines() {
            assert!(!line.contains(OVERFLOW), "a metric overflows");
            if line.contains("\"raft.elections\"") {
                counted.extend(victories(line));
            }
            finished_since +=
                usize::from(counted.len() == 900 && line.contains("persist.duration"));
        }
        (finished_since >= 3).then_some(())
    });
}

#[tokio::test]
async fn a_full_queue_keeps_the_elections_of_many_groups() {
    const GROUPS: usize = 60;
    if process::passed_in_child() {
        return;
    }
    log::start();
    let receiver = tokio::task::spawn_blocking(|| Receiver::grpc(None)).await.unwrap();
    receiver.set(Mode::Unavailable(0));
    let exporter = init(to(&receiver.address(), By::Grpc)).expect("it is set up");

    let members = start(builders(3), GROUPS).await;
    rotate(&members).await;

    // Let the observers see the last reply.
    tokio::time::sleep(HEARTBEAT).await;

    // Virtual time stands still while a blocking task runs.
    let check = move || {
        receiver.set(Mode::Up);
        let count = |name: &str| receiver.spans().iter().filter(|span| span.1 == name).count();
        let names = ["raft.election.won", "raft.establish", "raft.vote.request", "raft.vote.grant"];
        wait_for("whole elections", || names.map(count) == [2, 2, 4, 4].map(|it| it * GROUPS));

        exporter.shutdown();
        assert!(log::all().contains("the export queue is full"), "{}", log::all());
    };
    tokio::task::spawn_blocking(check).await.unwrap();
}
