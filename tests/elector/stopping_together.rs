//! Tests that a follower delays its shutdown only while the leader's draining work needs it.

use hustings::elector::ElectorBuilder;
use tokio::time::{Instant, sleep};

use crate::support::electors::node;
use crate::support::service::Member::{Witness, Worker};
use crate::support::service::{SECOND, Service, ms, run_case};
use crate::support::virtual_time;
use crate::support::waiting::patiently;

#[test]
#[ignore = "slow: .ci/simulate runs it"]
fn the_job_finishes_when_all_members_stop_within_half_a_second() {
    // Each row is a cluster, with the milliseconds after which each member begins to shut down.
    // Member 0 leads, and its job runs on for 9 s, which is within the drain limit of 10 s.
    let delays: [&[u64]; 7] = [
        &[0, 0, 0],
        &[500, 0, 0],
        &[0, 500, 500],
        &[500, 0, 250],
        &[250, 500, 0],
        &[500, 0],
        &[500, 0, 0, 100, 400],
    ];
    for delays in delays {
        run_case(async {
            let mut members = vec![Worker(1); delays.len()];
            members[1] = Witness(1);
            let (service, job) = Service::start(&members).await;
            for (at, delay) in delays.iter().enumerate() {
                service.stop_after(at, ms(*delay));
            }

            sleep(9 * SECOND).await;
            assert!(job.lead.holds_lease(), "{delays:?}");
            assert_eq!(service.electors[0].proclaim("done").await, Ok(()), "{delays:?}");

            let ended_at = Instant::now();
            job.finish.cancel();
            for elector in &service.electors {
                patiently(elector.stopped()).await;
            }
            assert!(ended_at.elapsed() < ms(100), "{delays:?}: {:?}", ended_at.elapsed());
        });
    }
}

#[tokio::test]
async fn a_job_that_begins_between_the_signals_finishes_too() {
    let (mut service, first) = Service::start(&[Worker(1); 3]).await;
    for (at, delay) in [(2, 0), (0, 100), (1, 500)] {
        service.stop_after(at, ms(delay));
    }
    first.lead.lost().await;
    first.finish.cancel();

    let second = service.next_job().await;
    sleep(9 * SECOND).await;
    assert!(second.lead.holds_lease());
}

#[tokio::test]
async fn a_follower_stays_if_the_other_one_has_just_died() {
    let (service, job) = Service::start(&[Worker(1); 3]).await;
    service.isolate(2);
    service.stop_after(1, ms(0));
    service.stop_after(0, ms(500));

    sleep(9 * SECOND).await;
    assert!(job.lead.holds_lease());
}

#[tokio::test]
async fn a_follower_that_the_quorum_does_not_need_leaves_at_once() {
    let (service, job) = Service::start(&[Worker(1); 3]).await;
    service.stop_after(0, ms(0));

    let took = service.stop_after(1, ms(100)).await.expect("no panic");
    assert!(took < ms(50) && job.lead.holds_lease(), "{took:?}");
}

#[test]
fn a_follower_that_stops_alone_leaves_within_a_second() {
    for unreachable in 0..3 {
        run_case(async {
            let (service, _job) = Service::start(&[Worker(1); 3]).await;
            service.isolate(unreachable);

            let took = service.stop_after(1, ms(0)).await.expect("no panic");
            assert!(took < ms(900), "without member {unreachable}: {took:?}");
        });
    }
}

#[tokio::test]
async fn a_follower_stays_no_longer_than_its_own_drain_limit() {
    let limits = |at, builder: ElectorBuilder| builder.drain_limit([60, 3][at] * SECOND);
    let (service, _job) = Service::start_with(&[Worker(1); 2], limits).await;
    service.stop_after(0, ms(0));

    let took = service.stop_after(1, ms(0)).await.expect("no panic");
    assert!((ms(3_000)..ms(3_100)).contains(&took), "{took:?}");
}

#[tokio::test]
async fn groups_that_stop_one_by_one_share_one_wait() {
    let network = hustings::transport::memory::MemoryNetwork::new(1);
    let start = async |at| {
        let groups = (0..6).map(|group| format!("g{group}"));
        virtual_time::builder(&network, 2, at).start_groups(groups).await.expect("a member starts")
    };
    let leaders = start(0).await;
    let followers = start(1).await;
    let mut leaderships = Vec::new();
    for leader in &leaders {
        leaderships.push(patiently(leader.campaign()).await.expect("it runs"));
    }

    let began = Instant::now();
    for follower in &followers {
        follower.shutdown().await;
    }
    assert!((ms(500)..SECOND).contains(&began.elapsed()), "{:?}", began.elapsed());
}

#[tokio::test]
async fn a_removed_member_leaves_without_alarming_the_leader() {
    let (service, _job) = Service::start(&[Worker(1); 3]).await;
    service.network.shape(&node(0), &node(2), |link| link.delay = ms(20)..ms(21));
    service.electors[0].remove_member(node(2)).await.expect("it is removed");

    // Member 2 begins to shut down before it has learned of its removal.
    let took = service.stop_after(2, ms(0)).await.expect("no panic");
    assert!(took < ms(100), "{took:?}");

    sleep(SECOND).await;
    let conditions = service.electors[0].conditions();
    assert!(conditions.is_empty(), "{conditions:?}");
}
