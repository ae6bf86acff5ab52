//! What a handover or a lost lease does to new and open requests.

use std::assert_matches;

use hustings::LossCause;

use super::*;

/// Stops the member as a deploy does, and returns how long that took.
async fn stop(site: &Site, node: &NodeId) -> Duration {
    let began = Instant::now();
    site.cluster.stop(node).await.unwrap();
    began.elapsed()
}

#[tokio::test(start_paused = true)]
async fn requests_are_admitted_until_a_run_and_a_step_end_just_within_the_drain_limit() {
    let site = Site::start(builder(LONG), |world| vec![world.planner(), world.nightly()]).await;
    site.world.state().steps = 1;
    site.order(JobOrder::run("nightly")).await;
    sleep(SECOND).await;
    let (leader, began) = (site.server().await, Instant::now());

    let gap = site.longest_gap(site.deploy(&leader)).await;

    assert!(gap <= HANDOVER_MAX, "{gap:?}");
    assert!(began.elapsed() >= LONG - SECOND);
    assert_eq!(site.world.state().steps, 0);
}

#[tokio::test(start_paused = true)]
async fn a_handover_waits_for_the_open_requests_and_admits_no_new_ones() {
    let site = Site::start(builder(MINUTE), no_jobs).await;
    let guard = site.guard().await;
    let leader = guard.node().clone();

    let (took, ()) = tokio::join!(stop(&site, &leader), async {
        assert_eq!(guard.lost().await, LossCause::ShuttingDown);
        let clone = guard.clone();
        drop(guard);
        sleep(8 * SECOND).await;

        assert!(clone.holds_lease());
        assert_matches!(site.admit(&leader), Admission::Unavailable);
        assert!(!site.cluster.elector(&leader).readiness().leads);
    });

    assert!((8 * SECOND..8 * SECOND + HANDOVER_MAX).contains(&took), "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_awaits_its_own_transfer_does_not_hold_it_up() {
    let site = Site::start(builder(MINUTE), no_jobs).await;
    sleep(SECOND).await;
    let guard = site.guard().await;
    let (leader, began) = (guard.node().clone(), Instant::now());

    let outcome = guard.transfer_to(None).await;
    assert_eq!(outcome, Err(hustings::elector::TransferError::AfterThisWork));
    drop(guard);

    sleep(HANDOVER_MAX).await;
    assert_ne!(site.server().await, leader);
    assert!(began.elapsed() <= 2 * HANDOVER_MAX, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_request_that_never_ends_is_cut_off_at_the_shorter_limit() {
    type New = fn(&World, &NodeId, &hustings::Elector) -> Requests;
    let default: New = |_, _, elector| Requests::new(elector);
    let short: New = |_, _, elector| Requests::new(elector).finish_within(3 * SECOND);

    for (requests, drain_limit, seconds) in [(default, 3600, 30), (default, 10, 10), (short, 60, 3)]
    {
        let site = Site::start_with(builder(drain_limit * SECOND), no_jobs, requests).await;
        let guard = site.guard().await;

        let took = stop(&site, guard.node()).await;

        assert!((seconds * SECOND..seconds * SECOND + HANDOVER_MAX).contains(&took), "{took:?}");
        assert!(!guard.holds_lease());
        assert_ne!(&site.server().await, guard.node());
    }
}

#[tokio::test(start_paused = true)]
async fn a_short_request_ends_although_a_run_outlasts_the_drain_limit() {
    let site = Site::start(builder(10 * SECOND), |world| vec![world.nightly()]).await;
    site.order(JobOrder::run("nightly")).await;
    let leader = site.server().await;

    let client = async {
        while let Admission::Here(guard) = site.admit(&leader) {
            sleep(SECOND / 7).await;
            assert!(guard.holds_lease());
        }
    };
    let gap = site.longest_gap(async { tokio::join!(client, site.deploy(&leader)).0 }).await;

    assert!(gap <= HANDOVER_MAX, "{gap:?}");
}

#[tokio::test(start_paused = true)]
async fn the_probe_of_the_leader_passes_while_a_handover_admits_requests() {
    let site = Site::start(builder(MINUTE), |world| vec![world.nightly()]).await;
    site.order(JobOrder::run("nightly")).await;
    let leader = site.server().await;
    let elector = site.cluster.elector(&leader);

    tokio::join!(stop(&site, &leader), async {
        sleep(10 * SECOND).await;
        assert!(elector.leadership().is_none() && elector.readiness().leads);
    });
}

#[tokio::test(start_paused = true)]
async fn a_lost_lease_reaches_each_open_request_before_a_successor_admits_any() {
    let site = Site::start(builder(MINUTE), no_jobs).await;
    let guards = [site.guard().await, site.guard().await];
    let leader = guards[0].node().clone();
    let told = guards.map(|guard| tokio::spawn(async move { guard.lease_lost().await }));

    site.cluster.partition([&leader]);
    while site.server().await == leader {
        sleep(SECOND / 100).await;
    }

    assert!(told.iter().all(tokio::task::JoinHandle::is_finished));
}

#[tokio::test(start_paused = true)]
async fn a_guard_of_an_earlier_leadership_delays_no_later_handover() {
    let site = Site::start(builder(5 * SECOND), no_jobs).await;
    let forgotten = site.guard().await;
    let first = forgotten.node().clone();
    site.cluster.elector(&first).transfer_to(None).await.unwrap();
    let second = site.cluster.elector(site.server().await);
    sleep(SECOND).await;
    second.transfer_to(Some(first.clone())).await.unwrap();
    assert_eq!(site.server().await, first);

    assert!(stop(&site, &first).await <= HANDOVER_MAX);
    assert!(!forgotten.holds_lease());
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_resigns_does_not_stop_the_requests_before_a_run_has_ended() {
    let site = Site::start(builder(MINUTE), |world| vec![world.nightly()]).await;
    site.order(JobOrder::run("nightly")).await;
    let leader = site.server().await;

    site.guard().await.resign();

    assert!(site.wait(LONG + SECOND).await <= HANDOVER_MAX);
    assert_ne!(site.server().await, leader);
}

#[tokio::test(start_paused = true)]
async fn pausing_the_job_refuses_new_requests_and_lets_the_open_ones_finish() {
    let site = Site::start(builder(10 * SECOND), no_jobs).await;
    let guard = site.guard().await;

    site.order(JobOrder::pause("requests")).await;
    sleep(20 * SECOND).await;
    assert!(site.ask().is_none() && guard.holds_lease());

    drop(guard);
    site.order(JobOrder::resume("requests")).await;
    assert!(site.wait(Duration::ZERO).await <= HANDOVER_MAX);
}
