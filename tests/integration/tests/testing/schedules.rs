//! Named and periodic jobs on a test cluster, judged by what the jobs recorded.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use hustings::elector::OnStall;
use hustings::jobs::{Job, Jobs};
use hustings::testing::{TestCluster, TestClusterBuilder};
use hustings::{BoxError, GiveUp, Leadership, ProclaimError, StartWhen};
use tokio::time::{Instant, sleep};

use crate::support::log;

const SECOND: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
struct Record {
    /// Seconds since the cluster's first date.
    due: u64,
    attempt: u32,
    at: Instant,
    was_exclusive: bool,
    lead: Leadership,
}

/// The starts of one job.
#[derive(Clone, Default)]
struct Starts(Arc<Mutex<Vec<Record>>>);

impl Starts {
    fn job<Fut>(&self, name: &str, schedule: &str, body: fn(Leadership) -> Fut) -> Job
    where
        Fut: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let starts = self.clone();
        Job::scheduled(name, schedule, move |lead, run| {
            starts.0.lock().unwrap().push(Record {
                due: run.due.duration_since(first_date()).unwrap().as_secs(),
                attempt: run.attempt,
                at: Instant::now(),
                was_exclusive: lead.is_exclusive(),
                lead: lead.clone(),
            });
            body(lead)
        })
    }

    fn all(&self) -> Vec<Record> {
        self.0.lock().unwrap().clone()
    }

    /// Returns the due time in seconds and the attempt number of each start.
    fn attempts(&self) -> Vec<(u64, u32)> {
        self.all().iter().map(|record| (record.due, record.attempt)).collect()
    }

    fn terms(&self) -> usize {
        self.all().iter().map(|record| record.lead.fence().get()).collect::<BTreeSet<_>>().len()
    }

    /// Asserts that at least `at_least` runs started, `period` seconds apart, each with one
    /// attempt.
    #[track_caller]
    fn assert_each_once(&self, period: u64, at_least: usize) {
        let all = self.attempts();
        let expected = (0..all.len().max(at_least) as u64).map(|run| (all[0].0 + run * period, 1));
        assert_eq!(all, expected.collect::<Vec<_>>());
    }
}

fn first_date() -> SystemTime {
    humantime::parse_rfc3339("2026-01-01T00:00:00Z").unwrap()
}

fn builder() -> TestClusterBuilder {
    TestCluster::builder(3).configure(|_, builder| builder.tolerate_pauses(SECOND * 2))
}

async fn start(builder: TestClusterBuilder, jobs: impl IntoIterator<Item = Job>) -> TestCluster {
    let jobs = Jobs::new(jobs).unwrap();
    builder.start(move |lead| jobs.run(lead)).await.unwrap()
}

async fn restart_leader(cluster: &TestCluster) {
    let leader = cluster.leader().await;
    cluster.stop(&leader).await.unwrap();
    cluster.restart(&leader).await.unwrap();
}

async fn succeed(_: Leadership) -> Result<(), BoxError> {
    Ok(())
}

async fn fail(_: Leadership) -> Result<(), BoxError> {
    Err("no database".into())
}

async fn hang(_: Leadership) -> Result<(), BoxError> {
    pending().await
}

/// Fails if its leadership becomes invalid meanwhile.
async fn take_8_seconds(lead: Leadership) -> Result<(), BoxError> {
    lead.sleep(SECOND * 8).await?;
    Ok(lead.verify().await?)
}

async fn show_progress(lead: Leadership) -> Result<(), BoxError> {
    loop {
        lead.alive();
        lead.sleep(SECOND).await?;
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn a_deploy_that_waits_for_a_long_run_skips_and_repeats_nothing() {
    let (long, quick) = (Starts::default(), Starts::default());
    let jobs = [
        long.job("long", "10s", take_8_seconds),
        quick.job("quick", "1s", succeed),
        Job::continuous("relay", show_progress),
    ];
    let cluster = start(builder(), jobs).await;

    for deploy in 0..10 {
        sleep(SECOND * 3 + Duration::from_millis(deploy * 500)).await;
        restart_leader(&cluster).await;
    }

    long.assert_each_once(10, 8);
    quick.assert_each_once(1, 80);
}

#[tokio::test(start_paused = true)]
async fn a_start_that_is_committed_during_a_shutdown_uses_no_attempt() {
    let once = Starts::default();
    let due = sleep(SECOND * 10);
    let cluster = start(builder(), [once.job("once", "10s", succeed).attempts(1)]).await;
    let leader = cluster.leader().await;
    cluster.network().shape_all(|link| link.delay = SECOND / 20..SECOND / 19);

    due.await;
    sleep(SECOND / 50).await;
    cluster.stop(&leader).await.unwrap();
    sleep(SECOND * 2).await;

    assert_eq!(once.attempts(), [(10, 1)]);
    assert_ne!(once.all()[0].lead.node(), &leader);
}

#[tokio::test(start_paused = true)]
async fn a_run_beyond_the_drain_limit_starts_again_even_if_it_returns_ok() {
    let long = Starts::default();
    let job = long.job("long", "1m", |lead| async move {
        lead.lost().await;
        Ok(())
    });
    let cluster = start(builder(), [job]).await;

    sleep(SECOND * 61).await;
    restart_leader(&cluster).await;
    sleep(SECOND * 5).await;

    assert_eq!(long.attempts(), [(60, 1), (60, 2)]);
}

#[tokio::test(start_paused = true)]
async fn after_downtime_the_interrupted_run_and_the_newest_due_time_run() {
    let job = Starts::default();
    let cluster = start(builder(), [job.job("job", "1m", take_8_seconds)]).await;
    sleep(SECOND * 61).await;

    for member in cluster.members() {
        cluster.kill(member).await;
    }
    sleep(SECOND * 600).await;
    for member in cluster.members() {
        cluster.restart(member).await.unwrap();
    }
    sleep(SECOND * 40).await;

    assert_eq!(job.attempts(), [(60, 1), (60, 2), (660, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_nightly_run_starts_when_the_cluster_returns_in_the_afternoon() {
    let nightly = Starts::default();
    let cluster = start(builder(), [nightly.job("nightly", "30 2 * * *", succeed)]).await;
    sleep(SECOND * 10).await;

    for member in cluster.members() {
        cluster.kill(member).await;
    }
    cluster.set_date(first_date() + SECOND * 14 * 3600);
    for member in cluster.members() {
        cluster.restart(member).await.unwrap();
    }
    sleep(SECOND * 20).await;

    let half_past_two = 2 * 3600 + 30 * 60;
    assert_eq!(nightly.attempts(), [(half_past_two, 1)]);
}

#[tokio::test(start_paused = true)]
async fn in_a_repeated_hour_an_hourly_job_runs_twice_and_a_nightly_job_once() {
    let (hourly, nightly) = (Starts::default(), Starts::default());
    let jobs = [
        hourly.job("hourly", "30 * * * * Europe/Berlin", succeed),
        nightly.job("nightly", "30 2 * * * Europe/Berlin", succeed),
    ];
    let cluster = start(builder(), jobs).await;
    sleep(SECOND * 10).await;

    // Clocks in Berlin show 02:30 at both of these times.
    let [first, second] = ["2026-10-25T00:30:00Z", "2026-10-25T01:30:00Z"].map(|date| {
        humantime::parse_rfc3339(date).unwrap().duration_since(first_date()).unwrap().as_secs()
    });
    for due in [first, second] {
        cluster.set_date(first_date() + Duration::from_secs(due));
        sleep(SECOND * 10).await;
    }

    assert_eq!(hourly.attempts(), [(first, 1), (second, 1)]);
    assert_eq!(nightly.attempts(), [(first, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_cannot_commit_starts_nothing() {
    let job = Starts::default();
    let cluster = start(builder(), [job.job("job", "10s", succeed)]).await;
    sleep(SECOND * 10 - SECOND / 10).await;

    let leader = cluster.leader().await;
    cluster.partition([&leader]);
    sleep(SECOND * 9).await;

    assert_eq!(job.attempts(), [(10, 1)]);
    assert_ne!(job.all()[0].lead.node(), &leader);
}

#[tokio::test(start_paused = true)]
async fn a_run_waits_for_an_exclusive_lease_even_if_the_work_does_not() {
    let job = Starts::default();
    let builder = builder().configure(|_, builder| builder.start_when(StartWhen::Elected));
    let cluster = start(builder, [job.job("job", "1s", succeed)]).await;
    sleep(SECOND * 10).await;

    cluster.kill(cluster.leader().await).await;
    sleep(SECOND * 10).await;

    assert_eq!(job.terms(), 2);
    assert!(job.all().iter().all(|record| record.was_exclusive));
}

#[tokio::test(start_paused = true)]
async fn failing_and_hanging_jobs_are_retried_in_place_and_disturb_no_other() {
    let [healthy, failing, hanging, fatal] = std::array::from_fn(|_| Starts::default());
    let jobs = [
        healthy.job("healthy", "1s", succeed),
        failing.job("failing", "20s", fail),
        hanging.job("hanging", "20s", hang).timeout(SECOND * 2).attempts(2),
        fatal.job("fatal", "20s", |_| async { Err(GiveUp::new("bad input").into()) }),
        Job::continuous("returning", succeed),
    ];
    let _cluster = start(builder(), jobs).await;
    sleep(SECOND * 40 + SECOND / 2).await;

    assert_eq!(failing.attempts(), [(20, 1), (20, 2), (20, 3), (40, 1)]);
    assert_eq!((failing.all()[2].at - failing.all()[0].at).as_secs(), 1 + 2);
    assert_eq!(hanging.attempts(), [(20, 1), (20, 2), (40, 1)]);
    assert!(!hanging.all()[1].lead.holds_lease() && hanging.all()[2].lead.holds_lease());
    assert_eq!(fatal.attempts(), [(20, 1), (40, 1)]);
    healthy.assert_each_once(1, 35);
    assert_eq!(healthy.terms(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_only_job_moves_to_another_member_for_each_attempt_and_keeps_its_backoff() {
    let job = Starts::default();
    let _cluster = start(builder(), [job.job("job", "1m", fail)]).await;
    sleep(SECOND * 100).await;

    let all = job.all();
    assert_eq!(job.attempts(), [(60, 1), (60, 2), (60, 3)]);
    assert_eq!(all.iter().map(|record| record.lead.node()).collect::<BTreeSet<_>>().len(), 3);
    assert_eq!((all[2].at - all[0].at).as_secs(), 3 + 6);
}

#[tokio::test(start_paused = true)]
async fn the_work_timeout_applies_to_each_attempt_and_not_to_the_wait() {
    let hanging = Starts::default();
    let jobs = [hanging.job("hanging", "1m", hang), Job::continuous("relay", show_progress)];
    let builder = builder().configure(|_, builder| builder.work_timeout(SECOND, OnStall::HandOver));
    let cluster = start(builder, jobs).await;
    let elector = cluster.elector(cluster.leader().await);
    let term = elector.view().term;

    sleep(SECOND * 100).await;

    assert_eq!(hanging.attempts(), [(60, 1), (60, 2), (60, 3)]);
    assert_eq!(elector.view().term, term);
}

#[tokio::test(start_paused = true)]
async fn jobs_and_an_application_never_overwrite_each_other() {
    let job = Starts::default();
    let jobs = Jobs::new([job.job("job", "1s", succeed)]).unwrap();
    let work = move |lead: Leadership| {
        let jobs = jobs.clone();
        async move {
            lead.sleep(SECOND).await?;
            jobs.run(lead).await
        }
    };
    let cluster = builder().start(work).await.unwrap();

    let leader = cluster.elector(cluster.leader().await);
    leader.proclaim("checkpoint").await.unwrap();
    sleep(SECOND * 10).await;
    assert_eq!(leader.proclaimed().unwrap(), "checkpoint");
    assert_eq!(job.attempts(), []);

    leader.proclaim("").await.unwrap();
    sleep(SECOND * 10).await;
    job.assert_each_once(1, 5);

    let leader = cluster.elector(cluster.leader().await);
    assert_eq!(leader.proclaim("checkpoint").await, Err(ProclaimError::InUse));
}

#[tokio::test(start_paused = true)]
async fn a_second_list_under_one_leadership_is_refused() {
    let cluster = start(builder(), [Job::continuous("relay", show_progress)]).await;
    let lead = cluster.elector(cluster.leader().await).leadership().unwrap();

    let second = Jobs::new([Job::continuous("other", show_progress)]).unwrap();

    assert!(second.run(lead).await.unwrap_err().to_string().contains("in one list"));
}

#[tokio::test(start_paused = true)]
#[should_panic(expected = "a failed assertion")]
async fn a_panic_in_a_job_fails_the_test() {
    let job = Job::scheduled("job", "1s", |_, _| async { panic!("a failed assertion") });
    let cluster = start(builder(), [job]).await;
    cluster.within(SECOND * 20, pending::<()>()).await;
}

#[tokio::test(start_paused = true)]
async fn a_finite_sleep_beyond_the_work_timeout_is_logged() {
    log::start();
    for (name, length, warnings) in
        [("short", SECOND, 0), ("endless", Duration::MAX, 0), ("long", SECOND * 3600, 1)]
    {
        let builder = builder().configure(move |_, builder| {
            builder.group(name).work_timeout(SECOND * 60, OnStall::HandOver)
        });
        let work = move |lead: Leadership| async move { Ok(lead.sleep(length).await?) };
        builder.start(work).await.unwrap().leader().await;

        let lines = log::lines(|line| {
            line.field("group") == name && line.field("message").contains("Job::scheduled")
        });
        assert_eq!(lines.len(), warnings, "{name}");
    }
}

/// Real time, since the job blocks a thread.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_that_cannot_be_stopped_is_retried_on_another_member() {
    let (started, mut starts) = tokio::sync::mpsc::unbounded_channel();
    let blocked = Job::scheduled("blocked", "1s", move |lead, run| {
        let (release, released) = std::sync::mpsc::channel::<()>();
        let _ = started.send((lead.node().clone(), run, release));
        async move { Ok(tokio::task::block_in_place(|| released.recv())?) }
    });
    let jobs = [blocked.timeout(SECOND / 10), Job::continuous("relay", show_progress)];
    let builder = TestCluster::builder(3).configure(|_, builder| builder.drain_limit(SECOND / 5));
    let cluster = start(builder, jobs).await;

    let (first_node, first, _release) = cluster.within(SECOND * 30, starts.recv()).await.unwrap();
    let (second_node, second, _) = cluster.within(SECOND * 30, starts.recv()).await.unwrap();

    assert_ne!(first_node, second_node);
    assert!(second.due == first.due && second.attempt > first.attempt);
}

mod long {
    use super::*;

    #[tokio::test(start_paused = true)]
    #[ignore = "slow: .ci/simulate runs it"]
    async fn a_nightly_job_runs_once_each_night_of_a_year_with_daily_deploys() {
        const DAY: u64 = 24 * 3600;
        let nightly = Starts::default();
        let job = nightly.job("nightly", "30 2 * * * Europe/Berlin", |lead| async move {
            Ok(lead.sleep(SECOND * 2).await?)
        });
        let cluster = start(builder(), [job]).await;
        cluster.leader().await;

        let mut expected = Vec::new();
        for day in 0..365 {
            // Summer time skips 02:30 on day 87, and repeats it on day 297.
            let minute_in_utc = match day {
                87 => 60,
                88..=297 => 30,
                _ => 90,
            };
            let due = day * DAY + minute_in_utc * 60;
            expected.push((due, 1));

            // The deploy comes before, at, during or after the run.
            cluster.set_date(first_date() + Duration::from_secs(due - 1));
            let night = sleep(SECOND * 5);
            sleep(Duration::from_millis(day % 8 * 500)).await;
            restart_leader(&cluster).await;
            night.await;
        }

        assert_eq!(nightly.attempts(), expected);
    }
}
