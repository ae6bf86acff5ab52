//! Tests that work that silently fails to get done raises a condition with the right severity.

use hustings::status::{JobOrder, Status};

use super::*;

async fn leader_status(cluster: &TestCluster) -> Status {
    cluster.elector(cluster.leader().await).status().await
}

/// Returns `KIND SEVERITY BLOCKS JOBS` for each condition of the leader. `BLOCKS` is `true` if the
/// condition blocks a rollout, and `JOBS` lists the jobs that it concerns.
pub(super) async fn conditions(cluster: &TestCluster) -> Vec<String> {
    let status = leader_status(cluster).await;
    let verdict = if status.conditions.is_empty() { "healthy" } else { "degraded" };
    assert_eq!(status.verdict.as_deref(), Some(verdict));

    let rows = status.conditions.into_iter().map(|it| {
        let (severity, blocks) = (it.severity.unwrap(), it.blocks_rollout.unwrap());
        format!("{} {severity} {blocks} [{}]", it.kind, it.jobs.join(" "))
    });
    rows.collect()
}

/// Reports progress five times a second, and swallows the errors of a database outage.
async fn swallow_errors(work: Workload, lead: Leadership) -> Result<(), BoxError> {
    while lead.sleep(SECOND / 5).await.is_ok() {
        if work.query(&lead).is_ok() {
            lead.alive();
        }
    }
    Ok(())
}

fn swallowing(name: &str, work: &Workload) -> Job {
    let work = work.clone();
    Job::continuous(name, move |lead| swallow_errors(work.clone(), lead))
}

#[tokio::test(start_paused = true)]
async fn work_that_stops_reporting_progress_is_shown_and_not_killed() {
    let work = Workload::default();
    let shared = work.clone();
    let cluster = builder().start(move |lead| swallow_errors(shared.clone(), lead)).await.unwrap();
    let first_term = term(&cluster).await;
    sleep(SECOND * 10).await;

    work.cut_database_from(cluster.members());
    sleep(SECOND * 18).await;
    assert!(conditions(&cluster).await.is_empty());
    sleep(SECOND * 12).await;
    assert_eq!(conditions(&cluster).await, ["work_silent ticket false []"]);
    let age = leader_status(&cluster).await.work.unwrap().progress_ago_ms.unwrap();
    assert!((30_000..30_500).contains(&age), "{age}");

    work.cut_database_from([]);
    sleep(SECOND * 2).await;
    assert!(conditions(&cluster).await.is_empty());
    assert_eq!(term(&cluster).await, first_term);
}

#[tokio::test(start_paused = true)]
async fn one_long_silence_does_not_hide_the_next() {
    let work = Workload::default();
    let cluster = start(builder(), [swallowing("silent", &work)]).await;

    for (seconds, is_reported) in [(25, true), (25, false), (60, true)] {
        work.cut_database_from([]);
        sleep(SECOND * 5).await;
        work.cut_database_from(cluster.members());
        sleep(SECOND * seconds).await;

        assert_eq!(conditions(&cluster).await.len(), usize::from(is_reported), "{seconds} s");
    }
}

#[tokio::test(start_paused = true)]
async fn another_jobs_progress_does_not_hide_a_silent_job() {
    for timeout in [None, Some(HOUR)] {
        let work = Workload::default();
        let mut silent = swallowing("silent", &work);
        if let Some(timeout) = timeout {
            silent = silent.timeout(timeout);
        }
        let cluster = start(builder(), [silent, swallowing("busy", &Workload::default())]).await;
        sleep(SECOND * 10).await;

        work.cut_database_from(cluster.members());
        sleep(SECOND * 30).await;

        assert_eq!(conditions(&cluster).await, ["work_silent ticket false [silent]"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_sleep_after_a_batch_and_a_single_burst_are_no_silence() {
    let batch = |name, step, rest| {
        Job::continuous(name, move |lead| async move {
            for _ in 0..10 {
                lead.alive();
                sleep(step).await;
            }
            Ok(lead.sleep(rest).await?)
        })
    };
    let jobs = [
        batch("hourly", SECOND, HOUR),
        batch("burst", SECOND / 100, Duration::MAX),
        batch("ended", SECOND, Duration::MAX),
        relay(),
    ];

    let cluster = start(builder(), jobs).await;
    sleep(MINUTE).await;

    assert_eq!(conditions(&cluster).await, ["work_silent ticket false [ended]"]);
}

#[tokio::test(start_paused = true)]
async fn a_job_that_outgrew_its_period_is_never_healthy_between_its_misses() {
    let work = Workload::default();
    let cluster = start(builder(), [work.job("slow", "2s", SECOND * 3)]).await;
    sleep(SECOND * 20).await;

    for _ in 0..20 {
        assert_eq!(conditions(&cluster).await, ["job_missed ticket false [slow]"]);
        sleep(SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_miss_ends_with_the_next_success() {
    let work = Workload::default();
    let cluster = start(builder(), [work.job("fast", "1s", SECOND / 10)]).await;
    sleep(SECOND * 10).await;

    crash_leader(&cluster).await;

    assert_eq!(losses(&cluster, "fast").await.len(), 1);
    assert!(conditions(&cluster).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_hung_run_is_named_as_the_cause_of_an_overdue_one() {
    let work = Workload::default();
    let cluster = start(builder(), [work.job("hung", "2s", HOUR), work.frequent()]).await;
    sleep(SECOND * 25).await;

    let conditions = cluster.elector(cluster.leader().await).conditions();
    let overdue = conditions.iter().find(|it| it.kind.code() == "job_overdue").unwrap();
    assert_eq!(overdue.blocked_jobs, ["hung"]);
}

#[tokio::test(start_paused = true)]
async fn one_failed_run_pages_once_and_blocks_no_rollout() {
    let work = Workload::default();
    let cluster = start(builder(), [work.nightly(SECOND).retry_for(MINUTE), relay()]).await;
    work.cut_database_from(cluster.members());
    sleep(NIGHT).await;

    let mut kinds = BTreeSet::new();
    for _ in 0..90 {
        sleep(SECOND).await;
        for member in cluster.members() {
            let conditions = cluster.elector(member).conditions().into_iter();
            kinds.extend(
                conditions.map(|it| (it.kind.code(), it.severity.code(), it.blocks_rollout)),
            );
        }
    }
    let expected = [
        ("job_gave_up", "page", false),
        ("job_retrying", "ticket", false),
        ("work_failing", "ticket", false),
    ];
    assert_eq!(kinds, expected.into());
}

#[tokio::test(start_paused = true)]
async fn while_a_later_run_works_only_two_failed_runs_block_a_rollout() {
    for (failed_runs, blocks_rollout) in [(1, false), (2, true)] {
        let (due_times, mut seen) = tokio::sync::watch::channel(BTreeSet::new());
        let job = Job::scheduled("report", "5s", move |_, run| {
            due_times.send_if_modified(|all| all.insert(run.due));
            let fails = due_times.borrow().len() <= failed_runs;
            async move { if fails { Err("no database".into()) } else { std::future::pending().await } }
        });
        let cluster = start(builder(), [job.attempts(2)]).await;

        seen.wait_for(|all| all.len() > failed_runs).await.unwrap();
        sleep(SECOND * 2).await;

        let conditions =
            cluster.members().into_iter().flat_map(|it| cluster.elector(it).conditions());
        let failing = conditions.filter(|it| it.kind.code() == "work_failing");
        let ratings = BTreeSet::from_iter(failing.map(|it| it.blocks_rollout));
        assert_eq!(ratings, [blocks_rollout].into(), "after {failed_runs} failed runs");
    }
}

mod long {
    use super::*;

    #[tokio::test(start_paused = true)]
    #[ignore = "slow: .ci/simulate runs it"]
    async fn a_forgotten_pause_is_reported_after_an_hour() {
        let work = Workload::default();
        let cluster = start(slow_builder(), [work.monthly()]).await;
        cluster.leader().await;
        sleep(MINUTE).await;
        orders::give(&cluster, JobOrder::pause("monthly")).await.unwrap();

        sleep(HOUR - MINUTE).await;
        assert!(conditions(&cluster).await.is_empty());
        sleep(MINUTE * 2).await;
        assert_eq!(conditions(&cluster).await, ["job_paused ticket false [monthly]"]);

        orders::give(&cluster, JobOrder::resume("monthly")).await.unwrap();
        sleep(SECOND).await;
        assert!(conditions(&cluster).await.is_empty());
    }

    #[tokio::test(start_paused = true)]
    #[ignore = "slow: .ci/simulate runs it"]
    async fn a_hung_job_has_not_recovered_on_a_new_leader_until_it_shows_progress() {
        let work = Workload::default();
        let cluster =
            start(builder(), [swallowing("hung", &work).timeout(SECOND * 40), relay()]).await;
        work.cut_database_from(cluster.members());
        sleep(SECOND * 100).await;

        restart(&cluster, &cluster.leader().await).await;
        sleep(SECOND * 32).await;
        assert_eq!(conditions(&cluster).await, ["job_failing page true [hung]"]);

        work.cut_database_from([]);
        sleep(SECOND * 15).await;
        assert!(conditions(&cluster).await.is_empty());
    }

    #[tokio::test(start_paused = true)]
    #[ignore = "slow: .ci/simulate runs it"]
    async fn a_hung_job_with_a_long_timeout_does_not_recover_by_lasting() {
        let hung = Job::continuous("hung", |_| std::future::pending()).timeout(MINUTE * 15);
        let cluster = start(slow_builder(), [hung]).await;

        sleep(MINUTE * 43).await;

        assert!(conditions(&cluster).await.contains(&"job_failing page true [hung]".to_owned()));
    }
}
