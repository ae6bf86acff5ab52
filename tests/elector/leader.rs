//! Observing the current leader from code outside the work.

use std::assert_matches;

use hustings::elector::{Elector, StartError, TransferError};
use hustings::message::ADVERTISED_LEN_MAX;
use hustings::transport::memory::MemoryNetwork;

use crate::support::electors::{node, stop};
use crate::support::virtual_time::{builder, members_with};
use crate::support::waiting::{patiently, until, until_told};

async fn work_until_lost(elector: Elector) {
    let _ = elector
        .while_leader(async |lead| {
            lead.lost().await;
            Ok(())
        })
        .await;
}

/// Waits until all `electors` agree on the leader and its advertised value. Returns its index.
async fn agreed(electors: &[&Elector]) -> usize {
    until("all know the leader and its address", || {
        let leaders: Option<Vec<_>> = electors.iter().map(|elector| elector.leader()).collect();
        let leaders = leaders?;
        let leader = leaders.first()?;
        let at = (0..3).find(|at| leader.node == node(*at))?;
        let says = format!("http://n{at}");
        let agree = leaders.iter().all(|known| {
            (&known.node, known.term) == (&leader.node, leader.term)
                && known.advertised.as_ref() == Some(&says)
        });
        agree.then_some(at)
    })
    .await
}

#[tokio::test]
async fn the_advertised_value_is_known_after_a_restart_and_a_transfer() {
    let network = MemoryNetwork::new(1);
    let advertising =
        |at: usize, builder: hustings::ElectorBuilder| builder.advertise(format!("http://n{at}"));
    let mut electors = members_with(&network, 3, advertising).await;
    let work = electors.iter().map(|elector| tokio::spawn(work_until_lost(elector.clone())));
    let work: Vec<_> = work.collect();
    let first = agreed(&electors.iter().collect::<Vec<_>>()).await;

    // A restarted member must learn the advertised value again.
    let anew = (first + 1) % 3;
    patiently(electors[anew].shutdown()).await;
    network.kill(&node(anew));
    let started = advertising(anew, builder(&network, 3, anew)).start().await;
    electors[anew] = started.expect("it starts");
    let all: Vec<_> = electors.iter().collect();
    let leader = agreed(&all).await;

    // The next leader has an address of its own.
    let next = (0..3).find(|at| *at != leader && *at != anew).expect("a third");
    // The leader refuses until it has heard that the successor is willing.
    let transfer = async || match electors[leader].transfer_to(Some(node(next))).await {
        Err(TransferError::NoSuccessor) => None,
        outcome => Some(outcome),
    };
    until_told("a successor", transfer).await.expect("it hands over");
    assert_eq!(agreed(&all).await, next);
    stop(&electors).await;
    for work in work {
        patiently(work).await.expect("no panic");
    }
}

#[tokio::test]
async fn an_advertised_value_that_is_too_long_is_refused() {
    let network = MemoryNetwork::new(1);
    let long = "x".repeat(ADVERTISED_LEN_MAX + 1);
    let error = builder(&network, 1, 0).advertise(long).start().await.expect_err("too long");
    assert_matches!(error, StartError::TooLong { len: 1025, max: 1024, .. });
}

#[tokio::test]
async fn the_elector_exposes_the_leadership_only_while_the_work_runs() {
    let network = MemoryNetwork::new(1);
    let elector = builder(&network, 1, 0).start().await.expect("it starts");
    assert!(elector.leadership().is_none());
    let (end, ended) = tokio::sync::oneshot::channel::<()>();
    let (beside, mut ended) = (elector.clone(), Some(ended));
    let work = tokio::spawn(async move {
        let work = beside.while_leader(|_| {
            let ended = ended.take().expect("it works once");
            async move {
                let _ = ended.await;
                Ok(())
            }
        });
        work.await
    });
    let lead = until("work runs", || elector.leadership()).await;
    assert!(lead.is_exclusive());
    end.send(()).expect("the work waits for it");
    patiently(work).await.expect("no panic").expect("it is done");
    assert!(elector.leadership().is_none() && !lead.is_valid(), "a view keeps nothing alive");
    patiently(elector.shutdown()).await;
}

/// The leader knows the status that each member has set, until that status is cleared.
#[tokio::test]
async fn the_status_of_each_member_reaches_the_leader() {
    let network = MemoryNetwork::new(1);
    let electors = members_with(&network, 3, |_, builder| builder).await;
    let leader = until("a leader", || {
        let leader = electors[0].leader()?.node;
        electors.iter().find(|elector| elector.readiness().node == leader)
    })
    .await;
    let says = async |wanted: [Option<&str>; 3]| {
        until_told("the leader knows what each says", async || {
            let known = leader.collective_state().await.expect("it runs").members;
            known.iter().map(|member| member.status.as_deref()).eq(wanted)
        })
        .await;
    };
    says([None; 3]).await;
    for (elector, status) in electors.iter().zip(["warming up", "queue 7", "queue 9"]) {
        elector.set_status(status).expect("it runs");
    }
    says([Some("warming up"), Some("queue 7"), Some("queue 9")]).await;
    for elector in &electors[..2] {
        elector.set_status("").expect("it runs");
    }
    says([None, None, Some("queue 9")]).await;
    stop(&electors).await;
}
