//! Tests that a slow disk delays an election, and never prevents it (rule V1 of
//! `src/properties.md`).
//!
//! In `Worker(n)` and `Witness(n)`, `n` is the time in milliseconds that each call of the member's
//! disk takes. The first member of each list leads at the start.

use hustings::elector::{ConditionKind, ProclaimError};
use hustings::transport::memory::MemoryNetwork;
use tokio::time::{Instant, sleep};

use crate::support::electors::node;
use crate::support::service::Member::{self, Witness, Worker};
use crate::support::service::{SECOND, Service, ms, run_case, timing};
use crate::support::virtual_time::{self, machine::apply_with_disk};
use crate::support::waiting::patiently;

/// The way in which the leader is lost: it is killed, cut off, or cut off while it writes a value.
#[derive(Debug, Clone, Copy)]
enum Loss {
    Crash,
    Silence,
    SilenceDuringWrite,
}

/// Loses the leader, and asserts that work resumes within one lease grant (`promise`) plus five
/// writes of `sync` milliseconds, and within three terms.
async fn fail_over(members: &[Member], sync: u64, loss: Loss) {
    let (mut service, job) = Service::start(members).await;
    match loss {
        Loss::Crash => service.network.kill(&node(0)),
        Loss::Silence => service.isolate(0),
        Loss::SilenceDuringWrite => {
            let leader = service.electors[0].clone();
            tokio::spawn(async move { leader.proclaim("last").await });
            sleep(ms(10)).await;
            service.isolate(0);
        }
    }

    let lost_at = Instant::now();
    let next = service.next_job().await;
    let took = lost_at.elapsed();
    let terms = next.lead.fence().get() - job.lead.fence().get();
    let case = format!("{members:?}, {loss:?}: {took:?}, {terms} terms");
    assert!(took <= timing().promise + ms(sync) * 5 && terms <= 3, "{case}");

    sleep(ms(sync) * 3).await;
    assert!(next.lead.is_valid(), "{case}: the job was interrupted");
}

/// Loses the leader of each kind of cluster in each way. Runs only every `stride`-th of these
/// cases.
fn fail_over_with_syncs_of(sync: u64, stride: usize) {
    let fast = Worker(1);
    let slow = Worker(sync);
    let clusters: [&[Member]; 9] = [
        &[fast, slow, fast],
        &[fast, fast, slow],
        &[slow, slow, slow],
        &[fast, slow, Worker(sync / 3)],
        &[fast, Witness(1), slow],
        &[fast, Witness(sync), fast],
        &[fast, Witness(sync), slow],
        &[fast, fast, fast, slow, slow],
        &[fast, slow, Witness(1), Witness(1), Witness(1)],
    ];
    let losses = [Loss::Crash, Loss::Silence, Loss::SilenceDuringWrite];

    let cases = clusters.into_iter().flat_map(|members| losses.map(|loss| (members, loss)));
    for (members, loss) in cases.step_by(stride) {
        run_case(fail_over(members, sync, loss));
    }
}

#[test]
#[ignore = "slow: .ci/simulate runs it"]
fn work_resumes_with_slow_syncs_in_sampled_clusters() {
    fail_over_with_syncs_of(3_000, 4);
}

mod long {
    #[test]
    #[ignore = "slow: .ci/simulate runs it"]
    fn work_resumes_with_syncs_of_up_to_eight_seconds() {
        for sync in [1_000, 3_000, 8_000] {
            super::fail_over_with_syncs_of(sync, 1);
        }
    }
}

#[test]
#[ignore = "slow: .ci/simulate runs it"]
fn a_slow_or_dead_voter_does_not_delay_an_election_that_can_do_without_it() {
    for is_dead in [false, true] {
        run_case(async {
            let members = [Worker(1), Worker(1), Worker(1), Worker(1), Worker(8_000)];
            let (mut service, _job) = Service::start(&members).await;
            if is_dead {
                service.isolate(4);
            }

            service.isolate(0);
            let lost_at = Instant::now();
            service.next_job().await;
            assert!(lost_at.elapsed() < timing().promise + ms(50), "{:?}", lost_at.elapsed());
        });
    }
}

#[test]
#[ignore = "slow: .ci/simulate runs it"]
fn a_stalled_leader_stays_unless_healthy_members_can_take_over_the_work() {
    let slow = Worker(3_000);
    let clusters = [
        [slow, slow, slow],
        [slow, Witness(1), Witness(1)],
        [slow, slow, Witness(1)],
        [slow, Worker(1), slow],
    ];
    for members in clusters {
        run_case(async {
            let (service, job) = Service::start(&members).await;
            for pause in 0..6 {
                service.electors[0].proclaim("checkpoint").await.expect("the value commits");
                sleep(pause * SECOND).await;
                assert!(job.lead.is_valid(), "{members:?}");
            }
        });
    }
}

#[tokio::test]
async fn a_stalled_leader_yields_to_a_healthy_worker() {
    let (mut service, job) = Service::start(&[Worker(8_000), Witness(1), Worker(1)]).await;

    service.electors[0].proclaim("checkpoint").await.expect("the followers commit it");
    patiently(job.lead.lost()).await;
    job.finish.cancel();

    assert_eq!(service.next_job().await.at, 2);
}

#[test]
fn a_slow_follower_is_reported_and_succeeds_last() {
    for is_planned in [true, false] {
        run_case(async {
            let (mut service, job) = Service::start(&[Worker(1), Worker(2_000), Worker(1)]).await;
            let conditions = service.electors[1].conditions();
            assert!(conditions.iter().any(|it| it.kind == ConditionKind::StorageSlow));

            if is_planned {
                service.stop_after(0, ms(0));
                job.lead.lost().await;
                job.finish.cancel();
            } else {
                service.network.kill(&node(0));
            }
            assert_eq!(service.next_job().await.at, 2, "planned: {is_planned}");
        });
    }
}

#[tokio::test]
async fn a_slow_disk_is_reported_without_any_write() {
    // Its peers never start, so this member only checks its disk.
    let builder = virtual_time::builder(&MemoryNetwork::new(1), 3, 0);
    let member = apply_with_disk(builder, 2 * SECOND).start().await.expect("it starts");

    sleep(30 * SECOND).await;
    assert!(member.conditions().iter().any(|it| it.kind == ConditionKind::StorageSlow));
}

/// A second value queues behind the first, and so needs 80 s.
#[tokio::test]
async fn a_value_that_no_quorum_stores_times_out_and_the_work_goes_on() {
    let elector = virtual_time::single(|builder| apply_with_disk(builder, 40 * SECOND)).await;
    let lead = elector.campaign().await.expect("it leads");

    let began = Instant::now();
    let results = tokio::join!(biased; elector.proclaim("first"), elector.proclaim("second"));

    assert_eq!(results, (Ok(()), Err(ProclaimError::TimedOut)));
    assert_eq!(began.elapsed().as_secs(), 60);
    assert!(lead.is_valid());
}

/// In the last cluster, the two healthy members outrun the slow successor.
#[test]
#[ignore = "slow: .ci/simulate runs it"]
fn a_slow_transfer_reports_its_true_outcome() {
    let slow = Worker(8_000);
    let clusters = [
        // The flag says whether the transfer to member 1 succeeds.
        ([slow, slow, slow], true),
        ([slow, Worker(1), slow], true),
        ([Worker(1), slow, Worker(1)], false),
    ];
    for (members, succeeds) in clusters {
        run_case(async {
            let (mut service, job) = Service::start(&members).await;
            let transfer = job.lead.transfer_to(Some(node(1)));
            patiently(job.lead.lost()).await;
            job.finish.cancel();

            assert_eq!(transfer.await.is_ok(), succeeds, "{members:?}");
            assert_eq!(service.next_job().await.at == 1, succeeds, "{members:?}");
        });
    }
}
