//! `admit_within`, and the addresses that a follower names.

use std::assert_matches;

use super::*;

#[tokio::test(start_paused = true)]
async fn a_waiting_request_is_admitted_in_the_instant_in_which_the_leader_is_ready() {
    let site = Site::start_with(builder(MINUTE), no_jobs, with_set_up).await;
    let leader = site.server().await;
    site.cluster.elector(&leader).transfer_to(None).await.unwrap();
    let successor = site.cluster.leader_other_than(&leader).await;
    assert_matches!(site.admit(&successor), Admission::Unavailable);

    let requests = site.requests(&successor);
    let mut waiting = std::pin::pin!(requests.admit_within(MINUTE));
    let mut polls = 0;
    let counted = std::future::poll_fn(|context| {
        polls += 1;
        waiting.as_mut().poll(context)
    });
    let began = Instant::now();

    assert_matches!(counted.await, Admission::Here(_));
    assert!(began.elapsed() <= SET_UP + SECOND / 10, "{:?}", began.elapsed());
    assert!(polls <= 5, "{polls}");
}

#[tokio::test(start_paused = true)]
async fn after_a_crash_no_follower_names_the_dead_leader_and_requests_wait() {
    let site = Site::start(builder(MINUTE), no_jobs).await;
    let leader = site.server().await;
    let followers = site.others(&leader);

    site.cluster.kill(&leader).await;
    sleep(SECOND / 10).await;

    for follower in &followers {
        assert_matches!(site.admit(follower), Admission::Unavailable);
    }
    let began = Instant::now();
    let (first, second) = (site.route(&followers[0], MINUTE), site.route(&followers[1], MINUTE));
    assert_matches!(tokio::join!(first, second), (Some(_), Some(_)));
    assert!(began.elapsed() <= FAILOVER_MAX, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_at_its_limit_or_with_the_member() {
    let site = Site::start(TestCluster::builder(1), no_jobs).await;
    let node = site.server().await;
    let requests = site.requests(&node);
    site.set_database([node.clone()], Database::Down);
    sleep(2 * SECOND).await;

    let began = Instant::now();
    assert_matches!(requests.admit_within(7 * SECOND).await, Admission::Unavailable);
    assert_eq!(began.elapsed().as_secs(), 7);

    let waiting = site.cluster.within(SECOND, requests.admit_within(Duration::MAX));
    let (admission, stopped) = tokio::join!(waiting, site.cluster.stop(&node));
    assert_matches!((admission, stopped), (Admission::Unavailable, Ok(())));
}

#[tokio::test(start_paused = true)]
async fn a_follower_never_names_its_own_address() {
    let shared = TestCluster::builder(3).configure(|_, builder| builder.advertise("http://all"));
    let site = Site::start(shared, no_jobs).await;

    for follower in site.others(&site.server().await) {
        assert_matches!(site.admit(&follower), Admission::Unavailable);
    }
}
