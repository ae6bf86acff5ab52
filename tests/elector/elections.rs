//! Tests elections, leader-only work and the end of a leadership, on an in-memory network.
//!
//! A *guard* is a `Leadership` handle: the member counts as working until it is dropped. A `Brake`
//! stalls a member's driver. Ids such as F2 name the rules in `src/properties.md`.

use std::assert_matches;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::support::brake::{Brake, Braked};
use crate::support::cluster::MemoryCluster;
use crate::support::electors::{first_to_lead, first_to_lead_among, node, shipped};
use crate::support::fakes::{Call, Fault, Faults, Recorder};
use crate::support::waiting::{PATIENCE, patiently, until, until_told};
use hustings::config::Timing;
use hustings::elector::{
    Cause, Elector, ElectorBuilder, LeadError, Leadership, LossCause, ProclaimError, ResignError,
    StartError, StartWhen, TransferError,
};
use hustings::event::{Ballot, Event, EventKind, Role, StopCause};
use hustings::internal::VolatileStorage;
use hustings::message::Verdict;
use hustings::observer::explain::{Answered, ElectionSummary, Perspective, Question};
use hustings::transport::memory::MemoryNetwork;
use hustings::types::NodeId;
use tokio::sync::{mpsc, oneshot};

#[tokio::test]
async fn three_members_elect_one_exclusive_leader() {
    let cluster = MemoryCluster::start(3).await;
    let leader = cluster.leader().await;
    let view = cluster.electors[leader].view();
    assert_eq!(view.election_id.as_deref(), Some(format!("test/main/{}", view.term.0).as_str()));
    let lead = patiently(cluster.electors[leader].campaign()).await.expect("the leader leads");
    assert!(lead.is_valid() && lead.is_exclusive());
    assert_eq!(lead.fence().get(), cluster.electors[leader].view().term.0);
    patiently(lead.verify()).await.expect("a quorum agrees");
}

#[tokio::test]
async fn work_runs_on_one_member_at_a_time() {
    let cluster = MemoryCluster::start(3).await;
    let running = Arc::new(AtomicUsize::new(0));
    let most = Arc::new(AtomicUsize::new(0));
    let mut tasks = tokio::task::JoinSet::new();
    let (began, mut begun) = mpsc::channel(8);
    for elector in cluster.electors.clone() {
        let (running, most, began) = (running.clone(), most.clone(), began.clone());
        tasks.spawn(async move {
            elector
                .while_leader(|lead| {
                    let (running, most, began) = (running.clone(), most.clone(), began.clone());
                    async move {
                        most.fetch_max(
                            running.fetch_add(1, Ordering::SeqCst) + 1,
                            Ordering::SeqCst,
                        );
                        let _ = began.send(lead.fence()).await;
                        lead.token().cancelled().await;
                        running.fetch_sub(1, Ordering::SeqCst);
                        Ok(())
                    }
                })
                .await
        });
    }
    let first = patiently(begun.recv()).await.expect("work runs");
    let leader = cluster.leader().await;
    patiently(cluster.electors[leader].resign()).await.expect("the leader resigns");
    let second = patiently(begun.recv()).await.expect("work runs again");
    assert!(second > first);
    assert_eq!(most.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn another_takes_over_from_a_killed_leader_and_the_fence_grows() {
    let cluster = MemoryCluster::start(3).await;
    let (old, lead) = first_to_lead(&cluster.electors).await;
    cluster.network.kill(&node(old));
    let (new, successor) = first_to_lead_among(&cluster.electors, &cluster.others(old)).await;
    assert!(new != old && successor.fence() > lead.fence());
    assert!(!lead.is_valid(), "exclusive means that the old lease is over");
    let cause = patiently(lead.lost()).await;
    assert_matches!(cause, LossCause::LeaseLapsed | LossCause::Ended(_));
}

#[tokio::test]
async fn a_cut_off_leader_loses_its_work_before_its_lease_ends() {
    let cluster = MemoryCluster::start(3).await;
    let leader = cluster.leader().await;
    let lead = patiently(cluster.electors[leader].campaign()).await.expect("it leads");
    let (dropped, was_dropped) = oneshot::channel::<()>();
    let elector = cluster.electors[leader].clone();
    let mut dropped = Some(dropped);
    let work = tokio::spawn(async move {
        elector
            .while_leader(|lead| {
                let alarm = dropped.take();
                async move {
                    let _alarm = alarm;
                    let _lead = lead;
                    std::future::pending().await
                }
            })
            .await
    });
    cluster.isolate(leader);
    patiently(was_dropped).await.expect_err("the work is dropped although it ignores its token");
    assert!(lead.token().is_cancelled() && !lead.is_valid());
    assert!(!work.is_finished(), "the work was dropped, and not the whole call");
    work.abort();
}

#[tokio::test]
async fn resigning_is_refused_to_a_follower_and_waits_for_the_work() {
    let cluster = MemoryCluster::start(3).await;
    let (leader, lead) = first_to_lead(&cluster.electors).await;
    let follower = cluster.others(leader)[0];
    let refused = patiently(cluster.electors[follower].resign()).await;
    assert_matches!(refused, Err(ResignError::NotLeader { .. }));

    let mut resigning = tokio::spawn({
        let elector = cluster.electors[leader].clone();
        async move { elector.resign().await }
    });
    assert_eq!(patiently(lead.lost()).await, LossCause::Resigning);
    assert!(!lead.is_valid(), "the guard is revoked at once");
    // Heartbeats go on while work drains: nobody else can lead yet, and the call has not returned.
    assert!(tokio::time::timeout(Duration::from_millis(400), &mut resigning).await.is_err());
    assert_eq!(cluster.electors[follower].view().leader, Some(node(leader)));
    drop(lead);
    patiently(resigning).await.expect("no panic").expect("it resigned");
}

#[tokio::test]
async fn transfers_have_typed_outcomes() {
    let cluster = MemoryCluster::start(3).await;
    let leader = cluster.leader().await;
    let (follower, other) = (cluster.others(leader)[0], cluster.others(leader)[1]);
    let refused = patiently(cluster.electors[follower].transfer_to(None)).await;
    assert_matches!(refused, Err(TransferError::NotLeader { .. }));
    let stranger = NodeId::new("stranger").expect("a name");
    // Only an established leader validates the transfer's target.
    let (leader, lead) = first_to_lead(&cluster.electors).await;
    let refused = patiently(cluster.electors[leader].transfer_to(Some(stranger))).await;
    assert_eq!(refused, Err(TransferError::NotAVoter));
    assert!(lead.is_valid(), "a refused transfer changes nothing");
    let fence = lead.fence();
    drop(lead);

    // Dropping the guard resigned: transfer from whoever leads next.
    let (leader, lead) = first_to_lead(&cluster.electors).await;
    assert!(lead.fence() > fence);
    let to = if leader == other { follower } else { other };
    // A leader is exclusive with one follower's promise. The successor may be the other follower,
    // whose first reply is still in flight.
    let transfer = until_told("the successor is in contact", async || {
        let mut transfer = tokio::spawn(lead.transfer_to(Some(node(to))));
        tokio::select! {
            biased;
            cause = lead.lost() => { assert_eq!(cause, LossCause::Transferring); Some(transfer) }
            refused = &mut transfer => {
                let refused = refused.expect("no panic");
                assert_matches!(
                    refused,
                    Err(TransferError::NoSuccessor | TransferError::CalledOff)
                );
                None
            }
        }
    })
    .await;
    let fence = lead.fence();
    drop(lead);
    let done = patiently(transfer).await.expect("no panic").expect("it completes");
    assert_eq!(done.to, node(to));
    // The leader is now the transfer's target, or a later leader on an overloaded machine.
    let (_, lead) = first_to_lead(&cluster.electors).await;
    assert!(lead.fence() > fence);
}

#[tokio::test]
async fn shutdown_drains_the_work_first_and_hands_over() {
    let cluster = MemoryCluster::start(3).await;
    let leader = cluster.leader().await;
    let order = Arc::new(Mutex::new(Vec::new()));
    let (began, begun) = oneshot::channel();
    let mut began = Some(began);
    let work = tokio::spawn({
        let (elector, order) = (cluster.electors[leader].clone(), order.clone());
        async move {
            elector
                .while_leader(|lead| {
                    let (order, began) = (order.clone(), began.take());
                    async move {
                        let _ = began.map(|began| began.send(()));
                        lead.token().cancelled().await;
                        // Longer than a lease: heartbeats must go on meanwhile.
                        tokio::time::sleep(MemoryCluster::virtual_timing().promise * 2).await;
                        order.lock().expect("unpoisoned").push("work ended");
                        Ok(())
                    }
                })
                .await
        }
    });
    patiently(begun).await.expect("work runs");
    let follower = cluster.others(leader)[0];
    let mut watch = cluster.electors[follower].watch();
    patiently(cluster.electors[leader].shutdown()).await;
    order.lock().expect("unpoisoned").push("shut down");
    assert_matches!(patiently(work).await.expect("no panic"), Err(LeadError::Stopped));
    assert_eq!(*order.lock().expect("unpoisoned"), ["work ended", "shut down"]);
    assert_eq!(cluster.electors[leader].view().role, Role::Stopped);
    let is_new =
        |view: &hustings::elector::View| view.leader.as_ref().is_some_and(|by| *by != node(leader));
    patiently(watch.wait_for(is_new)).await.expect("another leads");
    assert_matches!(patiently(cluster.electors[leader].campaign()).await, Err(LeadError::Stopped));
}

#[tokio::test]
async fn work_that_fails_resigns_and_returns_its_error() {
    let cluster = MemoryCluster::start(3).await;
    let leader = cluster.leader().await;
    let elector = &cluster.electors[leader];
    let term = elector.view().term;
    let failed = patiently(elector.while_leader(async |_| Err("the disk is on fire".into()))).await;
    let Err(LeadError::Work(error)) = failed else { panic!("{failed:?}") };
    assert_eq!(error.to_string(), "the disk is on fire");
    until("it resigned", || {
        (elector.view().role != Role::Leader || elector.view().term > term).then_some(())
    })
    .await;
}

#[tokio::test]
async fn work_that_finishes_resigns_and_returns() {
    let cluster = MemoryCluster::start(1).await;
    let elector = &cluster.electors[0];
    let mut fences = Vec::new();
    for _ in 0..3 {
        let done = elector.while_leader(|lead| {
            fences.push(lead.fence());
            async { Ok(()) }
        });
        patiently(done).await.expect("finished");
    }
    assert!(fences.is_sorted_by(|a, b| a < b), "a finished term is not led again: {fences:?}");
}

#[tokio::test]
async fn a_panic_drops_the_work_and_then_resigns() {
    let cluster = MemoryCluster::start(1).await;
    let elector = cluster.electors[0].clone();
    let (dropped, was_dropped) = oneshot::channel::<()>();
    let mut dropped = Some(dropped);
    let (told, fence) = oneshot::channel();
    let mut told = Some(told);
    let work = tokio::spawn(async move {
        elector
            .while_leader(|lead| {
                let _ = told.take().map(|told| told.send(lead.fence()));
                let alarm = dropped.take();
                async move {
                    let _alarm = alarm;
                    panic!("on purpose")
                }
            })
            .await
    });
    assert!(patiently(work).await.expect_err("it panicked").is_panic());
    patiently(was_dropped).await.expect_err("the work was dropped");
    let fence = patiently(fence).await.expect("it led");
    let next = patiently(cluster.electors[0].campaign()).await.expect("it leads again");
    assert!(next.fence() > fence, "it resigned");
}

#[tokio::test]
async fn dropping_while_leader_resigns() {
    let cluster = MemoryCluster::start(1).await;
    let elector = cluster.electors[0].clone();
    let (told, fence) = oneshot::channel();
    let mut told = Some(told);
    {
        let work = elector.while_leader(|lead| {
            let _ = told.take().map(|told| told.send(lead.fence()));
            async move {
                lead.token().cancelled().await;
                Ok(())
            }
        });
        tokio::select! {
            _ = work => panic!("nothing ends it"),
            fence = patiently(fence) => { fence.expect("it led"); }
        }
    }
    let mut watch = elector.watch();
    let term = elector.view().term;
    patiently(watch.wait_for(|view| view.term > term || view.role != Role::Leader))
        .await
        .expect("it resigned");
}

#[tokio::test]
async fn the_last_elector_dropped_leaves_in_the_background() {
    let mut cluster = MemoryCluster::start(3).await;
    let leader = cluster.leader().await;
    let mut watch = cluster.electors[leader].watch();
    drop(cluster.electors.remove(leader));
    while patiently(watch.changed()).await.is_some() {}
    assert_eq!(
        (watch.current().role, watch.current().cause),
        (Role::Stopped, Cause::Stopped(StopCause::Shutdown))
    );
}

/// A slow subscriber sees the newest state, and the core does not wait for it.
#[tokio::test]
async fn a_slow_watcher_gets_the_newest_view_and_a_slow_stream_counts_drops() {
    let fast = |_, builder: ElectorBuilder| builder.timing(Timing::of(Duration::from_millis(5)));
    let cluster = MemoryCluster::start_with(1, fast).await;
    let elector = &cluster.electors[0];
    let mut watch = elector.watch();
    let mut events = elector.events();
    let mut last = None;
    for _ in 0..150 {
        let lead = patiently(elector.campaign()).await.expect("it leads");
        last = Some(lead.fence());

        // Work that gave up its leadership by itself would be backed off.
        let work = async move { lead.lost().await };
        let _ = tokio::join!(elector.resign(), work);
    }
    let newest = last.expect("it led");
    let seen = patiently(watch.changed()).await.expect("it runs");
    assert!(seen.term >= newest.term(), "{seen:?}");
    patiently(events.next()).await.expect("an event");
    assert!(events.dropped() > 0);
}

/// F2: work stops only if it has started, and ends before the next run begins.
#[tokio::test]
async fn each_run_of_the_work_ends_before_the_next_begins() {
    let cluster = MemoryCluster::start(1).await;
    let log = Arc::new(Mutex::new(Vec::new()));
    let work = tokio::spawn({
        let (elector, log) = (cluster.electors[0].clone(), log.clone());
        async move {
            elector
                .while_leader(|lead| {
                    let log = log.clone();
                    async move {
                        log.lock().expect("unpoisoned").push(("start", lead.fence()));
                        lead.lost().await;
                        tokio::task::yield_now().await;
                        log.lock().expect("unpoisoned").push(("stop", lead.fence()));
                        Ok(())
                    }
                })
                .await
        }
    });
    for _ in 0..5 {
        let started = log.lock().expect("unpoisoned").len();
        until("work runs again", || {
            let log = log.lock().expect("unpoisoned");
            (log.len() > started || log.last().is_some_and(|(what, _)| *what == "start"))
                .then_some(())
        })
        .await;
        let _ = patiently(cluster.electors[0].resign()).await;
    }
    patiently(cluster.electors[0].shutdown()).await;
    let _ = patiently(work).await;
    let log = log.lock().expect("unpoisoned");
    assert!(log.len() >= 6, "{log:?}");
    for pair in log.chunks(2) {
        let [(first, started), (second, stopped)] = pair else {
            panic!("a start without a stop: {log:?}")
        };
        assert_eq!((*first, *second, started), ("start", "stop", stopped), "{log:?}");
    }
    assert!(log.chunks(2).is_sorted_by(|a, b| a[0].1 < b[0].1), "{log:?}");
}

/// A process does not lead again while it still holds the guard of its previous term.
#[tokio::test]
async fn a_held_guard_blocks_the_next_campaign_after_a_resignation() {
    let cluster = MemoryCluster::start(1).await;
    let lead = patiently(cluster.electors[0].campaign()).await.expect("it leads");
    lead.resign();
    patiently(lead.lost()).await;
    let next = cluster.electors[0].campaign();
    tokio::pin!(next);
    assert!(tokio::time::timeout(Duration::from_millis(300), &mut next).await.is_err());
    let old = lead.fence();
    drop(lead);
    assert!(patiently(next).await.expect("it leads again").fence() > old);
}

/// A guard that is still held also blocks the next leadership if its lease has lapsed.
#[tokio::test]
async fn a_held_guard_blocks_the_next_campaign_after_a_lapsed_lease() {
    let cluster = MemoryCluster::start(2).await;
    let (a, lead) = first_to_lead(&cluster.electors).await;
    cluster.isolate(a);
    patiently(lead.lost()).await;
    let mut watch = cluster.electors[a].watch();
    patiently(watch.wait_for(|view| view.role != Role::Leader)).await.expect("it steps down");
    cluster.network.heal_all();
    until_told("the other leads, and refuses to hand over", async || {
        let refused = patiently(cluster.electors[1 - a].transfer_to(Some(node(a)))).await;
        (refused == Err(TransferError::WorkRunning)).then_some(())
    })
    .await;
    let next = cluster.electors[a].campaign();
    tokio::pin!(next);
    assert!(
        tokio::time::timeout(MemoryCluster::virtual_timing().promise * 3, &mut next).await.is_err(),
        "two guards in one process"
    );
    let old = lead.fence();
    drop(lead);
    // The other member has no `campaign` call waiting, so it hands over automatically.
    assert!(patiently(next).await.expect("it leads").fence() > old);
}

#[tokio::test]
async fn a_proclaimed_value_reaches_every_member() {
    let cluster = MemoryCluster::start(3).await;
    let (leader, lead) = first_to_lead(&cluster.electors).await;
    let follower = cluster.others(leader)[0];
    until("the follower knows who leads", || cluster.electors[follower].view().leader).await;
    let refused = patiently(cluster.electors[follower].proclaim("x")).await;
    assert_matches!(refused, Err(ProclaimError::NotLeader { leader: Some(_) }));
    let too_long = patiently(cluster.electors[leader].proclaim(vec![0; 70_000])).await;
    assert_matches!(too_long, Err(ProclaimError::TooLong { len: 70_000, .. }));
    patiently(cluster.electors[leader].proclaim("http://here")).await.expect("committed");
    for elector in &cluster.electors {
        until("everyone knows", || (elector.proclaimed()? == "http://here").then_some(())).await;
    }
    assert!(lead.is_valid());
}

/// A panic in one observer affects neither the elector nor other observers.
#[tokio::test]
async fn an_observer_that_panics_is_removed_and_the_others_continue() {
    let (seen, panicked) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let cluster = MemoryCluster::start_with(1, |_, builder| {
        let (seen, panicked) = (seen.clone(), panicked.clone());
        let panics = move |_: &Event| {
            panicked.fetch_add(1, Ordering::SeqCst);
            panic!("on purpose");
        };
        builder.observer(panics).observer(move |_: &Event| {
            seen.fetch_add(1, Ordering::SeqCst);
        })
    })
    .await;
    patiently(cluster.electors[0].campaign()).await.expect("it leads all the same");
    until("the other sees the rest", || seen.load(Ordering::SeqCst) > 1).await;
    assert_eq!(panicked.load(Ordering::SeqCst), 1, "it got another event");
}

#[tokio::test]
async fn events_come_in_order_without_gaps() {
    let recorder = Recorder::default();
    let cluster =
        MemoryCluster::start_with(1, |_, builder| builder.observer(recorder.clone())).await;
    for _ in 0..3 {
        patiently(cluster.electors[0].campaign()).await.expect("it leads");
    }
    patiently(cluster.electors[0].shutdown()).await;
    let events = recorder.events();
    assert!(events.iter().map(|event| event.sequence).eq(1..=events.len() as u64));
    assert_matches!(events.first().map(|event| &event.kind), Some(EventKind::Started { .. }));
    assert_matches!(events.last().map(|event| &event.kind), Some(EventKind::Stopped { .. }));
}

#[tokio::test]
async fn electors_on_the_current_runtime_elect_a_leader() {
    let cluster = MemoryCluster::start_in_real_time(&MemoryNetwork::new(1), 3, |_, it| {
        it.on_current_runtime()
    })
    .await;
    let (_, lead) = first_to_lead(&cluster.electors).await;
    assert!(lead.is_valid());
}

#[tokio::test]
async fn work_may_start_once_elected() {
    let cluster =
        MemoryCluster::start_with(3, |_, builder| builder.start_when(StartWhen::Elected)).await;
    let (_, lead) = first_to_lead(&cluster.electors).await;
    assert_eq!(lead.started_when(), StartWhen::Elected);
}

/// A restarted node resumes from its state file. `shutdown` releases the data directory's lock
/// before it returns.
#[tokio::test]
async fn a_cluster_on_disk_survives_a_restart_of_everyone() {
    let directory = tempfile::tempdir().expect("a directory");
    let on_disk = |at: usize, builder: ElectorBuilder| {
        builder.data_dir(directory.path().join(node(at).as_str()))
    };
    let cluster = MemoryCluster::start_with(3, on_disk).await;
    let (leader, lead) = first_to_lead(&cluster.electors).await;
    let fence = lead.fence();
    patiently(cluster.electors[leader].proclaim("kept")).await.expect("committed");
    drop(lead);
    cluster.stop().await;
    let cluster = MemoryCluster::start_with(3, on_disk).await;
    let (leader, lead) = first_to_lead(&cluster.electors).await;
    assert!(lead.fence() > fence);
    assert_eq!(cluster.electors[leader].proclaimed().as_deref(), Some(b"kept".as_slice()));
}

#[tokio::test]
async fn an_incomplete_builder_names_the_missing_setting() {
    let network = MemoryNetwork::new(1);
    let missing =
        |builder: ElectorBuilder| async { builder.start().await.expect_err("incomplete") };
    let error = missing(Elector::builder().node("n0").members(["n0"]).volatile()).await;
    assert_matches!(error, StartError::Missing { what: "cluster", .. });
    let error = missing(Elector::builder().cluster("test").members(["n0"]).volatile()).await;
    assert_matches!(error, StartError::Missing { what: "node", .. });
    let error = missing(Elector::builder().cluster("test").node("n0").volatile()).await;
    assert_matches!(error, StartError::Missing { what: "peers", .. });
    let transport = network.transport(&node(0));
    let error =
        missing(Elector::builder().cluster("test").node("n0").members(["n0"]).transport(transport))
            .await;
    assert_matches!(error, StartError::Missing { what: "storage", .. });
    let error =
        missing(Elector::builder().cluster("test").node("n0").members(["n0"]).volatile()).await;
    let what_is_built_in = if cfg!(feature = "grpc") { "listen" } else { "transport" };
    assert_matches!(error, StartError::Missing { what, .. } if what == what_is_built_in);
    let error =
        missing(Elector::builder().cluster("te st").node("n0").members(["n0"]).volatile()).await;
    assert_eq!(error.code(), "bad_name");
    let builder = Elector::builder().cluster("test").node("n0").members(["n0"]).volatile();
    let error = missing(builder.timing(Timing::of(Duration::MAX))).await;
    assert_eq!(error.code(), "timing_range");
}

/// `explain` needs no trace collector: the candidate knows every voter's verdict, and each voter
/// knows its own.
#[tokio::test]
async fn an_election_is_explained_with_each_voters_verdict() {
    let cluster = MemoryCluster::start(3).await;
    let leader = cluster.leader().await;
    let won = |election: &ElectionSummary| {
        let campaign = election.campaign()?;
        let votes = campaign.rounds.iter().find(|round| round.ballot == Ballot::Vote)?;
        let granted = |question: &&Question| {
            matches!(&question.answer, Answered::Reply { verdict: Verdict::Granted, .. })
        };
        (votes.requests.len() == 2 && votes.requests.iter().filter(granted).count() >= 1)
            .then_some(())
    };
    until("the leader can tell who granted", || {
        cluster.electors[leader].explain().iter().find_map(won)
    })
    .await;
    for follower in cluster.others(leader) {
        let answered = |election: &ElectionSummary| match &election.perspective {
            Perspective::Voter(asked) => {
                asked.answers.iter().find(|given| given.verdict == Verdict::Granted).map(drop)
            }
            Perspective::Candidate(_) => None,
        };
        let elector = &cluster.electors[follower];
        until("a voter can tell what it answered", || elector.explain().iter().find_map(answered))
            .await;
    }
}

#[tokio::test]
async fn the_journal_holds_every_event_when_shutdown_returns() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("n0.jsonl");
    let cluster = MemoryCluster::start_with(1, |_, builder| builder.journal(&file)).await;
    patiently(cluster.electors[0].campaign()).await.expect("it leads");
    patiently(cluster.electors[0].shutdown()).await;
    let text = std::fs::read_to_string(&file).expect("a journal");
    assert!(
        text.contains("\"elected\"")
            && text.lines().last().is_some_and(|line| line.contains("\"stopped\"")),
        "{text}"
    );
}

/// A leader's guard becomes invalid while its driver is stalled. On resuming, the
/// member emits `Paused`, and handles incoming messages before it considers a campaign.
#[tokio::test]
async fn a_stalled_leader_resumes_as_a_follower_without_campaigning() {
    let brakes = [Brake::default(), Brake::default(), Brake::default()];
    let (network, recorder) = (MemoryNetwork::new(1), <[Recorder; 3]>::default());
    let cluster = MemoryCluster::start_in_real_time(&network, 3, |at, builder| {
        let transport = Braked(network.transport(&node(at)), brakes[at].clone());
        builder.transport(transport).observer(recorder[at].clone())
    })
    .await;
    let (old, lead) = first_to_lead(&cluster.electors).await;
    brakes[old].set(true);
    until("it stands still", || brakes[old].is_blocking()).await;
    let elector = cluster.electors[old].clone();
    let proclaimed = tokio::spawn(async move { elector.proclaim("late").await });
    let (new, successor) = first_to_lead_among(&cluster.electors, &cluster.others(old)).await;
    assert!(!lead.is_valid(), "no driver had to say it");
    brakes[old].set(false);
    let mut watch = cluster.electors[old].watch();
    patiently(watch.wait_for(|view| view.leader == Some(node(new))))
        .await
        .expect("it follows the new leader");
    assert!(patiently(proclaimed).await.expect("no panic").is_err());
    assert!(successor.is_valid(), "waking up disturbed the new leader");
    assert_eq!(
        cluster.electors[old].view().term,
        successor.fence().term(),
        "it campaigned before it read"
    );
    until("it says why", || recorder[old].saw(|kind| matches!(kind, EventKind::Paused { .. })))
        .await;
}

/// Work that blocks its thread cannot be dropped, but `is_valid` still becomes false.
#[tokio::test]
async fn a_busy_thread_sees_its_guard_become_invalid_after_a_partition() {
    let cluster = MemoryCluster::start_in_real_time(&MemoryNetwork::new(1), 3, |_, it| it).await;
    let (leader, lead) = first_to_lead(&cluster.electors).await;
    let (told, heard) = oneshot::channel();
    std::thread::spawn(move || {
        let began = Instant::now();
        while lead.is_valid() && began.elapsed() < PATIENCE {
            std::thread::yield_now();
        }
        let _ = told.send(lead.is_valid());
    });
    cluster.isolate(leader);
    assert!(!patiently(heard).await.expect("the thread ends"));
}

/// V9: a leader resigns at once if its storage fails or panics, and another member takes over.
#[tokio::test]
async fn a_leader_whose_storage_fails_or_panics_is_replaced() {
    for fault in [Fault::Fails, Fault::Panics] {
        let disks: [Faults; 3] = Default::default();
        let cluster = MemoryCluster::start_with(3, |at, builder| {
            builder.storage(disks[at].wrap(VolatileStorage::new()))
        })
        .await;
        let (old, lead) = first_to_lead(&cluster.electors).await;
        disks[old].set(&[Call::Save, Call::StartOver], fault);
        let elector = cluster.electors[old].clone();
        let proclaimed = tokio::spawn(async move { elector.proclaim("x").await });
        patiently(lead.lost()).await;
        drop(lead);
        drop(patiently(proclaimed).await);
        let (new, _) = first_to_lead_among(&cluster.electors, &cluster.others(old)).await;
        assert_ne!(new, old);
    }
}

/// Work that ignores its cancellation holds a resignation up until the drain limit,
/// and no longer.
#[tokio::test]
async fn work_that_ignores_its_token_is_dropped_at_the_drain_limit() {
    let cluster =
        MemoryCluster::start_with(1, |_, builder| builder.drain_limit(Duration::from_millis(100)))
            .await;
    let (began, mut begun) = mpsc::channel(8);
    let elector = cluster.electors[0].clone();
    let work = tokio::spawn(async move {
        elector
            .while_leader(|lead| {
                let began = began.clone();
                async move {
                    let _ = began.send(lead.fence()).await;
                    std::future::pending().await
                }
            })
            .await
    });
    let first = patiently(begun.recv()).await.expect("work runs");
    patiently(cluster.electors[0].resign()).await.expect("the work was dropped");
    assert!(patiently(begun.recv()).await.expect("work runs again") > first);
    work.abort();
}

/// A shutdown waits for the guard to be dropped only until the drain limit.
#[tokio::test]
async fn a_guard_that_is_never_dropped_does_not_hang_a_shutdown() {
    let cluster =
        MemoryCluster::start_with(1, |_, builder| builder.drain_limit(Duration::from_millis(100)))
            .await;
    let lead = patiently(cluster.electors[0].campaign()).await.expect("it leads");
    patiently(cluster.electors[0].shutdown()).await;
    assert!(!lead.is_valid());
    assert!(patiently(lead.verify()).await.is_err());
    assert_eq!(patiently(lead.lost()).await, LossCause::ShuttingDown);
}

/// `verify` needs fresh replies from a quorum. Replies from before the call do not count.
#[tokio::test]
async fn a_leader_that_is_cut_off_cannot_verify_its_guard() {
    let cluster = MemoryCluster::start(3).await;
    let (leader, lead) = first_to_lead(&cluster.electors).await;
    cluster.isolate(leader);
    assert!(patiently(lead.verify()).await.is_err());
}

/// E5: the guard is already invalid when an observer receives `GuardRevoked`.
#[tokio::test]
async fn a_guard_is_invalid_before_its_revocation_is_observed() {
    let held: Arc<Mutex<Option<Leadership>>> = Arc::default();
    let (seen, late) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let cluster = MemoryCluster::start_with(1, |_, builder| {
        let (held, seen, late) = (held.clone(), seen.clone(), late.clone());
        builder.observer(move |event: &Event| {
            if matches!(event.kind, EventKind::GuardRevoked { .. }) {
                seen.fetch_add(1, Ordering::SeqCst);
                let valid =
                    held.lock().expect("unpoisoned").as_ref().is_some_and(Leadership::is_valid);
                late.fetch_add(usize::from(valid), Ordering::SeqCst);
            }
        })
    })
    .await;
    let lead = patiently(cluster.electors[0].campaign()).await.expect("it leads");
    *held.lock().expect("unpoisoned") = Some(lead.clone());
    let elector = cluster.electors[0].clone();
    let resigned = tokio::spawn(async move { elector.resign().await });
    until("the guard is revoked", || seen.load(Ordering::SeqCst) > 0).await;
    assert_eq!(late.load(Ordering::SeqCst), 0, "the guard said yes when its end was told");
    drop(held.lock().expect("unpoisoned").take());
    drop(lead);
    patiently(resigned).await.expect("no panic").expect("it led");
}

/// F2: the guard is already invalid when an observer receives `LeadershipEnded`, even if its lease
/// has time left.
#[tokio::test]
async fn a_guard_is_invalid_before_the_end_of_leadership_is_observed() {
    let held: Arc<Mutex<Option<Leadership>>> = Arc::default();
    let (seen, late) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let disk = Faults::default();
    let cluster = MemoryCluster::start_with(1, |_, builder| {
        let (held, seen, late) = (held.clone(), seen.clone(), late.clone());
        builder.storage(disk.wrap(VolatileStorage::new())).observer(move |event: &Event| {
            if matches!(event.kind, EventKind::LeadershipEnded { .. }) {
                let valid =
                    held.lock().expect("unpoisoned").as_ref().is_some_and(Leadership::is_valid);
                late.fetch_add(usize::from(valid), Ordering::SeqCst);
                seen.fetch_add(1, Ordering::SeqCst);
            }
        })
    })
    .await;
    let lead = patiently(cluster.electors[0].campaign()).await.expect("it leads");
    *held.lock().expect("unpoisoned") = Some(lead);
    disk.set(&[Call::Save, Call::StartOver], Fault::Fails);
    let elector = cluster.electors[0].clone();
    let proclaimed = tokio::spawn(async move { elector.proclaim("x").await });
    until("the leadership ends", || seen.load(Ordering::SeqCst) > 0).await;
    assert_eq!(late.load(Ordering::SeqCst), 0, "the guard said yes when the leadership was over");
    drop(held.lock().expect("unpoisoned").take());
    drop(patiently(proclaimed).await);
}

#[tokio::test]
async fn a_stalled_follower_waits_for_a_heartbeat_before_it_campaigns() {
    assert_waits_after_a_stall(|_| {}).await;
}

#[tokio::test]
async fn a_stalled_follower_waits_for_a_heartbeat_despite_a_queued_command() {
    assert_waits_after_a_stall(|follower| follower.set_status("busy").expect("it fits")).await;
}

/// After a stall, a follower waits one heartbeat and a round trip before it acts on its deadline. The
/// times are its own, so a busy machine can only make the wait longer.
async fn assert_waits_after_a_stall(meanwhile: impl FnOnce(&Elector)) {
    let brakes: [Brake; 3] = Default::default();
    let recorders: [Recorder; 3] = Default::default();
    let network = MemoryNetwork::new(1);
    let cluster = MemoryCluster::start_in_real_time(&network, 3, |at, builder| {
        builder
            .transport(Braked(network.transport(&node(at)), brakes[at].clone()))
            .observer(recorders[at].clone())
    })
    .await;
    let (leader, _lead) = first_to_lead(&cluster.electors).await;
    cluster.leader().await;
    let still = cluster.others(leader)[0];
    // No heartbeat reaches it any more, so only the wait can delay its campaign.
    network.cut(&node(leader), &node(still));
    brakes[still].set(true);
    until("it stalls", || brakes[still].is_blocking()).await;
    meanwhile(&cluster.electors[still]);
    let began = hustings::clock::now();
    let resumed = until("its deadline passes", || {
        Some(hustings::clock::now())
            .filter(|now| now.since(began) > shipped().election_timeout_max * 3 / 2)
    })
    .await;
    brakes[still].set(false);
    let campaigned = until("it campaigns", || {
        let events = recorders[still].events();
        let mut later = events.iter().filter(|event| event.at >= resumed);
        later
            .find(|event| matches!(event.kind, EventKind::ElectionStarted { .. }))
            .map(|event| event.at)
    })
    .await;
    let log: Vec<String> = recorders[still].events().iter().map(Event::to_string).collect();
    let waited = campaigned.since(resumed);
    assert!(
        waited >= shipped().heartbeat + shipped().round_trip_max,
        "it listened for {waited:?}: {log:#?}"
    );
}
