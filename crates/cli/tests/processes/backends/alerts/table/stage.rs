//! Members in real time and with real ports for the CLI, whose disks and network are in memory.

use std::collections::BTreeMap;
use std::future::pending;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::{BoxError, Elector, ElectorBuilder, Leadership};
use hustings::internal::BuilderInternals;
use hustings::jobs::{Job, Jobs};
use hustings::message::{CallError, Reply, Request};
use hustings::record::HardState;
use hustings::storage::{Storage, StorageError};
use hustings::transport::memory::{MemoryNetwork, MemoryTransport};
use hustings::transport::{Inbox, Transport, TransportError};
use hustings::types::{GroupId, TraceContext};
use tokio::runtime::Runtime;

use crate::support::bench::node;
use crate::support::fakes::Faults;
use crate::support::ports;
use crate::support::process::ChildProcess;
use crate::support::waiting::{patiently, wait_for};

pub(super) const HUSTINGS: &str = env!("CARGO_BIN_EXE_hustings");
pub(super) const THREE: [&str; 3] = ["a", "b", "c"];
/// The lease is three times as long, and outlasts the stalls of a busy host.
pub(super) const HEARTBEAT: Duration = Duration::from_secs(1);

type Name = &'static str;
/// Changes a request on its way, and returns whether it arrives.
type Damage = fn(&mut Request) -> bool;

pub(super) struct Stage {
    pub(super) network: MemoryNetwork,
    pub(super) damage: Arc<Mutex<Damage>>,
    pub(super) disks: BTreeMap<Name, Disk>,
    pub(super) faults: BTreeMap<Name, Faults>,
    pub(super) addresses: BTreeMap<Name, String>,
    pub(super) members: BTreeMap<Name, Elector>,
    /// The running members that the CLI is given, and that are scraped.
    pub(super) watched: Vec<Name>,
    /// The client's certificate files, if the members use TLS.
    pub(super) tls: Option<PathBuf>,
    pub(super) runtime: Runtime,
    processes: Vec<ChildProcess>,
    pub(super) folder: tempfile::TempDir,
}

/// A disk for one group. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Disk {
    pub(super) state: Arc<Mutex<Option<HardState>>>,
    pub(super) latency: Arc<Mutex<Duration>>,
}

struct DamagedLink(MemoryTransport, Arc<Mutex<Damage>>);

impl Stage {
    pub(super) fn new() -> Stage {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        Stage {
            network: MemoryNetwork::new(1),
            damage: Arc::new(Mutex::new(|_| true)),
            disks: THREE.map(|name| (name, Disk::default())).into(),
            faults: THREE.map(|name| (name, Faults::default())).into(),
            addresses: THREE.map(|name| (name, ports::free())).into(),
            members: BTreeMap::new(),
            watched: Vec::new(),
            tls: None,
            runtime: runtime.worker_threads(1).enable_all().build().expect("a runtime"),
            processes: Vec::new(),
            folder: tempfile::tempdir().expect("a folder"),
        }
    }

    pub(super) fn builder(&self, name: Name, members: &[Name]) -> ElectorBuilder {
        let addresses = self.addresses.clone();
        Elector::builder()
            .cluster("table")
            .node(name)
            .members(members.iter().copied())
            .expect_members(members.len())
            .timing(Timing::of(HEARTBEAT))
            // If member `a` loses its lease on a busy host, leadership returns to it.
            .priority(if name == "a" { 200 } else { 100 })
            .failback_after(Duration::from_secs(3))
            .drain_limit(Duration::from_secs(1))
            .storage(self.faults[name].wrap(self.disks[name].clone()))
            .transport(DamagedLink(self.network.transport(&node(name)), self.damage.clone()))
            .listen(&self.addresses[name])
            .admin_addresses(move |node| addresses.get(node.as_str()).cloned())
            .journal(self.folder.path().join(format!("{name}.journal")))
            .without_telemetry()
    }

    /// Starts a member that has no work yet.
    pub(super) fn start(&mut self, name: Name, builder: ElectorBuilder) {
        let starting = builder.serve_metrics().expect("a thread").start();
        self.members.insert(name, self.wait(starting).expect("it starts"));
        self.watched.push(name);
    }

    pub(super) fn start_working(&mut self, name: Name, builder: ElectorBuilder) {
        self.start(name, builder);
        self.work(name, idle);
    }

    /// Starts `a` as the only member, without work.
    pub(super) fn start_single(&mut self) {
        self.start("a", self.builder("a", &["a"]));
    }

    pub(super) fn start_three(&mut self) {
        self.start_all(&THREE, |_, builder| builder);
    }

    /// Starts working members, and waits until all are ready and `a` leads.
    pub(super) fn start_all(
        &mut self,
        names: &[Name],
        change: impl Fn(Name, ElectorBuilder) -> ElectorBuilder,
    ) {
        for name in names {
            self.start(name, change(name, self.builder(name, names)));
        }
        self.work("a", idle);
        self.wait_until_working();

        for name in &names[1..] {
            self.work(name, idle);
            wait_for("a ready follower", || self.members[name].readiness().ready);
        }
    }

    pub(super) fn wait_until_working(&self) {
        wait_for("a to work", || self.members["a"].leadership().is_some());
    }

    pub(super) fn work<F>(&self, name: Name, work: impl FnMut(Leadership) -> F + Send + 'static)
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let member = self.members[name].clone();
        self.runtime.spawn(async move { member.while_leader_until(pending::<()>(), work).await });
    }

    /// Runs the job beside a healthy one, so that its failures do not end the leadership.
    pub(super) fn run_job(&self, name: Name, job: Job) {
        let jobs = Jobs::new([job, Job::continuous("consumer", idle)]).expect("valid jobs");
        jobs.declare(&self.members[name]);
        self.work(name, move |lead| jobs.run(lead));
    }

    /// Makes `a` propose a record, and does not wait for its commit.
    pub(super) fn write_record(&self) {
        let leader = self.members["a"].clone();
        self.runtime.spawn(async move { leader.proclaim("value").await });
    }

    pub(super) fn stop(&mut self, name: Name) {
        let member = self.members.remove(name).expect("it runs");
        self.wait(member.shutdown());
        self.watched.retain(|watched| *watched != name);
    }

    pub(super) fn stop_and_wipe(&mut self, name: Name) {
        self.stop(name);
        self.disks.insert(name, Disk::default());
    }

    /// Starts `hustings run` as one of the members a and b.
    pub(super) fn run_process(&mut self, name: Name, arguments: &[&str]) {
        let peers = format!("a={},b={}", self.addresses["a"], self.addresses["b"]);
        let mut run = Command::new(HUSTINGS);
        run.args(["run", "--cluster", "table", "--id", name, "--data", name]).args(arguments);
        run.env("HUSTINGS_PEERS", peers).env("OTEL_SDK_DISABLED", "true");
        run.current_dir(self.folder.path()).stdout(Stdio::null()).stderr(Stdio::null());

        self.processes.push(ChildProcess::spawn(&mut run));
        self.watched.push(name);
    }

    pub(super) fn wait<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(patiently(future))
    }
}

pub(super) async fn idle(lead: Leadership) -> Result<(), BoxError> {
    Ok(lead.sleep(Duration::from_hours(1)).await?)
}

impl Storage for Disk {
    fn load(&mut self, _: &GroupId) -> Result<Option<HardState>, StorageError> {
        Ok(self.state.lock().unwrap().clone())
    }

    fn save(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        for (_, state) in states {
            *self.state.lock().unwrap() = Some(state.clone());
        }
        self.verify()
    }

    fn verify(&mut self) -> Result<(), StorageError> {
        let latency = *self.latency.lock().unwrap();
        std::thread::sleep(latency);
        Ok(())
    }

    fn start_over(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        self.save(states)
    }
}

impl Transport for DamagedLink {
    async fn start(&self, inbox: Inbox) -> Result<(), TransportError> {
        self.0.start(inbox).await
    }

    async fn call(
        &self,
        mut request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        let damage = *self.1.lock().unwrap();
        if !damage(&mut request) {
            tokio::time::sleep(deadline).await;
            return Err(CallError::Timeout);
        }
        self.0.call(request, context, deadline).await
    }

    async fn stop(&self) {
        self.0.stop().await;
    }
}
