//! Tests the log messages about settings and jobs that are valid but risky.

use std::time::Duration;

use hustings::agent::Task;
use hustings::jobs::{Job, Jobs};
use hustings::testing::TestCluster;
use hustings::{Settings, Timing};
use tokio::time::sleep;

use crate::support::{log, virtual_time};

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn a_rare_run_without_a_timeout_is_warned_of() {
    log::start();
    let job = |name, schedule| Job::scheduled(name, schedule, |_, _| async { Ok(()) });
    let jobs = Jobs::new([
        job("rare-unlimited", "1 0 * * *"),
        job("rare-limited", "1 0 * * *").timeout(SECOND),
        job("frequent-unlimited", "1m"),
    ]);
    let jobs = jobs.unwrap();

    let _cluster = TestCluster::builder(1).start(move |lead| jobs.run(lead)).await.unwrap();
    sleep(SECOND * 65).await;

    let names = ["rare-unlimited", "rare-limited", "frequent-unlimited"];
    let warned = names.map(|name| log::all().contains(&format!("job {name} has no timeout")));
    assert_eq!(warned, [true, false, false]);
}

#[tokio::test(start_paused = true)]
async fn a_long_step_is_warned_of_and_goes_on() {
    log::start();
    let elector = virtual_time::single(|builder| builder.timing(Timing::of(SECOND))).await;
    let lead = elector.campaign().await.unwrap();
    let slow = async |_| {
        sleep(SECOND * 601).await;
        Ok(())
    };

    Task::announce("trip").run(&lead, "slow", slow).await.unwrap();

    assert!(log::all().contains("a step has run for 10 minutes"));
}

#[tokio::test(start_paused = true)]
async fn a_member_logs_the_grace_period_that_it_needs() {
    log::start();
    let builder = TestCluster::builder(1)
        .configure(|_, builder| builder.drain_limit(SECOND * 777).tolerate_pauses(SECOND * 5));

    let _cluster = builder.start(|_| std::future::pending()).await.unwrap();

    // The drain limit, a margin of 20 s, and three times the 3 s of tolerance beyond the
    // recommended 2 s.
    assert!(log::all().contains("allow this member 806 s"));
}

#[tokio::test(start_paused = true)]
async fn the_drain_limit_of_a_scheduled_command_needs_no_advice() {
    log::start();
    let builder = TestCluster::builder(1)
        .configure(|_, builder| builder.drain_limit(SECOND * 11).tolerate_pauses(SECOND * 2));

    let _cluster = builder.start(|_| std::future::pending()).await.unwrap();

    assert!(!log::all().contains("allow this member 31 s"));
}

#[test]
fn a_heartbeat_that_turns_the_tolerance_off_is_warned_of_until_that_is_accepted() {
    log::start();
    let mut keys = serde_json::json!({
        "cluster": "planner",
        "id": "a",
        "peers": {"a": "127.0.0.1:7301"},
        "volatile": true,
        "heartbeat": "50ms",
    });

    for _ in 0..2 {
        drop(serde_json::from_value::<Settings>(keys.clone()).unwrap().builder().unwrap());
        assert_eq!(log::all().matches("turns the default tolerance off").count(), 1);
        keys["tolerate_pauses"] = "off".into();
    }
}
