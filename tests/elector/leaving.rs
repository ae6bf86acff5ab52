//! How work and members end: exits, signals, failures, dropped futures and stalled work.

use std::assert_matches;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use hustings::elector::{
    ConditionKind, Elector, GiveUp, Health, LeadError, Leadership, LossCause, OnStall,
};
use hustings::event::{Event, EventKind, Role};
use hustings::transport::memory::MemoryNetwork;
use tokio::sync::Notify;

use crate::support::electors::{builder, node, shipped};
use crate::support::virtual_time::{self, members, members_with};
use crate::support::waiting::{patiently, until};

/// Runs work whenever this member leads, and counts its starts.
async fn contend(elector: Elector, starts: Arc<AtomicUsize>) {
    let work = |lead: Leadership| {
        starts.fetch_add(1, Ordering::SeqCst);
        async move {
            lead.lost().await;
            Ok(())
        }
    };
    let _ = elector.while_leader(work).await;
}

/// E4: `main` returns right after `while_leader`, which drops the driver. The resignation must have
/// reached the others by then, so that the successor need not wait for the old lease.
#[test]
fn an_exit_right_after_the_work_lets_the_successor_start_without_waiting() {
    let network = MemoryNetwork::new(1);

    // With this delay, a resignation that was only queued would be lost at the exit.
    network.shape_all(|link| link.delay = Duration::from_millis(15)..Duration::from_millis(20));
    let peer_runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let barriers: Arc<Mutex<Vec<Duration>>> = Arc::default();
    let electors = peer_runtime.block_on(async {
        let mut electors = Vec::new();
        for at in 1..3 {
            let barriers = barriers.clone();
            let observer = move |event: &Event| {
                if let EventKind::Elected { barrier } = event.kind {
                    barriers.lock().expect("unpoisoned").push(barrier);
                }
            };
            electors.push(
                builder(&network, 3, at).observer(observer).start().await.expect("it starts"),
            );
        }
        electors
    });

    let starts = Arc::default();
    let main_runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    main_runtime.block_on(async {
        let elector =
            builder(&network, 3, 0).on_current_runtime().start().await.expect("it starts");
        let work = async |_: Leadership| {
            for elector in &electors {
                peer_runtime.spawn(contend(elector.clone(), Arc::clone(&starts)));
            }
            let follow = || {
                electors.iter().all(|elector| elector.view().leader == Some(node(0))).then_some(())
            };
            until("the others know who leads", follow).await;
            barriers.lock().expect("unpoisoned").clear();
            Ok(())
        };
        patiently(elector.while_leader(work)).await.expect("it finishes");
    });

    drop(main_runtime);
    network.kill(&node(0));

    peer_runtime.block_on(until("another works", || starts.load(Ordering::SeqCst) > 0));
    let barriers = barriers.lock().expect("unpoisoned").clone();
    assert_eq!(barriers.first(), Some(&Duration::ZERO), "{barriers:?}");
}

/// E4: the program may exit as soon as `while_leader` returns, so the others must know by then.
#[tokio::test]
async fn while_leader_returns_only_after_the_others_have_heard_the_resignation() {
    let network = MemoryNetwork::new(1);
    network.shape_all(|link| link.delay = Duration::from_millis(60)..Duration::from_millis(70));
    let electors = members_with(&network, 3, |_, builder| builder.timing(shipped())).await;
    let followers = || electors[1..].iter().filter(|it| it.view().leader == Some(node(0))).count();

    let work = async |_: Leadership| {
        until("the others know who leads", || followers() == 2).await;
        Ok(())
    };
    patiently(electors[0].while_leader(work)).await.expect("it finishes");

    assert_eq!(followers(), 0);
}

/// After the signal, the work is polled to its end. The result is `Ok` even if the work fails then.
#[tokio::test]
async fn a_signal_ends_the_work_and_then_the_member() {
    for fails in [false, true] {
        let network = MemoryNetwork::new(1);
        let electors = members(&network, 3).await;
        let (begun, cleaned) = (Notify::new(), AtomicBool::new(false));
        let work = |lead: Leadership| {
            let (begun, cleaned) = (&begun, &cleaned);
            async move {
                begun.notify_one();
                lead.token().cancelled().await;
                tokio::time::sleep(Duration::from_millis(20)).await;
                cleaned.store(true, Ordering::SeqCst);
                if fails { Err("it was disturbed".into()) } else { Ok(()) }
            }
        };

        patiently(electors[0].while_leader_until(begun.notified(), work))
            .await
            .expect("a clean end");

        assert!(cleaned.load(Ordering::SeqCst), "nobody polled the work");
        assert_eq!(electors[0].health(), Health::Stopped);

        let starts = Arc::default();
        tokio::spawn(contend(electors[1].clone(), Arc::clone(&starts)));
        until("another works", || starts.load(Ordering::SeqCst) > 0).await;
    }
}

#[tokio::test]
async fn a_signal_ends_a_member_that_does_not_lead() {
    let network = MemoryNetwork::new(1);
    let alone = virtual_time::builder(&network, 3, 0).start().await.expect("it starts");
    let work = |_: Leadership| async { panic!("nobody elects it") };

    patiently(alone.while_leader_until(async {}, work)).await.expect("a clean end");
    assert_eq!(alone.health(), Health::Stopped);
}

/// Failed work is retried on any member. Success or `GiveUp` ends that member's
/// `while_leader_until`.
#[tokio::test]
async fn failed_work_begins_again_unless_it_gives_up() {
    let network = MemoryNetwork::new(1);
    let electors = members(&network, 3).await;
    let runs = Arc::new(AtomicUsize::new(0));
    let mut members = tokio::task::JoinSet::new();
    for elector in &electors {
        let (elector, runs) = (elector.clone(), runs.clone());
        members.spawn(async move {
            let work = |_: Leadership| {
                let run = runs.fetch_add(1, Ordering::SeqCst);
                async move {
                    match run {
                        0..5 => Err("the database is away for a moment".into()),
                        5 => Ok(()),
                        6 => Err(GiveUp::new("the schema is newer than this program").into()),
                        _ => std::future::pending().await,
                    }
                }
            };
            elector.while_leader_until(std::future::pending::<()>(), work).await
        });
    }

    patiently(members.join_next())
        .await
        .expect("three")
        .expect("no panic")
        .expect("the sixth run finishes");

    let given_up = patiently(members.join_next())
        .await
        .expect("two")
        .expect("no panic")
        .expect_err("it gives up");
    assert_matches!(&given_up, LeadError::Work(why) if why.to_string().contains("schema"));

    until("the last one has left", || {
        (electors.iter().filter(|elector| elector.health() == Health::Stopped).count() == 2)
            .then_some(())
    })
    .await;

    // The remaining member may lead briefly, elected by a member that then left.
    until("one of three is no quorum", || {
        electors.iter().all(|elector| elector.view().role != Role::Leader).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_shutdown_from_another_handle_ends_while_leader_until_cleanly() {
    let network = MemoryNetwork::new(1);
    let elector = virtual_time::builder(&network, 1, 0).start().await.expect("it starts");
    let work = |lead: Leadership| {
        let elector = elector.clone();
        async move {
            elector.shutdown().await;
            lead.lost().await;
            Ok(())
        }
    };

    patiently(elector.while_leader_until(std::future::pending::<()>(), work))
        .await
        .expect("a clean end");
}

/// A `Leadership` that was sent to a dropped `campaign` was never held. The member does not resign,
/// and the next `campaign` gets the same term.
#[tokio::test]
async fn a_campaign_that_is_dropped_keeps_the_leadership() {
    let network = MemoryNetwork::new(1);
    let elector = members(&network, 1).await.remove(0);
    let first = patiently(elector.campaign()).await.expect("it leads").fence();

    // Polls once to register the call, and never takes its result.
    let mut dropped = Box::pin(elector.campaign());
    std::future::poll_fn(|context| {
        let _ = dropped.as_mut().poll(context);
        Poll::Ready(())
    })
    .await;
    let leads_again = || Some(elector.view()).filter(|view| view.works && view.term > first.term());
    let term = until("it works for whoever waits", leads_again).await.term;

    drop(dropped);
    until("nobody works", || !elector.view().works).await;
    assert_eq!((elector.view().role, elector.view().term), (Role::Leader, term));

    let next = patiently(elector.campaign()).await.expect("it leads");
    assert!(next.fence().term() == term && next.is_valid());
}

/// The new instance waits for the dropped one to stop.
#[tokio::test]
async fn a_member_that_was_dropped_can_be_started_again_at_once() {
    let (network, directory) = (MemoryNetwork::new(1), tempfile::tempdir().expect("a directory"));
    for _ in 0..3 {
        let member = builder(&network, 1, 0).data_dir(directory.path()).start();
        let elector = patiently(member).await.expect("its former life leaves");
        patiently(elector.campaign()).await.expect("it leads");
    }
}

/// A child process that was just forked briefly holds the lock that it inherited.
#[cfg(unix)]
#[tokio::test]
async fn a_start_waits_for_a_briefly_held_directory_lock() {
    let (network, directory) = (MemoryNetwork::new(1), tempfile::tempdir().expect("a directory"));
    let held = std::fs::File::create(directory.path().join("lock")).expect("a file");
    held.lock().expect("nobody has it");

    let mut member = Box::pin(builder(&network, 1, 0).data_dir(directory.path()).start());
    let first_poll = std::future::poll_fn(|context| Poll::Ready(member.as_mut().poll(context)));
    assert!(first_poll.await.is_pending(), "it looks again");

    drop(held);
    patiently(member).await.expect("nobody has it any more");
}

/// The `WorkStalled` condition ends when the work calls `alive`.
#[tokio::test]
async fn work_without_progress_is_reported_and_keeps_its_leadership() {
    let network = MemoryNetwork::new(1);
    let limit = Duration::from_millis(200);
    let elector =
        members_with(&network, 1, |_, builder| builder.work_timeout(limit, OnStall::Warn))
            .await
            .remove(0);
    let lead = patiently(elector.campaign()).await.expect("it leads");

    until("it is stalled", || elector.readiness().working == "stalled").await;
    until("the condition is told", || {
        elector
            .conditions()
            .iter()
            .any(|condition| condition.kind == ConditionKind::WorkStalled)
            .then_some(())
    })
    .await;
    let state = elector.collective_state().await.expect("it runs");
    let age = state.member(&node(0)).and_then(|member| member.work_age).expect("it works");
    assert!(age >= limit && elector.readiness().is_ready() && lead.is_valid());

    until("it is well", || {
        lead.alive();
        (elector.readiness().working == "yes" && elector.conditions().is_empty()).then_some(())
    })
    .await;
    assert!(lead.is_valid());
}

/// With `OnStall::HandOver`, hung work loses its leadership and starts again in a later term.
#[tokio::test]
async fn stalled_work_is_handed_over_if_configured() {
    let network = MemoryNetwork::new(1);
    let electors = members_with(&network, 3, |_, builder| {
        builder
            .work_timeout(Duration::from_millis(300), OnStall::HandOver)
            .drain_limit(Duration::from_millis(100))
    })
    .await;

    let leads: Arc<Mutex<Vec<Leadership>>> = Arc::default();
    for elector in electors {
        let leads = leads.clone();
        tokio::spawn(async move {
            let work = |lead: Leadership| {
                leads.lock().expect("unpoisoned").push(lead);
                std::future::pending()
            };
            elector.while_leader(work).await
        });
    }

    let second =
        until("work begins again", || leads.lock().expect("unpoisoned").get(1).cloned()).await;
    let first = leads.lock().expect("unpoisoned")[0].clone();
    assert_eq!(patiently(first.lost()).await, LossCause::WorkStalled);
    assert!(second.fence() > first.fence());
}
