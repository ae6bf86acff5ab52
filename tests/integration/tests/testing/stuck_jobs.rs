//! Jobs beside an attempt that cannot be stopped. The tests take attempts from the scheduler, as
//! the socket does, so that one can ignore its cancellation in virtual time.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use hustings::elector::{ConditionKind, Unready};
use hustings::internal::{Attempt, Ending, Plan, schedule};
use hustings::jobs::{Job, Jobs};
use hustings::testing::TestCluster;
use hustings::{BoxError, Leadership};
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);
const FOR_EVER: u32 = 100_000;
/// The indexes of the jobs. `HUNG` and `LONG` are due 60 s after the start, and `TICK` every 2 s.
const HUNG: usize = 0;
const LONG: usize = 1;
const TICK: usize = 2;

#[derive(Debug, Clone, Copy)]
struct Start {
    job: usize,
    attempt: u32,
    fence: u64,
    at: Instant,
}

/// A test service's durations, in seconds. The first attempt of `HUNG` times out after 5 s, and
/// counts as stuck after 15 s.
#[derive(Clone, Copy)]
struct Service {
    drain_limit: u32,
    /// How long the first attempt of `HUNG` ignores its cancellation.
    hang: u32,
    /// How long the first attempt of `LONG` takes, unless it is cancelled.
    long_run: u32,
    long_timeout: Option<u32>,
}

impl Service {
    /// Runs for `length` past the first due time of `HUNG` and `LONG`. Returns each job's starts.
    async fn run(self, length: u32) -> [Vec<Start>; 3] {
        let starts = Arc::new(Mutex::new(Vec::new()));
        let recorded = starts.clone();
        let builder = TestCluster::builder(3).configure(move |_, builder| {
            builder.tolerate_pauses(SECOND * 2).drain_limit(SECOND * self.drain_limit)
        });
        let _cluster = builder.start(move |lead| self.work(lead, recorded.clone())).await.unwrap();
        sleep(SECOND * (60 + length)).await;

        let starts = starts.lock().unwrap();
        [HUNG, LONG, TICK].map(|job| starts.iter().copied().filter(|it| it.job == job).collect())
    }

    async fn work(self, lead: Leadership, starts: Arc<Mutex<Vec<Start>>>) -> Result<(), BoxError> {
        let mut plan = Plan::default();
        // With `retry_for`, its retry is due 10 s after the timeout.
        let retry_for = Some(SECOND * 3600);
        plan.add_retrying("hung", Some("1 0 * * *"), Some(SECOND * 5), None, retry_for)?;
        plan.add("long", Some("1 0 * * *"), self.long_timeout.map(|limit| SECOND * limit), None)?;
        plan.add("tick", Some("2s"), None, None)?;

        let (sender, mut attempts) = unbounded_channel::<Attempt>();
        tokio::spawn(async move {
            while let Some(attempt) = attempts.recv().await {
                starts.lock().unwrap().push(Start {
                    job: attempt.job,
                    attempt: attempt.number,
                    fence: attempt.lead.fence().get(),
                    at: Instant::now(),
                });
                tokio::spawn(self.run_attempt(attempt));
            }
        });
        schedule(&lead, &plan, sender).await.map_err(|failure| failure.to_string().into())
    }

    async fn run_attempt(self, attempt: Attempt) {
        match (attempt.job, attempt.number) {
            (HUNG, 1) => sleep(SECOND * self.hang).await,
            (LONG, 1) => drop(attempt.lead.sleep(SECOND * self.long_run).await),
            _ => {}
        }
        attempt.end(Ending::Returned);
    }
}

fn longest_gap(starts: &[Start]) -> u64 {
    starts.windows(2).map(|pair| (pair[1].at - pair[0].at).as_secs()).max().expect("two starts")
}

#[tokio::test(start_paused = true)]
async fn the_handover_does_not_wait_for_a_stuck_attempt() {
    let service = Service { drain_limit: 60, hang: FOR_EVER, long_run: 0, long_timeout: None };

    let [hung, _, ticks] = service.run(90).await;

    assert!(hung[1].fence > hung[0].fence && hung[1].attempt == 2, "{hung:?}");
    assert!(longest_gap(&ticks) <= 5, "{}", longest_gap(&ticks));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn a_long_run_finishes_before_the_handover_and_the_others_go_on() {
    for (long_run, long_timeout) in [(60, None), (400, Some(600))] {
        let service = Service { drain_limit: 10, hang: FOR_EVER, long_run, long_timeout };

        let [hung, long, ticks] = service.run(long_run + 10).await;

        assert_eq!(long.len(), 1, "{long:?}");
        assert!(hung[1].fence > hung[0].fence, "{hung:?}");
        assert!(longest_gap(&ticks) <= 5, "{}", longest_gap(&ticks));
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn a_hung_run_without_a_timeout_delays_the_handover_for_five_minutes() {
    let service =
        Service { drain_limit: 10, hang: FOR_EVER, long_run: FOR_EVER, long_timeout: None };

    let [hung, long, _] = service.run(340).await;

    assert!(longest_gap(&hung) >= 315, "{hung:?}");
    assert_eq!(long.len(), 2, "{long:?}");
}

#[tokio::test(start_paused = true)]
async fn a_stuck_attempt_that_ends_before_the_handover_is_retried_in_place() {
    let service = Service { drain_limit: 10, hang: 40, long_run: 60, long_timeout: None };

    let [hung, _, ticks] = service.run(70).await;

    assert_eq!(longest_gap(&hung), 40);
    assert!(ticks.iter().all(|tick| tick.fence == hung[0].fence));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn an_elector_reports_a_stuck_attempt_until_it_ends_and_stays_alive() {
    let service = Service { drain_limit: 60, hang: 100, long_run: 0, long_timeout: None };
    let builder = TestCluster::builder(3).configure(|_, it| it.tolerate_pauses(SECOND * 2));
    let cluster = builder.start(move |lead| service.work(lead, Arc::default())).await.unwrap();
    let member = cluster.elector(cluster.leader().await);
    let stuck = || member.conditions().into_iter().find(|it| it.kind == ConditionKind::WorkStuck);

    sleep(SECOND * 90).await;
    assert!(stuck().expect("the condition").detail.starts_with("job hung"));
    assert_eq!(member.work_readiness().reason, Some(Unready::WorkStuck));
    assert!(member.health().is_alive() && member.readiness().is_ready());

    sleep(SECOND * 90).await;
    assert_eq!(stuck(), None);
    assert!(member.work_readiness().is_ready());
}

#[tokio::test(start_paused = true)]
async fn a_blocking_job_takes_no_virtual_time() {
    let (record, mut runs) = unbounded_channel();
    let job = Job::blocking("report", "5s", move |lead, run| {
        std::thread::sleep(SECOND / 10);
        Ok(record.send((run.attempt, lead.is_valid()))?)
    });
    let jobs = Jobs::new([job.timeout(SECOND / 50)]).unwrap();

    let cluster = TestCluster::builder(3).start(move |lead| jobs.run(lead)).await.unwrap();

    for _ in 0..2 {
        assert_eq!(cluster.within(SECOND * 10, runs.recv()).await, Some((1, true)));
    }
}
