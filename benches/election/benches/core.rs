//! Measures the CPU time of the state machine alone: a step, a heartbeat round and an election.
//!
//! `cargo bench -p hustings-benches --bench core`

use std::hint::black_box;

use criterion::{BatchSize, Criterion, criterion_group, criterion_main};
use hustings::event::CallId;
use hustings::node::{Input, Output};
use hustings::types::TraceContext;
use hustings_bare::Cluster;

fn steps(c: &mut Criterion) {
    let mut out = Output::default();

    let mut cluster = Cluster::with_leader(3);
    let (now, node) = cluster.idle_leader();
    c.bench_function("step: tick of a leader, nothing due", |b| {
        b.iter(|| {
            node.step(black_box(now), Input::Tick, &mut out);
            out.clear();
        });
    });

    let (now, request, node) = cluster.heartbeat();
    let heartbeat = || {
        let call = CallId(1);
        let request = request.clone();
        Input::Request { call, request, context: TraceContext::NONE, peer: None }
    };
    c.bench_function("step: heartbeat at a follower", |b| {
        b.iter_batched(
            heartbeat,
            |input| {
                node.step(black_box(now), input, &mut out);
                out.clear();
            },
            BatchSize::SmallInput,
        );
    });
}

fn rounds(c: &mut Criterion) {
    for members in [3, 5] {
        let mut cluster = Cluster::with_leader(members);
        c.bench_function(&format!("a round of heartbeats, {members} members"), |b| {
            b.iter(|| cluster.heartbeat_round())
        });
    }
}

/// Measures from the leader's silence to an established successor. Timeouts pass in virtual time.
fn elections(c: &mut Criterion) {
    for members in [3, 5] {
        c.bench_function(&format!("an election, {members} members"), |b| {
            b.iter_batched(
                || Cluster::with_leader(members),
                |mut cluster| cluster.replace_leader(),
                BatchSize::SmallInput,
            );
        });
    }
}

criterion_group!(benches, steps, rounds, elections);
criterion_main!(benches);
