//! Common habits of Rust programs: `#[instrument]` on a handle, and errors inside other errors.

use std::assert_matches;
use std::error::Error;
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use hustings::agent::{Attempt, Retry, StepError, Task};
use hustings::elector::{FenceGate, LeadError, LossCause, OutdatedFence};
use hustings::jobs::{Job, JobOrder, Jobs};
use hustings::testing::TestCluster;
use hustings::transport::memory::MemoryNetwork;
use hustings::{BoxError, GiveUp};

use crate::support::virtual_time::single;

#[derive(Debug, thiserror::Error)]
enum Own<E: Error> {
    #[error(transparent)]
    Transparent(E),
}

/// Returns the error as it is, and inside each wrapper that hides its type.
fn wrapped<E: Error + Send + Sync + 'static>(error: impl Fn() -> E) -> [BoxError; 5] {
    [
        error().into(),
        anyhow::Error::from(error()).into(),
        eyre::Report::from(error()).into(),
        Own::Transparent(error()).into(),
        anyhow::Error::from(Own::Transparent(error())).into(),
    ]
}

fn assert_short(handle: impl Debug) {
    let text = format!("{handle:?}");
    assert!(text.len() < 200 && !text.contains("secret"), "{text:.2000}");
}

#[tokio::test(start_paused = true)]
async fn each_handle_prints_one_short_line() {
    let elector = single(|builder| builder).await;
    let lead = elector.campaign().await.unwrap();

    let fence = lead.fence().get();
    assert_eq!(
        format!("{lead:?}"),
        format!(r#"Leadership {{ group: "main", node: "n0", fence: {fence}, .. }}"#)
    );
    assert_short(&elector);
    assert_short(elector.watch());
    assert_short(elector.events());
    assert_short(lead.token());
    assert_short(lead.ticker(Duration::from_secs(1)));
    assert_short(MemoryNetwork::new(1).transport(lead.node()));

    let gate = FenceGate::new("secret");
    assert_short(&gate);
    assert_short(gate.enter(lead.fence()).await.unwrap());

    let task = Task::announce("ticket-1");
    assert_short(&task);
    task.run(&lead, "reply", async |step| Ok::<_, BoxError>(step)).await.map(assert_short).unwrap();
}

#[tokio::test(start_paused = true)]
async fn work_gives_up_through_each_wrapper() {
    for error in wrapped(|| GiveUp::new("card declined")) {
        let elector = single(|builder| builder).await;
        let mut error = Some(error);

        let work = |_| std::future::ready(Err(error.take().expect("the only start")));
        let ended = elector.while_leader_until(std::future::pending::<()>(), work).await;

        let Err(ended @ LeadError::Work(_)) = ended else { panic!("{ended:?}") };
        assert_eq!(ended.to_string(), "the work failed: card declined");
    }
}

/// Orders a run that may have three attempts, and counts those that it gets.
async fn attempts_of_a_run(error: impl Fn() -> BoxError + Send + Sync + 'static) -> u32 {
    let attempts = Arc::new(AtomicU32::new(0));
    let counted = attempts.clone();
    let job = Job::scheduled("bill", "@yearly", move |_, _| {
        counted.fetch_add(1, Ordering::Relaxed);
        std::future::ready(Err(error()))
    });
    let jobs = Jobs::new([job.attempts(3)]).unwrap();
    let cluster = TestCluster::builder(1).start(move |lead| jobs.run(lead)).await.unwrap();

    tokio::time::sleep(Duration::from_secs(5)).await;
    cluster.elector(cluster.leader().await).order_job(JobOrder::run("bill")).await.unwrap();
    tokio::time::sleep(Duration::from_secs(610)).await;
    attempts.load(Ordering::Relaxed)
}

#[tokio::test(start_paused = true)]
async fn a_run_gives_up_through_each_wrapper() {
    assert_eq!(attempts_of_a_run(|| "no answer".into()).await, 3);

    for at in 0..5 {
        let error = move || wrapped(|| GiveUp::new("card declined")).into_iter().nth(at).unwrap();
        assert_eq!(attempts_of_a_run(error).await, 1, "wrapper {at}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_fence_ends_the_work_through_each_wrapper_and_a_busy_one_does_not() {
    let elector = single(|builder| builder).await;
    let lead = elector.campaign().await.unwrap();
    let attempt = async |error| {
        let step = async |_| Err::<(), BoxError>(error);
        let task = Task::announce("ticket-1");
        task.attempt_stored(&lead, "reply", Retry::times(3), async |_| Ok(()), step).await
    };

    let outdated = wrapped(|| OutdatedFence { fence: 1, newest: 2 });
    for error in outdated.into_iter().chain(wrapped(|| StepError::FenceRefused)) {
        assert!(attempt(error).await.is_err());
    }

    // This leadership goes on, so the end of another one is the step's own failure.
    let busy = wrapped(|| OutdatedFence { fence: 2, newest: 2 });
    for error in busy.into_iter().chain(wrapped(|| LossCause::Resigning)) {
        assert_matches!(attempt(error).await, Ok(Attempt::Failed { .. }));
    }
}

#[tokio::test(start_paused = true)]
async fn work_that_passes_on_the_end_of_its_leadership_has_not_failed() {
    for error in wrapped(|| LossCause::Resigning) {
        let elector = single(|builder| builder).await;
        let mut error = Some(error);

        let work = |lead: hustings::Leadership| {
            let error = error.take();
            async move {
                let Some(error) = error else { return Ok(()) };
                lead.resign();
                Err(error)
            }
        };
        elector.while_leader(work).await.unwrap();

        assert_eq!(elector.status().await.work.unwrap().failures, 0);
    }
}
