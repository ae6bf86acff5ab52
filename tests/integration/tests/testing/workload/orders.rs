//! The effects of an operator's orders.

use hustings::status::{JobOrder, JobOrderStatus};

use super::*;

pub(super) async fn give(cluster: &TestCluster, order: JobOrder) -> Result<JobOrderStatus, String> {
    let leader = cluster.elector(cluster.leader().await);
    leader.order_job(order).await.map_err(|error| error.to_string())
}

/// Gives the order, and returns the result of its run.
pub(super) async fn run_to_end(cluster: &TestCluster, order: JobOrder) -> String {
    let id = give(cluster, order).await.unwrap().id;
    let leader = cluster.elector(cluster.leader().await);
    cluster.within(HOUR, leader.wait_for_job_order(&id)).await.unwrap().result.unwrap().to_string()
}

#[tokio::test(start_paused = true)]
async fn a_retry_repeats_a_lost_run_with_fresh_attempts_and_refuses_a_success() {
    let work = Workload::default();
    let cluster = start(builder(), [work.nightly(SECOND), relay()]).await;
    work.cut_database_from(cluster.members());
    sleep(NIGHT + MINUTE * 11).await;

    assert_eq!(run_to_end(&cluster, JobOrder::retry("nightly")).await, "failed");
    assert!(status(&cluster, "nightly").await.gave_up.is_some());
    work.cut_database_from([]);
    assert_eq!(run_to_end(&cluster, JobOrder::retry("nightly")).await, "succeeded");
    crash_leader(&cluster).await;

    let numbers: Vec<_> = work.attempts("nightly").iter().map(|attempt| attempt.number).collect();
    assert_eq!(numbers, [1, 2, 3, 1, 2, 3, 1]);
    assert_eq!(work.done("nightly"), [NIGHT]);
    let nightly = status(&cluster, "nightly").await;
    assert_eq!((nightly.gave_up, nightly.lost.len(), nightly.failures), (None, 0, 0));

    let refusal = give(&cluster, JobOrder::retry("nightly").force()).await.unwrap_err();
    assert!(refusal.contains("has succeeded"), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn a_retry_after_a_crash_needs_force() {
    let work = Workload::default();
    let cluster = start(builder(), [work.nightly(MINUTE).attempts(1)]).await;
    sleep(NIGHT + SECOND).await;
    crash_leader(&cluster).await;

    assert!(give(&cluster, JobOrder::retry("nightly")).await.unwrap_err().contains("--force"));
    assert_eq!(run_to_end(&cluster, JobOrder::retry("nightly").force()).await, "succeeded");
}

#[tokio::test(start_paused = true)]
async fn an_extra_run_waits_for_the_run_in_progress_and_survives_a_failover() {
    let work = Workload::default();
    let cluster = start(builder(), [work.nightly(MINUTE)]).await;
    sleep(NIGHT + SECOND * 5).await;

    let order = JobOrder::run("nightly").id("once");
    give(&cluster, order.clone()).await.unwrap();
    crash_leader(&cluster).await;
    assert_eq!(run_to_end(&cluster, order.clone()).await, "succeeded");
    assert_eq!(run_to_end(&cluster, order).await, "succeeded");

    let done: Vec<_> = work.done("nightly").iter().map(Duration::as_secs).collect();
    assert_eq!(done, [60, 65]);
    let attempts = work.attempts("nightly");
    assert!(attempts[2].began - attempts[1].began >= MINUTE);
    assert_eq!(status(&cluster, "nightly").await.next_due.unwrap(), "2026-01-02T00:01:00Z");
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn a_cancelled_run_is_not_retried_and_has_not_given_up() {
    for is_failing in [false, true] {
        let work = Workload::default();
        let cluster = start(builder(), [work.nightly(MINUTE).retry_for(HOUR), relay()]).await;
        work.cut_database_from(cluster.members().into_iter().filter(|_| is_failing));
        sleep(NIGHT + SECOND).await;

        assert!(give(&cluster, JobOrder::cancel("nightly").due(first_date())).await.is_err());
        assert_eq!(run_to_end(&cluster, JobOrder::cancel("nightly")).await, "cancelled");
        crash_leader(&cluster).await;
        sleep(MINUTE * 2).await;

        assert_eq!((work.attempts("nightly").len(), work.done("nightly").len()), (1, 0));
        assert_eq!(losses(&cluster, "nightly").await, ["cancelled"]);
        assert_eq!(status(&cluster, "nightly").await.gave_up, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_pause_survives_a_failover_and_its_due_times_are_made_up_only_by_order() {
    let work = Workload::default();
    let cluster = start(builder(), [work.job("job", "10s", SECOND), work.consumer(SECOND)]).await;
    sleep(SECOND * 15).await;

    for job in ["job", "consumer"] {
        give(&cluster, JobOrder::pause(job)).await.unwrap();
    }
    sleep(SECOND * 20).await;
    assert_eq!(work.state().clean_stops, 1);
    crash_leader(&cluster).await;
    for job in ["job", "consumer"] {
        give(&cluster, JobOrder::resume(job)).await.unwrap();
    }
    sleep(SECOND * 10).await;
    run_to_end(&cluster, JobOrder::retry("job").due(first_date() + SECOND * 30)).await;

    assert_eq!(work.done("job"), [10, 50, 30].map(Duration::from_secs));
    assert_eq!(losses(&cluster, "job").await, ["paused", "paused"]);
    assert!((30..33).contains(&work.consumer_gap().as_secs()));
}

#[tokio::test(start_paused = true)]
async fn an_unknown_name_lists_the_known_ones_and_changes_nothing() {
    let work = Workload::default();
    let cluster = start(builder(), [work.nightly(SECOND), work.monthly()]).await;
    sleep(SECOND * 10).await;
    let leader = cluster.elector(cluster.leader().await);
    let table = leader.proclaimed();

    let refusal = give(&cluster, JobOrder::pause("nighty")).await.unwrap_err();

    assert!(refusal.contains("nightly, monthly"), "{refusal}");
    assert_eq!(leader.proclaimed(), table);
}

#[tokio::test(start_paused = true)]
async fn a_pause_is_not_blamed_for_what_was_missed_before() {
    let cluster = start(builder(), [Workload::default().job("slow", "2s", MINUTE)]).await;
    sleep(SECOND * 15).await;

    give(&cluster, JobOrder::pause("slow")).await.unwrap();

    assert_eq!(losses(&cluster, "slow").await, ["overrun", "paused"]);
}
