//! Tests that a voter that cannot vote is not counted: in the status, the conditions, the metrics,
//! and in `why` on journals and on spans.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hustings::elector::{Condition, ConditionKind, Elector, ElectorBuilder};
use hustings::message::{CallError, Identity, Reason, Reply, Request, RequestKind, Verdict};
use hustings::observer::journal::Journal;
use hustings::telemetry::{Metrics, Spans};
use hustings::transport::memory::{MemoryNetwork, MemoryTransport};
use hustings::transport::{Inbox, Transport, TransportError};
use hustings::types::{DiskId, GroupId, NodeId, TraceContext};
use hustings_trace::internal::explain::{Histories, Wanted, review};
use hustings_trace::{Evidence, Fact, Reader, Record};
use opentelemetry_sdk::metrics::SdkMeterProvider;
use tokio::time::Instant;

use super::metrics::{Measured, sum};
use super::stage::Exported;
use crate::support::electors::{node, shipped, stop};
use crate::support::log::Buffer;
use crate::support::virtual_time;
use crate::support::waiting::{until, until_told};

/// The member, and the group, whose replies [`ReplacedDisk`] rewrites.
type Script = Arc<Mutex<Option<(NodeId, GroupId)>>>;

/// Holds a peer on a replaced disk, as if it never learned of the replacement. Its replies name a
/// disk that the record does not. It neither votes nor campaigns, and asks for no admission.
struct ReplacedDisk(MemoryTransport, Script);

impl ReplacedDisk {
    fn plays(&self, who: &Identity) -> bool {
        *self.1.lock().unwrap() == Some((who.node.clone(), who.group.clone()))
    }
}

impl Transport for ReplacedDisk {
    async fn start(&self, inbox: Inbox) -> Result<(), TransportError> {
        self.0.start(inbox).await
    }

    async fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        if self.plays(&request.from) {
            return Err(CallError::Closed);
        }

        let mut reply = self.0.call(request, context, deadline).await?;
        if self.plays(&reply.from) {
            // A granted pre-vote carries the next term, and a refusal the current one.
            if reply.kind == RequestKind::PreVote && reply.verdict.is_granted() {
                reply.term.0 -= 1;
                reply.verdict = Verdict::Refused(Reason::NotAVoter);
            }
            let mut identity = Identity::clone(&reply.from);
            identity.disk = DiskId(7);
            reply.from = Arc::new(identity);
        }
        Ok(reply)
    }

    async fn stop(&self) {
        self.0.stop().await;
    }
}

/// Members with disks, journals, spans and metrics. `n0` leads all groups.
struct Cluster {
    /// Puts a member in virtual time, or leaves it in real time.
    environment: fn(ElectorBuilder) -> ElectorBuilder,
    size: usize,
    groups: &'static [&'static str],
    directory: tempfile::TempDir,
    network: MemoryNetwork,
    script: Script,
    journals: Mutex<Vec<(Journal, Buffer)>>,
    exported: Exported,
    anchor: hustings::clock::Anchor,
    measured: Measured,
    meters: SdkMeterProvider,
    /// Each member's electors, one for each group.
    members: Vec<Vec<Elector>>,
}

impl Cluster {
    async fn start(size: usize, groups: &'static [&'static str]) -> Cluster {
        let environment = |builder| virtual_time::apply(builder).timing(virtual_time::timing());
        Cluster::start_in(environment, size, groups).await
    }

    async fn start_in(
        environment: fn(ElectorBuilder) -> ElectorBuilder,
        size: usize,
        groups: &'static [&'static str],
    ) -> Cluster {
        let measured = Measured::default();
        let mut cluster = Cluster {
            environment,
            size,
            groups,
            directory: tempfile::tempdir().expect("a directory"),
            network: MemoryNetwork::new(3),
            script: Script::default(),
            journals: Mutex::default(),
            exported: Exported::default(),
            anchor: hustings::clock::Anchor::now(),
            meters: measured.provider(),
            measured,
            members: Vec::new(),
        };
        for at in 0..size {
            let electors = cluster.start_member(at, &at.to_string()).await;
            cluster.members.push(electors);
        }

        for elector in cluster.members[0].clone() {
            tokio::spawn(async move {
                while let Ok(leadership) = elector.campaign().await {
                    leadership.lost().await;
                }
            });
        }
        until("n0 works", || cluster.members[0].iter().all(|it| it.leadership().is_some())).await;
        cluster.ready().await;
        cluster
    }

    async fn start_member(&self, at: usize, disk: &str) -> Vec<Elector> {
        let text = Buffer::default();
        let journal = Journal::to_writer(text.clone(), 4096).expect("a thread");
        self.journals.lock().unwrap().push((journal.clone(), text));

        let anchor = self.anchor;
        let spans = Spans::builder().provider(self.exported.provider()).anchor(move || anchor);
        let spans = spans.metrics(Metrics::with_provider(self.meters.clone()));
        let builder = (self.environment)(Elector::builder())
            .cluster("voters")
            .node(node(at).as_str())
            .members((0..self.size).map(|at| node(at).to_string()))
            .data_dir(self.directory.path().join(disk))
            .transport(ReplacedDisk(self.network.transport(&node(at)), self.script.clone()))
            .observer(journal)
            .telemetry(spans.build());
        builder.start_groups(self.groups.iter().copied()).await.expect("it starts")
    }

    async fn stop_n1(&self) {
        for elector in &self.members[1] {
            elector.shutdown().await;
        }
    }

    async fn restart_n1(&mut self, disk: &str) {
        self.stop_n1().await;
        self.members[1] = self.start_member(1, disk).await;
    }

    async fn ready(&self) {
        let is_ready = |elector: &Elector| elector.readiness().is_ready();
        until("all are ready", || self.members.iter().flatten().all(is_ready)).await;
    }

    async fn condition(&self, at: usize) -> Condition {
        let conditions = || self.members[at][0].conditions().into_iter();
        until("it is raised", || conditions().find(|it| it.kind == ConditionKind::DiskNotAdmitted))
            .await
    }

    /// The state of the disk of `n1`, as member `by` sees it in the first group.
    async fn disk_of_n1(&self, by: usize) -> String {
        self.members[by][0].status().await.member(&node(1)).expect("a member").disk.to_string()
    }

    /// The leader's `raft.members.can_vote`.
    fn can_vote(&self, group: &str) -> f64 {
        let labels = [("raft.node.id", "n0"), ("raft.group.id", group)];
        sum(&self.measured.read(&self.meters), "raft.members.can_vote", &labels)
    }

    /// The records of the journals, and those of the spans.
    fn records(&self) -> [Vec<Record>; 2] {
        let mut journals = Vec::new();
        for (journal, text) in self.journals.lock().unwrap().iter() {
            journal.flush().expect("it is written");
            let each = &mut |read: Result<_, _>| journals.push(read.expect("a line"));
            Reader::new().read("journal", text.text().as_bytes(), each);
        }

        let mut spans = Vec::new();
        self.exported.all().read(&mut Reader::new(), &mut |read| spans.push(read.expect("a span")));
        [journals, spans]
    }

    /// Waits until `why` prints all of `parts` for the group, on journals and on spans.
    async fn why_says(&self, group: &str, parts: &[&str]) -> [String; 2] {
        until_all_say(parts, || self.records().map(|records| why(records, group))).await
    }
}

/// Waits until each of the reports contains all of `parts`.
async fn until_all_say<const N: usize>(
    parts: &[&str],
    reports: impl Fn() -> [String; N],
) -> [String; N] {
    let deadline = Instant::now() + Duration::from_secs(20);
    loop {
        let texts = reports();
        if texts.iter().all(|text| parts.iter().all(|part| text.contains(part))) {
            return texts;
        }
        assert!(Instant::now() < deadline, "{parts:?}:\n{}", texts.join("\n\n"));

        // Each poll reads all records again, which takes far longer than simulating this time.
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

fn why(records: Vec<Record>, group: &str) -> String {
    let mut histories = Histories::lean();
    records.into_iter().for_each(|record| histories.add(record));
    let history = histories.finish().into_iter().find(|it| *it.group == *group).expect("a group");
    review(&history, Wanted::Newest).expect("a review").brief()
}

fn voters_without_vote(text: &str) -> Vec<&str> {
    let rows = text.lines().filter(|line| line.ends_with("cannot vote: disk not admitted"));
    rows.filter_map(|row| row.split_whitespace().next()).collect()
}

fn copy_directory(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("a directory");
    for entry in std::fs::read_dir(from).expect("a directory").map(|it| it.expect("an entry")) {
        if entry.path().is_file() {
            std::fs::copy(entry.path(), to.join(entry.file_name())).expect("a copy");
        }
    }
}

#[tokio::test]
async fn a_leader_reports_a_follower_on_a_replaced_disk() {
    let cluster = Cluster::start(5, &["main", "other"]).await;
    *cluster.script.lock().unwrap() = Some((node(1), GroupId::default()));

    let condition = cluster.condition(0).await;
    assert_eq!(cluster.disk_of_n1(0).await, "amnesiac");
    assert_eq!(Vec::from_iter(condition.peers.iter().map(|it| it.node.as_str())), ["n1"]);
    let advice = cluster.members[0][0].status().await.conditions.remove(0).advice;
    assert!(advice.starts_with("Stop any second") && advice.contains("restart"), "{advice}");

    let parts =
        ["DEGRADED (ticket)", "disk_not_admitted (ticket) on n1:", "spare 1", "on n1: stop any"];
    for text in cluster.why_says("main", &parts).await {
        assert_eq!(voters_without_vote(&text), ["n1"], "{text}");
        assert!(!text.contains("wait"), "{text}");
    }

    // Each group has a record of its own.
    cluster.why_says("other", &["HEALTHY", "spare 2"]).await;

    *cluster.script.lock().unwrap() = None;
    until("it ends", || cluster.members[0][0].conditions().is_empty()).await;
    assert_eq!(cluster.disk_of_n1(0).await, "good");
    cluster.why_says("main", &["HEALTHY", "spare 2"]).await;
}

/// In real time, because the gauge reads the machine's clock.
#[tokio::test]
async fn the_metric_omits_a_follower_on_a_replaced_disk() {
    let cluster =
        Cluster::start_in(|builder| builder.timing(shipped()), 3, &["main", "other"]).await;
    let counts = || ["main", "other"].map(|group| cluster.can_vote(group));
    until("all are counted", || counts() == [3.0, 3.0]).await;

    *cluster.script.lock().unwrap() = Some((node(1), GroupId::default()));
    until("one group counts less", || counts() == [2.0, 3.0]).await;

    *cluster.script.lock().unwrap() = None;
    until("all are counted again", || counts() == [3.0, 3.0]).await;
    stop(cluster.members.iter().flatten()).await;
}

#[tokio::test]
async fn why_does_not_blame_the_leader_if_only_its_signs_of_life_list_the_condition() {
    let cluster = Cluster::start(3, &["main"]).await;
    *cluster.script.lock().unwrap() = Some((node(1), GroupId::default()));
    cluster.condition(0).await;

    let [text] = until_all_say(&["DEGRADED"], || {
        let [mut records, _] = cluster.records();
        records.retain(|it| !matches!(it.fact, Fact::Condition(_)));
        [why(records, "main")]
    })
    .await;

    assert!(text.contains("(ticket) on a follower") && text.contains("spare 0"), "{text}");
    assert!(text.contains("Do: stop any") && voters_without_vote(&text).is_empty(), "{text}");
}

/// In stored journals of early releases, these refusals are the only sign.
#[tokio::test]
async fn why_finds_a_replaced_disk_by_its_refusals_once_the_leader_has_gone() {
    let cluster = Cluster::start(3, &["main"]).await;
    *cluster.script.lock().unwrap() = Some((node(1), GroupId::default()));
    cluster
        .network
        .shape_all(|link| link.delay = Duration::from_millis(1)..Duration::from_millis(2));
    cluster.network.kill(&node(0));

    for text in cluster.why_says("main", &["LEADERLESS", "cannot vote"]).await {
        assert_eq!(voters_without_vote(&text), ["n1"], "{text}");
    }
}

#[tokio::test]
async fn a_returned_disk_is_counted_again_and_is_not_taken_for_a_backup() {
    let mut cluster = Cluster::start(3, &["main", "other"]).await;
    for disk in ["empty", "1"] {
        cluster.restart_n1(disk).await;
        cluster.ready().await;
    }

    for group in cluster.groups {
        let parts = ["HEALTHY", "spare 1", "a disk that another has replaced"];
        for text in cluster.why_says(group, &parts).await {
            assert!(!text.contains("backup") && !text.contains("storage"), "{text}");
        }
    }
}

#[tokio::test]
async fn an_outdated_copy_is_not_counted_until_it_is_admitted() {
    let mut cluster = Cluster::start(3, &["main"]).await;
    cluster.stop_n1().await;
    copy_directory(&cluster.directory.path().join("1"), &cluster.directory.path().join("copy"));
    for _ in 0..2 {
        cluster.restart_n1("1").await;
        cluster.ready().await;
    }

    cluster.restart_n1("copy").await;
    let began = Instant::now();
    cluster.condition(1).await;
    assert!(began.elapsed() < virtual_time::timing().election_timeout_max * 2);
    cluster.why_says("main", &["DEGRADED", "spare 0"]).await;

    cluster.ready().await;
    for text in cluster.why_says("main", &["HEALTHY", "spare 1", "an old copy of its data"]).await {
        assert!(!text.contains("replaced"), "{text}");
    }
}

/// `n2` misses the admission, so its record still names the former disk of `n1` when they talk.
#[tokio::test]
async fn a_first_start_a_normal_admission_and_a_lagging_record_raise_nothing() {
    let mut cluster = Cluster::start(5, &["main"]).await;
    cluster.network.isolate(&node(2), &[node(0), node(3), node(4)]);
    cluster.network.cut(&node(2), &node(1));
    cluster.restart_n1("empty").await;
    cluster.ready().await;

    cluster.network.heal(&node(2), &node(1));
    let seen_by_n2 = async || cluster.members[2][0].status().await.members.remove(1);
    until_told("n2 hears n1", async || seen_by_n2().await.heard_ms.is_some_and(|ms| ms < 200))
        .await;
    assert_eq!(cluster.disk_of_n1(2).await, "good");

    cluster.network.heal_all();
    cluster.why_says("main", &["HEALTHY", "spare 2"]).await;
    for record in cluster.records().concat() {
        let Fact::Condition(report) = &record.fact else { continue };
        assert_ne!(&*report.condition, "disk_not_admitted", "{record:?}");
    }
}
