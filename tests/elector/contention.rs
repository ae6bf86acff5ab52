//! A member that contends is elected, and some member always works (E12).

use std::sync::Arc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::support::electors::{node, steady};
use crate::support::virtual_time::{members, members_with};
use crate::support::waiting::{until, until_told};
use hustings::elector::{Elector, LeadError, Leadership, TransferDone, TransferError, Willingness};
use hustings::event::Role;
use hustings::observer::DiskState;
use hustings::transport::memory::MemoryNetwork;
use hustings::types::NodeId;

/// Willing for ever, and works until it is told to end; notes who works.
fn contend(
    elector: &Elector,
    at: usize,
    works: &Arc<Mutex<Vec<usize>>>,
) -> tokio::task::JoinHandle<()> {
    let (elector, works) = (elector.clone(), works.clone());
    tokio::spawn(async move {
        let work = |lead: Leadership| {
            works.lock().expect("no panic").push(at);
            async move {
                lead.token().cancelled().await;
                Ok(())
            }
        };
        let _ = elector.while_leader(work).await;
    })
}

fn last_worker(works: &Arc<Mutex<Vec<usize>>>) -> Option<usize> {
    works.lock().expect("no panic").last().copied()
}

fn leader(electors: &[Elector]) -> Option<usize> {
    electors.iter().position(|elector| elector.view().role == Role::Leader)
}

/// Waits until the leader has heard that of a member, and has admitted the member's disk.
async fn heard(leader: &Elector, member: usize, willingness: Willingness) {
    until_told(&format!("the leader hears that n{member} is {willingness:?}"), async || {
        let state = leader.collective_state().await?;
        let member = state.member(&node(member)).filter(|it| it.disk == DiskState::Good)?;
        member.willingness.filter(|said| *said == willingness)
    })
    .await;
}

/// Hands over once the successor has been heard.
async fn handed_over(leader: &Elector, to: Option<NodeId>) -> TransferDone {
    until_told("a successor", async || match leader.transfer_to(to.clone()).await {
        Err(TransferError::NoSuccessor | TransferError::CalledOff) => None,
        outcome => Some(outcome.expect("it hands over")),
    })
    .await
}

/// Three members, of which one contends: its work begins, in each of twenty rounds.
#[tokio::test]
async fn the_only_contender_runs_the_work() {
    for round in 0..20 {
        let network = MemoryNetwork::new(round);
        let electors = members(&network, 3).await;
        let works = Arc::default();
        // Sometimes before the first election, sometimes after it.
        tokio::time::sleep(Duration::from_millis(round * 40)).await;
        let task = contend(&electors[2], 2, &works);
        until("the contender works", || last_worker(&works)).await;
        assert!(electors[2].view().works && electors[2].view().willingness == Willingness::Willing);
        task.abort();
    }
}

/// The work fails once on one member, which lives on: whoever hands over later, somebody always
/// works.
#[tokio::test]
async fn transfers_skip_a_member_whose_work_failed() {
    let network = MemoryNetwork::new(1);
    let electors = members_with(&network, 3, |_, builder| builder.timing(steady())).await;
    let works = Arc::default();
    let first = electors[0].while_leader(|_lead| async { Err("away for a moment".into()) }).await;
    assert!(matches!(first, Err(LeadError::Work(_))), "{first:?}");
    let _tasks = [contend(&electors[1], 1, &works), contend(&electors[2], 2, &works)];
    let mut last = until("somebody works", || last_worker(&works)).await;
    for _ in 0..6 {
        // A leader knows what it was told, and no more.
        heard(&electors[last], 0, Willingness::Idle).await;
        heard(&electors[last], 3 - last, Willingness::Willing).await;
        let done = handed_over(&electors[last], None).await;
        assert_ne!(done.to, node(0), "not to the one where nobody waits");
        last = until("the other works", || last_worker(&works).filter(|now| *now != last)).await;
    }
    assert_eq!(electors[last].transfer_to(Some(node(0))).await, Err(TransferError::RunsNoWork));
    assert_eq!(electors[0].view().willingness, Willingness::Idle);
}

/// With nobody who contends somebody leads all the same, and says that nobody works.
#[tokio::test]
async fn without_contenders_a_leader_is_elected_and_reports_no_work() {
    let network = MemoryNetwork::new(1);
    let electors = members(&network, 3).await;
    let at = until("one leads", || leader(&electors)).await;
    assert!(!electors[at].view().works);
    heard(&electors[at], (at + 1) % 3, Willingness::Idle).await;
    let state = electors[at].collective_state().await.expect("it runs");
    let own = state.member(&node(at)).expect("itself");
    assert_eq!((own.works, own.willingness), (Some(false), Some(Willingness::Idle)));
    assert!(own.to_string().contains("no_work"), "{own}");
}

/// A wait that is dropped is none: the member stands back, and one that waits gets leadership.
#[tokio::test]
async fn a_dropped_campaign_makes_the_member_idle() {
    let network = MemoryNetwork::new(1);
    let electors = members(&network, 3).await;
    let works = Arc::default();
    let waits = tokio::time::timeout(Duration::from_millis(1), electors[0].campaign()).await;
    assert!(waits.is_err(), "no election is that fast");
    until("it stands back", || electors[0].view().willingness == Willingness::Idle).await;
    let _task = contend(&electors[1], 1, &works);
    assert_eq!(until("the other works", || last_worker(&works)).await, 1);
}

/// An application that is not fit gives leadership to one that is, and gets it back when it is the
/// only fit one.
#[tokio::test]
async fn an_unfit_leader_hands_over_to_a_fit_member() {
    let network = MemoryNetwork::new(1);
    let electors = members(&network, 3).await;
    let works = Arc::default();
    let _tasks: Vec<_> =
        electors.iter().enumerate().map(|(at, elector)| contend(elector, at, &works)).collect();
    let first = until("somebody works", || last_worker(&works)).await;
    electors[first].set_fit(false, "warming up").expect("it runs");
    let second = until("another works", || last_worker(&works).filter(|now| *now != first)).await;
    let third = 3 - first - second;
    electors[second].set_fit(false, "overloaded").expect("it runs");
    until("the last fit one works", || last_worker(&works).filter(|now| *now == third)).await;
    electors[third].set_fit(false, "").expect("it runs");
    tokio::time::sleep(Duration::from_millis(1500)).await;
    assert_eq!(
        (last_worker(&works), leader(&electors)),
        (Some(third), Some(third)),
        "nobody is better off"
    );
    electors[first].set_fit(true, "").expect("it runs");
    until("it works again", || last_worker(&works).filter(|now| *now == first)).await;
    assert!(electors[0].set_fit(false, "x".repeat(300)).is_err());
}

/// A node whose former work hangs is handed nothing, and does not lead: another works.
#[tokio::test]
async fn a_node_whose_former_work_hangs_does_not_lead() {
    let network = MemoryNetwork::new(1);
    let electors = members(&network, 3).await;
    let stuck = electors[0].campaign().await.expect("it leads");
    network.isolate(&node(0), &[node(0), node(1), node(2)]);
    stuck.lost().await;
    let works = Arc::default();
    let _tasks: Vec<_> =
        electors.iter().enumerate().map(|(at, elector)| contend(elector, at, &works)).collect();
    let second = until("another works", || last_worker(&works)).await;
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
    let third = until("the third works", || last_worker(&works).filter(|now| *now != second)).await;
    assert_eq!(third, 3 - second, "and not the one that can begin nothing");
    drop(stuck);
    until("it contends again", || {
        (electors[0].view().willingness == Willingness::Willing).then_some(())
    })
    .await;
}

/// Between two rounds a member goes on contending: the loss of one leadership does not make it
/// stand back.
#[tokio::test]
async fn losing_leadership_does_not_change_willingness() {
    let network = MemoryNetwork::new(1);
    let electors = members(&network, 3).await;
    let (works, changes) = (Arc::default(), Arc::new(AtomicUsize::new(0)));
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
        electors.iter().enumerate().map(|(at, elector)| contend(elector, at, &works)).collect();
    let mut last = until("somebody works", || last_worker(&works)).await;
    until("it contends", || electors[1].view().willingness == Willingness::Willing).await;
    for _ in 0..6 {
        let begun = works.lock().expect("no panic").len();
        // On a starved machine the successor may be late: then an election follows, which is a loss
        // as well.
        let ended = async |last: usize| match electors[last]
            .transfer_to(Some(node((last + 1) % 3)))
            .await
        {
            Ok(_) | Err(TransferError::Failed | TransferError::NotLeader { .. }) => true,
            Err(TransferError::NoSuccessor | TransferError::CalledOff) => false,
            Err(refused) => panic!("it hands over: {refused}"),
        };
        until_told("its leadership ends", async || ended(last).await).await;
        let next = || last_worker(&works).filter(|_| works.lock().expect("no panic").len() > begun);
        last = until("the next works", next).await;
    }
    assert!(changes.load(Ordering::SeqCst) <= 1, "it began to contend, and that was all");
}
