//! A panic in the work, and a wrong call, fail the test with a message that says why.

use std::future::pending;
use std::time::Duration;

use hustings::testing::TestCluster;
use hustings::{BoxError, GiveUp, LeadError, Leadership};
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::jobs::{MS, SECOND};

async fn idle() -> TestCluster {
    TestCluster::builder(3).start(|_| pending()).await.expect("it starts")
}

async fn miscounts(lead: Leadership) -> Result<(), BoxError> {
    sleep(10 * MS).await;
    assert!(!lead.is_valid(), "charged twice");
    Ok(())
}

#[tokio::test(start_paused = true)]
#[should_panic(expected = "node-0 panicked: charged twice")]
async fn a_failed_assertion_ends_a_wait() {
    let cluster = TestCluster::builder(1).start(miscounts).await.expect("it starts");
    cluster.within(Duration::MAX, pending::<()>()).await;
}

#[tokio::test(start_paused = true)]
#[should_panic(expected = "panicked: charged twice")]
async fn a_failed_assertion_closes_the_work_s_channels_and_fails_the_drop() {
    let (results, mut result) = mpsc::unbounded_channel::<()>();
    let work = move |lead| {
        let results = results.clone();
        async move {
            miscounts(lead).await?;
            Ok(results.send(())?)
        }
    };
    let _cluster = TestCluster::builder(3).start(work).await.expect("it starts");
    assert_eq!(tokio::time::timeout(10 * SECOND, result.recv()).await, Ok(None));
}

#[tokio::test(start_paused = true)]
async fn stop_returns_the_error_of_work_that_gave_up() {
    let work = |_| async { Err(GiveUp::new("no budget").into()) };
    let cluster = TestCluster::builder(1).start(work).await.expect("it starts");
    cluster.within(10 * SECOND, cluster.elector("node-0").stopped()).await;
    let Err(LeadError::Work(error)) = cluster.stop("node-0").await else { panic!("no error") };
    assert_eq!(error.to_string(), "no budget");
}

#[tokio::test(start_paused = true)]
async fn a_refused_configuration_is_an_error_and_leaves_nothing_running() {
    let builder = TestCluster::builder(3).configure(|node, builder| match node.as_str() {
        "node-2" => builder.cluster("two words"),
        _ => builder,
    });
    let error = builder.start(|_| pending()).await.expect_err("the name is invalid");
    assert!(error.to_string().contains("cluster"), "{error}");
    sleep(MS).await;
    assert_eq!(tokio::runtime::Handle::current().metrics().num_alive_tasks(), 0);
}

#[test]
#[should_panic(expected = "needs at least 1 member")]
fn a_cluster_without_members_panics() {
    drop(TestCluster::builder(0));
}

#[tokio::test(start_paused = true)]
#[should_panic(expected = "no member is named \"node-3\": the members are node-0 to node-2")]
async fn an_unknown_member_name_panics() {
    idle().await.pause("node-3", SECOND);
}

#[tokio::test(start_paused = true)]
#[should_panic(expected = "cannot kill node-1: it was killed. Restart it first")]
async fn killing_a_member_twice_panics() {
    let cluster = idle().await;
    cluster.kill("node-1").await;
    cluster.kill("node-1").await;
}

#[tokio::test(start_paused = true)]
#[should_panic(expected = "cannot restart node-1: it is running")]
async fn restarting_a_running_member_panics() {
    let _ = idle().await.restart("node-1").await;
}

#[tokio::test(start_paused = true)]
#[should_panic(expected = "a partition needs members on both sides")]
async fn a_partition_with_one_side_panics() {
    let cluster = idle().await;
    cluster.partition(cluster.members());
}

#[tokio::test(start_paused = true)]
#[should_panic(expected = "leader_timeout of 5s: {\n    \"node-0\": \"was killed\"")]
async fn waiting_for_a_leader_without_a_quorum_panics_at_the_timeout() {
    let builder = TestCluster::builder(2).leader_timeout(5 * SECOND);
    let cluster = builder.start(|_| pending()).await.expect("it starts");
    cluster.kill("node-0").await;
    cluster.leader().await;
}

#[tokio::test(start_paused = true)]
#[should_panic(expected = "not ready within 1s")]
async fn within_panics_at_its_limit() {
    idle().await.within(SECOND, pending::<()>()).await;
}
