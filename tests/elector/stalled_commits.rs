//! Tests a leader that cannot commit, because its records are lost while its heartbeats arrive.
//!
//! A lossy link drops each record that carries the value `LARGE`. In `Worker(n)` and `Witness(n)`,
//! `n` is the time in milliseconds that each call of the member's disk takes.

use std::assert_matches;

use hustings::elector::{ConditionKind, Elector, ProclaimError};
use tokio::time::{Instant, sleep, timeout};

use super::faulty_links::{LARGE, Links};
use crate::support::electors::node;
use crate::support::service::Member::{Witness, Worker};
use crate::support::service::{SECOND, Service, ms, run_case};

fn reports_stall(elector: &Elector) -> bool {
    elector.conditions().iter().any(|condition| condition.kind == ConditionKind::CommitStalled)
}

#[tokio::test]
async fn the_leader_yields_and_gets_no_failback() {
    let (links, mut service, job) =
        Links::start(&[Worker(1), Witness(1), Worker(1)], |at, builder| {
            builder.priority(if at == 0 { 200 } else { 100 }).failback_after(5 * SECOND)
        })
        .await;
    links.set_lossy(0, true);

    let began = Instant::now();
    let outcome = service.electors[0].proclaim(LARGE).await;
    assert_matches!(outcome, Err(ProclaimError::Lost(_)));
    assert!(reports_stall(&service.electors[0]));

    job.finish.cancel();
    let next = service.next_job().await;
    assert!(next.at == 2 && began.elapsed() < 9 * SECOND, "{:?}", began.elapsed());
    service.electors[2].proclaim(LARGE).await.expect("the successor commits");

    sleep(30 * SECOND).await;
    assert!(next.lead.is_valid() && !reports_stall(&service.electors[0]));
}

/// With the newest record and the shorter way to the witness, the former leader would win.
#[tokio::test]
async fn a_distant_successor_wins_even_if_it_misses_the_resignation() {
    let (links, mut service, job) =
        Links::start(&[Worker(1), Witness(1), Worker(1)], |_, builder| builder).await;
    for (from, to) in [(0, 2), (2, 0), (1, 2), (2, 1)] {
        service.network.shape(&node(from), &node(to), |link| link.delay = ms(200)..ms(201));
    }
    links.set_lossy(0, true);
    links.lose_resignations(0);

    let outcome = service.electors[0].proclaim(LARGE).await;
    assert_matches!(outcome, Err(ProclaimError::Lost(_)));
    job.finish.cancel();

    let next = service.next_job().await;
    assert_eq!((next.at, next.lead.fence().get()), (2, job.lead.fence().get() + 1));
}

#[test]
fn the_leader_stays_and_reports_it_if_the_others_cannot_take_over() {
    // Each case has the members, and the index of a follower that is cut off.
    let no_worker = ([Worker(1), Witness(1), Witness(1)], None);
    let no_quorum = ([Worker(1); 3], Some(2));
    for (members, lost) in [no_worker, no_quorum] {
        run_case(async {
            let (links, service, job) = Links::start(&members, |_, builder| builder).await;
            lost.into_iter().for_each(|at| service.isolate(at));
            links.set_lossy(0, true);

            let mut commit = std::pin::pin!(service.electors[0].proclaim(LARGE));
            timeout(20 * SECOND, &mut commit).await.expect_err("no commit");
            assert!(job.lead.is_valid() && reports_stall(&service.electors[0]), "{members:?}");

            links.set_lossy(0, false);
            commit.await.expect("the record arrives");
            sleep(SECOND).await;
            assert!(job.lead.is_valid() && !reports_stall(&service.electors[0]), "{members:?}");
        });
    }
}

#[test]
#[ignore = "slow: .ci/simulate runs it"]
fn slow_disks_are_no_stalled_commit() {
    for members in
        [[Worker(2_600); 3], [Worker(9_000); 3], [Worker(1), Worker(9_000), Worker(9_000)]]
    {
        run_case(async {
            let (service, job) = Service::start(&members).await;
            for _ in 0..4 {
                service.electors[0].proclaim(LARGE).await.expect("the value commits");
                assert!(job.lead.is_valid(), "{members:?}");
            }
        });
    }
}

#[tokio::test]
async fn a_member_waits_longer_before_it_yields_again() {
    let members = [Worker(1), Worker(1), Witness(1)];
    let (links, mut service, mut job) = Links::start(&members, |_, builder| builder).await;
    (0..3).for_each(|at| links.set_lossy(at, true));

    let mut seconds_led = Vec::new();
    for _ in 0..4 {
        let began = Instant::now();
        service.electors[job.at].proclaim(LARGE).await.expect_err("no member can commit");
        seconds_led.push(began.elapsed().as_secs());

        job.finish.cancel();
        job = service.next_job().await;
    }
    // The two workers lead in turn. Each first yields after the commit timeout of 8 s, and waits
    // four times as long the next time.
    assert_eq!(seconds_led, [8, 8, 32, 32]);
}

#[tokio::test]
#[ignore = "slow: .ci/simulate runs it"]
async fn a_follower_that_receives_no_records_is_reported_and_a_slow_one_is_not() {
    let members = [Worker(1), Worker(1), Worker(1), Worker(2_000), Worker(1)];
    let (links, service, job) = Links::start(&members, |_, builder| builder).await;
    let leader = &service.electors[0];
    links.set_lossy_inbound(4, true);

    for _ in 0..12 {
        leader.proclaim(LARGE).await.expect("a quorum stores it");
        sleep(SECOND).await;
    }
    let [condition] = &leader.conditions()[..] else { panic!("{:?}", leader.conditions()) };
    assert_eq!(condition.kind, ConditionKind::ReplicationStalled);
    assert!(condition.detail.contains("n4") && !condition.detail.contains("n3"), "{condition}");

    links.set_lossy_inbound(4, false);
    sleep(3 * SECOND).await;
    assert!(job.lead.is_valid() && leader.conditions().is_empty());
}
