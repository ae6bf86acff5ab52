//! Tests that a waiting job reports what it waits for, and that expected waits raise no condition.
//!
//! `conditions` returns each condition's kind, its severity, whether it blocks a rollout, and its
//! jobs. The workload and its helpers are in `../workload.rs`.

use hustings::internal::InternalNotice;
use hustings::internal::reports::Report;
use hustings::observer::{Notice, Observer};
use hustings::status::JobOrder;

use super::health::conditions;
use super::*;

/// Keeps the codes of the waits that the members report.
#[derive(Clone, Default)]
struct ReportedWaits(Arc<Mutex<Vec<String>>>);

impl Observer for ReportedWaits {
    fn observe(&mut self, _: &hustings::event::Event) {}

    fn notice(&mut self, notice: &Notice) {
        if let Notice::Internal(InternalNotice::Report(report)) = notice
            && let Report::JobWaiting(waiting) = &report.content
        {
            self.0.lock().unwrap().push(waiting.waits_for.clone());
        }
    }
}

async fn waits_for(cluster: &TestCluster, job: &str) -> String {
    status(cluster, job).await.waits_for.as_deref().unwrap_or_default().to_owned()
}

#[tokio::test(start_paused = true)]
async fn a_slow_clock_is_named_with_the_end_of_the_wait_and_blocks_nothing() {
    let work = Workload::default();
    let reported = ReportedWaits::default();
    let observer = reported.clone();
    let builder = TestCluster::builder(3).configure(move |_, builder| {
        builder.tolerate_pauses(SECOND * 2).observer(observer.clone())
    });
    let cluster = start(builder, [work.frequent()]).await;
    sleep(MINUTE + SECOND).await;
    assert_eq!(waits_for(&cluster, "frequent").await, "due_time");

    cluster.set_date(first_date() + SECOND * 16);
    sleep(SECOND * 20).await;
    let job = status(&cluster, "frequent").await;
    assert_eq!(job.waits_for.as_deref(), Some("clock"));
    assert_eq!(job.waits_until.as_deref(), Some("2026-01-01T00:01:02Z"));
    assert_eq!(conditions(&cluster).await, ["job_overdue ticket false [frequent]"]);

    sleep(SECOND * 30).await;
    assert!(conditions(&cluster).await.is_empty());
    assert_eq!(*reported.0.lock().unwrap(), ["clock", "due_time"]);
    work.assert_no_frequent_run_is_lost(30);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn a_backoff_a_pause_and_a_long_deploy_are_named_and_raise_nothing() {
    let (work, failing) = (Workload::default(), Workload::default());
    let jobs = [work.nightly(MINUTE * 3), work.frequent(), failing.job("hourly", "1h", SECOND)];
    let builder = builder().configure(|_, builder| builder.drain_limit(HOUR));
    let cluster = start(builder, jobs).await;
    failing.cut_database_from(cluster.members());
    sleep(NIGHT + SECOND).await;
    let leader = cluster.elector(cluster.leader().await);
    assert_eq!(waits_for(&cluster, "nightly").await, "");

    leader.order_job(JobOrder::run("hourly")).await.unwrap();
    sleep(SECOND * 2).await;
    assert_eq!(waits_for(&cluster, "hourly").await, "backoff");
    leader.order_job(JobOrder::cancel("hourly")).await.unwrap();
    leader.order_job(JobOrder::pause("hourly")).await.unwrap();
    sleep(SECOND).await;
    assert_eq!(waits_for(&cluster, "hourly").await, "resume");

    tokio::join!(leader.shutdown(), async {
        sleep(MINUTE * 2).await;
        let status = leader.status().await;
        let frequent = status.jobs.iter().find(|job| job.name == "frequent").unwrap();
        assert_eq!(frequent.waits_for.as_deref(), Some("handover"));
        assert!(frequent.waits_until.is_some() && status.conditions.is_empty(), "{status:?}");
    });
}

/// The last attempt of `report` waits for a handover to another member (a *move*), which the
/// nightly run delays. The runs of `sync` must still start meanwhile.
#[tokio::test(start_paused = true)]
async fn a_failing_job_holds_no_other_while_a_long_run_blocks_its_move() {
    let (work, failing) = (Workload::default(), Workload::default());
    let jobs = [
        work.nightly(HOUR),
        work.job("sync", "1m", SECOND * 15),
        failing.job("report", "2 0 * * *", MINUTE),
    ];
    let cluster = start(slow_builder(), jobs).await;
    failing.cut_database_from(cluster.members());

    sleep(MINUTE * 20 + SECOND * 30).await;

    assert_eq!(work.done("sync").len(), 20);
    assert_eq!(waits_for(&cluster, "report").await, "member");
    assert!(conditions(&cluster).await.is_empty(), "a retry that waits is no hold");
}
