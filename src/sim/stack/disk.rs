//! Simulated storage that can be slow, fail, hang or panic. A kill may lose a write in progress.

use std::collections::BTreeMap;
use std::time::Duration;

use super::executor::{Executor, panic_quietly};
use crate::host::storage::file::recovery;
use crate::host::storage::file::slot::{Owner, Slot};
use crate::host::storage::{Storage, StorageError};
use crate::host::sync::{Arc, Mutex};
use crate::raft::record::{HardState, Member, Record, RecordId};
use crate::raft::types::{ClusterHash, ClusterId, DiskId, GroupId, NodeId, Term, Time};
use crate::sim::rng::Rng;

#[derive(Debug, Clone, Default)]
pub(super) struct DiskOptions {
    /// The shortest and the longest time that a write takes.
    pub(super) takes: (Duration, Duration),
    /// The probability that a call hangs, for the duration `hang`.
    pub(super) hangs: f64,
    pub(super) hang: Duration,
    /// The probability that a write fails.
    pub(super) fails: f64,
    /// The probability that a call panics.
    pub(super) panics: f64,
}

impl DiskOptions {
    pub(super) fn healthy() -> DiskOptions {
        DiskOptions {
            takes: (Duration::from_micros(100), Duration::from_millis(4)),
            ..DiskOptions::default()
        }
    }
}

/// The content of a disk that is not in use: a backup, or a disk that was set aside.
#[derive(Debug, Clone, Default)]
pub(super) struct Image {
    states: BTreeMap<GroupId, HardState>,
    addresses: Option<String>,
}

#[derive(Debug)]
struct Content {
    states: BTreeMap<GroupId, HardState>,
    /// The end time of the last write, and the states before that write.
    undo: Option<(Time, BTreeMap<GroupId, HardState>)>,
    /// Whether it stores addresses, which is optional for a `Storage`.
    stores_addresses: bool,
    addresses: Option<String>,
    /// The disk that the last exchange has set aside.
    former: Option<Image>,
    /// Whether a process has the disk open, and so holds its lock.
    held: bool,
    /// The end of a slow release of the lock.
    locked_until: Time,
    options: DiskOptions,
    rng: Rng,
    /// Every record of the default group, `main`, that was ever stored here, without repeats.
    records: Vec<Arc<Record>>,
}

#[derive(Debug, Clone)]
pub(super) struct Disk(Arc<Mutex<Content>>);

impl Disk {
    pub(super) fn new(rng: Rng, stores_addresses: bool) -> Disk {
        let content = Content {
            states: BTreeMap::new(),
            undo: None,
            stores_addresses,
            addresses: None,
            former: None,
            held: false,
            locked_until: Time::ZERO,
            options: DiskOptions::default(),
            rng,
            records: Vec::new(),
        };
        Disk(Arc::new(Mutex::new(content)))
    }

    /// Replaces the options, and ends a hanging release of the lock.
    pub(super) fn set_options(&self, options: DiskOptions) {
        let mut content = self.0.lock();
        (content.options, content.locked_until) = (options, Time::ZERO);
    }

    /// Whether a process holds its lock.
    pub(super) fn is_held(&self, now: Time) -> bool {
        let content = self.0.lock();
        content.held || content.locked_until > now
    }

    /// Opens it for a process, unless one holds it.
    pub(super) fn open(&self, executor: &Executor) -> Option<OpenDisk> {
        if self.is_held(executor.now()) {
            return None;
        }
        self.0.lock().held = true;
        Some(OpenDisk { disk: self.clone(), executor: executor.clone() })
    }

    /// Releases the lock after a kill. A write in progress is lost with probability 0.5.
    pub(super) fn kill(&self, now: Time) {
        let mut content = self.0.lock();
        (content.held, content.locked_until) = (false, Time::ZERO);
        if let Some((_, undo)) = content.undo.take_if(|(write_end, _)| *write_end > now)
            && content.rng.chance(0.5)
        {
            content.states = undo;
        }
    }

    /// Empties the disk. The history in `records` stays, for the checker.
    pub(super) fn replace(&self) {
        self.exchange(Image::default());
    }

    pub(super) fn backup(&self) -> Image {
        let content = self.0.lock();
        Image { states: content.states.clone(), addresses: content.addresses.clone() }
    }

    /// Sets the disk aside, and continues with `image`.
    pub(super) fn exchange(&self, image: Image) {
        let former = self.backup();
        let mut content = self.0.lock();
        (content.states, content.addresses) = (image.states, image.addresses);
        (content.undo, content.former) = (None, Some(former));
    }

    pub(super) fn has_former(&self) -> bool {
        self.0.lock().former.is_some()
    }

    /// Exchanges the disk for the one that was set aside, if there is one.
    pub(super) fn return_former(&self) {
        let former = self.0.lock().former.take();
        former.into_iter().for_each(|former| self.exchange(former));
    }

    /// Applies `hustings disk recover` to a group, with `cluster_hash` instead of a random hash.
    pub(super) fn recover(
        &self,
        group: &GroupId,
        node: &NodeId,
        fence_floor: u64,
        cluster_hash: ClusterHash,
    ) -> Result<(), StorageError> {
        let mut content = self.0.lock();
        let (Some(state), Ok(cluster)) = (content.states.get(group), ClusterId::new("sim")) else {
            return Err(StorageError::Other(format!("{node} has no state of group {group}")));
        };
        let owner = Owner { cluster, group: group.clone(), node: node.clone() };
        let slot = Slot { sequence: 0, owner, state: state.clone() };
        let state = HardState { cluster_hash, ..recovery::recovered(&slot, fence_floor)? };
        content.store(Time::ZERO, &[(group.clone(), state)]);
        Ok(())
    }

    /// The record id and the term of `main`. Recovery picks the disk with the greatest value.
    pub(super) fn freshness(&self) -> Option<(Option<RecordId>, Term)> {
        self.0.lock().states.get(&GroupId::default()).map(|state| (state.last(), state.term))
    }

    /// Whether the disk is admitted as voter `node`, by a record with exactly these `members`.
    pub(super) fn votes_in(&self, group: &GroupId, node: &NodeId, members: &[Member]) -> bool {
        let content = self.0.lock();
        let Some(state) = content.states.get(group) else { return false };
        // `votes_above` is set once the disk is admitted.
        let record = state.record.as_ref().filter(|_| state.votes_above.is_some());
        record.is_some_and(|record| record.members == members && record.has_voter(node, state.disk))
    }

    /// Whether this is the disk of `member` in that group, and has stored its admission.
    pub(super) fn is_admitted_as(&self, group: &GroupId, member: &Member) -> bool {
        let content = self.0.lock();
        let state = content.states.get(group);
        state.is_some_and(|state| state.disk == member.disk && state.votes_above.is_some())
    }

    /// The disk's id, and its record of `main`.
    pub(super) fn record(&self) -> Option<(DiskId, Arc<Record>)> {
        let content = self.0.lock();
        let state = content.states.get(&GroupId::default())?;
        Some((state.disk, state.record.clone()?))
    }

    /// Whether any record ever stored here lists `node` with `disk` as a voter.
    pub(super) fn knew(&self, node: &NodeId, disk: DiskId) -> bool {
        self.0.lock().records.iter().any(|record| record.has_voter(node, disk))
    }

    pub(super) fn records(&self) -> Vec<Arc<Record>> {
        self.0.lock().records.clone()
    }
}

impl Content {
    /// Applies a write at once. A kill before `write_end`, when the write ends, may undo it.
    fn store(&mut self, write_end: Time, states: &[(GroupId, HardState)]) {
        self.undo = Some((write_end, self.states.clone()));
        self.states.extend(states.iter().cloned());
        let main = states.iter().filter(|(group, _)| *group == GroupId::default());
        for record in main.filter_map(|(_, state)| state.record.as_ref()) {
            if self.records.last().is_none_or(|last| last != record) {
                self.records.push(record.clone());
            }
        }
    }
}

#[derive(Debug)]
pub(super) struct OpenDisk {
    disk: Disk,
    executor: Executor,
}

impl OpenDisk {
    /// Stalls the calling thread for the duration of a storage call, and returns that duration. The
    /// call itself returns at once: the stall delays what the simulated thread does next.
    fn simulate_latency(&self) -> Duration {
        let mut content = self.disk.0.lock();
        let options = content.options.clone();
        let mut takes = content.rng.between(options.takes);
        if content.rng.chance(options.hangs) {
            takes += options.hang;
        }
        drop(content);
        if let Some(lane) = self.executor.running() {
            self.executor.stall(lane, takes);
        }
        takes
    }

    fn write(&self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        let write_end = self.executor.now() + self.simulate_latency();
        self.maybe_panic();
        let mut content = self.disk.0.lock();
        let fails = content.options.fails;
        if content.rng.chance(fails) {
            return Err(StorageError::Other("the disk failed".into()));
        }
        content.store(write_end, states);
        Ok(())
    }

    fn maybe_panic(&self) {
        let mut content = self.disk.0.lock();
        let panics = content.options.panics;
        let panics = content.rng.chance(panics);
        drop(content);
        if panics {
            panic_quietly();
        }
    }
}

impl Storage for OpenDisk {
    fn load(&mut self, group: &GroupId) -> Result<Option<HardState>, StorageError> {
        Ok(self.disk.0.lock().states.get(group).cloned())
    }

    fn save(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        self.write(states)
    }

    fn settle(&mut self) -> Result<(), StorageError> {
        self.simulate_latency();
        self.maybe_panic();
        Ok(())
    }

    fn start_over(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        self.write(states)
    }

    fn load_addresses(&mut self) -> Result<Option<String>, StorageError> {
        Ok(self.disk.0.lock().addresses.clone())
    }

    fn save_addresses(&mut self, text: &str) -> Result<(), StorageError> {
        let mut content = self.disk.0.lock();
        if !content.stores_addresses {
            return Err(StorageError::Other("this disk stores no addresses".into()));
        }
        content.addresses = Some(text.to_owned());
        Ok(())
    }
}

/// A release may hang like any other call; the lock is held for as long.
impl Drop for OpenDisk {
    fn drop(&mut self) {
        let takes = self.simulate_latency();
        let mut content = self.disk.0.lock();
        (content.held, content.locked_until) = (false, self.executor.now() + takes);
    }
}
