//! Tests that a run is not reported as overdue while it waits on purpose: for a backoff, a pause,
//! an ordered run, or a change of leader. `reporters` counts the members that report a condition.

use super::*;

#[tokio::test(start_paused = true)]
pub(crate) async fn a_backoff_is_a_span_with_its_end() {
    let exported = Exported::default();
    let provider = exported.provider();
    let builder = members().configure(move |_, it| it.telemetry(virtual_spans(provider.clone())));
    let cluster = start(builder, [Job::scheduled("report", "@daily", fail).attempts(10)]).await;
    go_to(&cluster, "2026-01-02T00:00:00Z").await;
    sleep(30 * SECOND).await;

    let status = jobs(&cluster, &cluster.leader().await).await.remove(0);
    let span = exported.named("raft.job.waiting").pop().expect("a wait was recorded");
    assert_eq!(text(&span, "raft.job.waits_for"), "backoff");
    assert_eq!(status.waits_for.as_deref(), Some("backoff"));
    assert_eq!(Some(text(&span, "raft.job.waits_until")), status.waits_until);
}

#[tokio::test(start_paused = true)]
async fn a_paused_job_is_neither_overdue_nor_failing() {
    let relay = Job::continuous("relay", |_| async { Err("no broker".into()) });
    let report = Job::scheduled("report", "5s", fail).attempts(100);
    let cluster = start(members(), [relay, report, consumer()]).await;
    sleep(30 * SECOND).await;
    assert_eq!([JobOverdue, JobFailing].map(|kind| reporters(&cluster, kind)), [1, 3]);

    order(&cluster, JobOrder::pause("relay")).await;
    order(&cluster, JobOrder::pause("report")).await;
    cluster.elector(cluster.leader().await).resign().await.unwrap();
    sleep(60 * SECOND).await;

    assert_eq!(cluster.elector(cluster.leader().await).conditions(), []);
}

/// The ordered run never ends, and keeps the scheduled runs from starting. They are reported as
/// overdue only after an hour.
#[tokio::test(start_paused = true)]
async fn an_ordered_run_holds_the_schedule_for_an_hour() {
    let has_run = AtomicBool::new(false);
    let report = Job::scheduled("report", "10s", move |_, _| {
        assert!(!has_run.swap(true, Ordering::Relaxed), "only the ordered run starts");
        pending()
    });
    let cluster = start(members(), [report]).await;

    order(&cluster, JobOrder::run("report")).await;
    assert_never(&cluster, JobOverdue, 60).await;

    go_to(&cluster, "2026-01-01T01:01:00Z").await;
    let overdue = detail(&cluster, &cluster.leader().await, JobOverdue).unwrap();
    assert!(overdue.ends_with("waits for an ordered run"), "{overdue}");
}

/// The third and last attempt of `mail` waits for a *move*, a handover to another member. It is
/// due after 600 s, and the run of `long` delays that handover for 200 s more.
#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/backends runs it"]
async fn a_last_attempt_waits_for_a_move() {
    let list = [lasting("long", "@daily", 800), Job::scheduled("mail", "@daily", fail)];
    let cluster = start(members(), list).await;
    go_to(&cluster, "2026-01-02T00:00:00Z").await;

    assert_never(&cluster, JobOverdue, 750).await;
    assert_eq!(jobs(&cluster, &cluster.leader().await).await[1].attempt, 2);
    assert_never(&cluster, JobOverdue, 60).await;
}

/// After two crashes in a row, the run waits for the return of a *victim*: a member on which it
/// crashed.
#[tokio::test(start_paused = true)]
async fn a_run_waits_for_a_victim_of_its_crashes() {
    let builder = TestCluster::builder(5).configure(|_, it| it.tolerate_pauses(2 * SECOND));
    let cluster = start(builder, [lasting("report", "20s", 15)]).await;
    go_to(&cluster, "2026-01-01T00:00:20Z").await;
    for _ in 0..2 {
        cluster.kill(cluster.leader().await).await;
        sleep(8 * SECOND).await;
    }

    sleep(45 * SECOND).await;

    let leader = cluster.leader().await;
    assert_eq!(jobs(&cluster, &leader).await[0].reason.as_deref(), Some("crashed"));
    assert_eq!(detail(&cluster, &leader, JobOverdue), None);
}

mod long {
    use super::*;

    /// The handover waits for the run of `long` to end. No other run starts meanwhile, nor the
    /// retry that is due after 300 s.
    #[tokio::test(start_paused = true)]
    #[ignore = "slow: .ci/backends runs it"]
    async fn a_handover_holds_runs_and_retries() {
        let list = [
            lasting("long", "@daily", 500),
            lasting("sync", "2s", 0),
            Job::scheduled("mail", "@daily", fail),
        ];
        let cluster = start(members().configure(|_, it| it.drain_limit(600 * SECOND)), list).await;
        go_to(&cluster, "2026-01-02T00:00:00Z").await;
        let leader = cluster.leader().await;

        let elector = cluster.elector(&leader);
        tokio::spawn(async move { elector.resign().await });
        assert_never(&cluster, JobOverdue, 450).await;
        assert_eq!(jobs(&cluster, &leader).await[1].attempt, 1, "the retry is held");

        assert_never(&cluster, JobOverdue, 60).await;
        assert_ne!(cluster.leader().await, leader);
    }
}
