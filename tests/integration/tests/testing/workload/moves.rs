//! Tests which jobs run while an ordered move waits. The move is a failback, which shares its rules
//! with `drain` and `transfer`, and ends when the preferred member stops.
//!
//! The workload and its helpers are in `../workload.rs`.

use hustings::jobs::JobOrder;
use hustings::status::MoveStatus;

use super::*;

const PREFERRED: &str = "node-0";

/// Starts a cluster whose preferred member is down.
async fn start_without_preferred(jobs: impl IntoIterator<Item = Job>) -> TestCluster {
    let timing = hustings::config::Timing::of(SECOND);
    let builder = TestCluster::builder(3).leader_timeout(HOUR).configure(move |node, builder| {
        let priority = if node.as_str() == PREFERRED { 9 } else { 1 };
        builder.timing(timing.clone()).priority(priority).failback_after(SECOND)
    });

    let cluster = start(builder, jobs).await;
    cluster.leader().await;
    cluster.stop(PREFERRED).await.unwrap();
    cluster.leader().await;
    sleep(SECOND * 20).await;
    cluster
}

async fn waiting_move(cluster: &TestCluster) -> Option<MoveStatus> {
    cluster.elector(cluster.leader().await).status().await.waiting_move
}

/// Returns once the move waits.
async fn begin_move(cluster: &TestCluster) -> Instant {
    cluster.restart(PREFERRED).await.unwrap();
    let waits = async {
        while waiting_move(cluster).await.is_none() {
            sleep(SECOND / 10).await;
        }
    };
    cluster.within(MINUTE, waits).await;
    Instant::now()
}

async fn await_move(cluster: &TestCluster, limit: Duration) {
    let moved = async {
        while cluster.leader().await.as_str() != PREFERRED {
            sleep(SECOND).await;
        }
    };
    cluster.within(limit, moved).await;
}

async fn order_run(cluster: &TestCluster, job: &str) {
    cluster.elector(cluster.leader().await).order_job(JobOrder::run(job)).await.unwrap();
    sleep(SECOND).await;
}

/// The steps of a consumer: when each began, and whether it has finished.
#[derive(Clone, Default)]
struct Steps(Arc<Mutex<Vec<(Instant, bool)>>>);

impl Steps {
    /// Returns a job that takes `length` for each step. It stops between two, if it `heeds` that.
    fn consumer(&self, name: &str, length: Duration, heeds: bool) -> Job {
        let steps = self.clone();
        Job::continuous(name, move |lead| {
            let steps = steps.clone();
            async move {
                while lead.is_valid() || !heeds {
                    steps.0.lock().unwrap().push((Instant::now(), false));
                    sleep(length).await;
                    steps.0.lock().unwrap().last_mut().unwrap().1 = true;
                    lead.alive();
                }
                Ok(())
            }
        })
    }

    fn cut_off(&self) -> usize {
        self.0.lock().unwrap().iter().rev().skip(1).filter(|(_, is_done)| !is_done).count()
    }

    fn longest_gap_since(&self, since: Instant) -> Duration {
        let starts = self.0.lock().unwrap().clone().into_iter().map(|(at, _)| at);
        longest_gap([since].into_iter().chain(starts.filter(|at| *at > since)).collect())
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_keeps_its_schedule_while_a_move_waits_for_a_much_longer_run() {
    let work = Workload::default();
    let jobs = [work.job("export", "@yearly", MINUTE * 10), work.job("sync", "1m", SECOND * 12)];
    let cluster = start_without_preferred(jobs).await;
    sleep(MINUTE).await;
    order_run(&cluster, "export").await;

    let began = begin_move(&cluster).await;
    let waiting = waiting_move(&cluster).await.unwrap();
    assert_eq!((waiting.kind.as_str(), waiting.awaits[0].name.as_str()), ("failback", "export"));
    await_move(&cluster, MINUTE * 10).await;
    assert_eq!(waiting_move(&cluster).await, None);

    // Only a run that is due in the first 24 s of the wait is late.
    let starts = Vec::from_iter(work.attempts("sync").iter().map(|it| it.began));
    let later = Vec::from_iter(starts.into_iter().filter(|at| *at > began + SECOND * 30));
    assert!(later.len() >= 8 && longest_gap(later) < MINUTE + SECOND);
    assert_eq!(losses(&cluster, "sync").await, [""; 0]);
    assert_eq!(work.attempts("export").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn runs_that_always_overlap_do_not_keep_a_move_waiting_and_none_is_lost() {
    let work = Workload::default();
    let export = |name, minutes| work.job(name, minutes, SECOND * 70).attempts(1);
    let jobs = [export("even", "*/2 * * * *"), export("odd", "1-59/2 * * * *"), work.frequent()];
    let cluster = start_without_preferred(jobs).await;
    sleep(MINUTE * 3).await;

    begin_move(&cluster).await;
    await_move(&cluster, SECOND * 75).await;
    sleep(MINUTE * 2).await;

    for job in ["even", "odd", "frequent"] {
        assert_eq!(losses(&cluster, job).await, [""; 0], "{job}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_consumer_with_a_timeout_ends_its_step_before_a_move() {
    for (timeout, cut_off) in [(Some(MINUTE * 2), 0), (None, 1)] {
        let (work, steps) = (Workload::default(), Steps::default());
        let consumer = steps.consumer("consumer", SECOND * 100, true);
        let jobs = [timeout.into_iter().fold(consumer, Job::timeout), work.frequent()];
        let cluster = start_without_preferred(jobs).await;
        let before = steps.cut_off();

        cluster.restart(PREFERRED).await.unwrap();
        await_move(&cluster, MINUTE * 3).await;
        sleep(SECOND * 10).await;

        assert_eq!(steps.cut_off() - before, cut_off, "{timeout:?}");
        assert_eq!(losses(&cluster, "frequent").await, [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_ignores_the_move_gets_its_timeout_while_the_others_work_on() {
    let (deaf, quick) = (Steps::default(), Steps::default());
    let jobs = [
        deaf.consumer("deaf", SECOND, false).timeout(SECOND * 40),
        quick.consumer("quick", SECOND, true).timeout(SECOND * 10),
    ];
    let cluster = start_without_preferred(jobs).await;

    let began = begin_move(&cluster).await;
    let awaits = waiting_move(&cluster).await.unwrap().awaits;
    assert_eq!((awaits.len(), awaits[0].name.as_str()), (1, "deaf"));
    assert_eq!(awaits[0].stop_within_ms.map(|ms| ms.div_ceil(1000)), Some(40));
    await_move(&cluster, SECOND * 45).await;

    assert!(began.elapsed() >= SECOND * 40);
    assert!(quick.longest_gap_since(began) < SECOND * 4);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_works_while_a_run_is_awaited_and_again_after_an_abandoned_move() {
    let (work, steps) = (Workload::default(), Steps::default());
    let consumer = steps.consumer("consumer", SECOND * 30, true).timeout(MINUTE * 2);
    let cluster =
        start_without_preferred([consumer, work.job("export", "@yearly", MINUTE * 2)]).await;
    let (leader, before) = (cluster.leader().await, steps.cut_off());
    order_run(&cluster, "export").await;

    let began = begin_move(&cluster).await;
    while waiting_move(&cluster).await.unwrap().awaits[0].name == "export" {
        sleep(SECOND / 10).await;
    }
    cluster.stop(PREFERRED).await.unwrap();
    sleep(MINUTE * 2).await;

    assert_eq!((cluster.leader().await, steps.cut_off()), (leader, before));
    assert!(steps.longest_gap_since(began) < SECOND * 37);
}

#[tokio::test(start_paused = true)]
async fn a_stopped_consumer_does_not_wait_for_a_run_that_turns_out_long() {
    let steps = Steps::default();
    let length = Arc::new(Mutex::new(SECOND));
    let next_length = length.clone();
    let poll = Job::scheduled("poll", "10s", move |_, _| {
        let length = *next_length.lock().unwrap();
        async move {
            sleep(length).await;
            Ok(())
        }
    });
    let consumer = steps.consumer("consumer", SECOND * 100, true).timeout(MINUTE * 2);
    let cluster = start_without_preferred([consumer, poll]).await;

    let began = begin_move(&cluster).await;
    *length.lock().unwrap() = HOUR;
    sleep(MINUTE * 5).await;

    assert_eq!(waiting_move(&cluster).await.unwrap().awaits[0].name, "poll");
    assert!(steps.longest_gap_since(began) <= SECOND * 101);
}

mod long {
    use super::*;

    #[tokio::test(start_paused = true)]
    #[ignore = "slow: .ci/simulate runs it"]
    async fn a_five_minute_job_starts_on_time_while_a_move_waits_for_fifty_minutes() {
        let work = Workload::default();
        let jobs =
            [work.job("export", "@yearly", MINUTE * 50), work.job("sync", "5m", SECOND * 30)];
        let cluster = start_without_preferred(jobs).await;
        sleep(MINUTE * 8).await;
        order_run(&cluster, "export").await;

        let began = begin_move(&cluster).await;
        await_move(&cluster, MINUTE * 51).await;

        let all = work.attempts("sync");
        let lateness =
            |it: &Attempt| it.began - all[0].began - it.due.duration_since(all[0].due).unwrap();
        let during = Vec::from_iter(all.iter().filter(|it| it.began > began).take(9));
        let on_time = during.iter().filter(|it| lateness(it) < SECOND * 2).count();
        assert!(on_time >= 8, "{on_time} of {}", during.len());
    }
}
