//! Transfers and drains that wait for the runs, in virtual time.

use std::assert_matches;

use tokio::time::{Instant, sleep, timeout};

use super::*;
use crate::app::jobs::{Job, JobOrder};
use crate::app::testing::TestCluster;
use crate::host::sync::{Arc, Mutex};

const SECOND: Duration = Duration::from_secs(1);
/// The longest time from the end of the last run until the successor works.
const GAP_MAX: Duration = Duration::from_millis(300);
/// A schedule that is not due in these tests.
const RARELY: &str = "17 3 29 2 *";
const TRANSFER: Order = Order::Transfer { to: None, waits: true };
const DRAIN: Order = Order::Drain { member: None, force: false, waits: true };

/// A job's name, its schedule, and the milliseconds that a run takes.
type Spec = (&'static str, &'static str, u64);

#[derive(Debug, Clone)]
struct Attempt {
    job: &'static str,
    node: NodeId,
    began: Instant,
    ended: Option<Instant>,
}

struct Scene {
    cluster: TestCluster,
    attempts: Arc<Mutex<Vec<Attempt>>>,
    /// The first leader.
    old: NodeId,
}

impl Scene {
    /// Starts three members with these jobs and a continuous one, and lets them work for a while.
    async fn start(specs: &'static [Spec]) -> Scene {
        let attempts = Arc::new(Mutex::new(Vec::new()));
        let log = attempts.clone();
        let jobs = move |_: &NodeId, _: &Elector| {
            let consumer_log = log.clone();
            let consumer = Job::continuous("consumer", move |lead| {
                record_start(&consumer_log, "consumer", lead.node());
                async move {
                    lead.lost().await;
                    Ok(())
                }
            });
            Vec::from_iter(specs.iter().map(|spec| job(*spec, log.clone())).chain([consumer]))
        };

        let cluster = TestCluster::builder(3).start_jobs(jobs).await.expect("it starts");
        let old = cluster.leader().await;
        sleep(SECOND * 30).await;
        Scene { cluster, attempts, old }
    }

    async fn run(&self, job: &'static str) {
        self.cluster.elector(&self.old).order_job(JobOrder::run(job)).await.expect("it is ordered");
        sleep(SECOND / 2).await;
    }

    async fn send_once(&self, order: &Order) -> Result<String, NotDone> {
        execute(&self.cluster.elector(&self.old), true, &[], order.clone(), None).await
    }

    /// Repeats `order` as the command does.
    async fn send(&self, order: &Order) -> Result<String, NotDone> {
        loop {
            match self.send_once(order).await {
                Err(NotDone::RunInProgress) => {}
                done => return done,
            }
        }
    }

    fn attempts(&self, job: &str) -> Vec<Attempt> {
        self.attempts.lock().iter().filter(|it| it.job == job).cloned().collect()
    }

    /// Checks that no run on the first leader was cut off, and that its successor began promptly.
    #[track_caller]
    fn assert_clean_move(&self) {
        let attempts = self.attempts.lock().clone();
        let (old, new): (Vec<_>, Vec<_>) = attempts.iter().partition(|it| it.node == self.old);

        let runs = old.iter().filter(|it| it.job != "consumer");
        let ends = runs.map(|run| run.ended.unwrap_or_else(|| panic!("{run:?} was cut off")));
        let gap = new[0].began - ends.max().expect("a run");
        assert!(gap < GAP_MAX, "{gap:?}");
    }

    /// The longest time between two starts of `job`.
    fn longest_gap(&self, job: &str) -> Duration {
        let attempts = self.attempts(job);
        attempts.windows(2).map(|pair| pair[1].began - pair[0].began).max().expect("two runs")
    }
}

fn job((name, schedule, length_ms): Spec, log: Arc<Mutex<Vec<Attempt>>>) -> Job {
    Job::scheduled(name, schedule, move |lead, _| {
        let at = record_start(&log, name, lead.node());
        let log = log.clone();
        async move {
            sleep(Duration::from_millis(length_ms)).await;
            log.lock()[at].ended = Some(Instant::now());
            Ok(())
        }
    })
}

fn record_start(log: &Mutex<Vec<Attempt>>, job: &'static str, node: &NodeId) -> usize {
    let mut log = log.lock();
    log.push(Attempt { job, node: node.clone(), began: Instant::now(), ended: None });
    log.len() - 1
}

#[tokio::test(start_paused = true)]
async fn a_move_waits_for_a_long_run_and_holds_back_only_other_long_runs() {
    for order in [TRANSFER, DRAIN] {
        let jobs = &[("backup", RARELY, 45_300), ("export", RARELY, 60_000), ("tick", "2s", 100)];
        let scene = Scene::start(jobs).await;
        scene.run("backup").await;

        let (done, ()) = tokio::join!(scene.send(&order), async {
            sleep(SECOND).await;
            scene.run("export").await;
        });
        done.expect("it hands over");
        sleep(SECOND * 5).await;

        scene.assert_clean_move();
        assert_eq!(scene.attempts("backup").len(), 1);
        assert_ne!(scene.attempts("export")[0].node, scene.old);
        assert!(scene.longest_gap("tick") < SECOND * 2 + GAP_MAX);
        assert_eq!(scene.cluster.elector(&scene.old).is_drained(), order == DRAIN);
    }
}

#[tokio::test(start_paused = true)]
async fn a_frequent_job_keeps_its_schedule_while_a_move_waits_for_a_short_run() {
    let scene = Scene::start(&[("report", RARELY, 9_000), ("tick", "2s", 100)]).await;
    scene.run("report").await;
    sleep(SECOND * 10).await;
    scene.run("report").await;

    scene.send(&TRANSFER).await.expect("it hands over");
    sleep(SECOND * 5).await;

    scene.assert_clean_move();
    assert!(scene.longest_gap("tick") < SECOND * 2 + GAP_MAX);
}

#[tokio::test(start_paused = true)]
async fn runs_that_abut_or_overlap_delay_a_move_only_briefly() {
    let abutting: &[Spec] = &[("a", "2s", 2_100)];
    let overlapping: &[Spec] = &[("a", "2s", 2_100), ("b", "3s", 3_200)];
    for (jobs, order) in [(abutting, TRANSFER), (abutting, DRAIN), (overlapping, TRANSFER)] {
        let scene = Scene::start(jobs).await;

        scene.cluster.within(SECOND * 6, scene.send(&order)).await.expect("it hands over");
        sleep(SECOND).await;

        scene.assert_clean_move();
    }
}

#[tokio::test(start_paused = true)]
async fn short_jobs_that_have_begun_to_hang_do_not_block_a_move_for_ever() {
    let hangs_from = Instant::now() + SECOND * 20;
    let hanging = move |name: &str, limit| {
        let run = move |_, _| async move {
            sleep(SECOND * if Instant::now() < hangs_from { 0 } else { 3600 }).await;
            Ok(())
        };
        Job::scheduled(name, "2s", run).timeout(SECOND * limit)
    };
    let jobs = move |_: &NodeId, _: &Elector| {
        // With a job that works, the failures ask for no move of their own.
        let consumer =
            Job::continuous("consumer", async |lead| Ok(lead.sleep(SECOND * 3600).await?));
        [consumer, hanging("a", 31), hanging("b", 37), hanging("c", 43)]
    };
    let cluster = TestCluster::builder(3).start_jobs(jobs).await.expect("it starts");
    let scene = Scene { old: cluster.leader().await, cluster, attempts: Arc::default() };
    sleep(SECOND * 30).await;

    scene.cluster.within(SECOND * 60, scene.send(&TRANSFER)).await.expect("it hands over");
}

#[tokio::test(start_paused = true)]
async fn an_abandoned_move_changes_nothing() {
    for order in [TRANSFER, DRAIN] {
        let scene = Scene::start(&[("backup", RARELY, 30_000), ("export", RARELY, 1)]).await;
        scene.run("backup").await;

        let (done, ()) = tokio::join!(timeout(SECOND * 15, scene.send(&order)), async {
            sleep(SECOND).await;
            scene.run("export").await;
        });
        assert!(done.is_err() && scene.attempts("export").is_empty());

        sleep(SECOND * 6).await;
        assert_eq!(scene.attempts("export")[0].node, scene.old);
        sleep(SECOND * 30).await;
        assert_eq!(scene.attempts("consumer").len(), 1);
        assert!(!scene.cluster.elector(&scene.old).is_drained());
    }
}

#[tokio::test(start_paused = true)]
async fn a_refusal_comes_before_any_wait_and_holds_no_run_back() {
    let scene = Scene::start(&[("backup", RARELY, 600_000), ("export", RARELY, 1)]).await;
    scene.run("backup").await;
    for other in scene.cluster.members().into_iter().filter(|node| *node != scene.old) {
        scene.cluster.elector(other).drain().await.expect("a follower is drained");
    }

    let to_itself = Order::Transfer { to: Some(scene.old.clone()), waits: true };
    for (earlier, order) in [TRANSFER, DRAIN, to_itself].iter().enumerate() {
        let done = scene.send_once(order).await;
        assert_matches!(done, Err(NotDone::Refused(_)));

        scene.run("export").await;
        assert_eq!(scene.attempts("export").len(), earlier + 1);
    }
    assert_eq!(scene.attempts("consumer").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_move_is_refused_if_the_successors_become_unfit_during_its_wait() {
    for order in [TRANSFER, DRAIN] {
        let scene = Scene::start(&[("backup", RARELY, 20_000)]).await;
        scene.run("backup").await;

        let (done, ()) = tokio::join!(scene.send(&order), async {
            sleep(SECOND * 19).await;
            for other in scene.cluster.members().into_iter().filter(|node| *node != scene.old) {
                scene.cluster.elector(other).set_fit(false, "no database").expect("it runs");
            }
        });

        assert_matches!(done, Err(NotDone::Refused(_)));
        assert_eq!(scene.cluster.leader().await, scene.old);
    }
}

#[tokio::test(start_paused = true)]
async fn a_deadline_cuts_off_a_run_that_never_ends() {
    let at_once = [
        Order::Transfer { to: None, waits: false },
        Order::Drain { member: None, force: false, waits: false },
        Order::Drain { member: None, force: true, waits: true },
        Order::HandOverForRemoval,
        Order::Resign,
    ];
    for order in at_once {
        let scene = Scene::start(&[("backup", RARELY, 3_600_000)]).await;
        scene.run("backup").await;

        scene.cluster.within(SECOND * 12, scene.send_once(&order)).await.expect("it hands over");
        sleep(SECOND * 5).await;

        assert_eq!(scene.attempts("backup").len(), 2, "{order:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiting_move_does_not_keep_an_unfit_leader() {
    for order in [TRANSFER, DRAIN] {
        let scene = Scene::start(&[("backup", RARELY, 3_600_000)]).await;
        let old = scene.cluster.elector(&scene.old);
        scene.run("backup").await;

        let unfit = async {
            sleep(SECOND * 5).await;
            old.set_fit(false, "no database").expect("it runs");
            scene.cluster.within(SECOND * 15, scene.cluster.leader_other_than(&scene.old)).await;
        };
        let (done, ()) = tokio::join!(scene.cluster.within(SECOND * 21, scene.send(&order)), unfit);

        if order == DRAIN {
            assert!(done.is_ok() && old.is_drained(), "{done:?}");
        } else {
            assert_matches!(done, Err(NotDone::Overtaken(_)));
        }
    }
}
