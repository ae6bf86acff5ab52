//! Creates the OpenTelemetry counters and histograms, one set for each meter provider.
//!
//! `entry` looks up a metric's unit and description in `telemetry/registry.rs`. The gauges are in
//! `observed.rs`.

use opentelemetry::metrics::{Counter, Histogram, Meter, MeterProvider};

use super::observed::{self, Nodes};
use crate::host::sync::{Arc, Mutex, Weak};
use crate::telemetry::registry::entry;
use crate::telemetry::scope;

pub(crate) type Provider = Arc<dyn MeterProvider + Send + Sync>;

/// Histogram bucket bounds, in seconds.
const RTT_BUCKETS: &[f64] =
    &[0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5];
/// In seconds, for elections and outages.
const WAIT_BUCKETS: &[f64] = &[
    0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.2, 0.3, 0.4, 0.5, 0.75, 1.0, 2.5, 5.0, 10.0,
    30.0, 60.0, 120.0, 300.0, 600.0, 1800.0, 3600.0,
];
/// In seconds, and dense where a slow disk begins to cost elections.
const WRITE_BUCKETS: &[f64] = &[
    0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.15, 0.2, 0.3, 0.4,
    0.5, 1.0, 2.5, 10.0,
];
/// In seconds: a second to a month.
const LEADERSHIP_BUCKETS: &[f64] =
    &[1.0, 10.0, 60.0, 600.0, 3600.0, 21600.0, 86400.0, 604_800.0, 2_592_000.0];
const ROUND_BUCKETS: &[f64] = &[1.0, 2.0, 3.0, 4.0, 5.0, 6.0, 8.0, 12.0, 16.0];

#[derive(Debug)]
pub(super) struct Instruments {
    pub(super) elections: Counter<u64>,
    pub(super) election_duration: Histogram<f64>,
    pub(super) election_rounds: Histogram<u64>,
    pub(super) time_to_leadership: Histogram<f64>,
    pub(super) leaderless: Histogram<f64>,
    pub(super) workless: Histogram<f64>,
    pub(super) exclusive: Histogram<f64>,
    pub(super) leadership: Histogram<f64>,
    pub(super) leadership_ends: Counter<u64>,
    pub(super) leader_changes: Counter<u64>,
    pub(super) votes: Counter<u64>,
    pub(super) alarms: Counter<u64>,
    pub(super) handovers: Counter<u64>,
    pub(super) interval: Histogram<f64>,
    pub(super) round_trip: Histogram<f64>,
    pub(super) persist: Histogram<f64>,
    pub(super) request_wait: Histogram<f64>,
    /// The nodes that the gauges' callbacks report on.
    pub(super) nodes: Nodes,
    /// Whether all measurements are discarded. `is_noop` alone could mistake an application's
    /// zero-sized provider for the default, so the provider must also have dropped the gauges'
    /// callbacks.
    pub(super) are_noop: bool,
}

pub(super) type WeakProvider = Weak<dyn MeterProvider + Send + Sync>;

/// One set per live provider, because an observable instrument cannot be removed.
static SETS: Mutex<Vec<(WeakProvider, Arc<Instruments>)>> = Mutex::new(Vec::new());

impl Instruments {
    pub(super) fn of(provider: &Provider) -> Arc<Instruments> {
        let mut sets = SETS.lock();
        sets.retain(|(known, _)| known.strong_count() > 0);
        let same = |known: &Weak<dyn MeterProvider + Send + Sync>| {
            std::ptr::addr_eq(known.as_ptr(), Arc::as_ptr(provider))
        };
        if let Some((_, set)) = sets.iter().find(|(known, _)| same(known)) {
            return Arc::clone(set);
        }
        let set = Arc::new(Instruments::new(provider));
        sets.push((Arc::downgrade(provider), Arc::clone(&set)));
        set
    }

    fn new(provider: &Provider) -> Instruments {
        let meter = provider.meter_with_scope(scope());
        let nodes = Nodes::default();
        observed::observe(&meter, &nodes);

        let seconds = |name, bounds| histogram(&meter, name, bounds);
        let rounds = entry("raft.election.rounds");
        Instruments {
            elections: counter(&meter, "raft.elections"),
            election_duration: seconds("raft.election.duration", WAIT_BUCKETS),
            election_rounds: meter
                .u64_histogram(rounds.name)
                .with_unit(rounds.unit)
                .with_description(rounds.meaning)
                .with_boundaries(ROUND_BUCKETS.to_vec())
                .build(),
            time_to_leadership: seconds("raft.time_to_leadership", WAIT_BUCKETS),
            leaderless: seconds("raft.leaderless.duration", WAIT_BUCKETS),
            workless: seconds("raft.workless.duration", WAIT_BUCKETS),
            exclusive: seconds("raft.exclusive.after", WAIT_BUCKETS),
            leadership: seconds("raft.leadership.duration", LEADERSHIP_BUCKETS),
            leadership_ends: counter(&meter, "raft.leadership.ends"),
            leader_changes: counter(&meter, "raft.leader.changes"),
            votes: counter(&meter, "raft.votes"),
            alarms: counter(&meter, "raft.alarms"),
            handovers: counter(&meter, "raft.handovers"),
            interval: seconds("raft.heartbeat.interval", WAIT_BUCKETS),
            round_trip: seconds("raft.heartbeat.rtt", RTT_BUCKETS),
            persist: seconds("raft.hard_state.persist.duration", WRITE_BUCKETS),
            request_wait: seconds("raft.requests.wait.duration", WAIT_BUCKETS),
            are_noop: is_noop(provider) && !nodes.has_readers(),
            nodes,
        }
    }
}

/// Whether `provider` is the API's default, a private type that is recognized by its zero size.
pub(super) fn is_noop(provider: &Provider) -> bool {
    size_of_val(&**provider) == 0
}

fn counter(meter: &Meter, name: &str) -> Counter<u64> {
    let entry = entry(name);
    meter.u64_counter(entry.name).with_unit(entry.unit).with_description(entry.meaning).build()
}

fn histogram(meter: &Meter, name: &str, bounds: &[f64]) -> Histogram<f64> {
    let entry = entry(name);
    let histogram =
        meter.f64_histogram(entry.name).with_unit(entry.unit).with_description(entry.meaning);
    histogram.with_boundaries(bounds.to_vec()).build()
}
