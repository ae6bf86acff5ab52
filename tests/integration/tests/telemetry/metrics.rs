//! The metrics of real members, as an SDK exports them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hustings::elector::{BoxError, Leadership};
use hustings::elector::{Elector, ElectorBuilder};
use hustings::event::{Alarm, LeadershipEnd, Outcome, Trigger};
use hustings::internal::SCOPE;
use hustings::internal::registry::{Instrument, METRICS};
use hustings::telemetry::{Metrics, Spans};
use hustings::transport::memory::MemoryNetwork;
use opentelemetry::{KeyValue, Value};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::metrics::data::{AggregatedMetrics, MetricData, ResourceMetrics};
use opentelemetry_sdk::metrics::exporter::PushMetricExporter;
use opentelemetry_sdk::metrics::{PeriodicReader, SdkMeterProvider, Temporality};

use super::stage::*;
use crate::support::electors::{leader_among, members_with, node as member, shipped, stop};
use crate::support::waiting::until;
use crate::support::{process, virtual_time};

/// One data point, whatever its type.
#[derive(Debug, Clone)]
pub(crate) struct Point {
    pub(crate) attributes: BTreeMap<String, Value>,
    /// The value, or a histogram's sum.
    pub(crate) value: f64,
    /// The number of a histogram's measurements.
    pub(crate) count: u64,
}

/// One metric, as exported last.
#[derive(Debug, Clone)]
pub(crate) struct Seen {
    pub(crate) unit: String,
    pub(crate) instrument: Instrument,
    pub(crate) points: Vec<Point>,
}

/// The most recently exported metrics.
#[derive(Debug, Clone, Default)]
pub(crate) struct Measured(Arc<Mutex<BTreeMap<String, Seen>>>);

impl PushMetricExporter for Measured {
    async fn export(&self, metrics: &ResourceMetrics) -> OTelSdkResult {
        let mut all = self.0.lock().unwrap();
        for scope in metrics.scope_metrics().filter(|scope| scope.scope().name() == SCOPE) {
            for metric in scope.metrics() {
                let (instrument, points) = match metric.data() {
                    AggregatedMetrics::F64(data) => read(data, |value| value),
                    AggregatedMetrics::U64(data) => read(data, |value| value as f64),
                    AggregatedMetrics::I64(data) => read(data, |value| value as f64),
                };
                let seen = Seen { unit: metric.unit().to_owned(), instrument, points };
                assert!(
                    all.insert(metric.name().to_owned(), seen).is_none(),
                    "{} comes twice",
                    metric.name()
                );
            }
        }
        Ok(())
    }
    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }
    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
    fn temporality(&self) -> Temporality {
        Temporality::Cumulative
    }
}

fn read<T: Copy + Debug>(
    data: &MetricData<T>,
    number: impl Fn(T) -> f64,
) -> (Instrument, Vec<Point>) {
    let point = |attributes: Vec<KeyValue>, value: f64, count: u64| Point {
        attributes: attributes.into_iter().map(|a| (a.key.to_string(), a.value)).collect(),
        value,
        count,
    };
    match data {
        MetricData::Gauge(gauge) => {
            let points = gauge
                .data_points()
                .map(|p| point(p.attributes().cloned().collect(), number(p.value()), 1));
            (Instrument::Gauge, points.collect())
        }
        MetricData::Sum(sum) => {
            let points = sum
                .data_points()
                .map(|p| point(p.attributes().cloned().collect(), number(p.value()), 1));
            let counter =
                if sum.is_monotonic() { Instrument::Counter } else { Instrument::UpDownCounter };
            (counter, points.collect())
        }
        MetricData::Histogram(histogram) => {
            let points = histogram
                .data_points()
                .map(|p| point(p.attributes().cloned().collect(), number(p.sum()), p.count()));
            (Instrument::Histogram, points.collect())
        }
        MetricData::ExponentialHistogram(_) => panic!("none is exponential"),
    }
}

impl Measured {
    pub(crate) fn provider(&self) -> SdkMeterProvider {
        let reader =
            PeriodicReader::builder(self.clone()).with_interval(Duration::from_hours(1)).build();
        SdkMeterProvider::builder().with_reader(reader).build()
    }

    pub(crate) fn read(&self, provider: &SdkMeterProvider) -> BTreeMap<String, Seen> {
        // Clears the last export, because a metric without measurements is not exported again.
        self.0.lock().unwrap().clear();
        provider.force_flush().expect("it collects");
        self.0.lock().unwrap().clone()
    }
}

fn has_attribute(point: &Point, key: &str, value: &str) -> bool {
    point.attributes.get(key).is_some_and(|found| found.to_string() == value)
}

pub(crate) fn sum(seen: &BTreeMap<String, Seen>, name: &str, wanted: &[(&str, &str)]) -> f64 {
    let points = seen.get(name).map(|metric| metric.points.clone()).unwrap_or_default();
    points
        .iter()
        .filter(|point| wanted.iter().all(|(key, value)| has_attribute(point, key, value)))
        .map(|p| p.value)
        .sum()
}

/// A member's builder, with metrics for that provider.
fn measured_by(provider: &SdkMeterProvider, builder: ElectorBuilder) -> ElectorBuilder {
    let spans = Spans::builder().metrics(Metrics::with_provider(provider.clone()));
    builder.timing(shipped()).heartbeats_per_trace(2).telemetry(spans.build())
}

#[tokio::test]
async fn every_metric_has_data_after_a_kill() {
    let (measured, network) = (Measured::default(), MemoryNetwork::new(3));
    let provider = measured.provider();
    let electors = members_with(&network, 3, |_, builder| measured_by(&provider, builder)).await;
    for elector in electors.clone() {
        tokio::spawn(async move { elector.while_leader(work).await });
    }
    let first = leader_among(&electors, &[0, 1, 2]).await;

    // Causes a heartbeat gap: a follower's replies are dropped for a while.
    let silent = (first + 1) % 3;
    network.cut(&member(silent), &member(first));
    let failed = [("network.io.direction", "transmit"), ("error.type", "timeout")];
    until("calls time out", || {
        (sum(&measured.read(&provider), "raft.heartbeats", &failed) >= 3.0).then_some(())
    })
    .await;
    network.heal(&member(silent), &member(first));
    until("the gap ends", || {
        (sum(&measured.read(&provider), "raft.heartbeat.gaps", &[]) >= 1.0).then_some(())
    })
    .await;

    let first = leader_among(&electors, &[0, 1, 2]).await;
    network.kill(&member(first));
    let others: Vec<usize> = (0..3).filter(|at| *at != first).collect();
    let second = leader_among(&electors, &others).await;
    until("heartbeats flow", || {
        let seen = measured.read(&provider);
        let (leader_id, rtt) = (member(second).to_string(), "raft.heartbeat.rtt");
        (sum(&seen, rtt, &[("raft.node.id", &leader_id)]) > 0.0
            && member_sum(&seen, second, "raft.workless.duration") > 0.0
            && sum(&seen, "raft.leadership.ends", &[]) >= 1.0)
            .then_some(())
    })
    .await;
    // Each member's observers run on a thread of their own, and may lag.
    let seen = until("the failover is counted", || {
        Some(measured.read(&provider)).filter(|seen| has_counted_failover(seen, second, &others))
    })
    .await;

    assert_complete(&seen);
    assert_meaningful(&seen, &electors, second);
    stop(&electors).await;
}

/// Asserts that the metrics match the registry in name, unit, instrument and attributes.
fn assert_complete(seen: &BTreeMap<String, Seen>) {
    // These members use no TLS and run no jobs.
    let optional = ["raft.certificate.", "raft.job.", "raft.requests."];
    let is_optional = |name: &str| optional.iter().any(|prefix| name.starts_with(prefix));
    for metric in METRICS.iter().filter(|metric| !is_optional(metric.name)) {
        let found = seen
            .get(metric.name)
            .unwrap_or_else(|| panic!("{} has no data: {:?}", metric.name, seen.keys()));
        assert_eq!(
            (found.instrument, found.unit.as_str()),
            (metric.instrument, metric.unit),
            "{}",
            metric.name
        );

        let mut used = BTreeSet::new();
        for point in &found.points {
            used.extend(point.attributes.keys().cloned());
            for attribute in metric.owner {
                assert!(
                    point.attributes.contains_key(*attribute),
                    "{} lacks {attribute}: {point:?}",
                    metric.name
                );
            }
        }

        let known = metric.owner.iter().chain(metric.attributes);
        let known: BTreeSet<String> = known.map(|name| (*name).to_owned()).collect();
        let unknown: Vec<_> = used.difference(&known).collect();
        assert!(
            unknown.is_empty(),
            "{} bears {unknown:?}, of which the table says nothing",
            metric.name
        );
    }

    for name in seen.keys() {
        assert!(METRICS.iter().any(|metric| metric.name == name), "{name} is not in the table");
    }
}

fn has_counted_failover(seen: &BTreeMap<String, Seen>, leader: usize, survivors: &[usize]) -> bool {
    let leader_id = member(leader).to_string();
    // The kill follows a cut, so the successor may have acted on its timeout.
    let won = |trigger| {
        let won = ("raft.election.outcome", "won");
        sum(
            seen,
            "raft.elections",
            &[("raft.node.id", &leader_id), won, ("raft.election.trigger", trigger)],
        )
    };

    let granted =
        [("raft.vote.role", "voter"), ("raft.vote.pre", "false"), ("raft.vote.granted", "true")];
    let unanswered = [("raft.vote.role", "candidate"), ("raft.vote.reason", "unanswered")];
    survivors.iter().all(|at| member_sum(seen, *at, "raft.leader.changes") >= 2.0)
        && won("connection_lost") + won("election_timeout") >= 1.0
        && sum(seen, "raft.votes", &granted) >= 2.0
        && sum(seen, "raft.votes", &unanswered) >= 1.0
}

fn assert_meaningful(seen: &BTreeMap<String, Seen>, electors: &[Elector], leader: usize) {
    let leader_id = member(leader).to_string();
    let leads = [("raft.node.id", leader_id.as_str()), ("raft.role", "leader")];
    assert_eq!(sum(seen, "raft.node.status", &leads), 1.0);
    assert_eq!(
        sum(seen, "raft.node.status", &[("raft.node.id", &leader_id)]),
        1.0,
        "one role at a time"
    );

    let term = electors[leader].view().term.0 as f64;
    assert_eq!(sum(seen, "raft.node.term", &[("raft.node.id", &leader_id)]), term);
    let lease = sum(seen, "raft.lease.remaining", &[("raft.node.id", &leader_id)]);
    assert!(lease > 0.0 && lease <= shipped().promise.as_secs_f64(), "{lease}");

    for direction in ["transmit", "receive"] {
        assert!(sum(seen, "raft.rpc.bytes", &[("network.io.direction", direction)]) > 0.0);
    }
    assert!(sum(seen, "raft.driver.busy", &[]) > 0.0);
}

async fn work(lead: Leadership) -> Result<(), BoxError> {
    lead.lost().await;
    Ok(())
}

/// Returns the sum of a metric's series for one member.
fn member_sum(seen: &BTreeMap<String, Seen>, at: usize, name: &str) -> f64 {
    sum(seen, name, &[("raft.node.id", member(at).as_str())])
}

/// A follower and then the leader are cut off. The leader's gauges show the first loss, and the
/// last member's gauges show the outage.
#[tokio::test]
async fn gauges_show_an_outage_while_it_lasts() {
    let (measured, network) = (Measured::default(), MemoryNetwork::new(7));
    let provider = measured.provider();
    let electors = members_with(&network, 3, |_, builder| measured_by(&provider, builder)).await;
    let leader = leader_among(&electors, &[0, 1, 2]).await;
    let others: Vec<usize> = (0..3).filter(|at| *at != leader).collect();
    let (dead, last) = (others[0], others[1]);

    until("the leader hears all", || {
        let seen = measured.read(&provider);
        let counts = ["raft.members.voting", "raft.members.in_contact"];
        (counts.map(|name| member_sum(&seen, leader, name)) == [3.0, 3.0]).then_some(())
    })
    .await;
    let seen = measured.read(&provider);
    assert_eq!(member_sum(&seen, leader, "raft.leader.contact.age"), 0.0);
    assert_eq!(member_sum(&seen, last, "raft.members.in_contact"), 0.0, "only a leader counts");

    network.kill(&member(dead));
    let silent =
        [("raft.node.id", member(leader).to_string()), ("raft.peer.id", member(dead).to_string())];
    let silent = silent.each_ref().map(|(key, value)| (*key, value.as_str()));
    until("the leader misses one", || {
        let seen = measured.read(&provider);
        (member_sum(&seen, leader, "raft.members.in_contact") == 2.0
            && sum(&seen, "raft.peer.contact.age", &silent) > 0.15)
            .then_some(())
    })
    .await;

    let before = member_sum(&measured.read(&provider), last, "raft.leaderless.time");
    network.kill(&member(leader));
    until("the last one says that nobody leads", || {
        let seen = measured.read(&provider);
        (member_sum(&seen, last, "raft.leader.contact.age") > 1.0
            && member_sum(&seen, last, "raft.leaderless.time") > before + 1.0)
            .then_some(())
    })
    .await;

    // The former leader still runs. Its gauges must drop to zero, because a backend keeps showing
    // the last value of a series that ends.
    until("the former leader has stepped down", || {
        let seen = measured.read(&provider);
        let leader_gauges =
            ["raft.lease.remaining", "raft.quorum.contact.age", "raft.peer.contact.age"];
        let values = leader_gauges.map(|name| member_sum(&seen, leader, name));
        let all_exported = leader_gauges.iter().all(|name| {
            seen[*name]
                .points
                .iter()
                .any(|point| has_attribute(point, "raft.node.id", member(leader).as_str()))
        });
        assert!(all_exported, "a series that ends is shown on by a backend");
        (values == [0.0; 3]).then_some(())
    })
    .await;
    stop(&electors).await;
}

/// The outage that users notice lasts until work runs again, not only until a leader is elected.
#[tokio::test]
#[ignore = "slow: .ci/backends runs it"]
async fn the_time_without_work_is_measured_apart_from_leadership() {
    let (measured, network) = (Measured::default(), MemoryNetwork::new(9));
    let provider = measured.provider();
    let electors =
        virtual_time::members_with(&network, 3, |_, builder| measured_by(&provider, builder)).await;
    let first = leader_among(&electors, &[0, 1, 2]).await;
    let idle = measured.read(&provider);
    assert_eq!(sum(&idle, "raft.work.running", &[]), 0.0, "nobody has asked for work");

    for elector in electors.clone() {
        tokio::spawn(async move { elector.while_leader(work).await });
    }
    until("work runs", || {
        (member_sum(&measured.read(&provider), first, "raft.work.running") == 1.0).then_some(())
    })
    .await;

    network.kill(&member(first));
    let others: Vec<usize> = (0..3).filter(|at| *at != first).collect();
    let second = leader_among(&electors, &others).await;
    let seen = until("its work runs", || {
        let seen = measured.read(&provider);
        let works = member_sum(&seen, second, "raft.work.running") == 1.0;
        let is_measured = member_sum(&seen, second, "raft.workless.duration") > 0.0;
        (works && is_measured).then_some(seen)
    })
    .await;

    let (workless, leaderless) = ("raft.workless.duration", "raft.leaderless.duration");
    assert!(
        member_sum(&seen, second, workless) >= 0.05,
        "no shorter than the promise to the dead one"
    );
    assert!(
        member_sum(&seen, second, "raft.exclusive.after") > 0.0
            && member_sum(&seen, second, leaderless) > 0.0
    );
    stop(&electors).await;
}

/// A backend sees a counter's first increase only if it has seen a zero before.
#[test]
fn counters_of_closed_sets_begin_at_zero() {
    let measured = Measured::default();
    let provider = measured.provider();
    let metrics = Metrics::with_provider(provider.clone());
    let mut a = Player::with("fresh", Spans::builder().anchor(anchor).metrics(metrics).build());

    a.start_election(10, 1);
    let seen = measured.read(&provider);

    let count = |name: &str| {
        let points = &seen[name].points;
        assert!(points.iter().all(|point| point.value == 0.0), "{name}: {points:?}");
        points.len()
    };
    assert_eq!(count("raft.elections"), Outcome::ALL.len() * Trigger::ALL.len());
    assert_eq!(count("raft.leadership.ends"), LeadershipEnd::ALL.len());
    assert_eq!(count("raft.alarms"), Alarm::ALL.len());
    assert_eq!(count("raft.leader.changes"), 1);
}

/// An instrument created before the SDK is installed never records, so it must not be cached.
#[test]
fn a_provider_that_is_installed_later_is_seen() {
    if process::passed_in_child() {
        return;
    }

    let measured = Measured::default();
    let mut a = Player::with("late", Spans::builder().anchor(anchor).build());
    a.start_election(10, 1);

    let provider = measured.provider();
    opentelemetry::global::set_meter_provider(provider.clone());
    a.end_election(30, Outcome::Lost, 2, None);

    let seen = measured.read(&provider);
    let lost =
        [("raft.node.id", "late"), ("raft.election.trigger", Trigger::ElectionTimeout.code())];
    assert_eq!(sum(&seen, "raft.elections", &lost), 1.0);
    assert_eq!(
        sum(&seen, "raft.node.term", &[("raft.node.id", "late")]),
        4.0,
        "the observable ones, too"
    );
    let rounds = &seen["raft.election.rounds"]
        .points
        .iter()
        .find(|p| has_attribute(p, "raft.node.id", "late"))
        .unwrap();
    assert_eq!((rounds.value, rounds.count), (2.0, 1));
}

/// A backend keeps showing the last exported value for minutes.
#[test]
fn a_dropped_node_exports_the_stopped_role_once() {
    let measured = Measured::default();
    let provider = measured.provider();
    let metrics = Metrics::with_provider(provider.clone());
    let mut a = Player::with("gone", Spans::builder().anchor(anchor).metrics(metrics).build());
    a.start_election(10, 1);
    let this_node = [("raft.node.id", "gone")];
    assert_eq!(sum(&measured.read(&provider), "raft.node.status", &this_node), 1.0);

    drop(a);
    let last = measured.read(&provider);
    let stopped = [this_node[0], ("raft.role", "stopped")];
    assert_eq!(sum(&last, "raft.node.status", &stopped), 1.0);
    assert_eq!(sum(&last, "raft.node.status", &this_node), 1.0, "and nothing else");
    assert_eq!(sum(&measured.read(&provider), "raft.node.status", &this_node), 0.0);
}
