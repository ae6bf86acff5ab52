//! `Task::attempt_stored` through kills, handovers and failing stores, in virtual time.
//!
//! An attempt is *lost* if its leader stored its start but no outcome, and did not hand over. The
//! stored task keeps these facts in the entries `started/STEP` and `lost/STEP`. The last retry
//! after a loss runs *alone*, without other steps, so that only the step at fault gives up.

use std::assert_matches;
use std::collections::BTreeMap;
use std::future::{pending, ready};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hustings::agent::{Attempt, Retry, StepError, Task};
use hustings::testing::TestCluster;
use hustings::{BoxError, Leadership, NodeId};
use serde_json::{from_str, to_string};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::steps::alone;
use crate::support::{log, process};

const SECOND: Duration = Duration::from_secs(1);
const ONCE: Retry = Retry::times(0);
/// A task whose leader was lost during the step `a`.
const STARTED: &str = r#"{"id":"trip","context":{"started/a":"1 00000000000000ab",
    "traceparent":"00-0000000000000000000000000000abcd-000000000000ef01-01"}}"#;

#[derive(Default)]
struct Store {
    open: BTreeMap<String, String>,
    outcomes: Vec<String>,
    /// The member that has begun the step of the task `killer`.
    victim: Option<NodeId>,
}

type Shared = Arc<Mutex<Store>>;

async fn start(ids: &[&str], retry: Retry) -> (TestCluster, Shared) {
    let open = ids.iter().map(|id| ((*id).to_owned(), to_string(&Task::announce(*id)).unwrap()));
    let store = Arc::new(Mutex::new(Store { open: open.collect(), ..Store::default() }));

    let shared = store.clone();
    let cluster = TestCluster::builder(3).configure(|_, it| it.drain_limit(SECOND));
    (cluster.start(move |lead| work(lead, shared.clone(), retry)).await.unwrap(), store)
}

/// Runs all open tasks at the same time.
async fn work(lead: Leadership, store: Shared, retry: Retry) -> Result<(), BoxError> {
    let mut tasks = JoinSet::new();
    for task in store.lock().unwrap().open.values() {
        tasks.spawn(finish(from_str(task)?, lead.clone(), store.clone(), retry));
    }
    pending().await
}

async fn finish(task: Task, lead: Leadership, store: Shared, retry: Retry) -> Result<(), BoxError> {
    let save = async |task: Task| {
        lead.holds_lease().then_some(()).ok_or(StepError::FenceRefused)?;
        store.lock().unwrap().open.insert(task.id().to_owned(), to_string(&task)?);
        Ok(())
    };
    let step = async |_| {
        if task.id() == "killer" {
            store.lock().unwrap().victim = Some(lead.node().clone());
        }
        sleep(if task.id() == "slow" { 60 * SECOND } else { SECOND }).await;
        Ok(())
    };
    let outcome = loop {
        match task.attempt_stored_on(&lead, "a", "writer", retry, save, step).await? {
            Attempt::Done(()) => break "done",
            Attempt::GaveUp { .. } => break "failed",
            _ => sleep(SECOND).await,
        }
    };

    let mut store = store.lock().unwrap();
    store.open.remove(task.id());
    store.outcomes.push(format!("{} {outcome}", task.id()));
    store.outcomes.sort();
    Ok(())
}

/// The test kills each member that begins the step of the task `killer`. A lost attempt is retried
/// as often as `retries` allows, and at least once, and each attempt costs one kill.
#[tokio::test(start_paused = true)]
async fn a_killer_gives_up_and_the_tasks_beside_it_do_not() {
    for (retries, expected_kills) in [(0, 2), (2, 3)] {
        let (cluster, store) = start(&["early", "killer", "late"], Retry::times(retries)).await;

        let mut kills = 0;
        for _ in 0..600 {
            if store.lock().unwrap().open.is_empty() {
                break;
            }
            sleep(SECOND / 10).await;
            let Some(victim) = store.lock().unwrap().victim.take() else { continue };
            cluster.kill(&victim).await;
            cluster.restart(&victim).await.unwrap();
            kills += 1;
        }

        assert_eq!(store.lock().unwrap().outcomes, ["early done", "killer failed", "late done"]);
        assert_eq!(kills, expected_kills);
    }
}

#[tokio::test(start_paused = true)]
async fn a_handover_that_cuts_a_step_short_is_not_counted() {
    let (cluster, store) = start(&["slow"], ONCE).await;

    for is_transfer in [false, true, false, true] {
        let leader = cluster.leader().await;
        if is_transfer {
            let other = cluster.members().into_iter().find(|member| *member != leader).unwrap();
            cluster.elector(&leader).transfer_to(Some(other)).await.unwrap();
        } else {
            cluster.stop(&leader).await.unwrap();
            cluster.restart(&leader).await.unwrap();
        }
        sleep(3 * SECOND).await;

        let stored = store.lock().unwrap().open["slow"].clone();
        assert!(stored.contains("started/a") && !stored.contains("lost/a"), "{stored}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_success_a_refused_fence_and_a_dropped_step_are_not_counted() {
    let (_elector, lead) = alone().await;
    let fresh = to_string(&Task::announce("trip")).unwrap();
    let stored = Mutex::new(fresh.clone());
    let load = || from_str::<Task>(&stored.lock().unwrap()).unwrap();
    let save = async |task: Task| {
        *stored.lock().unwrap() = to_string(&task)?;
        Ok(())
    };

    let hangs = |_| pending::<Result<(), BoxError>>();
    assert!(timeout(SECOND, load().attempt_stored(&lead, "a", ONCE, save, hangs)).await.is_err());
    let refused = async |_| Err::<(), _>(StepError::FenceRefused.into());
    assert!(load().attempt_stored(&lead, "a", ONCE, save, refused).await.is_err());
    assert_eq!(*stored.lock().unwrap(), fresh);

    let attempt = load().attempt_stored(&lead, "a", ONCE, save, async |_| Ok(())).await;
    assert_matches!(attempt, Ok(Attempt::Done(())));
    assert_eq!(*stored.lock().unwrap(), fresh);
}

#[tokio::test]
async fn a_failing_store_prevents_a_start_but_discards_no_result() {
    let (_elector, lead) = alone().await;
    let task = Task::announce("trip");

    for good_saves in [0, 1] {
        let mut saves = 0..good_saves;
        let save = |_| ready(saves.next().map(drop).ok_or("the disk is full".into()));
        let mut runs = 0;
        let step = |_| {
            runs += 1;
            ready(Ok(()))
        };
        let attempt = task.attempt_stored(&lead, "a", ONCE, save, step).await;
        assert_eq!((runs, attempt.is_ok()), (good_saves, good_saves == 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_step_inside_one_that_runs_alone_does_not_wait() {
    let (_elector, lead) = alone().await;
    let task: Task = from_str(STARTED).unwrap();
    let save = async |_| Ok(());

    let inner = |_| task.attempt_stored(&lead, "b", ONCE, save, async |_| Ok(()));
    let outer = timeout(SECOND, task.attempt_stored(&lead, "a", ONCE, save, inner)).await;
    assert_matches!(outer, Ok(Ok(Attempt::Done(Attempt::Done(())))));
}

#[tokio::test]
async fn lost_and_failed_steps_are_logged_with_their_trace_id() {
    if process::passed_in_child() {
        return;
    }
    log::start();
    let (_elector, lead) = alone().await;
    let task: Task = from_str(STARTED).unwrap();

    let fails = async |_| Err::<(), _>("429".into());
    let attempt = task.attempt_stored(&lead, "a", Retry::times(1), async |_| Ok(()), fails).await;
    assert_matches!(attempt, Ok(Attempt::Failed { .. }), "the loss used no retry");

    let lines = log::lines(|line| line.field("trace_id") == format!("{:032x}", 0xabcd));
    assert_eq!(lines.iter().map(|line| line.field("attempt")).collect::<Vec<_>>(), ["1", "2"]);
}
