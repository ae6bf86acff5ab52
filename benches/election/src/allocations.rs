//! `cargo test -p hustings-benches -- --nocapture`: the steady state allocates nothing.

use std::time::{Duration, Instant};

use allocation_counter::measure;
use hustings::event::CallId;
use hustings::internal::Watch;
use hustings::node::{Input, Output};
use hustings::telemetry::Spans;
use hustings::types::TraceContext;
use hustings::{Elector, Timing};
use hustings_bare::Cluster;

use crate::ports;
use crate::watch::watched_cluster;

const ROUNDS: u64 = 1000;

#[test]
fn a_heartbeat_allocates_nothing_at_a_follower() {
    let mut cluster = Cluster::with_leader(3);
    let (now, request, node) = cluster.heartbeat();
    let mut out = Output::default();
    let mut step = |call| {
        let request = request.clone();
        node.step(
            now,
            Input::Request { call: CallId(call), request, context: TraceContext::NONE, peer: None },
            &mut out,
        );
        let answers = out.replies.len();
        out.clear();
        answers
    };

    let mut answers: usize = (0..10).map(&mut step).sum();
    assert_eq!(answers, 10, "warm");

    let spent = measure(|| answers = (10..10 + ROUNDS).map(&mut step).sum());
    println!("heartbeat at a follower: {} allocations in {ROUNDS} steps", spent.count_total);
    assert_eq!(answers as u64, ROUNDS, "every heartbeat was answered");
    assert_eq!(spent.count_total, 0);
}

#[test]
fn a_round_of_heartbeats_allocates_nothing_at_the_leader_either() {
    let mut cluster = Cluster::with_leader(3);
    (0..10).for_each(|_| cluster.heartbeat_round());
    let spent = measure(|| (0..ROUNDS).for_each(|_| cluster.heartbeat_round()));
    println!(
        "round of heartbeats, 3 members: {} allocations in {ROUNDS} rounds",
        spent.count_total
    );
    assert_eq!(spent.count_total, 0);
}

/// Each of these heartbeats carries the timing.
#[test]
fn a_round_at_a_changed_pace_allocates_nothing() {
    let mut cluster = Cluster::with_leader(3);
    cluster.change_pace(Duration::from_millis(15));
    (0..10).for_each(|_| cluster.heartbeat_round());
    let spent = measure(|| (0..ROUNDS).for_each(|_| cluster.heartbeat_round()));
    assert_eq!(spent.count_total, 0);
}

#[test]
fn an_election_allocates_little() {
    let mut cluster = Cluster::with_leader(3);
    let spent = measure(|| cluster.replace_leader());
    println!(
        "an election, 3 members: {} allocations, {} bytes",
        spent.count_total, spent.bytes_total
    );
    assert!(spent.count_total > 0, "the counter counts");
}

/// Covers the driver's hooks both without telemetry and with it.
#[test]
fn telemetry_allocates_nothing_for_an_unsampled_round() {
    let watched: [fn() -> Watch; 2] =
        [Watch::counting, || Watch::with(Spans::builder().build(), u64::MAX)];
    for watch in watched {
        let mut cluster = watched_cluster(watch);
        (0..10).for_each(|_| cluster.heartbeat_round());
        let spent = measure(|| (0..ROUNDS).for_each(|_| cluster.heartbeat_round()));
        assert_eq!(spent.count_total, 0);
    }
}

/// Runs three complete members on this thread, with real sockets. Elections, changes of the
/// heartbeat interval and sampled rounds do allocate, so the interval is long and fixed, and
/// sampling is off.
///
/// Two periodic allocations remain, and are allowed for. Each member emits a sign of life every 5
/// s. Every 4 s the followers' replies carry their wall clocks, so that round and the next cannot
/// use the short wire format.
#[test]
fn heartbeats_allocate_nothing_from_socket_to_socket() {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let heartbeat = Duration::from_millis(250);
    let peers = ["a", "b", "c"].map(|name| (name, ports::free()));
    let members = peers.clone().map(|(name, address)| {
        let builder = Elector::builder().cluster("test").node(name).listen(address);
        let builder = builder.peers(peers.clone()).volatile().on_current_runtime();
        let builder = builder.timing(Timing::of(heartbeat)).fastest_heartbeat(heartbeat);
        runtime.block_on(builder.heartbeats_per_trace(u32::MAX).start()).expect("it starts")
    });

    let [a, b, c] = members.each_ref().map(Elector::campaign);
    let first = async {
        tokio::select! { it = a => it, it = b => it, it = c => it }
    };
    let leadership = runtime.block_on(first).expect("one leads");

    let renew = async |rounds: u32| {
        let until = leadership.valid_until() + heartbeat * rounds;
        while leadership.valid_until() < until {
            assert!(leadership.is_valid(), "the lease lapsed");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    // A tokio channel allocates a second block after 32 messages, and reuses both from then on.
    runtime.block_on(renew(40));

    // Each `block_on` allocates a list for tasks that yield.
    let allocates = |_: &u32| measure(|| runtime.block_on(renew(1))).count_total > 1;
    let began = Instant::now();
    let allocating = (0..32).filter(allocates).count() as u64;

    let signs_of_life = 3 * (began.elapsed().as_secs() / 5 + 1);
    let clocks = 2 * (began.elapsed().as_secs() / 4 + 1);
    assert!(allocating <= (signs_of_life + clocks).min(16), "{allocating} of 32 rounds allocate");
}
