//! A cluster of three with the jobs of a typical service, whose members a test can ask, and whose
//! journals it can read.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hustings::internal::VolatileStorage;
use hustings::jobs::{Job, JobOrder};
use hustings::message::CallError;
use hustings::observer::ConditionKind;
use hustings::observer::journal::Journal;
use hustings::record::HardState;
use hustings::storage::{Storage, StorageError};
use hustings::testing::TestCluster;
use hustings::types::GroupId;
use hustings::{BoxError, ElectorBuilder, Leadership, NodeId};
use hustings_trace::internal::explain::History;
use hustings_trace::internal::judge::Judgement;
use serde_json::{Value, json};
use tempfile::{NamedTempFile, tempdir};
use tokio::time::{Instant, sleep};

use super::SECOND;
use crate::cluster::health::Health;
use crate::cluster::survey::Group;

/// The length of the long run.
pub(super) const NIGHTLY: Duration = Duration::from_mins(4);
const RARELY: &str = "17 3 29 2 *";

/// Changes the settings of each member.
pub(super) type Settings = fn(ElectorBuilder) -> ElectorBuilder;

pub(super) struct Stage {
    pub(super) cluster: TestCluster,
    world: Arc<Mutex<World>>,
    journal: Journal,
    file: NamedTempFile,
}

/// What lies outside the cluster.
#[derive(Default)]
pub(super) struct World {
    pub(super) faults: BTreeMap<&'static str, Fault>,
    pub(super) disks: BTreeMap<NodeId, Disk>,
    /// Disks that were taken out of their members.
    pub(super) shelf: BTreeMap<NodeId, Disk>,
    /// Settings that apply at a member's next start.
    pub(super) own_settings: BTreeMap<NodeId, Settings>,
    /// The members whose next start declares one more job.
    pub(super) upgraded: BTreeSet<NodeId>,
    pub(super) killed: BTreeSet<NodeId>,
    tokens: Vec<u64>,
    nightly: Nightly,
}

/// What a job does wrong.
#[derive(Clone, PartialEq)]
pub(super) enum Fault {
    Fails,
    FailsOn(NodeId),
    /// Its next step never ends.
    HangsOnce,
    Takes(Duration),
}

#[derive(Default)]
enum Nightly {
    #[default]
    NotStarted,
    Runs(Leadership),
    Succeeded,
}

/// A disk that survives a restart, and can fail.
#[derive(Debug, Clone, Default)]
pub(super) struct Disk {
    states: Arc<Mutex<VolatileStorage>>,
    pub(super) is_full: Arc<AtomicBool>,
}

impl Storage for Disk {
    fn load(&mut self, group: &GroupId) -> Result<Option<HardState>, StorageError> {
        self.states.lock().unwrap().load(group)
    }

    fn save(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        if self.is_full.load(Ordering::Relaxed) {
            let source = io::ErrorKind::StorageFull.into();
            return Err(StorageError::Io { action: "write", path: "d".into(), source, advice: "" });
        }
        self.states.lock().unwrap().save(states)
    }

    fn start_over(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        self.save(states)
    }
}

/// The date at which a stage starts. The job `report` is due a minute later.
pub(super) fn start_date() -> SystemTime {
    UNIX_EPOCH + Duration::from_hours(500_000) - 60 * SECOND
}

impl Stage {
    /// Starts the members. No time has passed yet when it returns.
    pub(super) async fn start(settings: Settings) -> Stage {
        let file = NamedTempFile::new().expect("a file");
        let journal = Journal::create(file.path()).expect("a journal");
        let world = Arc::new(Mutex::new(World::default()));

        let (of_members, of_jobs, observer) = (world.clone(), world.clone(), journal.clone());
        let builder = TestCluster::builder(3).configure(move |node, builder| {
            let mut world = of_members.lock().unwrap();
            let disk = world.disks.entry(node.clone()).or_default().clone();
            let builder = builder.storage(disk).observer(observer.clone());
            let builder = settings(builder.tolerate_pauses(2 * SECOND));
            world.own_settings.get(node).copied().unwrap_or(|builder| builder)(builder)
        });
        let cluster = builder.start_jobs(move |node, _| jobs(node, &of_jobs)).await;

        let cluster = cluster.expect("it starts");
        cluster.set_date(start_date());
        Stage { cluster, world, journal, file }
    }

    /// Lets the cluster work for a while, and starts the long run. Returns the leader.
    pub(super) async fn settle(&self) -> NodeId {
        let leader = self.cluster.leader().await;
        sleep(15 * SECOND).await;

        self.order(JobOrder::run("nightly")).await;
        self.wait_for("the long run", 5 * SECOND, async || self.is_nightly_running()).await;
        leader
    }

    pub(super) fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().unwrap()
    }

    pub(super) async fn order(&self, order: JobOrder) {
        let leader = self.cluster.elector(self.cluster.leader().await);
        leader.order_job(order).await.expect("it is ordered");
    }

    pub(super) async fn followers(&self) -> Vec<NodeId> {
        let leader = self.cluster.leader().await;
        self.cluster.members().into_iter().filter(|member| *member != leader).collect()
    }

    pub(super) async fn kill(&self, node: &NodeId) {
        self.cluster.kill(node).await;
        self.world().killed.insert(node.clone());
    }

    pub(super) async fn restart_killed(&self) {
        let killed = std::mem::take(&mut self.world().killed);
        for node in killed {
            self.cluster.restart(node).await.expect("it restarts");
        }
    }

    pub(super) async fn wait_for(&self, what: &str, limit: Duration, has: impl AsyncFn() -> bool) {
        let deadline = Instant::now() + limit;
        while !has().await {
            assert!(Instant::now() < deadline, "{what}\n{:#?}", super::read(&self.ask().await));
            sleep(SECOND).await;
        }
    }

    pub(super) fn is_nightly_running(&self) -> bool {
        matches!(&self.world().nightly, Nightly::Runs(lead) if lead.is_valid())
    }

    pub(super) fn has_nightly_succeeded(&self) -> bool {
        matches!(self.world().nightly, Nightly::Succeeded)
    }

    /// The fencing token of each step of a job, in order.
    pub(super) fn tokens(&self) -> Vec<u64> {
        self.world().tokens.clone()
    }

    pub(super) async fn conditions(&self) -> Vec<ConditionKind> {
        self.ask().await.problems.iter().filter_map(|it| it.report.as_ref()?.kind.known()).collect()
    }

    /// Judges as `status` does.
    pub(super) async fn ask(&self) -> Judgement {
        Health::of(&self.survey().await).judgement
    }

    /// Judges as `why` does.
    pub(super) fn read_journals(&self) -> Judgement {
        judge_journal(&self.journal_text())
    }

    /// Judges the answers and the journals, as if the leader had also reported `kind`.
    pub(super) async fn judge_with(&self, kind: ConditionKind) -> (Judgement, Judgement) {
        let leader = self.cluster.leader().await;
        let peer = self.followers().await.remove(0);
        let (severity, blocks_rollout) = (kind.severity().code(), kind.blocks_rollout());

        let mut group = self.survey().await;
        let condition = json!({
            "kind": kind.code(), "for_ms": 0, "message": kind.words(), "advice": kind.advice(),
            "severity": severity, "blocks_rollout": blocks_rollout, "peers": [peer], "jobs": ["tick"],
        });
        let status = group.statuses.get_mut(&leader).expect("its answer");
        status.conditions.push(serde_json::from_value(condition).expect("a condition"));

        let text = self.journal_text();
        let mut lines = text.lines().rev().map(|it| serde_json::from_str::<Value>(it).unwrap());
        let sign = lines.find(|it| it["alive"] == "leader").expect("a sign of life");
        let report = json!({
            "v": 2, "run": sign["run"], "role": "leader", "term": sign["term"],
            "condition": kind.code(), "holds": true, "text": kind.words(), "jobs": "tick",
            "severity": severity, "blocks_rollout": blocks_rollout, "peers": format!("{peer}=other"),
        });
        let line = report.to_string().replacen('{', r#"{"v":2,"#, 1).replace(r#","v":2}"#, "}");
        (Health::of(&group).judgement, judge_journal(&format!("{text}{line}\n")))
    }

    async fn survey(&self) -> Group {
        let mut group = Group::default();
        for member in self.cluster.members() {
            if self.world().killed.contains(&member) {
                group.unreachable.insert(member, (String::new(), CallError::Refused));
            } else {
                group.statuses.insert(member.clone(), self.cluster.elector(member).status().await);
            }
        }
        group
    }

    fn journal_text(&self) -> String {
        self.journal.flush().expect("it is written");
        std::fs::read_to_string(self.file.path()).expect("the journal")
    }
}

fn judge_journal(text: &str) -> Judgement {
    let directory = tempdir().expect("a directory");
    let path = directory.path().join("journal");
    std::fs::write(&path, text).expect("it is written");

    let histories = History::read(path.as_path()).expect("records");
    (*histories[0].health().judgement).clone()
}

fn jobs(node: &NodeId, world: &Arc<Mutex<World>>) -> Vec<Job> {
    let scheduled = |name: &'static str, schedule: &str| {
        let world = world.clone();
        Job::scheduled(name, schedule, move |lead, _| step(name, lead, world.clone()))
    };
    let (of_consumer, of_nightly) = (world.clone(), world.clone());

    let mut jobs = vec![
        scheduled("tick", "2s"),
        scheduled("report", "0 * * * *").attempts(1),
        scheduled("upload", "0 * * * *").retry_for(Duration::from_mins(30)),
        scheduled("monthly", RARELY),
        Job::continuous("consumer", move |lead| consume(lead, of_consumer.clone())),
        Job::scheduled("nightly", RARELY, move |lead, _| run_long(lead, of_nightly.clone()))
            .attempts(1),
    ];
    if world.lock().unwrap().upgraded.contains(node) {
        jobs.push(scheduled("added", RARELY));
    }
    jobs
}

async fn step(job: &str, lead: Leadership, world: Arc<Mutex<World>>) -> Result<(), BoxError> {
    let fault = {
        let mut world = world.lock().unwrap();
        world.tokens.push(lead.fence().get());
        match world.faults.get(job).cloned() {
            Some(Fault::HangsOnce) => world.faults.remove(job),
            other => other,
        }
    };

    match fault {
        Some(Fault::Fails) => return Err("no table".into()),
        Some(Fault::FailsOn(node)) if node == *lead.node() => return Err("no route".into()),
        Some(Fault::HangsOnce) => drop(lead.lost().await),
        Some(Fault::Takes(length)) => sleep(length).await,
        _ => {}
    }
    Ok(())
}

async fn consume(lead: Leadership, world: Arc<Mutex<World>>) -> Result<(), BoxError> {
    loop {
        step("consumer", lead.clone(), world.clone()).await?;
        lead.alive();
        tokio::select! {
            () = sleep(SECOND) => {}
            _ = lead.lost() => return Ok(()),
        }
    }
}

async fn run_long(lead: Leadership, world: Arc<Mutex<World>>) -> Result<(), BoxError> {
    world.lock().unwrap().nightly = Nightly::Runs(lead.clone());
    for _ in 0..NIGHTLY.as_secs() {
        sleep(SECOND).await;
        lead.alive();
    }
    world.lock().unwrap().nightly = Nightly::Succeeded;
    Ok(())
}
