//! When a new leader begins to admit requests, and mistakes in the set-up.

use std::assert_matches;

use hustings::StartWhen;
use hustings::jobs::Jobs;

use super::*;

#[tokio::test(start_paused = true)]
async fn requests_do_not_wait_for_a_run_that_two_crashes_have_interrupted() {
    let site = Site::start(builder(MINUTE), |world| vec![world.planner(), world.nightly()]).await;
    site.order(JobOrder::run("nightly")).await;

    // The second crash delays the run by five minutes. That delay ends during the third failover,
    // so the run goes first on the next leader.
    for wait in [5, 5, 299] {
        sleep(wait * SECOND).await;
        let leader = site.server().await;
        assert!(site.longest_gap(site.cluster.kill(&leader)).await <= FAILOVER_MAX);
        site.cluster.restart(&leader).await.unwrap();
    }

    sleep(5 * SECOND).await;
    let jobs = site.cluster.elector(site.server().await).status().await.jobs;
    let planner = jobs.iter().find(|job| job.name == "planner").unwrap();
    assert_eq!(planner.waits_for.as_deref(), Some("turn"));
}

#[tokio::test(start_paused = true)]
async fn work_that_starts_when_elected_admits_requests_only_once_it_is_exclusive() {
    let builder = builder(MINUTE).configure(|_, builder| builder.start_when(StartWhen::Elected));
    let site = Site::start(builder, no_jobs).await;
    let leader = site.server().await;

    site.cluster.kill(&leader).await;
    let successor = site.cluster.elector(site.cluster.leader().await);
    assert!(!successor.leadership().unwrap().is_exclusive());

    assert!(site.guard().await.is_exclusive());
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_has_never_led_names_the_leader() {
    let site = Site::start(builder(MINUTE), no_jobs).await;
    let leader = site.server().await;

    for follower in site.others(&leader) {
        let Admission::Elsewhere(address) = site.admit(&follower) else { panic!("no address") };
        assert_eq!(address, format!("http://{leader}"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_single_member_refuses_requests_and_pages_only_while_its_check_fails() {
    let site = Site::start(TestCluster::builder(1), no_jobs).await;
    let node = site.server().await;

    site.set_database([node.clone()], Database::Down);
    sleep(5 * SECOND).await;
    assert_matches!(site.admit(&node), Admission::Unavailable);
    assert!(site.conditions(&node).contains(&"job_failing"));

    site.set_database([node.clone()], Database::Up);
    assert!(site.wait(SECOND).await <= HANDOVER_MAX);
    assert_eq!(site.conditions(&node), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_the_job_reports_that_it_admits_nothing() {
    let cluster = TestCluster::builder(1).start_jobs(|_, elector| {
        let _forgotten = Requests::new(elector);
        [Job::scheduled("tick", "2s", |_, _| async { Ok(()) })]
    });
    let cluster = cluster.await.unwrap();
    sleep(5 * SECOND).await;

    let status = cluster.elector("node-0").status().await;

    assert_eq!(status.requests.unwrap().state, "starting");
}

#[tokio::test(start_paused = true)]
async fn the_job_takes_no_timeout() {
    let site = Site::start(TestCluster::builder(1), no_jobs).await;
    let job = Requests::new(&site.cluster.elector("node-0")).job();

    let error = Jobs::new([job.timeout(SECOND)]).unwrap_err();

    assert!(error.to_string().contains("finish_within"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn the_job_of_another_member_gives_up_and_admits_nothing() {
    let other = Site::start(TestCluster::builder(1), no_jobs).await;
    let jobs = Jobs::new([Requests::new(&other.cluster.elector("node-0")).job()]).unwrap();
    let cluster = TestCluster::builder(1).start(move |lead| jobs.run(lead)).await.unwrap();
    sleep(5 * SECOND).await;

    let error = cluster.stop("node-0").await.unwrap_err();

    assert!(format!("{error:?}").contains("another elector"), "{error:?}");
    assert!(other.ask().is_some());
}
