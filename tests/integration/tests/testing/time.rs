//! Tests that a test cluster runs on tokio's virtual clock, and that a seed reproduces its run.
//!
//! `jobs::start` runs work that repeats a job of the given length, and records a *commit* after
//! each one without checking its leadership. `tolerant` builds three members that tolerate pauses
//! of 2 s.

use std::future::pending;
use std::time::Duration;

use hustings::elector::{FENCE_WAIT_MAX, FenceGate};
use hustings::testing::{TestCluster, TestClusterBuilder};
use tokio::time::{Instant, sleep};

use super::jobs::{self, MS, SECOND, tolerant};

/// Kills the leader 10 s into a job of 60 s, and lets its successor do the job.
async fn fail_over(builder: TestClusterBuilder) {
    let began = Instant::now();
    let (cluster, mut commits) = jobs::start(builder, 60 * SECOND).await;
    let killed = cluster.leader().await;
    sleep(10 * SECOND).await;
    cluster.kill(&killed).await;
    let commit = commits.next(&cluster).await;
    assert_ne!(commit.lead.node(), &killed);
    assert!(commit.lead.is_valid());
    assert!((70 * SECOND..80 * SECOND).contains(&began.elapsed()), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn a_job_of_a_minute_fails_over_at_the_default_timing() {
    fail_over(TestCluster::builder(3)).await;
}

#[tokio::test(start_paused = true)]
async fn a_job_of_a_minute_fails_over_with_a_tolerance() {
    let real = std::time::Instant::now();
    fail_over(tolerant()).await;

    // Nothing waits for the real clock. At the default timing, a busy machine would need this long
    // for the heartbeats alone.
    assert!(real.elapsed() < 60 * SECOND, "{:?}", real.elapsed());
}

#[tokio::test(start_paused = true)]
async fn the_drain_limit_is_virtual() {
    let builder = tolerant().configure(|_, builder| builder.drain_limit(30 * SECOND));
    let cluster = builder.start(|_| pending()).await.expect("it starts");
    let (leader, began) = (cluster.leader().await, Instant::now());
    cluster.stop(leader).await.expect("it leaves");
    assert!((30 * SECOND..31 * SECOND).contains(&began.elapsed()), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn the_wait_of_a_gate_is_virtual() {
    let (cluster, mut commits) = jobs::start(TestCluster::builder(3), 10 * MS).await;
    let (old, gate) = (commits.next(&cluster).await.lead, FenceGate::new(()));
    let _stuck = gate.enter(old.fence()).await.expect("it leads");
    cluster.pause(old.node(), Duration::MAX);
    let new = commits.next(&cluster).await.lead;
    let began = Instant::now();
    let refused = cluster.within(2 * FENCE_WAIT_MAX, gate.enter(new.fence())).await;
    assert!(refused.expect_err("the old leader is inside").is_retryable());
    assert_eq!(began.elapsed(), FENCE_WAIT_MAX);
}

#[tokio::test(start_paused = true)]
async fn another_thread_reads_the_same_clock() {
    let (cluster, mut commits) = jobs::start(tolerant(), 30 * SECOND).await;
    let lead = commits.next(&cluster).await.lead;
    cluster.pause(lead.node(), 60 * SECOND);
    sleep(10 * SECOND).await;
    assert!(!std::thread::spawn(move || lead.is_valid()).join().expect("no panic"));
}

/// Runs faults on a lossy network, and returns a line for each commit.
fn story(seed: u64) -> Vec<String> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().expect("a runtime").block_on(async {
        let began = Instant::now();
        let (cluster, commits) = jobs::start(TestCluster::builder(3).seed(seed), 50 * MS).await;
        cluster.network().shape_all(|link| (link.loss, link.delay) = (0.05, MS..5 * MS));
        for _ in 0..3 {
            let leader = cluster.leader().await;
            cluster.kill(&leader).await;
            cluster.restart(leader).await.expect("it starts");
            cluster.pause(cluster.leader().await, SECOND);
            sleep(2 * SECOND).await;
        }
        let line =
            |commit: &jobs::Commit| format!("{} {:?}", commit.lead.node(), commit.at - began);
        commits.all().iter().map(line).collect()
    })
}

#[test]
fn a_seed_repeats_its_run() {
    assert_eq!(story(1), story(1));
    assert_ne!(story(1), story(2));
}

#[tokio::test(start_paused = true)]
async fn spans_show_the_time_of_the_start_plus_the_virtual_time() {
    use hustings::telemetry::Spans;
    use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider};

    let (wall, began) = (std::time::SystemTime::now(), Instant::now());
    let exported = InMemorySpanExporter::default();
    let provider = SdkTracerProvider::builder().with_simple_exporter(exported.clone()).build();
    let builder = tolerant().configure(move |_, builder| {
        builder.telemetry(Spans::builder().provider(provider.clone()).build())
    });
    let (cluster, _commits) = jobs::start(builder, 10 * MS).await;
    let leader = cluster.leader().await;
    sleep(30 * SECOND).await;
    cluster.stop(leader).await.expect("it leaves");
    cluster.leader().await;
    sleep(SECOND).await;

    let spans = exported.get_finished_spans().expect("memory");
    let last = spans.iter().map(|span| span.start_time).max().expect("spans");
    let last = last.duration_since(wall).expect("after the start");
    assert!(last.abs_diff(began.elapsed()) < 2 * SECOND, "{last:?} of {:?}", began.elapsed());
    hustings_trace::assert_trace_holds!(spans);
}

#[tokio::test(start_paused = true)]
async fn the_sleep_and_the_ticker_of_a_leadership_are_virtual() {
    let (cluster, mut commits) = jobs::start(tolerant(), SECOND).await;
    let (lead, began) = (commits.next(&cluster).await.lead, Instant::now());
    lead.sleep(20 * SECOND).await.expect("it leads");
    let mut ticker = lead.ticker(5 * SECOND);
    for _ in 0..3 {
        ticker.tick().await.expect("it leads");
    }
    assert_eq!(began.elapsed(), 30 * SECOND);
}
