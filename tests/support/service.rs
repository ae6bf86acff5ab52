//! A replicated service in virtual time, at the 2 s tolerance. Its job runs until the test ends it.

use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::{Elector, ElectorBuilder, Leadership};
use hustings::internal::VolatileStorage;
use hustings::record::HardState;
use hustings::storage::{Storage, StorageError};
use hustings::transport::memory::MemoryNetwork;
use hustings::types::GroupId;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::support::electors::node;
use crate::support::virtual_time::machine::apply_with_disk;

pub const SECOND: Duration = Duration::from_secs(1);

pub const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

pub fn timing() -> Timing {
    Timing::tolerating(2 * SECOND).expect("a valid tolerance")
}

/// A member, with the milliseconds that each call of its disk takes.
#[derive(Debug, Clone, Copy)]
pub enum Member {
    Worker(u64),
    Witness(u64),
}

/// State in memory that counts as durable.
#[derive(Default)]
struct Disk(VolatileStorage);

impl Storage for Disk {
    fn load(&mut self, group: &GroupId) -> Result<Option<HardState>, StorageError> {
        self.0.load(group)
    }

    fn save(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        self.0.save(states)
    }
}

pub struct Service {
    pub network: MemoryNetwork,
    pub electors: Vec<Elector>,
    started: mpsc::UnboundedReceiver<Job>,
}

pub struct Job {
    pub at: usize,
    pub lead: Leadership,
    /// The proclaimed value that the job read when it began.
    pub checkpoint: Option<bytes::Bytes>,
    pub finish: CancellationToken,
}

impl Service {
    /// Returns once the job runs on member 0 and all disks have caught up.
    pub async fn start(members: &[Member]) -> (Service, Job) {
        Service::start_with(members, |_, builder| builder).await
    }

    pub async fn start_with(
        members: &[Member],
        change: impl Fn(usize, ElectorBuilder) -> ElectorBuilder,
    ) -> (Service, Job) {
        Service::start_on(MemoryNetwork::new(1), members, change).await
    }

    pub async fn start_on(
        network: MemoryNetwork,
        members: &[Member],
        change: impl Fn(usize, ElectorBuilder) -> ElectorBuilder,
    ) -> (Service, Job) {
        network.shape_all(|link| link.delay = ms(1)..ms(2));

        let mut electors = Vec::new();
        let mut slowest = Duration::ZERO;
        for (at, member) in members.iter().enumerate() {
            let builder = Elector::builder()
                .cluster("test")
                .node(node(at).as_str())
                .members((0..members.len()).map(|at| node(at).to_string()))
                .storage(Disk::default())
                .timing(timing())
                .without_telemetry()
                .transport(network.transport(&node(at)));
            let (builder, disk) = match *member {
                Member::Worker(disk) => (builder, ms(disk)),
                Member::Witness(disk) => (builder.witness(), ms(disk)),
            };
            slowest = slowest.max(disk);
            let builder = apply_with_disk(change(at, builder), disk);
            electors.push(builder.start().await.expect("a member starts"));
        }

        let (report, started) = mpsc::unbounded_channel();
        let mut service = Service { network, electors, started };
        tokio::spawn(run_jobs(0, service.electors[0].clone(), report.clone()));
        let job = service.next_job().await;

        sleep(slowest * 4).await;
        for (at, elector) in service.electors.iter().enumerate().skip(1) {
            tokio::spawn(run_jobs(at, elector.clone(), report.clone()));
        }
        sleep(timing().promise + SECOND).await;
        assert!(job.lead.is_valid(), "{members:?}: the first job was interrupted");
        (service, job)
    }

    pub async fn next_job(&mut self) -> Job {
        let job = timeout(200 * SECOND, self.started.recv()).await;
        job.expect("no job began").expect("a member runs")
    }

    /// Cuts a member off silently, as if its host had gone.
    pub fn isolate(&self, at: usize) {
        self.network.isolate(&node(at), &Vec::from_iter((0..self.electors.len()).map(node)));
    }

    /// Shuts a member down after `delay`. The task returns how long the shutdown took.
    pub fn stop_after(&self, at: usize, delay: Duration) -> JoinHandle<Duration> {
        let elector = self.electors[at].clone();
        tokio::spawn(async move {
            sleep(delay).await;
            let began = Instant::now();
            elector.shutdown().await;
            began.elapsed()
        })
    }
}

/// Runs one case of a table on a runtime of its own, so that its members end with it.
pub fn run_case(case: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(case);
}

async fn run_jobs(at: usize, elector: Elector, report: mpsc::UnboundedSender<Job>) {
    let work = |lead| {
        let finish = CancellationToken::new();
        let checkpoint = elector.proclaimed();
        let _ = report.send(Job { at, lead, checkpoint, finish: finish.clone() });
        async move {
            finish.cancelled().await;
            Ok(())
        }
    };
    let _ = elector.while_leader(work).await;
}
