//! A planned move is refused, and the work goes on, unless its target can run the work.
#![cfg(all(feature = "sim", feature = "grpc"))]

use std::assert_matches;
use std::future::pending;
use std::time::Duration;

use hustings::elector::{DrainError, Willingness, balance};
use hustings::internal::VolatileStorage;
use hustings::transport::memory::MemoryNetwork;
use hustings::{Elector, Leadership, TransferError};
use tokio::time::sleep;

use crate::support::electors::{self, leader_among, node};
use crate::support::fakes::{self, Call, Faults};
use crate::support::site::lead;
use crate::support::virtual_time::{builder, members, members_with};
use crate::support::waiting::until;

/// Long enough for every member to report, and for any automatic handover.
const SETTLE: Duration = Duration::from_secs(2);

/// Why n1 cannot run the work.
#[derive(Debug, Clone, Copy)]
enum Fault {
    Idle,
    Unfit,
    Failed,
    Stopping,
    CutOff,
    Drained,
}

const FAULTS: [Fault; 6] =
    [Fault::Idle, Fault::Unfit, Fault::Failed, Fault::Stopping, Fault::CutOff, Fault::Drained];

fn work(elector: &Elector) {
    let elector = elector.clone();
    let work = async |lead: Leadership| {
        lead.lost().await;
        Ok(())
    };
    tokio::spawn(async move { elector.while_leader(work).await });
}

fn failing_work(elector: &Elector) {
    let elector = elector.clone();
    let work = async |_| Err("broken".into());
    tokio::spawn(async move { elector.while_leader_until(pending::<()>(), work).await });
}

/// Starts n0, which works, n1, which is idle, and the witness n2.
async fn two_replicas(network: &MemoryNetwork) -> Vec<Elector> {
    let all = members_with(network, 3, |at, it| if at == 2 { it.witness() } else { it }).await;
    lead(&all[0]).await;
    all
}

/// Returns the members and the leadership of n0. Where it can, the fault begins last, so that n0
/// has not heard of it yet.
async fn cluster_with(fault: Fault) -> (Vec<Elector>, Leadership) {
    let network = MemoryNetwork::new(1);
    let all = two_replicas(&network).await;
    match fault {
        Fault::Idle => {}
        Fault::Failed => failing_work(&all[1]),
        _ => work(&all[1]),
    }
    sleep(SETTLE).await;

    match fault {
        Fault::Idle => {}
        Fault::Unfit => all[1].set_fit(false, "warming up").expect("it runs"),
        Fault::Failed => {
            all[0].transfer_to(Some(node(1))).await.expect("no failure is known yet");
            sleep(SETTLE).await;
        }
        Fault::Stopping => {
            let stopping = all[1].clone();
            tokio::spawn(async move { stopping.shutdown().await });
        }
        Fault::CutOff => network.isolate(&node(1), &[node(0), node(2)]),
        Fault::Drained => drop(all[1].drain().await.expect("n0 leads")),
    }

    let leadership = all[0].leadership().expect("n0 works");
    (all, leadership)
}

#[tokio::test]
async fn a_transfer_to_a_member_that_cannot_work_is_refused() {
    for fault in FAULTS {
        let (all, leadership) = cluster_with(fault).await;

        for to in [Some(node(1)), Some(node(2)), None] {
            let by_elector = all[0].transfer_to(to.clone()).await;
            let by_leadership = leadership.transfer_to(to.clone()).await;

            assert!(leadership.is_valid(), "{fault:?}, to {to:?}: the work was stopped");
            for outcome in [by_elector, by_leadership] {
                match (fault, &to) {
                    // The error depends on whether n1 still replies.
                    (Fault::Stopping | Fault::CutOff, _) => assert!(outcome.is_err()),
                    (_, Some(_)) => assert_eq!(outcome, Err(TransferError::RunsNoWork)),
                    (_, None) => assert_eq!(outcome, Err(TransferError::NoSuccessor)),
                }
            }
        }
    }
}

#[tokio::test]
#[ignore = "slow: .ci/simulate runs it"]
async fn a_drain_is_refused_if_no_other_member_can_work() {
    for fault in FAULTS {
        let (all, leadership) = cluster_with(fault).await;

        let outcome = all[0].drain().await;

        assert_matches!(outcome, Err(DrainError::LastMember { .. }), "{fault:?}");
        assert!(leadership.is_valid() && !all[0].is_drained(), "{fault:?}");
    }
}

#[tokio::test]
async fn a_forced_drain_moves_the_work_to_an_unfit_member() {
    let (all, _) = cluster_with(Fault::Unfit).await;

    let done = all[0].force_drain().await.expect("it is forced");

    assert_eq!(done.without_work, []);
    until("n1 works", || all[1].leadership().is_some()).await;
}

#[tokio::test]
async fn a_member_that_has_just_become_fit_is_accepted() {
    let (all, _) = cluster_with(Fault::Unfit).await;
    sleep(SETTLE).await;

    all[1].set_fit(true, "").expect("it runs");

    assert_eq!(all[0].transfer_to(None).await.expect("n1 is fit").to, node(1));
}

#[tokio::test]
async fn a_restart_quarantine_does_not_hide_that_the_application_is_down() {
    let network = MemoryNetwork::new(1);
    let mut all = two_replicas(&network).await;
    let leadership = all[0].leadership().expect("n0 works");
    all[1].shutdown().await;
    all[1] = builder(&network, 3, 1).start().await.expect("it restarts");

    // One of these transfers is under way when the quarantine ends.
    for _ in 0..200 {
        all[0].transfer_to(Some(node(1))).await.expect_err("n1 runs no work");
        sleep(SETTLE / 200).await;
    }

    assert!(leadership.is_valid());
}

/// In real time, because the disk blocks its thread.
#[tokio::test]
async fn a_transfer_to_a_member_with_a_stalled_disk_is_refused() {
    let network = MemoryNetwork::new(1);
    let disks: [Faults; 3] = Default::default();
    let all = electors::members_with(&network, 3, |at, builder| {
        builder.storage(disks[at].wrap(VolatileStorage::new()))
    });
    let all = all.await;
    lead(&all[0]).await;
    electors::offer_successor(&all[0], &all[1]).await;
    let leadership = all[0].leadership().expect("n0 works");

    disks[1].set(&[Call::Save], fakes::Fault::Hangs);
    all[0].proclaim("a write for n1").await.expect("n2 stores it");
    until("n1 stalls", || all[1].view().willingness == Willingness::StorageStalled).await;
    let outcome = all[0].transfer_to(Some(node(1))).await;
    disks[1].clear();

    assert_eq!(outcome, Err(TransferError::NoSuccessor));
    assert!(leadership.is_valid());
}

#[tokio::test]
async fn a_cluster_without_work_transfers_and_drains_to_idle_members() {
    let all = members(&MemoryNetwork::new(1), 3).await;
    let leader = leader_among(&all, &[0, 1, 2]).await;
    let next = (leader + 1) % 3;
    sleep(SETTLE).await;

    all[leader].transfer_to(Some(node(next))).await.expect("no work is at stake");
    all[next].drain().await.expect("no work is at stake");
}

/// Returns each member's electors for six groups. n0 and n1 work in three each, and n2 is idle.
async fn six_groups() -> Vec<Vec<Elector>> {
    let network = MemoryNetwork::new(1);
    let names: Vec<String> = (0..6).map(|group| format!("shard-{group}")).collect();
    let mut all = Vec::new();
    for at in 0..3 {
        let started = builder(&network, 3, at).start_groups(names.iter().map(String::as_str));
        all.push(started.await.expect("they start"));
    }

    for group in 0..names.len() {
        lead(&all[group % 2][group]).await;
        work(&all[1 - group % 2][group]);
    }
    all
}

#[tokio::test]
async fn balance_passes_over_an_idle_or_unfit_member_until_it_can_work() {
    let all = six_groups().await;
    sleep(SETTLE).await;
    assert_eq!(balance(&all[0]).await, 0, "n2 is idle");

    for elector in &all[2] {
        elector.set_fit(false, "warming up").expect("it runs");
        work(elector);
    }
    sleep(SETTLE).await;
    assert_eq!(balance(&all[0]).await, 0, "n2 is unfit");

    // Each group has a fitness of its own.
    all[2][4].set_fit(true, "").expect("it runs");
    sleep(SETTLE).await;
    assert_eq!(balance(&all[0]).await, 1);
}

#[tokio::test]
async fn balance_gives_no_group_to_a_member_whose_work_failed_in_another() {
    let all = six_groups().await;
    all[2].iter().for_each(failing_work);
    sleep(SETTLE).await;
    all[0][0].transfer_to(Some(node(2))).await.expect("no failure is known yet");
    sleep(SETTLE).await;

    // One of the two leads the group that failed, and the other has only seen its handover.
    balance(&all[0]).await;
    balance(&all[1]).await;
    sleep(SETTLE).await;

    for elector in &all[2][1..] {
        assert_eq!(elector.view().willingness, Willingness::Willing, "its work was tried");
    }
}
