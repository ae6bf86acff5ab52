//! Tests that a successful step of a task counts as progress, and that no other step does.

use std::future::pending;
use std::sync::atomic::{AtomicUsize, Ordering};

use hustings::agent::{Retry, Step, Task};
use hustings::elector::OnStall;

use super::health::conditions;
use super::*;

const TIMEOUT: Duration = Duration::from_secs(8);

/// A member that runs `plan` as a continuous job.
struct Planner {
    cluster: TestCluster,
    starts: Arc<AtomicUsize>,
}

impl Planner {
    async fn start<F>(work_timeout: Option<Duration>, plan: fn(Leadership) -> F) -> Planner
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let starts = Arc::new(AtomicUsize::new(0));
        let counted = starts.clone();
        let job = Job::continuous("planner", move |lead| {
            counted.fetch_add(1, Ordering::Relaxed);
            plan(lead)
        });
        let builder = TestCluster::builder(1).configure(move |_, member| match work_timeout {
            Some(limit) => member.work_timeout(limit, OnStall::HandOver),
            None => member,
        });
        Planner { cluster: start(builder, [job]).await, starts }
    }

    fn starts(&self) -> usize {
        self.starts.load(Ordering::Relaxed)
    }

    async fn assert_healthy_for(&self, seconds: u32) {
        for second in 0..seconds {
            sleep(SECOND).await;
            assert_eq!(conditions(&self.cluster).await, [""; 0], "after {second} s");
        }
        assert_eq!(self.starts(), 1);
    }

    async fn progress_ago_ms(&self) -> Option<u64> {
        let leader = self.cluster.elector(self.cluster.leader().await);
        leader.status().await.work.unwrap().progress_ago_ms
    }
}

async fn succeed(_: Step) -> Result<(), BoxError> {
    sleep(SECOND).await;
    Ok(())
}

async fn fail(_: Step) -> Result<(), BoxError> {
    sleep(SECOND).await;
    Err("the model answered 500".into())
}

async fn run_steps(lead: &Leadership, count: u32) -> Result<(), BoxError> {
    for _ in 0..count {
        Task::announce("trip").run(lead, "book", succeed).await?;
    }
    Ok(())
}

/// The manual's loop while it has no task.
async fn poll(lead: &Leadership, seconds: u32) -> Result<(), BoxError> {
    for _ in 0..seconds * 10 {
        lead.sleep(SECOND / 10).await?;
        lead.alive();
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn each_way_to_run_a_step_reports_progress() {
    let planner = Planner::start(Some(TIMEOUT), |lead| async move {
        let (retry, save) = (Retry::times(2), async |_| Ok(()));
        for way in (0..4).cycle().flat_map(|way| [way; 20]) {
            let (task, lead) = (Task::announce("trip"), &lead);
            match way {
                0 => task.run(lead, "a", succeed).await?,
                1 => task.run_on(lead, "a", "w", succeed).await?,
                2 => drop(task.attempt_stored(lead, "a", retry, save, succeed).await?),
                _ => drop(task.attempt_stored_on(lead, "a", "w", retry, save, succeed).await?),
            }
        }
        Ok(())
    })
    .await;

    planner.assert_healthy_for(90).await;
    assert!(planner.progress_ago_ms().await.is_some_and(|ago| ago <= 1000));
}

#[tokio::test(start_paused = true)]
async fn a_step_that_hangs_times_out() {
    let planner = Planner::start(Some(TIMEOUT), |lead| async move {
        run_steps(&lead, 20).await?;
        Task::announce("trip").run(&lead, "book", |_| pending()).await
    })
    .await;

    planner.assert_healthy_for(25).await;
    sleep(SECOND * 15).await;
    assert_eq!(planner.starts(), 2);
}

#[tokio::test(start_paused = true)]
async fn endless_retries_time_out() {
    let planner = Planner::start(Some(TIMEOUT), |lead| async move {
        let retry = Retry::times(u32::MAX).backoff(Duration::ZERO, Duration::ZERO);
        let task = Task::announce("trip");
        loop {
            drop(task.attempt_stored(&lead, "book", retry, async |_| Ok(()), fail).await?);
        }
    })
    .await;

    sleep(SECOND * 20).await;
    assert!(planner.starts() > 1);
}

#[tokio::test(start_paused = true)]
async fn a_planner_that_is_idle_after_regular_steps_is_not_silent() {
    for timeout in [None, Some(HOUR)] {
        let planner = Planner::start(timeout, |lead| async move {
            run_steps(&lead, 30).await?;
            pending().await
        })
        .await;

        planner.assert_healthy_for(120).await;
        // `status` and `why` show the age of progress only if the user has asked for progress.
        assert_eq!(planner.progress_ago_ms().await.is_some(), timeout.is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn the_manuals_loop_is_healthy_while_idle_in_a_backlog_and_in_a_long_step() {
    for timeout in [None, Some(MINUTE)] {
        let planner = Planner::start(timeout, |lead| async move {
            poll(&lead, 70).await?;
            let long = async |_| {
                sleep(SECOND * 30).await;
                Ok(())
            };
            Task::announce("trip").run(&lead, "book", long).await?;
            poll(&lead, 5).await?;
            run_steps(&lead, 90).await?;
            poll(&lead, 70).await
        })
        .await;

        planner.assert_healthy_for(220).await;
    }
}

#[tokio::test(start_paused = true)]
async fn failing_steps_hide_no_silence() {
    let planner = Planner::start(None, |lead| async move {
        poll(&lead, 5).await?;
        while lead.is_valid() {
            let _ = Task::announce("trip").run(&lead, "book", fail).await;
        }
        Ok(())
    })
    .await;

    sleep(SECOND * 40).await;
    assert_eq!(conditions(&planner.cluster).await, ["work_silent ticket false [planner]"]);
}

#[tokio::test(start_paused = true)]
async fn a_step_that_hangs_without_a_timeout_ends_in_a_silence() {
    let planner = Planner::start(None, |lead| async move {
        poll(&lead, 5).await?;
        Task::announce("trip").run(&lead, "book", |_| pending()).await
    })
    .await;

    sleep(MINUTE * 11).await;
    assert_eq!(conditions(&planner.cluster).await, ["work_silent ticket false [planner]"]);
}
