//! Tests how spans, metrics and conditions report a job's successes, its lost runs (given up,
//! cancelled or never started), and an operator's orders. The helpers are in `../jobs.rs`.

use hustings::observer::ConditionKind::JobRetrying;
use tracing::Instrument;

use super::*;

#[tokio::test(start_paused = true)]
pub(crate) async fn an_order_is_traced_with_its_operator_its_attempts_and_its_loss() {
    let exported = Exported::default();
    let provider = exported.provider();
    let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("application"));
    let _subscriber = tracing::subscriber::set_default(tracing_subscriber::registry().with(layer));
    let builder = members().configure(move |_, it| it.telemetry(virtual_spans(provider.clone())));
    let cluster = start(builder, [Job::scheduled("report", "@daily", fail).attempts(1)]).await;

    let run = JobOrder::run("report").id("a1").by("ann");
    order(&cluster, run).instrument(tracing::info_span!("handler")).await;

    let ordered = exported.one("raft.job.ordered");
    let facts = ["id", "action", "by"].map(|key| text(&ordered, &format!("raft.job.order.{key}")));
    assert_eq!(facts, ["a1", "run", "ann"]);
    let caller = exported.one("handler").span_context.trace_id();
    assert_eq!(text(&ordered, "raft.link.triggered_by"), caller.to_string());

    for name in ["raft.job", "raft.job.failed"] {
        assert_eq!(text(&exported.one(name), "raft.job.order.id"), "a1", "{name}");
    }
    for name in ["raft.job", "raft.job.failed", "raft.job.lost"] {
        let span = exported.one(name);
        assert_eq!(text(&span, "raft.job.reason"), "failed", "{name}");
        assert_eq!(text(&span, "raft.job.due"), text(&ordered, "raft.job.due"), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn metrics_show_successes_losses_pauses_and_the_age_of_an_attempt() {
    let measured = Measured::default();
    let provider = measured.provider();
    let spans = Spans::builder().metrics(Metrics::with_provider(provider.clone())).build();
    let builder = TestCluster::builder(1).configure(move |_, it| it.telemetry(spans.clone()));
    let list = [lasting("report", "@daily", 3), lasting("long", "@monthly", 900), consumer()];
    let cluster = start(builder, list).await;
    let other_list = Jobs::new([lasting("backup", "@daily", 1)]).unwrap();
    other_list.declare(&cluster.elector("node-0"));

    go_to(&cluster, "2026-01-05T00:00:00Z").await;
    order(&cluster, JobOrder::pause("consumer")).await;
    order(&cluster, JobOrder::run("long")).await;
    sleep(39 * SECOND).await;

    let seen = measured.read(&provider);
    for (metric, job, expected, error) in [
        // The Unix time of 2026-01-05T00:00:03Z, when the run of 3 s ended.
        ("last_success.time", "report", 1_767_571_203.0, 1.1),
        ("last_success.duration", "report", 3.0, 0.1),
        // The exporting thread has no virtual clock, so it sees the age at the last scan.
        ("attempt.age", "long", 40.0, 1.1),
        // The step of the date skipped the runs of January 2, 3 and 4.
        ("lost", "report", 3.0, 0.0),
        ("paused", "consumer", 1.0, 0.0),
        ("undeclared", "backup", 1.0, 0.0),
    ] {
        let metric = format!("raft.job.{metric}");
        let value = sum(&seen, &metric, &[("raft.job.name", job)]);
        assert!((value - expected).abs() <= error, "{metric} is {value}");
        assert_eq!(sum(&seen, &metric, &[]), value, "{metric} of the other jobs");
    }
    let reason = &jobs(&cluster, &cluster.leader().await).await[2].lost[0].reason;
    assert_eq!(sum(&seen, "raft.job.lost", &[("raft.job.reason", reason)]), 3.0);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/backends runs it"]
async fn a_run_under_retry_for_is_reported_from_its_third_failure_until_it_is_cancelled() {
    let report = Job::scheduled("report", "@daily", fail).retry_for(7200 * SECOND);
    let cluster = start(members(), [report, consumer()]).await;
    go_to(&cluster, "2026-01-02T00:00:00Z").await;
    assert_never(&cluster, JobRetrying, 20).await;

    // The stored `attempt` stays at 2, whose backoff is much shorter than the fifth.
    assert_never(&cluster, JobOverdue, 280).await;
    assert_eq!([JobRetrying, JobFailing].map(|kind| reporters(&cluster, kind)), [3, 0]);
    let status = &jobs(&cluster, &cluster.leader().await).await[1];
    assert!(status.attempt == 5 && status.retry_at.is_some(), "{status:?}");

    order(&cluster, JobOrder::cancel("report")).await;
    assert_eq!([JobRetrying, JobGaveUp].map(|kind| reporters(&cluster, kind)), [0, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_successful_repeat_ends_job_gave_up() {
    let has_run = AtomicBool::new(false);
    let report = move |lead, run| {
        let is_repeat = has_run.swap(true, Ordering::Relaxed);
        async move { if is_repeat { Ok(()) } else { fail(lead, run).await } }
    };
    let cluster = start(members(), [Job::scheduled("report", "@daily", report).attempts(1)]).await;
    go_to(&cluster, "2026-01-02T00:00:00Z").await;
    assert_eq!(reporters(&cluster, JobGaveUp), 3);

    order(&cluster, JobOrder::retry("report")).await;

    assert_eq!(reporters(&cluster, JobGaveUp), 0);
}

#[tokio::test(start_paused = true)]
async fn planned_stops_raise_no_condition() {
    let cluster = start(members(), [lasting("report", "@daily", 900)]).await;
    go_to(&cluster, "2026-01-02T00:00:00Z").await;

    for _ in 0..4 {
        cluster.elector(cluster.leader().await).resign().await.unwrap();
        sleep(5 * SECOND).await;
    }

    let leader = cluster.leader().await;
    assert_eq!(jobs(&cluster, &leader).await[0].attempt, 5);
    assert_eq!(cluster.elector(leader).conditions(), []);
}
