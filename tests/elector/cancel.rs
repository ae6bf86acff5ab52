//! Cancellation safety and time limits of calls: no call hangs, and a dropped future leaves no
//! hidden state.

use std::assert_matches;
use std::task::Poll;
use std::time::Duration;

use crate::support::brake::{Brake, Braked};
use crate::support::electors::{builder, first_to_lead, members_with, node};
use crate::support::fakes::Recorder;
use crate::support::virtual_time;
use crate::support::waiting::{patiently, until};
use hustings::elector::{Elector, LeadError, Leadership, StartError};
use hustings::transport::memory::MemoryNetwork;
use hustings::types::NodeId;
use tokio::time::Instant;

/// The `start` future is dropped after the driver has begun to run. The member must stop and
/// release the lock on its data directory.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_that_is_dropped_leaves_nothing_running() {
    let directory = tempfile::tempdir().expect("a directory");
    let network = MemoryNetwork::new(1);
    let member = || builder(&network, 1, 0).data_dir(directory.path());
    let recorder = Recorder::default();
    let mut start = Box::pin(member().observer(recorder.clone()).start());
    let is_pending =
        std::future::poll_fn(|context| Poll::Ready(start.as_mut().poll(context).is_pending()))
            .await;
    assert!(is_pending, "it starts on a thread of its own");
    until("the driver runs", || recorder.saw(|_| true)).await;

    drop(start);
    let restarted = patiently(member().start()).await.expect("it waits for the one that leaves");
    patiently(restarted.campaign()).await.expect("it leads");

    // While a member does hold the directory, a start fails with an error that says so.
    let refused = patiently(member().start()).await.expect_err("it is in use");
    assert!(
        matches!(refused, StartError::Storage(_))
            && refused.to_string().contains("another member in this process"),
        "{refused}"
    );
}

/// The calls that the tests make on a leader.
const CALLS: [&str; 10] = [
    "campaign",
    "resign",
    "transfer_to",
    "lead.transfer_to",
    "lead.verify",
    "proclaim",
    "add_member",
    "remove_member",
    "collective_state",
    "shutdown",
];

async fn call(call_name: &str, elector: &Elector, lead: &Leadership) {
    match call_name {
        "campaign" => drop(elector.campaign().await),
        "resign" => drop(elector.resign().await),
        "transfer_to" => drop(elector.transfer_to(None).await),
        "lead.transfer_to" => drop(lead.transfer_to(None).await),
        "lead.verify" => drop(lead.verify().await),
        "proclaim" => drop(elector.proclaim("x").await),
        "add_member" => drop(elector.add_member(NodeId::new("d").expect("a name"), "d:1").await),
        "remove_member" => drop(elector.remove_member(node(2)).await),
        "collective_state" => drop(elector.collective_state().await),
        _ => elector.shutdown().await,
    }
}

/// Covers both the calls that are pending when the driver is dropped and later calls.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_call_returns_when_the_driver_is_dropped() {
    let mut calls = tokio::task::JoinSet::new();
    for call_name in CALLS {
        calls.spawn(async move {
            let network = MemoryNetwork::new(1);
            let runtime =
                tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
            let runtime = runtime.expect("a runtime");
            let start = builder(&network, 3, 0).on_current_runtime().start();
            let elector = runtime.spawn(start).await.expect("no panic").expect("it starts");
            let _others = [
                builder(&network, 3, 1).start().await.expect("it starts"),
                builder(&network, 3, 2).start().await.expect("it starts"),
            ];
            let lead = patiently(elector.campaign()).await.expect("it leads");

            // Keeps the calls that need a quorum pending.
            network.isolate(&node(0), &[node(0), node(1), node(2)]);
            let mut pending = Box::pin(call(call_name, &elector, &lead));
            let answered =
                tokio::time::timeout(Duration::from_millis(20), &mut pending).await.is_ok();

            runtime.shutdown_background();
            if !answered {
                patiently(pending).await;
            }

            patiently(elector.stopped()).await;
            patiently(call(call_name, &elector, &lead)).await;
            let ended = patiently(elector.while_leader(async |_| Ok(()))).await;
            assert_matches!(ended, Err(LeadError::Stopped), "{call_name}");
        });
    }
    patiently(calls.join_all()).await;
}

/// Calls made during a stall longer than any lease return when the driver resumes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_call_returns_after_a_driver_stall() {
    let mut calls = tokio::task::JoinSet::new();
    for call_name in CALLS {
        calls.spawn(async move {
            let (network, brake) = (MemoryNetwork::new(1), Brake::default());
            let electors = members_with(&network, 3, |at, builder| {
                let builder = builder.drain_limit(Duration::from_millis(200));
                if at == 0 {
                    builder.transport(Braked(network.transport(&node(0)), brake.clone()))
                } else {
                    builder
                }
            })
            .await;
            let lead = patiently(electors[0].campaign()).await.expect("it leads");

            brake.set(true);
            let elector = electors[0].clone();
            let write = tokio::spawn(async move { elector.proclaim("y").await });
            until("the driver stands", || brake.is_blocking()).await;

            let mut pending = Box::pin(call(call_name, &electors[0], &lead));
            let answered =
                tokio::time::timeout(Duration::from_millis(800), &mut pending).await.is_ok();

            brake.set(false);
            if !answered {
                match call_name {
                    // Another member may lead next, so this call need not return.
                    "campaign" => drop(tokio::time::timeout(Duration::from_secs(1), pending).await),
                    _ => patiently(pending).await,
                }
            }
            drop(patiently(write).await);
        });
    }
    patiently(calls.join_all()).await;
}

/// The driver shares the caller's runtime, which is blocked for longer than the lease. A call made
/// right afterwards must not hang.
#[test]
fn calls_after_a_blocked_runtime_lost_the_lease_return_errors() {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        for transfers in [true, false] {
            let network = MemoryNetwork::new(2);
            let directories: Vec<_> =
                (0..3).map(|_| tempfile::tempdir().expect("a directory")).collect();
            let mut electors = Vec::new();
            for (at, directory) in directories.iter().enumerate() {
                let builder = builder(&network, 3, at).data_dir(directory.path());
                let builder = if at == 0 { builder.on_current_runtime() } else { builder };
                electors.push(builder.start().await.expect("it starts"));
            }
            let lead = patiently(electors[0].campaign()).await.expect("it leads");

            network.isolate(&node(0), &[node(0), node(1), node(2)]);
            std::thread::sleep(Duration::from_millis(1000));

            match transfers {
                true => {
                    drop(patiently(electors[0].transfer_to(None)).await.expect_err("it is alone"));
                }
                false => {
                    let added = electors[0].add_member(NodeId::new("d").expect("a name"), "d:1");
                    drop(patiently(added).await.expect_err("it is alone"));
                }
            }
            drop(lead);
        }
    });
}

/// Makes the named call from inside the work, and returns its outcome or error code.
async fn call_from_work(call: &str, elector: &Elector, lead: &Leadership) -> &'static str {
    let transferred = match call {
        "resign" => return elector.resign().await.err().map_or("done", |error| error.code()),
        "shutdown" => {
            elector.shutdown().await;
            return "returned";
        }
        "transfer" => elector.transfer_to(None).await,
        _ => lead.transfer_to(None).await,
    };
    transferred.err().map_or("done", |error| error.code())
}

/// Inside the work, a call that normally waits for the work to end returns once it is accepted.
/// Otherwise it would block until the drain limit, and the work would be dropped silently.
#[tokio::test]
async fn calls_from_inside_the_work_do_not_wait_for_its_end() {
    for (call, expected) in [
        ("resign", "after_this_work"),
        ("transfer", "after_this_work"),
        ("lead transfer", "after_this_work"),
        ("shutdown", "returned"),
    ] {
        let electors = virtual_time::members(&MemoryNetwork::new(1), 3).await;
        let (outcome_tx, mut outcome_rx) = tokio::sync::mpsc::unbounded_channel();
        let elector = electors[0].clone();
        let task = tokio::spawn(async move {
            let work = |lead: Leadership| {
                let (outcome_tx, inside) = (outcome_tx.clone(), elector.clone());
                async move {
                    loop {
                        match call_from_work(call, &inside, &lead).await {
                            // No follower may be waiting to lead yet.
                            "no_successor" | "called_off" => {
                                tokio::time::sleep(Duration::from_millis(5)).await;
                            }
                            outcome => break outcome_tx.send(outcome).unwrap_or_default(),
                        }
                    }
                    Ok(())
                }
            };
            elector.while_leader(work).await
        });

        if call.ends_with("transfer") {
            until("its work runs", || electors[0].leadership().is_some()).await;
            let successor = electors[1].clone();
            tokio::spawn(async move { successor.campaign().await });
        }

        assert_eq!(patiently(outcome_rx.recv()).await, Some(expected), "{call}");
        task.abort();
    }
}

/// A handover waits for the `Leadership` to be dropped. Awaiting it while holding that handle would
/// deadlock without the drain limit.
#[tokio::test]
async fn a_hand_over_awaited_by_the_holder_ends_at_the_drain_limit() {
    let network = MemoryNetwork::new(1);
    let limit = Duration::from_millis(200);
    let electors = virtual_time::members_with(&network, 3, |_, it| it.drain_limit(limit)).await;
    let (_, lead) = first_to_lead(&electors).await;

    let began = Instant::now();
    let handed_over = patiently(lead.transfer_to(None)).await;

    assert!(handed_over.is_err() && !lead.is_valid());

    // Allows for the drain limit, two election timeouts and a busy machine.
    assert!(began.elapsed() < Duration::from_secs(8), "{:?}", began.elapsed());
}
