//! Measures the cost that telemetry adds to a step, up to the exporter's queue.
//!
//! `cargo bench -p hustings-benches --bench telemetry`
//!
//! - `core`: the state machine alone.
//! - `off`: with the counters that the driver keeps even without telemetry.
//! - `on, sampled out`: with spans, but heartbeats are not sampled.
//! - `on, sampled`: with spans for every heartbeat.

mod discard;

use criterion::{BatchSize, Criterion, criterion_group, criterion_main};
use hustings::internals::Watch;
use hustings::telemetry::{ElectionSampler, Spans};
use hustings_bare::Cluster;
use hustings_benches::watch::watched_cluster;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};

use discard::DiscardSpans;

fn traced(heartbeats_per_trace: u64) -> Watch {
    let sampler = ElectionSampler::new(Sampler::AlwaysOn);
    let provider = SdkTracerProvider::builder()
        .with_sampler(sampler)
        .with_span_processor(DiscardSpans)
        .build();
    // Zero lifts the rate limit, which would drop the spans of most elections in this loop.
    let spans = Spans::builder().provider(provider).elections_per_minute(0).build();
    Watch::with(spans, heartbeats_per_trace)
}

/// The name of a telemetry configuration, and a function that builds a cluster with it.
type Variant = (&'static str, fn() -> Cluster);

fn clusters() -> [Variant; 4] {
    [
        ("core", || Cluster::with_leader(3)),
        ("off", || watched_cluster(Watch::counting)),
        ("on, sampled out", || watched_cluster(|| traced(u64::MAX))),
        ("on, sampled", || watched_cluster(|| traced(1))),
    ]
}

fn heartbeats(c: &mut Criterion) {
    for (name, cluster) in clusters() {
        let mut cluster = cluster();
        let mut replay = cluster.heartbeat_replayer();
        c.bench_function(&format!("a heartbeat at a follower, telemetry: {name}"), |b| {
            b.iter(&mut replay)
        });
    }

    for (name, cluster) in clusters() {
        let mut cluster = cluster();
        c.bench_function(&format!("a round of heartbeats, 3 members, telemetry: {name}"), |b| {
            b.iter(|| cluster.heartbeat_round());
        });
    }
}

fn elections(c: &mut Criterion) {
    for (name, cluster) in clusters() {
        c.bench_function(&format!("an election, 3 members, telemetry: {name}"), |b| {
            b.iter_batched(cluster, |mut cluster| cluster.replace_leader(), BatchSize::SmallInput);
        });
    }
}

criterion_group!(benches, heartbeats, elections);
criterion_main!(benches);
