//! A sharded service in virtual time, which counts how often its work starts.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hustings::config::Timing;
use hustings::internal::VolatileStorage;
use hustings::record::HardState;
use hustings::storage::{Storage, StorageError};
use hustings::transport::memory::MemoryNetwork;
use hustings::types::GroupId;
use hustings::{Elector, ElectorBuilder, Leadership};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use crate::support::electors::{node, stop};
use crate::support::virtual_time::builder;
use crate::support::waiting::{PATIENCE, until};

type Configure = fn(usize, ElectorBuilder) -> ElectorBuilder;

pub(super) struct Shards {
    pub(super) members: Vec<Vec<Elector>>,
    pub(super) random: StdRng,
    pub(super) is_volatile: bool,
    /// Each group's work takes a random time below this to stop.
    pub(super) stop_ms_max: u64,
    pub(super) network: MemoryNetwork,
    names: Vec<String>,
    disks: Vec<Disk>,
    configure: Configure,
    /// The starts of work on each member.
    starts: Arc<Mutex<BTreeMap<usize, usize>>>,
}

/// Storage that outlives its member.
#[derive(Clone, Default)]
struct Disk(Arc<Mutex<VolatileStorage>>);

impl Storage for Disk {
    fn load(&mut self, group: &GroupId) -> Result<Option<HardState>, StorageError> {
        self.0.lock().expect("unpoisoned").load(group)
    }

    fn save(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        self.0.lock().expect("unpoisoned").save(states)
    }
}

impl Shards {
    pub(super) fn new(seed: u64, size: usize, groups: usize, configure: Configure) -> Shards {
        let mut random = StdRng::seed_from_u64(seed);
        Shards {
            members: vec![Vec::new(); size],
            is_volatile: false,
            stop_ms_max: 50,
            network: MemoryNetwork::new(seed),
            names: (0..groups).map(|at| format!("{:x}-{at}", random.random::<u16>())).collect(),
            disks: (0..size).map(|_| Disk::default()).collect(),
            configure,
            starts: Arc::default(),
            random,
        }
    }

    /// Starts all members at once, and returns when every group's work runs.
    pub(super) async fn running(mut self) -> Shards {
        for at in 0..self.members.len() {
            self.start(at).await;
            self.work(at);
        }
        self.until_all_work().await;
        self
    }

    /// Starts a member, which lists the groups in an order of its own.
    pub(super) async fn start(&mut self, at: usize) {
        let timing = Timing::of(Duration::from_millis(250));
        let mut builder = builder(&self.network, self.members.len(), at)
            .timing(timing)
            .without_telemetry()
            .without_event_log();
        if !self.is_volatile {
            builder = builder.storage(self.disks[at].clone());
        }

        self.names.shuffle(&mut self.random);
        let started = (self.configure)(at, builder).start_groups(&self.names).await;
        self.members[at] = started.expect("the member starts");
    }

    pub(super) fn work(&mut self, at: usize) {
        self.work_with(at, |lead| async move {
            lead.lost().await;
            Ok(())
        });
    }

    pub(super) fn work_with<F>(&mut self, at: usize, body: fn(Leadership) -> F)
    where
        F: Future<Output = Result<(), hustings::BoxError>> + Send + 'static,
    {
        for elector in self.members[at].clone() {
            let starts = self.starts.clone();
            let stop_takes = Duration::from_millis(self.random.random_range(0..self.stop_ms_max));
            let work = move |lead| {
                *starts.lock().expect("unpoisoned").entry(at).or_default() += 1;
                async move {
                    body(lead).await?;
                    tokio::time::sleep(stop_takes).await;
                    Ok(())
                }
            };
            tokio::spawn(async move { elector.while_leader_until(pending::<()>(), work).await });
        }
    }

    /// Crashes a member, and returns when the others run its work.
    pub(super) async fn crash(&mut self, at: usize) {
        self.network.kill(&node(at));
        self.stop(at).await;
        self.until_all_work().await;
    }

    pub(super) async fn stop(&mut self, at: usize) {
        let stopping: tokio::task::JoinSet<()> = self.members[at]
            .drain(..)
            .map(|elector| async move { stop([&elector]).await })
            .collect();
        stopping.join_all().await;
    }

    pub(super) async fn stop_all(mut self) {
        for at in 0..self.members.len() {
            self.stop(at).await;
        }
    }

    /// Returns the number of groups whose work runs on each member.
    pub(super) fn loads(&self) -> Vec<usize> {
        let load = |groups: &Vec<Elector>| groups.iter().filter(|it| it.view().works).count();
        self.members.iter().map(load).collect()
    }

    pub(super) fn work_starts(&self) -> usize {
        self.starts.lock().expect("unpoisoned").values().sum()
    }

    pub(super) fn work_starts_on(&self, at: usize) -> usize {
        self.starts.lock().expect("unpoisoned").get(&at).copied().unwrap_or(0)
    }

    pub(super) async fn until_all_work(&self) {
        until("all work runs", || self.loads().iter().sum::<usize>() == self.names.len()).await;
    }

    /// Waits until all work runs and the members' loads differ by at most one.
    pub(super) async fn until_balanced(&self) {
        self.until_balanced_excluding(None).await;
    }

    /// Like `until_balanced`, but the other members run all work without the one at index `without`.
    pub(super) async fn until_balanced_excluding(&self, without: Option<usize>) {
        let is_balanced = || {
            let mut loads = self.loads();
            if let Some(at) = without {
                loads.remove(at);
            }
            loads.iter().sum::<usize>() == self.names.len() && fewest_moves(&loads) == 0
        };

        // `until` also limits real time, and a thousand groups need more of that.
        let deadline = tokio::time::Instant::now() + PATIENCE;
        while !is_balanced() {
            assert!(tokio::time::Instant::now() < deadline, "uneven: {:?}", self.loads());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    pub(super) async fn assert_no_restart_for_seconds(&self, seconds: u64) {
        let before = (self.work_starts(), self.loads());
        sleep_seconds(seconds).await;
        assert_eq!((self.work_starts(), self.loads()), before);
    }
}

/// Lets virtual time pass.
pub(super) async fn sleep_seconds(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

/// Returns the fewest moves after which the loads differ by at most one.
pub(super) fn fewest_moves(loads: &[usize]) -> usize {
    let total: usize = loads.iter().sum();
    let lacking: usize = loads.iter().map(|load| (total / loads.len()).saturating_sub(*load)).sum();
    let surplus = loads.iter().map(|load| load.saturating_sub(total.div_ceil(loads.len()))).sum();
    lacking.max(surplus)
}
