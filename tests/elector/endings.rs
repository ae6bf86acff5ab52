//! The elector's behaviour when work resigns, hands over, gives up, panics or finishes.

use std::future::{pending, ready};
use std::time::Duration;

use hustings::elector::{
    BoxError, Elector, GiveUp, Health, LeadError, Leadership, LossCause, Unready,
};
use hustings::event::{Event, EventKind};
use hustings::transport::memory::MemoryNetwork;
use hustings::types::Time;
use tokio::sync::Notify;

use crate::support::electors::{node, offer_successor};
use crate::support::virtual_time::{self, members, members_with};
use crate::support::waiting::{patiently, until, until_told};
use crate::support::{log, process};

async fn alone() -> Elector {
    members(&MemoryNetwork::new(1), 1).await.remove(0)
}

/// Polls a call once, and drops it.
async fn abandon(call: impl Future) {
    tokio::select! {
        biased;
        _ = call => {}
        () = ready(()) => {}
    }
}

/// The driver shares this thread, so it cannot run between `resign` and the assertions.
#[tokio::test]
async fn resign_invalidates_every_clone_at_once() {
    let network = MemoryNetwork::new(1);
    let electors = members_with(&network, 1, |_, builder| builder.on_current_runtime()).await;
    let lead = patiently(electors[0].campaign()).await.expect("it leads");
    let other = patiently(electors[0].campaign()).await.expect("calls share a leadership");
    lead.resign();
    for lead in [lead, other] {
        assert!(!lead.is_valid() && !lead.is_exclusive() && lead.token().is_cancelled());
        assert_eq!((lead.valid_until(), lead.lost().await), (Time::ZERO, LossCause::Resigning));
    }
    assert!(electors[0].leadership().is_none());
}

#[tokio::test]
async fn a_transfer_that_was_ordered_before_a_resignation_comes_first() {
    let (network, (told, mut successors)) =
        (MemoryNetwork::new(1), tokio::sync::mpsc::unbounded_channel());
    let electors = members_with(&network, 3, |_, builder| {
        let told = told.clone();
        builder.timing(virtual_time::timing()).on_current_runtime().observer(
            move |event: &Event| {
                if let EventKind::TransferStarted { to, .. } = &event.kind {
                    let _ = told.send(to.clone());
                }
            },
        )
    })
    .await;
    let lead = patiently(electors[0].campaign()).await.expect("it leads");
    until("all take part", || electors.iter().all(|member| member.readiness().is_ready())).await;
    offer_successor(&electors[0], &electors[2]).await;
    // The leader refuses a successor until it has a reply from after that member became ready.
    patiently(electors[0].proclaim("x")).await.expect("it leads");
    until_told("the successor has replied", async || {
        let state = electors[0].collective_state().await.expect("it runs");
        state.member(&node(2)).is_some_and(|successor| successor.lag == Some(0))
    })
    .await;
    drop(lead.transfer_to(Some(node(2))));
    lead.resign();
    drop(lead);
    while patiently(successors.recv()).await != Some(node(2)) {}
}

#[tokio::test]
async fn work_that_gives_up_leadership_and_returns_has_not_finished() {
    // `way` selects one of the seven calls below, by which the first run gives up its leadership.
    // Its `Ok` must not count as finished work, so the work runs a second time.
    let run = async |way: u8| {
        let network = MemoryNetwork::new(1);
        let electors = members_with(&network, 3, |_, builder| builder.on_current_runtime()).await;
        let (elector, mut runs) = (&electors[0], 0);
        let successor = &electors[1];
        let work = |lead: Leadership| {
            runs += 1;
            let way = (runs == 1).then_some(way);
            async move {
                offer_successor(elector, successor).await;
                match way {
                    Some(0) => lead.resign(),
                    Some(1) => drop(elector.resign().await),
                    Some(2) => abandon(elector.resign()).await,
                    Some(3) => drop(lead.transfer_to(None)),
                    Some(4) => drop(lead.transfer_to(None).await),
                    Some(5) => drop(elector.transfer_to(None).await),
                    Some(_) => abandon(elector.transfer_to(None)).await,
                    None => {}
                }
                Ok(())
            }
        };
        patiently(elector.while_leader_until(pending::<()>(), work)).await.expect("it finishes");
        assert_eq!(runs, 2, "way {way}");
    };
    tokio::join!(run(0), run(1), run(2), run(3), run(4), run(5), run(6));
}

#[tokio::test]
async fn work_can_finish_after_it_saw_its_transfer_refused() {
    let elector = alone().await;
    let work = async |lead: Leadership| {
        lead.transfer_to(None).await.expect_err("there is no successor");
        elector.transfer_to(None).await.expect_err("there is no successor");
        Ok(())
    };
    patiently(elector.while_leader(work)).await.expect("it finishes");
}

#[derive(Debug, thiserror::Error)]
#[error("cannot migrate: {0}")]
struct Context(#[source] GiveUp);

#[tokio::test]
async fn give_up_stops_the_member_after_a_loss_after_the_signal_or_when_wrapped() {
    for (signals, wraps) in [(false, false), (true, false), (false, true)] {
        let (elector, signal) = (alone().await, Notify::new());
        let work = async |lead: Leadership| -> Result<(), BoxError> {
            if signals {
                signal.notify_one();
            } else {
                lead.resign();
            }
            lead.lost().await;
            let error = GiveUp::new("corrupt");
            Err(if wraps { Context(error).into() } else { error.into() })
        };
        let ended = patiently(elector.while_leader_until(signal.notified(), work)).await;
        let Err(LeadError::Work(error)) = ended else { panic!("{signals} {wraps}: {ended:?}") };
        assert!(error.to_string().ends_with("corrupt") && !error.is::<GiveUp>(), "{error}");
        assert_eq!(elector.health(), Health::Stopped);
    }
}

/// Covers a panic in the work's closure (`way` 0), in its future (1), and while the work drains
/// (2).
#[tokio::test]
async fn a_member_whose_work_panics_has_left_when_the_panic_arrives() {
    for way in 0..3 {
        let elector = alone().await;
        let member = elector.clone();
        let task = tokio::spawn(async move {
            let signal = &Notify::new();
            let work = |lead: Leadership| {
                assert_ne!(way, 0, "on purpose");
                async move {
                    if way == 2 {
                        signal.notify_one();
                        lead.lost().await;
                    }
                    panic!("on purpose")
                }
            };
            member.while_leader_until(signal.notified(), work).await
        });
        assert!(patiently(task).await.expect_err("it panics").is_panic());
        assert_eq!(elector.health(), Health::Stopped, "way {way}");
    }
}

#[tokio::test]
async fn a_member_whose_work_panicked_is_not_ready_until_it_works_again() {
    for campaigns in [false, true] {
        let elector = alone().await;
        let member = elector.clone();
        let task = tokio::spawn(async move {
            if campaigns {
                let _lead = member.campaign().await;
                panic!("on purpose");
            }
            member.while_leader(|_| async { panic!("on purpose") }).await
        });
        assert!(patiently(task).await.expect_err("it panics").is_panic());
        until("it says so", || elector.readiness().reason == Some(Unready::WorkPanicked)).await;
        let _lead = patiently(elector.campaign()).await.expect("it leads again");
        until("it is ready", || elector.readiness().is_ready()).await;
    }
}

#[tokio::test]
async fn the_signal_ends_the_pause_after_a_failure() {
    let (elector, signal, mut runs) = (alone().await, Notify::new(), 0);
    let mut failed_at = tokio::time::Instant::now();
    let work = |_: Leadership| {
        runs += 1;
        if runs == 6 {
            failed_at = tokio::time::Instant::now();
            signal.notify_one();
        }
        async { Err("the database is away".into()) }
    };
    patiently(elector.while_leader_until(signal.notified(), work)).await.expect("a clean end");
    // The pause doubles from 100 ms, so the one after the sixth failure would last 3.2 s.
    assert!(failed_at.elapsed() < Duration::from_millis(3200), "it waited for the sixth pause");
}

#[tokio::test]
async fn leaving_after_finished_work_logs_the_remaining_quorum() {
    if process::passed_in_child() {
        return;
    }
    log::start();
    let (elector, signal) = (alone().await, Notify::new());
    let work = async |lead: Leadership| {
        signal.notify_one();
        lead.lost().await;
        Ok(())
    };
    patiently(elector.while_leader_until(signal.notified(), work)).await.expect("a clean end");
    assert!(!log::all().contains("returned Ok"), "{}", log::all());

    let electors = members(&MemoryNetwork::new(1), 3).await;
    let finishes = electors[0].while_leader_until(pending::<()>(), async |_| Ok(()));
    patiently(finishes).await.expect("it finishes");
    let words = "2 of 3 voters remain, and a quorum needs 2: if one more stops";
    assert!(log::all().contains(words), "{}", log::all());
}
