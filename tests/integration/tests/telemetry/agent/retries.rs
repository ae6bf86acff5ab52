//! `Task::attempt_stored` and `Task::take_over` in a queue, in virtual time.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hustings::agent::{Attempt, Retry, StepError, Task};
use hustings::elector::OutdatedFence;
use hustings::testing::TestCluster;
use hustings::{BoxError, Leadership};
use tokio::time::{Instant, sleep};

use super::steps::{alone, record};
use crate::support::process;

const SECOND: Duration = Duration::from_secs(1);
const RETRY: Retry = Retry::times(4).backoff(Duration::from_secs(4), Duration::from_secs(20));

#[derive(Default)]
struct Store {
    open: BTreeMap<String, String>,
    outcomes: Vec<(String, &'static str)>,
    /// When each call of the failing step began, and its fence.
    calls: Vec<(Instant, u64)>,
}

async fn work(lead: Leadership, store: Arc<Mutex<Store>>) -> Result<(), BoxError> {
    while lead.sleep(SECOND / 10).await.is_ok() {
        let open = store.lock().unwrap().open.clone();
        for (id, task) in open {
            let task: Task = serde_json::from_str(&task)?;
            task.take_over(&lead);
            let step = async |_| {
                if id == "bad" {
                    store.lock().unwrap().calls.push((Instant::now(), lead.fence().get()));
                    return Err("429".into());
                }
                Ok(())
            };
            let attempt =
                task.attempt_stored(&lead, "research", RETRY, keep_in_memory, step).await?;
            let mut store = store.lock().unwrap();
            let outcome = match attempt {
                Attempt::Done(()) => "done",
                Attempt::GaveUp { .. } => "failed",
                _ => {
                    store.open.insert(id, serde_json::to_string(&task)?);
                    continue;
                }
            };
            store.open.remove(&id);
            store.outcomes.push((id, outcome));
        }
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_failing_step_ends_its_task_after_the_limit_and_a_failover_keeps_the_count() {
    if process::passed_in_child() {
        return;
    }
    let (spans, store) = (record(), Arc::new(Mutex::new(Store::default())));
    let shared = store.clone();
    let cluster = TestCluster::builder(3).configure(|_, it| it.tolerate_pauses(2 * SECOND));
    let cluster = cluster.start(move |lead| work(lead, shared.clone())).await.unwrap();
    let first = cluster.leader().await;
    for id in ["bad", "good"] {
        let task = serde_json::to_string(&Task::announce(id)).unwrap();
        store.lock().unwrap().open.insert(id.to_owned(), task);
    }
    sleep(5 * SECOND).await;
    assert_eq!(store.lock().unwrap().outcomes, [("good".to_owned(), "done")]);
    cluster.kill(&first).await;
    sleep(90 * SECOND).await;

    let store = store.lock().unwrap();
    assert_eq!(store.outcomes[1..], [("bad".to_owned(), "failed")]);
    let waits = store.calls.windows(2).map(|pair| (pair[1].0 - pair[0].0).as_secs());
    assert_eq!(waits.collect::<Vec<_>>(), [4, 8, 16, 20]);
    let fences: Vec<u64> = store.calls.iter().map(|(_, fence)| fence - store.calls[0].1).collect();
    assert_eq!(fences, [0, 0, 1, 1, 1], "only the kill causes an election");

    let spans = spans("bad");
    let named = |name: &str| spans.iter().filter(|span| span.name == name).collect::<Vec<_>>();
    assert_eq!((named("task.resume").len(), named("task.wait").len()), (1, 1));
    let wait = named("task.wait")[0];
    let waited = wait.end_time.duration_since(wait.start_time).unwrap();
    assert!((2 * SECOND..4 * SECOND).contains(&waited), "{waited:?}");
}

#[derive(Debug, thiserror::Error)]
#[error("cannot write")]
struct Wrapped(#[source] OutdatedFence);

#[tokio::test]
async fn a_refused_fence_and_a_lost_leadership_are_not_the_steps_failures() {
    let ((_elector, lead), task) = (alone().await, Task::announce("trip"));
    let fail = async |error: BoxError| {
        task.attempt_stored(&lead, "a", Retry::times(0), keep_in_memory, async |_| {
            Err::<(), _>(error)
        })
        .await
    };
    let stored = serde_json::to_string(&task).unwrap();
    let outdated = OutdatedFence { fence: 1, newest: 2 };
    for error in [StepError::FenceRefused.into(), outdated.into(), Wrapped(outdated).into()] {
        assert!(fail(error).await.is_err());
    }
    let stopped = async |_| {
        lead.resign();
        Ok(lead.sleep(SECOND).await?)
    };
    assert!(
        task.attempt_stored(&lead, "a", Retry::times(0), keep_in_memory, stopped).await.is_err()
    );
    assert_eq!(serde_json::to_string(&task).unwrap(), stored, "nothing was counted");
}

#[tokio::test]
async fn a_panic_and_a_busy_gate_are_failures_and_each_step_has_its_own_count() {
    let ((_elector, lead), task) = (alone().await, Task::announce("trip"));
    let panics = async |_| -> Result<(), BoxError> { panic!("a bug") };
    let attempt = task.attempt_stored(&lead, "a", RETRY, keep_in_memory, panics).await.unwrap();
    assert_matches!(attempt, Attempt::Failed { wait, .. } if wait == 4 * SECOND);
    assert_matches!(
        task.attempt_stored(&lead, "a", RETRY, keep_in_memory, panics).await,
        Ok(Attempt::NotDue { .. })
    );
    let busy = async |_| Err::<(), _>(OutdatedFence { fence: 2, newest: 2 }.into());
    let undo = task.compensating("a");
    assert_matches!(
        undo.attempt_stored(&lead, "b", RETRY, keep_in_memory, busy).await,
        Ok(Attempt::Failed { .. })
    );
    // A lower limit applies to the stored count, and the step does not run again.
    let lowered =
        task.attempt_stored(&lead, "b", Retry::times(0), keep_in_memory, async |_| Ok(())).await;
    assert_matches!(lowered, Ok(Attempt::GaveUp { .. }));
}

async fn keep_in_memory(_: Task) -> Result<(), BoxError> {
    Ok(())
}
