//! Jobs in journals and spans: their volume, and what `check` and `why` make of them.
//!
//! Each run of a job commits a new version of the job table. Journals and spans *summarize* these
//! routine commits instead of recording all of their events.

mod complete;
mod edges;
mod facts;
mod idle;
mod remedies;
mod requests;
mod selection;
mod summary;
mod together;
mod undone;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};
use std::time::{Duration, SystemTime};

use hustings::clock::Anchor;
use hustings::internal::VolatileStorage;
use hustings::jobs::{Job, JobOrder, Jobs, Run};
use hustings::observer::journal::Journal;
use hustings::record::HardState;
use hustings::storage::{Storage, StorageError};
use hustings::telemetry::Spans;
use hustings::testing::{TestCluster, TestClusterBuilder};
use hustings::types::GroupId;
use hustings::{BoxError, Leadership, NodeId, StartError};
use hustings_trace::internal::explain::{Review, Status, Wanted, review};
use hustings_trace::to_json;
use hustings_trace::{Fact, Outcome, Overall, Reader, Record};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};
use tokio::time::sleep;

use super::check::violated;
use super::incidents::history;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
/// 2100-01-01T00:00:00Z
const MIDNIGHT: Duration = Duration::from_secs(4_102_444_800);

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn a_run_takes_under_1_kb_and_its_commits_no_span_in_a_group_of_five_with_one_down() {
    let group = Recorded::start(5, [Job::scheduled("report", "1s", succeed)]).await;
    group.cluster.kill(group.follower().await).await;
    sleep(3 * SECOND).await;
    let (bytes_before, spans_before) = (group.journal().len(), group.spans().len());

    sleep(20 * SECOND).await;

    let journal = group.journal().split_off(bytes_before);
    let lines = journal.lines().filter(|line| !line.contains(r#""alive""#));
    assert!(lines.map(str::len).sum::<usize>() < 20 * 1000, "{journal}");
    assert_eq!(journal.matches(r#""outcome":"succeeded""#).count(), 20);
    assert!(journal.matches(r#""committed":"#).count() >= 40, "each commit has a line");

    let spans = group.spans().split_off(spans_before);
    let mut names = Vec::from_iter(spans.iter().map(|span| &*span.name));
    names.retain(|name| *name != "raft.alive" && !name.starts_with("raft.heartbeat"));
    assert!(names.is_empty(), "{names:?}");
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn check_holds_through_kills_around_each_commit() {
    let group = Recorded::start(3, [Job::scheduled("report", "1s", succeed)]).await;
    group.cluster.network().shape_all(|link| link.delay = MS..2 * MS);

    for delay in 0..10 {
        let leader = group.cluster.leader().await;
        group.sleep_until_due().await;
        sleep(delay * MS).await;
        group.cluster.kill(&leader).await;
        group.cluster.leader().await;
        group.cluster.restart(&leader).await.expect("it restarts");
        sleep(SECOND).await;
    }

    assert!(group.journal().contains(r#""outcome":"unknown""#), "a kill hit a run");
    for evidence in group.evidence() {
        let outcome = check(&evidence);
        assert_eq!(outcome.overall(false), Overall::Holds, "{outcome}");
    }

    let journal = group.journal();
    let summary = journal.lines().find(|line| line.contains("omitted")).expect("a summary");
    assert_eq!(check(&journal.replace(summary, "")).overall(false), Overall::Unprovable);
}

#[tokio::test(start_paused = true)]
async fn check_finds_a_leader_that_lacks_a_summarized_commit() {
    let group = Recorded::start(3, [Job::scheduled("report", "1s", succeed)]).await;
    let members = group.cluster.members();
    members.iter().for_each(|member| group.set_disk(member, Fault::LosesWrites));
    // The span of a run may end before its own commits are observed, so two runs are needed.
    sleep(2 * SECOND).await;

    for member in &members {
        group.cluster.kill(member).await;
    }
    for member in &members {
        group.set_disk(member, Fault::None);
        group.cluster.restart(member).await.expect("it restarts");
    }
    sleep(5 * SECOND).await;

    // No member has survived to export its newest commit, so only the span of a run has it.
    let spans = to_json(&group.exported.0.lock().unwrap());
    for evidence in [group.journal(), spans] {
        let outcome = check(&evidence);
        assert_eq!(outcome.overall(false), Overall::Violated, "{outcome}");
        // Rule L3: a leader has everything that was committed before.
        assert!(violated(&outcome.reports[0]).contains(&"L3"), "{outcome}");
    }
}

#[tokio::test(start_paused = true)]
async fn slow_and_failed_writes_and_changes_of_members_are_recorded() {
    let group = Recorded::start(3, [Job::scheduled("report", "1s", succeed)]).await;
    let follower = group.follower().await;
    for fault in [Fault::SlowOnce, Fault::Fails, Fault::None] {
        group.set_disk(&follower, fault);
        sleep(2 * SECOND).await;
    }
    let leader = group.cluster.elector(group.cluster.leader().await);
    leader.remove_member(follower).await.expect("it is removed");
    sleep(SECOND).await;

    for evidence in group.evidence() {
        let records = records(&evidence);
        let has = |wanted: fn(&Fact) -> bool| records.iter().any(|record| wanted(&record.fact));
        assert!(has(|fact| matches!(fact, Fact::PersistEnded { took, .. } if *took >= 400 * MS)));
        assert!(has(|fact| matches!(fact, Fact::PersistEnded { error: Some(_), .. })));
        assert!(has(
            |fact| matches!(fact, Fact::MembersChanged { voters, .. } if voters.len() == 2)
        ));
    }
}

#[tokio::test(start_paused = true)]
async fn an_applications_value_is_not_summarized_and_why_reports_it() {
    let group = Recorded::start(3, [Job::scheduled("report", "5s", succeed)]).await;
    let leader = group.cluster.elector(group.cluster.leader().await);
    leader.proclaim("").await.expect("the table is cleared");
    let before = group.journal().len();

    leader.proclaim("checkpoint").await.expect("it is committed");
    sleep(10 * SECOND).await;

    assert!(!group.journal()[before..].contains("omitted"));
    group.assert_degraded(&["10 bytes of an application", "run the jobs in another group"]);
}

#[tokio::test(start_paused = true)]
async fn one_failing_job_is_an_incident_of_its_own() {
    async fn fail(_: Leadership, _: Run) -> Result<(), BoxError> {
        Err("no mail server".into())
    }
    let jobs = [Job::scheduled("report", "1s", succeed), Job::scheduled("mail", "5s", fail)];
    let group = Recorded::start(3, jobs).await;
    sleep(20 * SECOND).await;

    let review = why(&group.journal());
    let json = review.to_json();
    assert_eq!(json["gap"]["job"], "mail", "{review}");
    assert_eq!(json["cause"]["cause"], "work_failed", "{review}");
    assert_eq!(json["state"]["work"]["state"], "running", "{review}");
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn why_names_a_run_that_gave_up_also_after_a_success() {
    static IS_FIXED: AtomicBool = AtomicBool::new(false);
    let report = |_: Leadership, _: Run| async {
        if IS_FIXED.load(Ordering::Relaxed) {
            Ok(())
        } else {
            Err(BoxError::from("no \u{1b}database"))
        }
    };
    let jobs = [
        Job::scheduled("report", "20s", report).attempts(2),
        Job::scheduled("other", "1h", succeed),
    ];
    let group = Recorded::start(3, jobs).await;
    let gave_up =
        "job report (due 2100-01-01T00:00:20Z, attempt 2) failed, and the run gave up: no ";

    sleep(10 * SECOND).await;
    for review in group.reviews() {
        assert!(review.is_nothing_to_do(), "waiting is healthy: {review}");
    }

    sleep(10 * SECOND).await;
    group.assert_degraded(&[gave_up]);
    sleep(10 * SECOND).await;
    group.assert_degraded(&[gave_up]);

    // A follower knows the job and the due time from its condition.
    let of_follower = format!(r#""group":"main","node":"{}""#, group.follower().await);
    let journal = group.journal();
    let lines = journal.split_inclusive('\n').filter(|line| line.contains(&of_follower));
    let brief = why(&lines.collect::<String>()).brief();
    assert!(brief.contains("DEGRADED") && brief.contains("2100-01-01T00:00:20Z"), "{brief}");

    IS_FIXED.store(true, Ordering::Relaxed);
    sleep(15 * SECOND).await;
    for review in group.reviews() {
        assert_eq!(review.state.status, Status::Healthy, "{review}");
        assert!(!review.is_nothing_to_do() && review.to_string().contains(gave_up), "{review}");
        assert!(review.brief().contains("(failed), due 2100-01-01T00:00:20Z"), "{review}");
        assert_eq!(review.to_json()["cause"]["cause"], "work_failed", "{review}");
        let failure = &review.to_json()["state"]["jobs"]["failures"][0];
        assert_eq!(failure["due"], "2100-01-01T00:00:20Z");
        assert!(failure["cleared"].is_string());
    }
}

#[tokio::test(start_paused = true)]
async fn why_names_an_overdue_run_and_a_continuous_job_that_keeps_failing() {
    let hang = |_: Leadership, _: Run| std::future::pending::<Result<(), BoxError>>();
    let fail = |_: Leadership| async { Err::<(), BoxError>("no broker".into()) };
    let group =
        Recorded::start(3, [Job::scheduled("report", "5s", hang), Job::continuous("relay", fail)])
            .await;

    sleep(25 * SECOND).await;

    group.assert_degraded(&[
        "overdue",
        "job report, due 2100-01-01T00:00:10Z",
        "job relay",
        "no broker",
    ]);
}

#[tokio::test(start_paused = true)]
async fn why_names_a_run_that_a_deploy_cut_off() {
    let report = Job::scheduled("report", "1s", |_, run: Run| async move {
        if run.attempt == 1 { std::future::pending().await } else { Ok(()) }
    });
    let group = Recorded::start(3, [report]).await;
    sleep(3 * SECOND).await;

    group.cluster.stop(group.cluster.leader().await).await.expect("it stops");
    sleep(5 * SECOND).await;

    let brief = why(&group.journal()).brief();
    assert!(brief.contains("attempt 1) was interrupted by a planned stop"), "{brief}");
}

#[tokio::test(start_paused = true)]
async fn orders_and_losses_are_read_back_and_shown() {
    let long = Job::scheduled("long", "@daily", |_, _| std::future::pending()).attempts(3);
    let group = Recorded::start(3, [long, Job::scheduled("sync", "2s", succeed)]).await;
    let leader = group.cluster.elector(group.cluster.leader().await);
    for order in [
        JobOrder::pause("sync"),
        JobOrder::run("long").id("a1"),
        JobOrder::cancel("long"),
        JobOrder::resume("sync"),
    ] {
        leader.order_job(order.by("ann")).await.expect("it is committed");
        sleep(6 * SECOND).await;
    }

    let describe = |record: Record| match record.fact {
        Fact::JobOrdered { job, action, by, .. } => Some(format!("{by}: {action} {job}")),
        Fact::JobLost { job, count, reason, .. } => Some(format!("{job} lost {count}: {reason}")),
        Fact::JobAttempt(attempt) => Some(format!("{} {}", attempt.order?, attempt.reason?)),
        _ => None,
    };
    for evidence in group.evidence() {
        let mut facts = Vec::from_iter(records(&evidence).into_iter().filter_map(describe));
        facts.sort();
        let expected = [
            "a1 cancelled",
            "ann: cancel long",
            "ann: pause sync",
            "ann: resume sync",
            "ann: run long",
            "long lost 1: cancelled",
            "sync lost 9: paused",
        ];
        assert_eq!(facts, expected);

        let review = why(&evidence);
        assert!(!review.advice().contains("sync"), "a pause is no fault: {review}");
        for text in [
            "Lost: 1 run of job long (cancelled)",
            "by ann: cancel job long",
            "9 runs of job sync (paused)",
        ] {
            assert!(review.to_string().contains(text), "{text}: {review}");
        }
        let lost = "Lost: 10 runs of jobs long and sync (1 cancelled, 9 paused)";
        assert!(review.brief().contains(lost), "{}", review.brief());
        assert_eq!(check(&evidence).overall(false), Overall::Holds);
    }
}

#[tokio::test(start_paused = true)]
async fn why_counts_missed_due_times() {
    let group = Recorded::start(3, [Job::scheduled("report", "1h", succeed)]).await;

    group.cluster.set_date(SystemTime::UNIX_EPOCH + MIDNIGHT + 4 * 3600 * SECOND);
    sleep(2 * SECOND).await;

    let review = why(&group.journal());
    let lost = &review.to_json()["state"]["jobs"]["lost"][0];
    assert!(lost["job"] == "report" && lost["count"] == 3, "{review}");
}

#[tokio::test(start_paused = true)]
async fn why_names_a_clock_fault() {
    let group = Recorded::start(3, [Job::scheduled("report", "1s", succeed)]).await;

    group.cluster.set_date(SystemTime::UNIX_EPOCH + MIDNIGHT - 3600 * SECOND);
    sleep(10 * SECOND).await;

    group.assert_degraded(&["job report, due 2100-01-01", "synchronization"]);
}

/// A cluster whose members share a journal and an exporter.
struct Recorded {
    cluster: TestCluster,
    midnight: tokio::time::Instant,
    journal: Journal,
    file: tempfile::NamedTempFile,
    exported: Exported,
    disks: Arc<Mutex<BTreeMap<NodeId, Disk>>>,
}

impl Recorded {
    /// Returns 2.5 s after `MIDNIGHT`.
    async fn start(size: usize, jobs: impl IntoIterator<Item = Job>) -> Recorded {
        let jobs = Jobs::new(jobs).expect("valid jobs");
        let start =
            async |builder: TestClusterBuilder| builder.start(move |lead| jobs.run(lead)).await;
        Recorded::start_with(size, None, start).await
    }

    async fn start_with(
        size: usize,
        drain_limit: Option<Duration>,
        start: impl AsyncFnOnce(TestClusterBuilder) -> Result<TestCluster, StartError>,
    ) -> Recorded {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let journal = Journal::create(file.path()).expect("a journal");
        let exported = Exported::default();
        let provider = SdkTracerProvider::builder().with_simple_exporter(exported.clone()).build();
        let disks = Arc::<Mutex<BTreeMap<NodeId, Disk>>>::default();
        let anchor = Anchor::now();

        let builder = TestCluster::builder(size).configure({
            let (journal, disks) = (journal.clone(), disks.clone());
            move |node, builder| {
                let spans = Spans::builder().provider(provider.clone()).anchor(move || anchor);
                let disk = disks.lock().unwrap().entry(node.clone()).or_default().clone();
                // Fewer heartbeats make the tests quicker.
                let mut builder = builder.tolerate_pauses(600 * MS);
                if let Some(limit) = drain_limit {
                    builder = builder.drain_limit(limit);
                }
                builder.storage(disk).observer(journal.clone()).telemetry(spans.build())
            }
        });
        let cluster = start(builder).await.expect("it starts");

        cluster.set_date(SystemTime::UNIX_EPOCH + MIDNIGHT);
        let midnight = tokio::time::Instant::now();
        sleep(2500 * MS).await;
        Recorded { cluster, midnight, journal, file, exported, disks }
    }

    async fn sleep_until_due(&self) {
        sleep(SECOND - self.midnight.elapsed().subsec_millis() * MS).await;
    }

    async fn follower(&self) -> NodeId {
        let leader = self.cluster.leader().await;
        self.cluster.members().into_iter().find(|node| *node != leader).expect("a follower")
    }

    async fn crash_leader(&self) {
        let leader = self.cluster.leader().await;
        self.cluster.kill(&leader).await;
        self.cluster.leader().await;
        self.cluster.restart(&leader).await.expect("it restarts");
    }

    async fn deploy_leader(&self) {
        let leader = self.cluster.leader().await;
        self.cluster.stop(&leader).await.expect("it stops");
        self.cluster.restart(&leader).await.expect("it restarts");
    }

    async fn order(&self, order: JobOrder) {
        let leader = self.cluster.elector(self.cluster.leader().await);
        leader.order_job(order).await.expect("it is committed");
    }

    fn set_disk(&self, member: &NodeId, fault: Fault) {
        *self.disks.lock().unwrap()[member].fault.lock().unwrap() = fault;
    }

    fn journal(&self) -> String {
        self.journal.flush().expect("it is written");
        std::fs::read_to_string(self.file.path()).expect("it is read")
    }

    /// Leaves out `raft.job`, whose times are not virtual.
    fn spans(&self) -> Vec<SpanData> {
        let spans = self.exported.0.lock().unwrap();
        spans.iter().filter(|span| span.name != "raft.job").cloned().collect()
    }

    fn evidence(&self) -> [String; 2] {
        [self.journal(), to_json(&self.spans())]
    }

    fn reviews(&self) -> [Review; 2] {
        self.evidence().map(|evidence| why(&evidence))
    }

    fn assert_degraded(&self, expected: &[&str]) {
        for review in self.reviews() {
            let brief = review.brief();
            assert_eq!(review.state.status, Status::Degraded, "{brief}");
            assert!(!review.is_nothing_to_do() && !brief.contains('\u{1b}'));
            expected.iter().for_each(|text| assert!(brief.contains(text), "{text}: {brief}"));
        }
    }
}

#[derive(Debug, Clone, Default)]
struct Exported(Arc<Mutex<Vec<SpanData>>>);

impl SpanExporter for Exported {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        self.0.lock().unwrap().extend(batch);
        Ok(())
    }
}

#[derive(Clone, Default)]
struct Disk {
    states: Arc<Mutex<VolatileStorage>>,
    fault: Arc<Mutex<Fault>>,
}

#[derive(Clone, Copy, Default)]
enum Fault {
    #[default]
    None,
    LosesWrites,
    Fails,
    SlowOnce,
}

impl Storage for Disk {
    fn load(&mut self, group: &GroupId) -> Result<Option<HardState>, StorageError> {
        self.states.lock().unwrap().load(group)
    }

    fn save(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        let mut fault = self.fault.lock().unwrap();
        match *fault {
            Fault::None => {}
            Fault::LosesWrites => return Ok(()),
            Fault::Fails => return Err(StorageError::Other("input/output error".to_owned())),
            Fault::SlowOnce => {
                *fault = Fault::None;
                // The first poll advances the virtual clock.
                let advance = std::pin::pin!(tokio::time::advance(400 * MS));
                let _ = advance.poll(&mut Context::from_waker(Waker::noop()));
            }
        }
        self.states.lock().unwrap().save(states)
    }
}

async fn succeed(_: Leadership, _: Run) -> Result<(), BoxError> {
    Ok(())
}

/// A continuous job that reports no progress, and takes this long to stop.
fn stopping_in(name: &str, time: Duration) -> Job {
    Job::continuous(name, move |lead: Leadership| async move {
        lead.lost().await;
        sleep(time).await;
        Ok(())
    })
}

fn records(evidence: &str) -> Vec<Record> {
    let mut records = Vec::new();
    Reader::new()
        .read("evidence", evidence.as_bytes(), &mut |read| records.push(read.expect("a record")));
    records
}

fn check(evidence: &str) -> Outcome {
    Outcome::of(|each| Reader::new().read("evidence", evidence.as_bytes(), each))
}

fn why(evidence: &str) -> Review {
    review(&history(records(evidence)).expect("a group"), Wanted::Newest).expect("a review")
}

mod long {
    use super::*;

    #[tokio::test(start_paused = true)]
    #[ignore = "slow: .ci/simulate runs it"]
    async fn a_pause_or_a_cancel_ends_the_failures_of_a_job() {
        for order in [JobOrder::pause("mail"), JobOrder::cancel("mail")] {
            let mail = Job::scheduled("mail", "1m", |_, _| async { Err("no mail server".into()) });
            let group = Recorded::start(3, [mail, Job::scheduled("sync", "1s", succeed)]).await;
            sleep(62 * SECOND).await;

            let leader = group.cluster.elector(group.cluster.leader().await);
            leader.order_job(order).await.expect("it is committed");
            sleep(20 * SECOND).await;

            let review = why(&group.journal());
            assert_eq!(review.state.status, Status::Healthy, "{review}");
            assert!(review.to_json()["gap"]["to"].is_string(), "{review}");
        }
    }
}
