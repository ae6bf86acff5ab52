//! Tests work that ends after a few milliseconds and is started again in a loop. Each run costs an
//! election, so the member must back off between runs. That backoff must delay no handover or
//! failover.
#![cfg(all(feature = "sim", feature = "grpc"))]

use std::future::pending;
use std::time::Duration;

use hustings::transport::memory::MemoryNetwork;
use hustings::{Elector, Leadership};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::support::electors::{first_to_lead, first_to_lead_among};
use crate::support::virtual_time::{members, members_with};
use crate::support::waiting::patiently;

const JOB: Duration = Duration::from_millis(10);
const SECOND: Duration = Duration::from_secs(1);

/// The ways in which short work gives up its leadership.
#[derive(Debug, Clone, Copy)]
enum Ending {
    Returns,
    DropsItsLeadership,
    Resigns,
    ResignsThroughTheElector,
    IsCancelled,
}

async fn run_once(elector: &Elector, ending: Ending) {
    if let Ending::DropsItsLeadership = ending {
        let _lead = elector.campaign().await.expect("it runs");
        return sleep(JOB).await;
    }

    let cancel = &tokio::sync::Notify::new();
    let work = |lead: Leadership| async move {
        sleep(JOB).await;
        match ending {
            Ending::Resigns => lead.resign(),
            Ending::ResignsThroughTheElector => drop(elector.resign().await),
            Ending::IsCancelled => {
                cancel.notify_one();
                pending::<()>().await;
            }
            Ending::Returns | Ending::DropsItsLeadership => {}
        }
        Ok(())
    };
    tokio::select! {
        ended = elector.while_leader(work) => ended.expect("it runs"),
        () = cancel.notified() => {}
    }
}

fn run_in_a_loop(elector: &Elector, ending: Ending) -> JoinHandle<()> {
    let elector = elector.clone();
    tokio::spawn(async move {
        loop {
            run_once(&elector, ending).await;
        }
    })
}

/// Loops short work on all members for 20 s, and returns the term that they reach. The tests expect
/// 8 to 39 terms: the work keeps running, but far less often than its 10 ms would allow.
async fn terms_in_twenty_seconds(all: &[Elector], ending: Ending) -> u64 {
    let loops: Vec<_> = all.iter().map(|elector| run_in_a_loop(elector, ending)).collect();
    sleep(20 * SECOND).await;
    loops.iter().for_each(JoinHandle::abort);
    all[0].view().term.0
}

#[tokio::test]
#[ignore = "slow: .ci/simulate runs it"]
async fn short_work_backs_off_however_it_ends() {
    for ending in [
        Ending::Returns,
        Ending::DropsItsLeadership,
        Ending::Resigns,
        Ending::ResignsThroughTheElector,
        Ending::IsCancelled,
    ] {
        let all = members(&MemoryNetwork::new(1), 3).await;
        let terms = terms_in_twenty_seconds(&all, ending).await;
        assert!((8..40).contains(&terms), "{ending:?}: {terms} terms");
    }
}

#[tokio::test]
#[ignore = "slow: .ci/simulate runs it"]
async fn short_work_backs_off_alone_among_many_and_beside_witnesses() {
    for (size, replicas) in [(1, 1), (7, 7), (3, 1)] {
        let network = MemoryNetwork::new(1);
        let all =
            members_with(&network, size, |at, it| if at < replicas { it } else { it.witness() });
        let terms = terms_in_twenty_seconds(&all.await, Ending::Returns).await;
        assert!((8..40).contains(&terms), "{replicas} replicas of {size}: {terms} terms");
    }
}

#[tokio::test]
async fn a_loop_that_paces_itself_is_not_slowed() {
    let all = members(&MemoryNetwork::new(1), 1).await;
    run_once(&all[0], Ending::Returns).await;

    for _ in 0..10 {
        sleep(SECOND).await;
        let began = Instant::now();
        run_once(&all[0], Ending::Returns).await;
        assert!(began.elapsed() < 5 * JOB, "{:?}", began.elapsed());
    }
}

#[tokio::test]
async fn a_member_that_backs_off_takes_over_at_once_in_a_handover_or_failover() {
    for is_failover in [false, true] {
        let network = MemoryNetwork::new(1);
        let all = members_with(&network, 3, |at, it| if at == 2 { it.witness() } else { it }).await;

        // Repeats short runs until the backoff exceeds 4 s. Then the other replica starts lasting
        // work.
        for run in 0.. {
            let began = Instant::now();
            drop(first_to_lead(&all).await);
            if began.elapsed() > 4 * SECOND {
                break;
            }
            assert!(run < 50, "no run backs off");
        }
        let (leader, lead) = first_to_lead(&all).await;

        let began = Instant::now();
        let leave = async {
            if is_failover {
                network.kill(lead.node());
            } else {
                drop(lead.transfer_to(None));
            }
            patiently(lead.lost()).await;
            drop(lead);
        };
        let other = [1 - leader];
        let _ = tokio::join!(biased; first_to_lead_among(&all, &other), leave);
        assert!(began.elapsed() < SECOND, "failover: {is_failover}, {:?}", began.elapsed());
    }
}

#[tokio::test]
async fn resignations_that_an_operator_asks_for_cause_no_backoff() {
    let all = members(&MemoryNetwork::new(1), 3).await;
    let (mut leader, mut lead) = first_to_lead(&all).await;

    for _ in 0..25 {
        let began = Instant::now();
        let (resigned, _) = tokio::join!(all[leader].resign(), async move { lead.lost().await });
        resigned.expect("it led");
        (leader, lead) = first_to_lead(&all).await;
        assert!(began.elapsed() < SECOND, "{:?}", began.elapsed());
    }
}
