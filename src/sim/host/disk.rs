//! A simulated disk, whose writes can be slow, fail, tear or be lost. It has the real format: a
//! state is written to one of two *slots*, acknowledged, and then copied to the other, so that one
//! unreadable slot loses nothing (rule D3 of `src/properties.md`).

use std::path::Path;
use std::time::Duration;

use crate::host::storage::file::slot::{self, Owner};
use crate::raft::config::Config;
use crate::raft::event::WriteId;
use crate::raft::node::Persist;
use crate::raft::record::HardState;
use crate::raft::types::{DiskId, Incarnation};
use crate::sim::options::DiskOptions;
use crate::sim::rng::Rng;

/// The content of a disk that is not in use: a backup, or a disk that was set aside.
#[derive(Debug, Clone)]
struct Image {
    slots: [Vec<u8>; 2],
    newest: usize,
    sequence: u64,
    durable: HardState,
    outdated: Option<DiskId>,
}

/// The number of backups that are kept.
const IMAGES: usize = 4;

#[derive(Debug)]
pub(crate) struct Disk {
    pub(crate) options: DiskOptions,
    owner: Owner,
    slots: [Vec<u8>; 2],
    /// The index of the slot with the newest state. If `copied`, the other slot equals it.
    newest: usize,
    copied: bool,
    /// The number of the last write, by which a start finds the newer slot.
    sequence: u64,
    /// The state that a restart finds; `None` on an empty disk.
    durable: Option<HardState>,
    writing: Option<Persist>,
    /// Backups taken before the most recent starts.
    images: Vec<Image>,
    /// The disk that the last wipe, restore or return has set aside.
    former: Option<Image>,
    /// The id of the backup from which this disk was restored.
    outdated: Option<DiskId>,
    /// The ids of all backups that were restored on this host.
    restored: Vec<DiskId>,
    /// The number of starts with volatile storage.
    starts: u64,
    rng: Rng,
}

impl Disk {
    pub(crate) fn new(seed: u64, host: usize, config: &Config, options: DiskOptions) -> Disk {
        let owner = Owner {
            cluster: config.cluster.clone(),
            group: config.group.clone(),
            node: config.node.clone(),
        };
        Disk {
            options,
            owner,
            slots: [Vec::new(), Vec::new()],
            newest: 0,
            copied: true,
            sequence: 0,
            durable: None,
            writing: None,
            images: Vec::new(),
            former: None,
            outdated: None,
            restored: Vec::new(),
            starts: 0,
            rng: Rng::stream(seed, &format!("disk {host}")),
        }
    }

    pub(crate) fn durable(&self) -> Option<&HardState> {
        self.durable.as_ref()
    }

    /// Loads a starting process's state, or initializes an empty disk, and stores the next
    /// incarnation. Fails if the slots do not hold the last acknowledged state (D3).
    pub(crate) fn recover(&mut self, config: &Config) -> Result<HardState, String> {
        let promise_max = config.timing.promise_max;
        if config.volatile {
            return Ok(self.begin_volatile(promise_max));
        }
        self.save_image();
        let mut state = match self.durable.take() {
            Some(held) => {
                self.rot();
                let found = self.load()?;
                if found != held {
                    return Err(format!("the disk returns {found:?}, but {held:?} was written"));
                }
                held
            }
            None => {
                let name = u128::from(self.rng.next_u64()) << 64 | u128::from(self.rng.next_u64());
                HardState::new(DiskId(name.max(1)), promise_max)
            }
        };
        state.incarnation.0 += 1;
        self.store(state.clone());
        self.copy();
        Ok(state)
    }

    /// Starts with empty volatile storage. A counter stands in for the clock, from which real
    /// volatile storage derives its incarnation.
    fn begin_volatile(&mut self, promise_max: Duration) -> HardState {
        self.wipe();
        self.starts += 1;
        let state = HardState {
            incarnation: Incarnation(self.starts),
            ..HardState::new(DiskId::NONE, promise_max)
        };
        self.store(state.clone());
        self.copy();
        state
    }

    /// Begins a write. Returns how long it takes.
    pub(crate) fn begin(&mut self, write: Persist) -> Duration {
        self.writing = Some(write);
        self.copy();
        let slow =
            if self.rng.chance(self.options.slow) { self.options.slow_max } else { Duration::ZERO };
        self.rng.between(self.options.write) + self.rng.between((Duration::ZERO, slow))
    }

    pub(crate) fn writing(&self) -> Option<WriteId> {
        self.writing.as_ref().map(|persist| persist.write)
    }

    /// Ends `write`, if in progress. A failure leaves the old state, the new one, or a torn slot.
    /// Returns `None` if it is not in progress. A write `afresh` replaces the whole file, and so
    /// fills both slots.
    pub(crate) fn end(&mut self, write: WriteId) -> Option<Result<(), &'static str>> {
        let persist = self.writing.take_if(|persist| persist.write == write)?;
        if self.rng.chance(self.options.full) {
            return Some(Err("no space left on device"));
        }

        if !self.rng.chance(self.options.fail) {
            self.store(persist.state);
            if persist.afresh {
                self.copy();
            }
            return Some(Ok(()));
        }
        if persist.afresh {
            // A write `afresh` replaces the file atomically, so it cannot tear.
            if self.rng.below(2) == 0 {
                self.store(persist.state);
                self.copy();
            }
            return Some(Err("input/output error"));
        }
        self.interrupt_write(persist.state);
        Some(Err("input/output error"))
    }

    /// Interrupts the write in progress, or else the copy to the second slot.
    pub(crate) fn crash(&mut self) {
        let Some(persist) = self.writing.take() else {
            if !self.copied {
                let frame = self.slots[self.newest].clone();
                self.tear(&frame);
            }
            return;
        };
        self.interrupt_write(persist.state);
    }

    /// Stores all of `state`, a prefix of its bytes, or nothing, at random.
    fn interrupt_write(&mut self, state: HardState) {
        match self.rng.below(3) {
            0 => self.store(state),
            1 => {
                let frame = slot::encode(&self.owner, self.sequence + 1, &state);
                self.tear(&frame);
            }
            _ => {}
        }
    }

    /// Returns a copy of the content, unless the disk is empty.
    fn image(&self) -> Option<Image> {
        Some(Image {
            slots: self.slots.clone(),
            newest: self.newest,
            sequence: self.sequence,
            durable: self.durable.clone()?,
            outdated: self.outdated,
        })
    }

    fn save_image(&mut self) {
        let Some(image) = self.image() else { return };
        self.images.retain(|older| older.durable.disk == image.durable.disk);
        if self.images.len() == IMAGES {
            self.images.remove(0);
        }
        self.images.push(image);
    }

    /// Restores the latest backup of this disk id, and returns whether there was one.
    pub(crate) fn restore(&mut self) -> bool {
        let held = self.durable.as_ref().map(|state| state.disk);
        let Some(image) = self.images.pop().filter(|image| Some(image.durable.disk) == held) else {
            return false;
        };

        // After several restores in a row, the disk to go back to is still the original.
        if !self.is_outdated() {
            self.former = self.image();
        }
        self.restored.extend(held);
        self.install(Image { outdated: held, ..image });
        true
    }

    /// Whether this is a restored backup that has not taken a new id.
    pub(crate) fn is_outdated(&self) -> bool {
        self.durable.as_ref().is_some_and(|state| Some(state.disk) == self.outdated)
    }

    /// Whether a backup with this disk's id was ever restored. The two then have different histories.
    pub(crate) fn was_copied(&self) -> bool {
        self.durable.as_ref().is_some_and(|state| self.restored.contains(&state.disk))
    }

    /// Whether a disk was set aside that is no outdated backup.
    pub(crate) fn has_former_original(&self) -> bool {
        self.former.as_ref().is_some_and(|former| Some(former.durable.disk) != former.outdated)
    }

    /// Exchanges this disk for the one that was set aside, if there is one.
    pub(crate) fn return_former(&mut self) {
        let Some(former) = self.former.take() else { return };
        self.former = self.image();
        self.install(former);
    }

    fn install(&mut self, image: Image) {
        (self.slots, self.newest, self.sequence) = (image.slots, image.newest, image.sequence);
        (self.durable, self.writing, self.copied) = (Some(image.durable), None, false);
        self.outdated = image.outdated;
    }

    /// Sets the disk aside, and continues with an empty one.
    pub(crate) fn wipe(&mut self) {
        self.former = self.image().or(self.former.take());
        self.writing = None;
        self.durable = None;
        self.slots = [Vec::new(), Vec::new()];
        self.sequence = 0;
        self.copied = true;
    }

    /// D3: writes the state to the slot that does not hold the newest one.
    fn store(&mut self, state: HardState) {
        self.sequence += 1;
        let at = 1 - self.newest;
        self.slots[at] = slot::encode(&self.owner, self.sequence, &state);
        self.newest = at;
        self.copied = false;
        self.durable = Some(state);
    }

    /// D3: copies the newest slot to the other, some time after the write was acknowledged.
    fn copy(&mut self) {
        self.slots[1 - self.newest] = self.slots[self.newest].clone();
        self.copied = true;
    }

    /// Writes a random prefix of `frame` to the slot that does not hold the newest state.
    fn tear(&mut self, frame: &[u8]) {
        let torn = self.rng.index(frame.len());
        let slot = &mut self.slots[1 - self.newest];
        slot.resize(slot.len().max(torn), 0);
        slot[..torn].copy_from_slice(&frame[..torn]);
        self.copied = false;
        // If the missing bytes equal the old ones, the slot holds the new state after all.
        if let Ok(state) = self.load() {
            self.durable = Some(state);
        }
    }

    /// Bit rot: may flip one bit of one slot, but only while the other holds a copy.
    fn rot(&mut self) {
        if self.copied && self.rng.chance(self.options.rot) {
            let which = self.rng.index(2);
            let at = self.rng.index(self.slots[which].len());
            self.slots[which][at] ^= 1 << self.rng.index(8);
        }
    }

    fn load(&mut self) -> Result<HardState, String> {
        let slots = [slot::decode(&self.slots[0]), slot::decode(&self.slots[1])];
        let newest = slot::newest(Path::new("sim"), &self.owner, slots)
            .map_err(|error| error.to_string())?;
        (self.newest, self.sequence) = (newest.at, newest.slot.sequence);
        Ok(newest.slot.state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::{ClusterId, NodeId, Term};

    fn config() -> Config {
        let name = NodeId::new("a").expect("a name");
        Config::new(ClusterId::new("sim").expect("a name"), name.clone(), vec![name])
    }

    fn disk(seed: u64) -> Disk {
        let options = DiskOptions { rot: 0.5, ..DiskOptions::steady(Duration::ZERO) };
        Disk::new(seed, 0, &config(), options)
    }

    /// D3: neither a crash at any moment nor the rot of one slot loses an acknowledged state.
    #[test]
    fn crashes_and_bit_rot_lose_no_acknowledged_state() {
        for seed in 0..200 {
            let mut disk = disk(seed);
            let mut acknowledged = Term(0);
            for term in 1..20 {
                let mut state = disk.recover(&config()).expect("what was acknowledged is there");
                assert!(state.term >= acknowledged, "seed {seed}");
                state.term = Term(term);
                disk.begin(Persist { write: WriteId(term), state, afresh: false });
                if disk.rng.chance(0.5) {
                    assert_eq!(disk.end(WriteId(term)), Some(Ok(())));
                    acknowledged = Term(term);
                }
                disk.crash();
            }
        }
    }
}
