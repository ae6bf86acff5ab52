//! The spans, status, conditions and metrics of jobs, in virtual time.
//!
//! A test cluster's date begins at 2026-01-01T00:00:00Z. A run is *overdue* once it is later than
//! its *grace*, which lies between 10 s and 60 s and depends on the job's period.

mod commits;
pub(crate) mod history;
pub(crate) mod lists;
pub(crate) mod records;
pub(crate) mod requests;
pub(crate) mod waits;

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hustings::jobs::{Job, JobOrder, Jobs, Run};
use hustings::observer::ConditionKind::{
    self, JobClock, JobFailing, JobGaveUp, JobOverdue, JobTable,
};
use hustings::status::JobStatus;
use hustings::telemetry::{Metrics, Spans};
use hustings::testing::{TestCluster, TestClusterBuilder};
use hustings::{BoxError, Elector, Leadership, NodeId};
use opentelemetry::trace::{SpanId, Status, Tracer, TracerProvider};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};
use tokio::sync::watch;
use tokio::time::sleep;
use tracing_subscriber::layer::SubscriberExt;

use super::metrics::{Measured, sum};
use super::stage::{Exported, links, text, virtual_spans};
use crate::support::ports;
use crate::support::waiting::patiently;

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
pub(crate) async fn an_attempt_is_a_linked_span_above_the_spans_of_its_job() {
    let exported = Exported::default();
    let provider = exported.provider();
    let tracer = provider.tracer("application");
    let layer = tracing_opentelemetry::layer().with_tracer(tracer.clone());
    let _subscriber = tracing::subscriber::set_default(tracing_subscriber::registry().with(layer));
    let report = move |lead: Leadership, run: Run| {
        let tracer = tracer.clone();
        async move {
            if run.attempt == 1 {
                return fail(lead, run).await;
            }
            sleep(SECOND).await;
            drop(tracing::info_span!("by tracing"));
            drop(tracer.start("by opentelemetry"));
            Ok(())
        }
    };
    let builder = members().configure(move |_, it| it.telemetry(virtual_spans(provider.clone())));
    let _cluster = start(builder, [Job::scheduled("report", "20s", report)]).await;
    sleep(30 * SECOND).await;

    let [first, second] = &exported.named("raft.job")[..] else { panic!("two attempts") };
    let facts = |span| {
        ["name", "due", "attempt", "outcome", "gave_up"]
            .map(|key| text(span, &format!("raft.job.{key}")))
    };
    assert_eq!(facts(first), ["report", "2026-01-01T00:00:20Z", "1", "failed", "false"]);
    assert_eq!(facts(second), ["report", "2026-01-01T00:00:20Z", "2", "succeeded", "false"]);
    assert_eq!((&first.status, &second.status), (&Status::error("no database"), &Status::Unset));
    assert_ne!(text(first, "raft.node.id"), text(second, "raft.node.id"));

    let election = exported.on(&text(second, "raft.node.id"), "raft.election.won");
    let expected = [("authorized_by", &election), ("previous_attempt", first)];
    assert_eq!(links(second), expected.map(|(kind, to)| (kind.into(), to.span_context.span_id())));
    assert_eq!(second.parent_span_id, SpanId::INVALID);
    for child in ["by tracing", "by opentelemetry"] {
        assert_eq!(exported.one(child).parent_span_id, second.span_context.span_id(), "{child}");
    }
}

#[tokio::test(start_paused = true)]
async fn agent_spans_name_their_job_and_leader_while_the_attempt_is_open() {
    use hustings::agent::{Agent, Task};

    // `tracing` caches a span as disabled if a test without a subscriber creates it first.
    if crate::support::process::passed_in_child() {
        return;
    }
    let exported = Exported::default();
    let provider = exported.provider();
    let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("application"));
    let _subscriber = tracing::subscriber::set_default(tracing_subscriber::registry().with(layer));
    let chat = |model: &'static str| drop(Agent::new("writer").chat("mock", model));
    let report = move |lead: Leadership, _| async move {
        chat("direct");
        tracing::info_span!("between").in_scope(|| chat("nested"));
        let step = |_| {
            chat("step");
            pending()
        };
        Task::announce("trip").run(&lead, "write", step).await
    };
    let builder = members().configure(move |_, it| it.telemetry(virtual_spans(provider.clone())));
    let _cluster = start(builder, [Job::scheduled("report", "5s", report)]).await;
    sleep(7 * SECOND).await;
    chat("unrelated");

    assert!(exported.named("raft.job").is_empty());
    for name in ["chat direct", "chat nested", "chat step"] {
        let span = exported.one(name);
        assert_eq!(text(&span, "raft.job.name"), "report", "{name}");
        for key in ["raft.election.id", "raft.node.id"] {
            assert_eq!(text(&span, key), text(&exported.one("task.award"), key), "{name}");
        }
    }
    let unrelated = exported.one("chat unrelated");
    assert!(!unrelated.attributes.iter().any(|pair| pair.key.as_str().starts_with("raft.")));
}

#[tokio::test(start_paused = true)]
async fn a_run_that_loses_its_leader_is_interrupted_unknown_and_then_overdue() {
    let exported = Exported::default();
    let provider = exported.provider();
    let builder = members().configure(move |_, it| it.telemetry(virtual_spans(provider.clone())));
    let cluster = start(builder, [Job::scheduled("report", "10s", |_, _| pending())]).await;
    sleep(12 * SECOND).await;
    let leader = cluster.leader().await;
    assert_eq!(jobs(&cluster, &leader).await[0].outcome.as_deref(), Some("running"));

    for other in cluster.members().iter().filter(|member| **member != leader) {
        cluster.kill(other).await;
    }
    sleep(8 * SECOND).await;
    assert_eq!(text(&exported.one("raft.job"), "raft.job.outcome"), "interrupted");
    assert_eq!(jobs(&cluster, &leader).await[0].outcome.as_deref(), Some("unknown"));
    assert_eq!(detail(&cluster, &leader, JobOverdue), None);

    // A restarted member does not know what is committed.
    cluster.kill(&leader).await;
    cluster.restart(&leader).await.unwrap();
    sleep(15 * SECOND).await;
    let overdue = detail(&cluster, &leader, JobOverdue).unwrap();
    assert_eq!(overdue, "job report, due 2026-01-01T00:00:10Z, is not retried");
}

#[tokio::test(start_paused = true)]
async fn a_run_that_gave_up_is_reported_through_restarts_until_a_success() {
    let is_fixed = Arc::new(AtomicBool::new(false));
    let switch = is_fixed.clone();
    let report = move |lead, run| {
        let is_fixed = is_fixed.load(Ordering::Relaxed);
        async move { if is_fixed { Ok(()) } else { fail(lead, run).await } }
    };
    let cluster = start(members(), [Job::scheduled("report", "@daily", report).attempts(1)]).await;
    go_to(&cluster, "2026-01-02T00:00:00Z").await;

    for member in cluster.members() {
        cluster.stop(&member).await.unwrap();
        cluster.restart(&member).await.unwrap();
        sleep(5 * SECOND).await;
        let gave_up = detail(&cluster, &member, JobGaveUp).unwrap();
        assert_eq!(gave_up, "job report, due 2026-01-02T00:00:00Z");
        assert!(cluster.elector(&member).readiness().is_ready());

        let expected = serde_json::json!([{
            "name": "report", "declared": true, "schedule": "@daily", "attempt": 1,
            "outcome": "failed", "error": "no database", "failures": 1, "missed": 0,
            "due": "2026-01-02T00:00:00Z", "gave_up": "2026-01-02T00:00:00Z",
            "next_due": "2026-01-03T00:00:00Z", "reason": "failed", "late": false,
            "running_since": null, "retry_at": null, "last_success": null,
            "paused": null, "ordered": null, "held": false, "waits_for": null, "waits_until": null,
            "lost": [{
                "first": "2026-01-02T00:00:00Z", "due": "2026-01-02T00:00:00Z", "count": 1,
                "reason": "failed", "uncertain": false, "error": "no database",
            }],
        }]);
        assert_eq!(serde_json::json!(jobs(&cluster, &member).await), expected);
    }

    switch.store(true, Ordering::Relaxed);
    go_to(&cluster, "2026-01-03T00:00:00Z").await;
    assert_eq!(reporters(&cluster, JobGaveUp), 0);
}

#[tokio::test(start_paused = true)]
async fn a_backoff_and_a_long_run_are_not_overdue_but_an_overrun_is() {
    let retried = Job::scheduled("retried", "@daily", fail).attempts(10);
    let long = Job::scheduled("long", "@daily", |_, _| pending());
    let cluster = start(members(), [retried, long]).await;
    go_to(&cluster, "2026-01-02T00:00:00Z").await;

    // The fourth backoff is longer than the grace.
    for _ in 0..160 {
        sleep(SECOND).await;
        assert_eq!(reporters(&cluster, JobOverdue), 0);
    }

    go_to(&cluster, "2026-01-03T00:01:00Z").await;
    let overdue = detail(&cluster, &cluster.leader().await, JobOverdue).unwrap();
    assert!(overdue.starts_with("job long, due 2026-01-03T00:00:00Z, waits for"), "{overdue}");
}

#[tokio::test(start_paused = true)]
async fn a_run_behind_retries_stays_overdue_through_their_handovers() {
    let hung = Job::scheduled("hung", "10s", |_, _| pending()).timeout(6 * SECOND).attempts(6);
    let cluster = start(members(), [hung]).await;
    sleep(32 * SECOND).await;

    let mut reported = 0;
    for _ in 0..20 {
        sleep(SECOND).await;
        reported += reporters(&cluster, JobOverdue).min(1);
    }

    // A probe can fall between a handover and the new leader's first scan.
    assert!(reported >= 18, "{reported}");
}

#[tokio::test(start_paused = true)]
async fn one_job_of_two_is_failing_from_its_second_bad_run_until_a_success() {
    let is_fixed = Arc::new(AtomicBool::new(false));
    let switch = is_fixed.clone();
    let report = move |lead, run| {
        let is_fixed = is_fixed.load(Ordering::Relaxed);
        async move {
            sleep(SECOND).await;
            if is_fixed { Ok(()) } else { fail(lead, run).await }
        }
    };
    let list = [Job::scheduled("report", "20s", report), Job::scheduled("other", "20s", succeed)];
    let cluster = start(members(), list).await;

    sleep(30 * SECOND).await;
    assert_eq!((reporters(&cluster, JobGaveUp), reporters(&cluster, JobFailing)), (3, 0));

    sleep(15 * SECOND).await;
    for _ in 0..60 {
        sleep(SECOND / 2).await;
        assert_eq!(reporters(&cluster, JobFailing), 3);
    }

    switch.store(true, Ordering::Relaxed);
    sleep(20 * SECOND).await;
    assert_eq!(reporters(&cluster, JobFailing), 0);
}

#[tokio::test(start_paused = true)]
async fn only_the_leader_reports_jobs_that_nobody_schedules() {
    let many = (0..128).map(|number| Job::scheduled(format!("j{number:03}"), "@daily", succeed));
    let cluster = start_releases(Jobs::new(many).unwrap(), None).await;
    cluster.elector(cluster.leader().await).resign().await.unwrap();

    go_to(&cluster, "2026-01-02T00:00:50Z").await;
    assert_eq!(reporters(&cluster, JobOverdue), 0);
    sleep(7 * SECOND).await;
    assert_eq!(reporters(&cluster, JobOverdue), 1);
    let overdue = detail(&cluster, &cluster.leader().await, JobOverdue).unwrap();
    assert!(overdue.ends_with("job j004, due 2026-01-02T00:00:00Z; and 123 more"), "{overdue}");
}

#[tokio::test(start_paused = true)]
async fn an_undeclared_job_raises_nothing_and_is_listed_for_a_week() {
    let old = Jobs::new([Job::scheduled("old", "@daily", fail).attempts(1)]).unwrap();
    let new = Jobs::new([Job::scheduled("new", "@daily", succeed)]).unwrap();
    let cluster = start_releases(old, Some(new)).await;
    go_to(&cluster, "2026-01-02T00:00:00Z").await;

    go_to(&cluster, "2026-01-08T12:00:00Z").await;
    let leader = cluster.leader().await;
    let old = &jobs(&cluster, &leader).await[1];
    assert!(!old.declared && old.gave_up.is_some(), "{old:?}");
    assert_eq!(cluster.elector(&leader).conditions(), []);

    go_to(&cluster, "2026-01-09T12:00:00Z").await;
    assert_eq!(jobs(&cluster, &leader).await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_clock_fault_is_reported_for_ten_minutes() {
    let cluster = start(members(), [Job::scheduled("report", "1m", succeed)]).await;
    for date in ["2026-01-01T00:01:00Z", "2027-01-01T00:00:00Z", "2026-01-01T00:01:30Z"] {
        go_to(&cluster, date).await;
    }
    assert_eq!(reporters(&cluster, JobClock), 3);

    go_to(&cluster, "2026-01-01T00:12:00Z").await;
    assert_eq!(reporters(&cluster, JobClock), 0);
}

#[tokio::test(start_paused = true)]
async fn an_unusable_value_is_reported_and_another_clusters_table_is_ignored() {
    let list = Jobs::new([Job::scheduled("report", "@daily", succeed)]).unwrap();
    let cluster = start_releases(list.clone(), None).await;
    cluster.elector(cluster.leader().await).resign().await.unwrap();
    let leader = cluster.elector(cluster.leader().await);

    let foreign = r#"{"hustings_jobs":1,"cluster":1,"jobs":{"a":{"next":1,"gave_up":1}}}"#;
    for value in ["", foreign, "", "an application's"] {
        leader.proclaim(value).await.unwrap();
        sleep(SECOND).await;
        assert_eq!(leader.conditions(), []);
        assert!(!leader.status().await.to_json().contains("\"jobs\""));
    }

    tokio::spawn(list.run(leader.campaign().await.unwrap()));
    sleep(SECOND).await;
    assert_eq!(reporters(&cluster, JobTable), 1);

    leader.proclaim("").await.unwrap();
    sleep(3 * SECOND).await;
    assert_eq!(reporters(&cluster, JobTable), 0);
}

#[tokio::test(start_paused = true)]
async fn metrics_name_the_job_and_repeated_failures_keep_their_detail() {
    let measured = Measured::default();
    let provider = measured.provider();
    let spans = Spans::builder().metrics(Metrics::with_provider(provider.clone())).build();
    let builder = TestCluster::builder(1).configure(move |_, it| it.telemetry(spans.clone()));
    let list = [
        Job::scheduled("broken", "5s", fail).attempts(1),
        Job::scheduled("hung", "5s", |_, _| pending()),
        Job::continuous("relay", |_| async { Err("no broker".into()) }),
    ];
    let cluster = start(builder, list).await;
    sleep(30 * SECOND).await;

    let seen = measured.read(&provider);
    for (metric, job, total) in
        [("gave_up", "broken", 1.0), ("overdue", "hung", 1.0), ("failing", "relay", 2.0)]
    {
        let metric = format!("raft.job.{metric}");
        assert_eq!(sum(&seen, &metric, &[("raft.job.name", job)]), 1.0, "{metric}");
        assert_eq!(sum(&seen, &metric, &[]), total, "{metric}");
    }
    assert_eq!(seen["raft.job.missed"].points.len(), 2);
    assert_eq!(seen["raft.job.fault"].points.len(), 2);

    let leader = cluster.leader().await;
    assert_eq!(detail(&cluster, &leader, JobFailing).unwrap(), "job broken; job relay");
    let gave_up = detail(&cluster, &leader, JobGaveUp).unwrap();
    assert_eq!(gave_up, "job broken, due 2026-01-01T00:00:05Z");
}

/// In real time, because a test cluster runs its observers on the test's thread.
#[tokio::test]
async fn a_blocked_exporter_delays_no_attempt() {
    /// Blocks on the span of an attempt until three have started.
    #[derive(Debug)]
    struct Blocked(watch::Receiver<u32>, std::thread::ThreadId);

    impl SpanExporter for Blocked {
        async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
            if batch[0].name == "raft.job" {
                assert_ne!(std::thread::current().id(), self.1, "this would block the scheduler");
                let _ = self.0.clone().wait_for(|attempt| *attempt >= 3).await;
            }
            Ok(())
        }
    }

    let (started, mut attempts) = watch::channel(0);
    let exporter = Blocked(attempts.clone(), std::thread::current().id());
    let provider = SdkTracerProvider::builder().with_simple_exporter(exporter).build();
    let address = ports::free();
    let builder = Elector::builder().cluster("test").node("a").listen(&*address).volatile();
    let builder =
        builder.peers([("a", &*address)]).expect_members(1).telemetry(virtual_spans(provider));
    let elector = builder.start().await.unwrap();

    let relay = Job::continuous("relay", move |_| {
        started.send_modify(|attempt| *attempt += 1);
        async { Err("no broker".into()) }
    });
    let jobs = Jobs::new([relay, consumer()]).unwrap();
    tokio::spawn(jobs.run(patiently(elector.campaign()).await.unwrap()));
    patiently(attempts.wait_for(|attempt| *attempt >= 3)).await.unwrap();
}

fn members() -> TestClusterBuilder {
    TestCluster::builder(3).configure(|_, builder| builder.tolerate_pauses(2 * SECOND))
}

async fn start(builder: TestClusterBuilder, jobs: impl IntoIterator<Item = Job>) -> TestCluster {
    let jobs = Jobs::new(jobs).unwrap();
    let cluster = builder.start(move |lead| jobs.run(lead)).await.unwrap();
    cluster.leader().await;
    sleep(SECOND).await;
    cluster
}

/// The first leader runs `first`. Later ones run `later`, or work without jobs.
async fn start_releases(first: Jobs, later: Option<Jobs>) -> TestCluster {
    let first = std::sync::Mutex::new(Some(first));
    let work = move |lead: Leadership| {
        let jobs = first.lock().unwrap().take().or(later.clone());
        async move {
            match jobs {
                Some(jobs) => jobs.run(lead).await,
                None => Err(lead.lost().await.into()),
            }
        }
    };
    let cluster = members().start(work).await.unwrap();
    cluster.leader().await;
    sleep(SECOND).await;
    cluster
}

/// Steps the date, and lets the members react.
async fn go_to(cluster: &TestCluster, date: &str) {
    cluster.set_date(humantime::parse_rfc3339(date).unwrap());
    sleep(6 * SECOND).await;
}

async fn order(cluster: &TestCluster, order: JobOrder) {
    cluster.elector(cluster.leader().await).order_job(order).await.unwrap();
    sleep(SECOND).await;
}

/// Lets time pass, in which no member may report the condition.
async fn assert_never(cluster: &TestCluster, kind: ConditionKind, seconds: u32) {
    for second in 0..seconds {
        sleep(SECOND).await;
        assert_eq!(reporters(cluster, kind), 0, "{kind} after {second} s");
    }
}

/// Returns a job whose runs succeed after that many seconds.
fn lasting(name: &str, schedule: &str, seconds: u32) -> Job {
    Job::scheduled(name, schedule, move |_, _| async move {
        sleep(seconds * SECOND).await;
        Ok(())
    })
}

fn consumer() -> Job {
    Job::continuous("consumer", |lead| async move {
        lead.lost().await;
        Ok(())
    })
}

async fn succeed(_: Leadership, _: Run) -> Result<(), BoxError> {
    Ok(())
}

async fn fail(_: Leadership, _: Run) -> Result<(), BoxError> {
    Err("no database".into())
}

async fn jobs(cluster: &TestCluster, member: &NodeId) -> Vec<JobStatus> {
    cluster.elector(member).status().await.jobs
}

/// Returns the text of the condition, if the member reports it.
fn detail(cluster: &TestCluster, member: &NodeId, kind: ConditionKind) -> Option<String> {
    let conditions = cluster.elector(member).conditions();
    Some(conditions.into_iter().find(|condition| condition.kind == kind)?.detail)
}

/// Returns the number of members that report the condition.
fn reporters(cluster: &TestCluster, kind: ConditionKind) -> usize {
    cluster.members().iter().filter_map(|member| detail(cluster, member, kind)).count()
}
