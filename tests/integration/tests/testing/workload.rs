//! A service with a continuous consumer, a 2 s job, a long nightly run and a monthly job, all of
//! which need a database. It is judged by what its jobs have recorded.

mod distance;
mod failures;
mod handovers;
mod health;
mod journal;
mod month;
mod moves;
mod orders;
mod past;
mod steps;
mod waits;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use hustings::jobs::{Job, Jobs};
use hustings::status::JobStatus;
use hustings::testing::{TestCluster, TestClusterBuilder};
use hustings::{BoxError, Leadership, NodeId};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_mins(1);
const HOUR: Duration = Duration::from_hours(1);
/// The nightly run is due this long after midnight, when a test cluster starts.
const NIGHT: Duration = MINUTE;

#[derive(Clone, Default)]
struct Workload(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    attempts: Vec<Attempt>,
    consumed_at: Vec<Instant>,
    clean_stops: usize,
    without_database: Vec<NodeId>,
}

#[derive(Debug, Clone)]
struct Attempt {
    job: &'static str,
    due: SystemTime,
    number: u32,
    node: NodeId,
    began: Instant,
    is_done: bool,
}

impl Workload {
    /// Returns a job that takes `length`, and uses the database all along.
    fn job(&self, job: &'static str, schedule: &str, length: Duration) -> Job {
        let workload = self.clone();
        Job::scheduled(job, schedule, move |lead, run| {
            let workload = workload.clone();
            let began = Instant::now();
            let node = lead.node().clone();
            let position = workload.state().attempts.len();
            let attempt =
                Attempt { job, due: run.due, number: run.attempt, node, began, is_done: false };
            workload.state().attempts.push(attempt);

            async move {
                while began.elapsed() < length {
                    workload.query(&lead)?;
                    lead.sleep(length / 10).await?;
                }
                workload.state().attempts[position].is_done = true;
                Ok(())
            }
        })
    }

    fn nightly(&self, length: Duration) -> Job {
        self.job("nightly", "1 0 * * *", length)
    }

    fn frequent(&self) -> Job {
        self.job("frequent", "2s", SECOND / 10)
    }

    fn monthly(&self) -> Job {
        self.job("monthly", "5 0 15 * *", MINUTE).retry_for(HOUR)
    }

    fn consumer(&self, interval: Duration) -> Job {
        let workload = self.clone();
        Job::continuous("consumer", move |lead| {
            let workload = workload.clone();
            async move {
                while lead.sleep(interval).await.is_ok() {
                    workload.query(&lead)?;
                    workload.state().consumed_at.push(Instant::now());
                }
                sleep(SECOND / 10).await;
                workload.state().clean_stops += 1;
                Ok(())
            }
        })
    }

    fn query(&self, lead: &Leadership) -> Result<(), BoxError> {
        if self.state().without_database.contains(lead.node()) {
            return Err("no database".into());
        }
        Ok(())
    }

    fn cut_database_from(&self, members: impl IntoIterator<Item = NodeId>) {
        self.state().without_database = members.into_iter().collect();
    }

    fn attempts(&self, job: &str) -> Vec<Attempt> {
        self.state().attempts.iter().filter(|attempt| attempt.job == job).cloned().collect()
    }

    fn nodes(&self, job: &str) -> BTreeSet<NodeId> {
        self.attempts(job).into_iter().map(|attempt| attempt.node).collect()
    }

    /// Returns the due times of the job's completed runs, relative to the cluster's first date.
    fn done(&self, job: &str) -> Vec<Duration> {
        let done = self.attempts(job).into_iter().filter(|attempt| attempt.is_done);
        done.map(|attempt| attempt.due.duration_since(first_date()).unwrap()).collect()
    }

    #[track_caller]
    fn assert_no_frequent_run_is_lost(&self, at_least: usize) {
        let done = self.done("frequent");
        let expected = (0..).map(|run| done[0] + SECOND * 2 * run).take(done.len().max(at_least));
        assert_eq!(done, expected.collect::<Vec<_>>());
    }

    fn consumer_gap(&self) -> Duration {
        longest_gap(self.state().consumed_at.clone())
    }

    fn frequent_gap(&self) -> Duration {
        longest_gap(self.attempts("frequent").iter().map(|attempt| attempt.began).collect())
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }
}

fn longest_gap(mut times: Vec<Instant>) -> Duration {
    times.push(Instant::now());
    times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap()
}

/// Returns a continuous job that needs no database.
fn relay() -> Job {
    Job::continuous("relay", |lead| async move { Ok(lead.sleep(Duration::MAX).await?) })
}

fn first_date() -> SystemTime {
    humantime::parse_rfc3339("2026-01-01T00:00:00Z").unwrap()
}

fn builder() -> TestClusterBuilder {
    TestCluster::builder(3).configure(|_, builder| builder.tolerate_pauses(SECOND * 2))
}

/// Returns a builder with slow heartbeats, because simulating them takes most of a test's time. In
/// exchange, the cluster is slow to detect a crash.
fn slow_builder() -> TestClusterBuilder {
    let timing = hustings::config::Timing::of(SECOND * 3);
    TestCluster::builder(3)
        .leader_timeout(HOUR)
        .configure(move |_, builder| builder.timing(timing.clone()))
}

async fn start(builder: TestClusterBuilder, jobs: impl IntoIterator<Item = Job>) -> TestCluster {
    let jobs = Jobs::new(jobs).unwrap();
    builder.start(move |lead| jobs.run(lead)).await.unwrap()
}

async fn restart(cluster: &TestCluster, member: &NodeId) {
    cluster.stop(member).await.unwrap();
    cluster.restart(member).await.unwrap();
}

async fn crash_leader(cluster: &TestCluster) {
    let leader = cluster.leader().await;
    cluster.kill(&leader).await;
    cluster.restart(&leader).await.unwrap();
    sleep(SECOND * 10).await;
}

async fn status(cluster: &TestCluster, job: &str) -> JobStatus {
    let jobs = cluster.elector(cluster.leader().await).status().await.jobs;
    jobs.into_iter().find(|status| status.name == job).unwrap()
}

async fn losses(cluster: &TestCluster, job: &str) -> Vec<String> {
    status(cluster, job).await.lost.into_iter().map(|loss| loss.reason.to_string()).collect()
}

async fn term(cluster: &TestCluster) -> u64 {
    cluster.elector(cluster.leader().await).view().term.0
}
