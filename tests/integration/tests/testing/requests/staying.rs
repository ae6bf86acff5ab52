//! A member that is told to stop while `keep_member` holds it.

use std::assert_matches;

use super::*;

const ANSWER: Duration = Duration::from_secs(20);

/// Returns how long the member took to stop.
async fn stop(site: &Site, node: &NodeId) -> Duration {
    let began = Instant::now();
    site.cluster.stop(node).await.unwrap();
    began.elapsed()
}

#[tokio::test(start_paused = true)]
async fn a_kept_leader_hands_over_at_once_and_leaves_with_its_last_answer() {
    let site = Site::start(builder(10 * SECOND), no_jobs).await;
    let leader = site.server().await;
    let elector = site.cluster.elector(&leader);

    let watch = async {
        sleep(SECOND).await;
        assert!(!elector.readiness().is_ready());
        assert_matches!(site.admit(&leader), Admission::Elsewhere(_));
        assert!(
            site.cluster
                .elector(site.server().await)
                .transfer_to(Some(leader.clone()))
                .await
                .is_err()
        );
    };
    let (is_whole, took, gap, ()) = tokio::join!(
        biased;
        site.stream(&leader, ANSWER),
        stop(&site, &leader),
        site.wait(ANSWER),
        watch
    );

    assert!(is_whole && gap <= HANDOVER_MAX, "{gap:?}");
    assert!((ANSWER..ANSWER + SECOND).contains(&took), "{took:?}");
    assert_eq!(site.conditions(&site.server().await), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_staying_member_still_votes() {
    let site = Site::start(builder(10 * SECOND), no_jobs).await;
    let leader = site.server().await;
    let [staying, other] = &site.others(&leader)[..] else { unreachable!() };

    let crash = async {
        sleep(5 * SECOND).await;
        site.longest_gap(site.cluster.kill(&leader)).await
    };
    let (is_whole, _, gap) =
        tokio::join!(biased; site.stream(staying, ANSWER), stop(&site, staying), crash);

    assert!(is_whole && gap <= FAILOVER_MAX + HANDOVER_MAX, "{gap:?}");
    assert_eq!(site.cluster.elector(other).view().leader.as_ref(), Some(other));
}

#[tokio::test(start_paused = true)]
async fn an_answer_that_never_ends_keeps_the_member_until_the_limit_and_no_answer_not_at_all() {
    let limited = |world: &World, node: &NodeId, elector: &hustings::Elector| {
        checked(world, node, elector).finish_within(45 * SECOND)
    };
    let site = Site::start_with(builder(10 * SECOND), no_jobs, limited).await;
    let leader = site.server().await;
    drop(site.requests(&leader).keep_member());
    assert!(stop(&site, &leader).await < HANDOVER_MAX);
    site.cluster.restart(&leader).await.unwrap();

    let leader = site.server().await;
    let _kept = site.requests(&leader).keep_member();
    assert_eq!(stop(&site, &leader).await.as_secs(), 45);
    assert_matches!(site.admit(&leader), Admission::Unavailable);
}

#[tokio::test(start_paused = true)]
async fn a_kept_leader_lets_its_run_finish_as_in_any_deploy() {
    let site = Site::start(builder(MINUTE), |world| vec![world.nightly()]).await;
    let leader = site.server().await;
    site.order(JobOrder::run("nightly")).await;
    sleep(SECOND).await;

    let (is_whole, took, gap) = tokio::join!(
        biased;
        site.stream(&leader, 5 * SECOND),
        stop(&site, &leader),
        site.wait(MINUTE)
    );

    assert!(is_whole && gap <= HANDOVER_MAX, "{gap:?}");
    assert!((LONG - 2 * SECOND..LONG).contains(&took), "{took:?}");
    assert_eq!(site.world.state().nightly_starts, 1);
}

/// A job that counts its runs as `steps`.
fn counting(world: &World) -> Vec<Job> {
    let world = world.clone();
    vec![Job::scheduled("count", "2s", move |_, _| {
        world.state().steps += 1;
        async { Ok(()) }
    })]
}

#[tokio::test(start_paused = true)]
async fn members_that_all_stop_together_store_their_answers_start_no_job_and_exit() {
    for size in [1, 2, 3] {
        let builder = TestCluster::builder(size)
            .configure(|node, builder| builder.advertise(format!("http://{node}")));
        let site = Site::start(builder, counting).await;
        let members = site.cluster.members();
        let runs = site.world.state().steps;

        // Each also has an answer that never ends.
        let _kept = Vec::from_iter(members.iter().map(|node| site.requests(node).keep_member()));
        let finish = async |node: Option<&NodeId>| {
            let Some(node) = node else { return };
            let (is_whole, took) =
                tokio::join!(biased; site.stream(node, ANSWER), stop(&site, node));
            assert!(is_whole && took < 33 * SECOND, "{size} members, {node}: {is_whole} {took:?}");
        };
        tokio::join!(finish(members.first()), finish(members.get(1)), finish(members.get(2)));

        assert_eq!(site.world.state().steps, runs, "{size} members");
    }
}

#[tokio::test(start_paused = true)]
async fn a_staying_member_that_has_to_lead_hands_over_to_the_first_that_can_work() {
    let site = Site::start(builder(10 * SECOND), counting).await;
    let leader = site.server().await;
    let [staying, restarted] = &site.others(&leader)[..] else { unreachable!() };
    site.cluster.stop(restarted).await.unwrap();
    let _kept = [&leader, staying].map(|node| site.requests(node).keep_member());
    let runs = site.world.state().steps;

    let watch = async {
        sleep(10 * SECOND).await;
        assert!(site.ask().is_some() && site.world.state().steps == runs);

        site.cluster.restart(restarted).await.unwrap();
        assert!(site.wait(10 * SECOND).await <= HANDOVER_MAX);
        assert_eq!(&site.server().await, restarted);
        assert!(site.world.state().steps > runs);
    };
    tokio::join!(stop(&site, &leader), stop(&site, staying), watch);
}
