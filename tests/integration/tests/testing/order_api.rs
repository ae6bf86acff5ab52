//! `Elector::order_job` and `wait_for_job_order`: what reaches the scheduler, and what callers learn.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use hustings::jobs::{Job, JobOrder, JobOrderError, Jobs};
use hustings::testing::{TestCluster, TestClusterBuilder};
use hustings::{Elector, NodeId};
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_mins(1);

fn builder() -> TestClusterBuilder {
    TestCluster::builder(3)
        .configure(|_, builder| builder.tolerate_pauses(SECOND * 2).drain_limit(MINUTE * 5))
}

/// Starts a monthly job of two minutes, whose scheduler takes `delay` to start. Counts its starts.
async fn start(delay: Duration) -> (TestCluster, Arc<AtomicU32>) {
    let starts = Arc::new(AtomicU32::new(0));
    let counter = starts.clone();
    let report = Job::scheduled("report", "0 0 15 * *", move |lead, _| {
        counter.fetch_add(1, Ordering::Relaxed);
        async move { Ok(lead.sleep(MINUTE * 2).await?) }
    });

    let jobs = Jobs::new([report]).unwrap();
    let cluster = builder().start(move |lead| {
        let jobs = jobs.clone();
        async move {
            lead.sleep(delay).await?;
            jobs.run(lead).await
        }
    });
    (cluster.await.unwrap(), starts)
}

fn other_than(cluster: &TestCluster, node: &NodeId) -> Elector {
    cluster.elector(cluster.members().iter().find(|other| *other != node).unwrap())
}

#[tokio::test(start_paused = true)]
async fn a_follower_names_the_leader_and_waits_for_the_result_across_a_failover() {
    let (cluster, starts) = start(Duration::ZERO).await;
    let leader = cluster.leader().await;
    let follower = other_than(&cluster, &leader);
    let order = JobOrder::run("report").id("once").by("ann");
    sleep(SECOND).await;

    let refused = follower.order_job(order.clone()).await;
    assert_eq!(refused, Err(JobOrderError::NotLeader { leader: Some(leader.clone()) }));

    // The wait begins before the order has reached the follower.
    let (ended, ()) = tokio::join!(follower.wait_for_job_order("once"), async {
        let record = cluster.elector(&leader).order_job(order.clone()).await.unwrap();
        assert_eq!((record.by.as_str(), record.result), ("ann", None));
        sleep(MINUTE).await;
        cluster.kill(&leader).await;
    });
    assert_eq!(ended.clone().unwrap().result.as_deref(), Some("succeeded"));

    assert_eq!(cluster.elector(cluster.leader().await).order_job(order).await, ended);
    sleep(SECOND).await;
    assert_eq!(starts.load(Ordering::Relaxed), 2);
}

#[tokio::test(start_paused = true)]
async fn an_order_waits_for_a_scheduler_and_one_that_has_timed_out_never_takes_effect() {
    let (cluster, starts) = start(SECOND * 20).await;
    let leader = cluster.elector(cluster.leader().await);

    assert_eq!(leader.order_job(JobOrder::run("report").id("a")).await, Err(JobOrderError::NoJobs));
    let pause = leader.order_job(JobOrder::pause("report")).await.unwrap();

    assert_eq!(leader.wait_for_job_order(&pause.id).await, Ok(pause));
    assert_eq!(leader.wait_for_job_order("a").await, Err(JobOrderError::NotFound));
    assert_eq!(starts.load(Ordering::Relaxed), 0);
}

#[tokio::test(start_paused = true)]
async fn a_lost_leadership_leaves_an_order_unconfirmed_only_if_a_scheduler_had_it() {
    for (delay, code) in [(Duration::ZERO, "unconfirmed"), (MINUTE, "not_leader")] {
        let (cluster, _) = start(delay).await;
        let leader = cluster.leader().await;
        sleep(SECOND).await;

        cluster.partition([&leader]);
        let error = cluster.elector(&leader).order_job(JobOrder::run("report")).await.unwrap_err();
        assert_eq!(error.code(), code);
    }
}

#[tokio::test(start_paused = true)]
async fn an_invalid_order_changes_nothing() {
    let (cluster, _) = start(Duration::ZERO).await;
    let leader = cluster.elector(cluster.leader().await);
    let pause = || JobOrder::pause("report");

    for order in [
        pause().id(""),
        pause().id("x".repeat(65)),
        pause().id("a\"b"),
        pause().by("é".repeat(49)),
        pause().by("ann\nbob"),
        pause().force(),
        pause().due(std::time::UNIX_EPOCH),
    ] {
        let result = leader.order_job(order.clone()).await;
        assert_matches!(result, Err(JobOrderError::Refused(_)), "{order:?}");
    }
    assert_eq!(leader.status().await.job_orders, []);

    leader.order_job(pause().id("x".repeat(64)).by("é".repeat(48))).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_with_its_member() {
    let (cluster, _) = start(Duration::ZERO).await;
    let leader = cluster.leader().await;
    let follower = other_than(&cluster, &leader);
    let order = cluster.elector(&leader).order_job(JobOrder::run("report")).await.unwrap();

    let both = async { tokio::join!(follower.wait_for_job_order(&order.id), follower.shutdown()) };
    assert_eq!(cluster.within(MINUTE, both).await.0, Err(JobOrderError::Stopped));
    assert_eq!(follower.order_job(JobOrder::run("report")).await, Err(JobOrderError::Stopped));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn every_handover_waits_for_a_run_of_minutes() {
    for handover in ["transfer", "resign", "drain", "shutdown"] {
        let (cluster, starts) = start(Duration::ZERO).await;
        let name = cluster.leader().await;
        let leader = cluster.elector(&name);
        let order = leader.order_job(JobOrder::run("report")).await.unwrap();
        sleep(SECOND * 10).await;

        match handover {
            "transfer" => drop(leader.transfer_to(None).await.unwrap()),
            "resign" => leader.resign().await.unwrap(),
            "drain" => drop(leader.drain().await.unwrap()),
            _ => leader.shutdown().await,
        }

        let other = other_than(&cluster, &name);
        let ended = cluster.within(SECOND * 5, other.wait_for_job_order(&order.id)).await.unwrap();
        assert_eq!(ended.result.as_deref(), Some("succeeded"), "{handover}");
        assert_eq!(starts.load(Ordering::Relaxed), 1, "{handover}");
    }
}
