//! Tests that leadership goes to a member that is waiting to work (rule E12 in
//! `src/properties.md`).
//!
//! A member *contends* while it waits in `while_leader` or `campaign`. Its `Willingness` is then
//! `Willing`, unless something keeps it from working, such as being unfit. A member that does not
//! contend is `Idle`. The members are 0, 1 and 2, so 3 minus two indexes is the third.

use std::assert_matches;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::support::electors::node;
use crate::support::virtual_time::{self, members, members_with};
use crate::support::waiting::{until, until_told};
use hustings::elector::{Elector, LeadError, Leadership, TransferDone, TransferError, Willingness};
use hustings::event::Role;
use hustings::observer::DiskState;
use hustings::transport::memory::MemoryNetwork;
use hustings::types::NodeId;

/// Spawns a task that runs work whenever the member leads. Each start appends `at` to `workers`.
fn contend(
    elector: &Elector,
    at: usize,
    workers: &Arc<Mutex<Vec<usize>>>,
) -> tokio::task::JoinHandle<()> {
    let (elector, workers) = (elector.clone(), workers.clone());
    tokio::spawn(async move {
        let work = |lead: Leadership| {
            workers.lock().expect("no panic").push(at);
            async move {
                lead.token().cancelled().await;
                Ok(())
            }
        };
        let _ = elector.while_leader(work).await;
    })
}

fn last_worker(workers: &Arc<Mutex<Vec<usize>>>) -> Option<usize> {
    workers.lock().expect("no panic").last().copied()
}

fn leader(electors: &[Elector]) -> Option<usize> {
    electors.iter().position(|elector| elector.view().role == Role::Leader)
}

/// Waits until the leader knows that `member` has this willingness, and has admitted its disk.
async fn wait_for_willingness(leader: &Elector, member: usize, willingness: Willingness) {
    until_told(&format!("the leader hears that n{member} is {willingness:?}"), async || {
        let state = leader.collective_state().await?;
        let member = state.member(&node(member)).filter(|it| it.disk == DiskState::Good)?;
        member.willingness.filter(|reported| *reported == willingness)
    })
    .await;
}

/// Transfers leadership, and retries until the successor is in contact.
async fn hand_over(leader: &Elector, to: Option<NodeId>) -> TransferDone {
    until_told("a successor", async || match leader.transfer_to(to.clone()).await {
        Err(TransferError::NoSuccessor | TransferError::CalledOff) => None,
        outcome => Some(outcome.expect("it hands over")),
    })
    .await
}

/// Only one of three members calls `while_leader`. Runs with twenty seeds.
#[tokio::test]
async fn the_only_contender_runs_the_work() {
    for round in 0..20 {
        let network = MemoryNetwork::new(round);
        let electors = members(&network, 3).await;
        let workers = Arc::default();

        // The member starts to contend before the first election in some rounds, and after it in
        // others.
        tokio::time::sleep(Duration::from_millis(round * 40)).await;
        let task = contend(&electors[2], 2, &workers);

        until("the contender works", || last_worker(&workers)).await;
        assert!(electors[2].view().works && electors[2].view().willingness == Willingness::Willing);
        task.abort();
    }
}

/// n0's `while_leader` returns an error, and n0 stays up without contending.
#[tokio::test]
async fn transfers_skip_a_member_whose_work_failed() {
    let network = MemoryNetwork::new(1);
    let electors =
        members_with(&network, 3, |_, builder| builder.timing(virtual_time::timing())).await;
    let workers = Arc::default();
    let first = electors[0].while_leader(|_lead| async { Err("away for a moment".into()) }).await;
    assert_matches!(first, Err(LeadError::Work(_)));

    let _tasks = [contend(&electors[1], 1, &workers), contend(&electors[2], 2, &workers)];
    let mut last = until("somebody works", || last_worker(&workers)).await;
    for _ in 0..6 {
        // The leader chooses by the willingness that it has last heard.
        wait_for_willingness(&electors[last], 0, Willingness::Idle).await;
        wait_for_willingness(&electors[last], 3 - last, Willingness::Willing).await;
        let done = hand_over(&electors[last], None).await;
        assert_ne!(done.to, node(0), "not to the one where nobody waits");
        last = until("the other works", || last_worker(&workers).filter(|now| *now != last)).await;
    }

    assert_eq!(electors[last].transfer_to(Some(node(0))).await, Err(TransferError::RunsNoWork));
    assert_eq!(electors[0].view().willingness, Willingness::Idle);
}

#[tokio::test]
async fn without_contenders_a_leader_is_elected_and_reports_no_work() {
    let network = MemoryNetwork::new(1);
    let electors = members(&network, 3).await;
    let at = until("one leads", || leader(&electors)).await;

    assert!(!electors[at].view().works);
    wait_for_willingness(&electors[at], (at + 1) % 3, Willingness::Idle).await;

    let state = electors[at].collective_state().await.expect("it runs");
    let own = state.member(&node(at)).expect("itself");
    assert_eq!((own.works, own.willingness), (Some(false), Some(Willingness::Idle)));
    assert!(own.to_string().contains("no_work"), "{own}");
}

/// Once its `campaign` future is dropped, the member no longer contends, and another runs the work.
#[tokio::test]
async fn a_dropped_campaign_makes_the_member_idle() {
    let network = MemoryNetwork::new(1);
    let electors = members(&network, 3).await;
    let workers = Arc::default();

    let campaign = tokio::time::timeout(Duration::from_millis(1), electors[0].campaign()).await;
    assert!(campaign.is_err(), "no election is that fast");
    until("it stands back", || electors[0].view().willingness == Willingness::Idle).await;

    let _task = contend(&electors[1], 1, &workers);
    assert_eq!(until("the other works", || last_worker(&workers)).await, 1);
}

/// If no member is fit, the leader stays. A member that becomes fit again gets the work back.
#[tokio::test]
async fn an_unfit_leader_hands_over_to_a_fit_member() {
    let network = MemoryNetwork::new(1);
    let electors = members(&network, 3).await;
    let workers = Arc::default();
    let _tasks: Vec<_> =
        electors.iter().enumerate().map(|(at, elector)| contend(elector, at, &workers)).collect();
    let first = until("somebody works", || last_worker(&workers)).await;

    electors[first].set_fit(false, "warming up").expect("it runs");
    let second = until("another works", || last_worker(&workers).filter(|now| *now != first)).await;

    let third = 3 - first - second;
    electors[second].set_fit(false, "overloaded").expect("it runs");
    until("the last fit one works", || last_worker(&workers).filter(|now| *now == third)).await;

    electors[third].set_fit(false, "").expect("it runs");
    tokio::time::sleep(Duration::from_millis(1500)).await;
    assert_eq!(
        (last_worker(&workers), leader(&electors)),
        (Some(third), Some(third)),
        "nobody is better off"
    );

    electors[first].set_fit(true, "").expect("it runs");
    until("it works again", || last_worker(&workers).filter(|now| *now == first)).await;

    assert!(electors[0].set_fit(false, "x".repeat(300)).is_err());
}

/// n0 keeps the handle of a lost leadership, which counts as work that still runs.
#[tokio::test]
async fn a_node_whose_former_work_hangs_does_not_lead() {
    let network = MemoryNetwork::new(1);
    let electors = members(&network, 3).await;
    let stuck = electors[0].campaign().await.expect("it leads");
    network.isolate(&node(0), &[node(0), node(1), node(2)]);
    stuck.lost().await;

    let workers = Arc::default();
    let _tasks: Vec<_> =
        electors.iter().enumerate().map(|(at, elector)| contend(elector, at, &workers)).collect();
    let second = until("another works", || last_worker(&workers)).await;

    network.heal_all();
    until("it follows", || electors[0].view().leader == Some(node(second))).await;
    until_told("a refusal", async || match electors[second].transfer_to(Some(node(0))).await {
        Err(TransferError::WorkRunning) => true,
        Err(TransferError::NoSuccessor) => false,
        other => panic!("{other:?}"),
    })
    .await;
    assert_eq!(electors[0].view().willingness, Willingness::WorkRunning);

    network.kill(&node(second));
    let third =
        until("the third works", || last_worker(&workers).filter(|now| *now != second)).await;
    assert_eq!(third, 3 - second, "and not the one that can begin nothing");

    drop(stuck);
    until("it contends again", || {
        (electors[0].view().willingness == Willingness::Willing).then_some(())
    })
    .await;
}

/// `while_leader` keeps the member willing between two leaderships.
#[tokio::test]
async fn losing_leadership_does_not_change_willingness() {
    let network = MemoryNetwork::new(1);
    let electors = members(&network, 3).await;
    let (workers, changes) = (Arc::default(), Arc::new(AtomicUsize::new(0)));
    let mut events = electors[1].events();
    let counted = changes.clone();
    tokio::spawn(async move {
        while let Some(event) = events.next().await {
            if matches!(event.kind, hustings::event::EventKind::WillingnessChanged { .. }) {
                counted.fetch_add(1, Ordering::SeqCst);
            }
        }
    });

    let _tasks: Vec<_> =
        electors.iter().enumerate().map(|(at, elector)| contend(elector, at, &workers)).collect();
    let mut last = until("somebody works", || last_worker(&workers)).await;
    until("it contends", || electors[1].view().willingness == Willingness::Willing).await;

    for _ in 0..6 {
        let starts_before = workers.lock().expect("no panic").len();

        // On a loaded machine the transfer may fail and lead to an election, which also ends the
        // leadership.
        let ended = async |last: usize| match electors[last]
            .transfer_to(Some(node((last + 1) % 3)))
            .await
        {
            Ok(_) | Err(TransferError::Failed | TransferError::NotLeader { .. }) => true,
            Err(TransferError::NoSuccessor | TransferError::CalledOff) => false,
            Err(refused) => panic!("it hands over: {refused}"),
        };
        until_told("its leadership ends", async || ended(last).await).await;
        let next = || {
            last_worker(&workers)
                .filter(|_| workers.lock().expect("no panic").len() > starts_before)
        };
        last = until("the next works", next).await;
    }

    assert!(changes.load(Ordering::SeqCst) <= 1, "it began to contend, and that was all");
}
