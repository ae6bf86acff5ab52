//! Tests deploys, transfers and failback during a long run. A handover waits for that run, up to
//! the drain limit. Meanwhile, a run that might not end in time is *held*: it starts on the
//! successor.
//!
//! The workload and its helpers are in `../workload.rs`.

use super::*;

fn with_drain_limit(limit: Duration) -> TestClusterBuilder {
    builder().configure(move |_, builder| builder.drain_limit(limit))
}

/// Moves leadership in each of the planned ways in turn.
async fn stop_as_planned(cluster: &TestCluster, count: usize) {
    for stop in 0..count {
        let leader = cluster.leader().await;
        let elector = cluster.elector(&leader);
        match stop % 4 {
            0 => restart(cluster, &leader).await,
            1 => drop(elector.transfer_to(None).await.unwrap()),
            2 => elector.resign().await.unwrap(),
            _ => {
                elector.drain().await.unwrap();
                elector.undrain().await.unwrap();
            }
        }
        sleep(SECOND * 10).await;
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn nine_planned_stops_use_no_attempt_and_cost_no_other_job_a_run() {
    let work = Workload::default();
    let cluster = start(builder(), [work.nightly(MINUTE), work.frequent().attempts(1)]).await;
    sleep(NIGHT + SECOND).await;

    stop_as_planned(&cluster, 9).await;
    work.assert_no_frequent_run_is_lost(115);
    assert_eq!(status(&cluster, "nightly").await.failures, 0);

    // The attempt after a second crash waits five minutes.
    crash_leader(&cluster).await;
    crash_leader(&cluster).await;
    sleep(MINUTE * 7).await;
    let nightly = status(&cluster, "nightly").await;
    assert_eq!(work.done("nightly"), [NIGHT]);
    assert_eq!(nightly.attempt, 12);
    assert_eq!(nightly.last_success.unwrap().ran_ms.unwrap() / 1000, 60);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn a_long_run_holds_up_only_the_handover_and_the_runs_that_might_not_fit() {
    let work = Workload::default();
    let jobs = [
        work.nightly(MINUTE),
        work.consumer(SECOND / 10),
        work.frequent().timeout(SECOND),
        work.job("unlimited", "25s", SECOND),
        work.job("too-long", "25s", SECOND).timeout(MINUTE * 5),
    ];
    let cluster = start(with_drain_limit(MINUTE * 5), jobs).await;
    sleep(NIGHT + SECOND).await;

    let (old, began) = (cluster.leader().await, Instant::now());
    restart(&cluster, &old).await;
    assert_eq!(began.elapsed().as_secs(), 59);
    sleep(SECOND * 10).await;

    assert_eq!(work.attempts("nightly").len(), 1);
    assert!(work.consumer_gap() < SECOND, "{:?}", work.consumer_gap());
    assert!(work.frequent_gap() < SECOND * 3);
    work.assert_no_frequent_run_is_lost(60);
    for held in ["unlimited", "too-long"] {
        assert_eq!(work.done(held), [25, 50, 75, 100, 125].map(Duration::from_secs));
        assert!(work.attempts(held)[2..].iter().all(|attempt| attempt.node != old));
    }
}

#[tokio::test(start_paused = true)]
async fn held_runs_survive_a_successor_without_its_database() {
    let work = Workload::default();
    let jobs = [work.nightly(SECOND * 20), work.frequent()];
    let cluster = start(with_drain_limit(MINUTE), jobs).await;
    sleep(NIGHT + SECOND).await;

    let leader = cluster.leader().await;
    let broken = cluster.members().into_iter().find(|member| *member != leader);
    work.cut_database_from(broken.clone());
    cluster.elector(leader).transfer_to(broken).await.unwrap();
    sleep(SECOND * 10).await;

    work.assert_no_frequent_run_is_lost(40);
}

#[tokio::test(start_paused = true)]
async fn overlapping_runs_do_not_prolong_a_handover() {
    let work = Workload::default();
    let jobs = [work.job("a", "4s", SECOND * 4), work.job("b", "7s", SECOND * 7)];
    let cluster = start(with_drain_limit(HOUR), jobs.map(|job| job.timeout(MINUTE))).await;
    sleep(SECOND * 15).await;

    cluster.within(SECOND * 14, cluster.stop(cluster.leader().await)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_consumer_restarts_during_a_handover_and_is_stopped_before_the_drain_limit() {
    let (work, healthy) = (Workload::default(), Workload::default());
    let jobs = [healthy.nightly(HOUR), work.consumer(SECOND / 10)];
    let cluster = start(with_drain_limit(MINUTE), jobs).await;
    sleep(NIGHT + SECOND).await;

    let leader = cluster.leader().await;
    tokio::join!(restart(&cluster, &leader), async {
        sleep(SECOND * 5).await;
        work.cut_database_from(cluster.members());
        sleep(SECOND).await;
        work.cut_database_from([]);
    });
    sleep(SECOND * 10).await;

    assert_eq!(work.state().clean_stops, 1);
    assert!((10..15).contains(&work.consumer_gap().as_secs()), "{:?}", work.consumer_gap());
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn failback_cuts_off_no_run_even_if_runs_always_overlap() {
    let work = Workload::default();
    let jobs = [work.nightly(MINUTE * 2), work.job("busy", "20s", SECOND * 21), work.frequent()];
    let builder = builder().configure(|node, builder| {
        builder.priority(if node.as_str() == "node-0" { 9 } else { 1 }).failback_after(SECOND * 5)
    });
    let cluster = start(builder, jobs.map(|job| job.attempts(1))).await;
    sleep(SECOND * 15).await;
    cluster.stop("node-0").await.unwrap();
    sleep(NIGHT).await;

    cluster.restart("node-0").await.unwrap();
    sleep(MINUTE * 2).await;

    assert_eq!(cluster.leader().await.as_str(), "node-0");
    assert_eq!(work.done("nightly"), [NIGHT]);
    assert_eq!(work.done("busy").len(), work.attempts("busy").len() - 1);
    assert!(work.frequent_gap() < SECOND * 3);
}

mod long {
    use super::*;

    #[tokio::test(start_paused = true)]
    #[ignore = "slow: .ci/simulate runs it"]
    async fn planned_stops_end_a_run_after_ten_or_at_its_explicit_attempts() {
        for (attempts, starts) in [(None, 10), (Some(1), 1), (Some(12), 12)] {
            let work = Workload::default();
            let nightly = attempts.into_iter().fold(work.nightly(HOUR), Job::attempts);
            let cluster = start(builder(), [nightly]).await;
            sleep(NIGHT + SECOND).await;

            stop_as_planned(&cluster, 13).await;

            assert_eq!(work.attempts("nightly").len(), starts);
            assert_eq!(losses(&cluster, "nightly").await, ["planned_stop"]);
            assert!(
                status(&cluster, "nightly").await.error.unwrap().contains("drain_limit of 10s")
            );
        }
    }
}
