//! An in-memory disk that loses power, tears writes, fails syncs, fills up and flips bits.
//!
//! The page cache and the disk are modelled separately. A write goes to the cache, and a sync moves
//! it to the disk. [`Unsynced`] decides what a power loss does to the rest.
//!
//! Tests run the file storage on it, through the traits `Directory` and `BlockFile`.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::rc::Rc;

use super::directory::{BlockFile, Directory};

/// SplitMix64.
#[derive(Debug, Clone)]
pub(super) struct Rng(pub(super) u64);

impl Rng {
    pub(super) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    pub(super) fn below(&mut self, end: usize) -> usize {
        (self.next() % end.max(1) as u64) as usize
    }

    pub(super) fn one_in(&mut self, n: usize) -> bool {
        self.below(n) == 0
    }
}

/// The effect of a power loss on unsynced writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Unsynced {
    Lost,
    Kept,
    /// Each write is lost, kept, truncated, or kept in a random subset of its sectors.
    Random,
}

#[derive(Debug, Clone, Default)]
struct Inode {
    cached: Vec<u8>,
    durable: Vec<u8>,
    /// The unsynced writes, each with its offset.
    dirty: Vec<(usize, Vec<u8>)>,
}

#[derive(Debug, Clone, Default)]
struct State {
    inodes: Vec<Inode>,
    /// The directory as cached: each file name with its index in `inodes`.
    names: BTreeMap<String, usize>,
    durable_names: BTreeMap<String, usize>,
    /// A snapshot of `names` after each change since the last sync of the directory.
    name_changes: Vec<BTreeMap<String, usize>>,
    /// The remaining budget until the crash: one per written byte or other operation.
    crash_after: Option<usize>,
    free_bytes: Option<usize>,
    /// Whether the next sync of a file fails. With `fail_syncs`, every such sync fails.
    fail_sync: bool,
    fail_syncs: bool,
    fail_read_from: Option<u64>,
    short_writes: bool,
    /// The cost of each attempted operation, in the units of `crash_after`.
    costs: Vec<usize>,
    syncs: usize,
}

/// A handle to a simulated disk. Clones share the disk.
#[derive(Debug, Clone)]
pub(super) struct FaultyDisk {
    state: Rc<RefCell<State>>,
    rng: Rc<RefCell<Rng>>,
}

#[derive(Debug)]
pub(super) struct FaultyFile {
    disk: FaultyDisk,
    inode: usize,
}

impl FaultyDisk {
    pub(super) fn new(seed: u64) -> FaultyDisk {
        FaultyDisk { state: Rc::default(), rng: Rc::new(RefCell::new(Rng(seed))) }
    }

    /// Returns an independent copy, including the pending faults and the random state.
    pub(super) fn fork(&self) -> FaultyDisk {
        FaultyDisk {
            state: Rc::new(RefCell::new(self.state.borrow().clone())),
            rng: Rc::new(RefCell::new(self.rng.borrow().clone())),
        }
    }

    pub(super) fn reseed(&self, seed: u64) {
        *self.rng.borrow_mut() = Rng(seed);
    }

    /// Fails every operation once `cost` is spent: one per written byte or other operation.
    pub(super) fn crash_after(&self, cost: usize) {
        self.state.borrow_mut().crash_after = Some(cost);
    }

    /// Writes fail with `ENOSPC` after that many bytes.
    pub(super) fn fill_up_after(&self, bytes: usize) {
        self.state.borrow_mut().free_bytes = Some(bytes);
    }

    /// Fails the next sync. Dirty data may be lost, but the cache still shows it.
    pub(super) fn fail_next_sync(&self) {
        self.state.borrow_mut().fail_sync = true;
    }

    pub(super) fn fail_syncs(&self) {
        self.state.borrow_mut().fail_syncs = true;
    }

    /// Fails reads at or after `offset` with `EIO`.
    pub(super) fn fail_reads_from(&self, offset: Option<u64>) {
        self.state.borrow_mut().fail_read_from = offset;
    }

    pub(super) fn write_short(&self, short: bool) {
        self.state.borrow_mut().short_writes = short;
    }

    pub(super) fn ops(&self) -> usize {
        self.state.borrow().costs.len()
    }

    pub(super) fn syncs(&self) -> usize {
        self.state.borrow().syncs
    }

    /// Returns the [`FaultyDisk::crash_after`] values that stop before, within and after each
    /// operation since the first `ops`.
    pub(super) fn crash_points_since(&self, ops: usize) -> BTreeSet<usize> {
        let (mut points, mut spent) = (BTreeSet::new(), 0);
        for cost in &self.state.borrow().costs[ops..] {
            points.extend([spent, spent + cost / 2, spent + cost]);
            spent += cost;
        }
        points
    }

    /// Simulates a process crash: injected faults end, and the cache keeps its dirty data.
    pub(super) fn kill(&self) {
        self.clear_faults();
    }

    /// Simulates a power loss: injected faults end, and the cache is dropped.
    pub(super) fn lose_power(&self, unsynced: Unsynced) {
        self.clear_faults();
        let mut state = self.state.borrow_mut();
        let rng = &mut *self.rng.borrow_mut();
        for inode in &mut state.inodes {
            for (offset, bytes) in std::mem::take(&mut inode.dirty) {
                tear(&mut inode.durable, offset, &bytes, unsynced, rng);
            }
            inode.cached.clone_from(&inode.durable);
        }

        // Changes to the directory reach the disk in order, so some prefix of them survives.
        let survived = match unsynced {
            Unsynced::Lost => 0,
            Unsynced::Kept => state.name_changes.len(),
            Unsynced::Random => rng.below(state.name_changes.len() + 1),
        };
        if let Some(names) = survived.checked_sub(1).map(|at| state.name_changes[at].clone()) {
            state.durable_names = names;
        }
        state.name_changes.clear();
        state.names = state.durable_names.clone();
    }

    /// Flips bits of one byte, on the disk and in the cache.
    pub(super) fn flip_bits(&self, name: &str, offset: usize, mask: u8) {
        let mut state = self.state.borrow_mut();
        let inode = state.names[name];
        let inode = &mut state.inodes[inode];
        inode.durable[offset] ^= mask;
        inode.cached[offset] ^= mask;
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.state.borrow().names.contains_key(name)
    }

    pub(super) fn truncate(&self, name: &str, len: usize) {
        let mut state = self.state.borrow_mut();
        let inode = state.names[name];
        state.inodes[inode].cached.truncate(len);
        state.inodes[inode].durable.truncate(len);
    }

    fn clear_faults(&self) {
        let mut state = self.state.borrow_mut();
        (state.crash_after, state.free_bytes, state.fail_sync, state.fail_read_from) =
            (None, None, false, None);
        state.fail_syncs = false;
    }

    /// Deducts `cost` from the budget until the crash, and returns the amount that was available.
    fn spend(&self, cost: usize) -> io::Result<usize> {
        let mut state = self.state.borrow_mut();
        state.costs.push(cost);
        match &mut state.crash_after {
            None => Ok(cost),
            Some(0) => Err(io::Error::other("crashed")),
            Some(left) => {
                let granted = cost.min(*left);
                *left -= granted;
                Ok(granted)
            }
        }
    }
}

/// Applies to `durable` the part of one unsynced write that survives.
fn tear(durable: &mut Vec<u8>, offset: usize, bytes: &[u8], unsynced: Unsynced, rng: &mut Rng) {
    const SECTOR: usize = 512;
    let mut keep = |from: usize, to: usize| {
        if durable.len() < offset + to {
            durable.extend(vec![0; offset + to - durable.len()]);
        }
        durable[offset + from..offset + to].copy_from_slice(&bytes[from..to]);
    };
    match (unsynced, rng.below(4)) {
        (Unsynced::Lost, _) | (Unsynced::Random, 0) => {}
        (Unsynced::Kept, _) | (Unsynced::Random, 1) => keep(0, bytes.len()),
        (Unsynced::Random, 2) => keep(0, rng.below(bytes.len() + 1)),
        (Unsynced::Random, _) => {
            for from in (0..bytes.len()).step_by(SECTOR).filter(|_| rng.one_in(2)) {
                keep(from, (from + SECTOR).min(bytes.len()));
            }
        }
    }
}

impl Directory for FaultyDisk {
    type File = FaultyFile;

    fn path(&self) -> &Path {
        Path::new("/disk")
    }

    fn open(&mut self, name: &str) -> io::Result<Option<FaultyFile>> {
        self.spend(1)?;
        let inode = self.state.borrow().names.get(name).copied();
        Ok(inode.map(|inode| FaultyFile { disk: self.clone(), inode }))
    }

    fn create(&mut self, name: &str) -> io::Result<FaultyFile> {
        self.spend(1)?;
        let mut state = self.state.borrow_mut();
        state.inodes.push(Inode::default());
        let inode = state.inodes.len() - 1;
        state.names.insert(name.to_owned(), inode);
        let names = state.names.clone();
        state.name_changes.push(names);
        Ok(FaultyFile { disk: self.clone(), inode })
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        self.spend(1)?;
        let mut state = self.state.borrow_mut();
        let inode = state.names.remove(from).ok_or(ErrorKind::NotFound)?;
        state.names.insert(to.to_owned(), inode);
        let names = state.names.clone();
        state.name_changes.push(names);
        Ok(())
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        self.spend(1)?;
        let mut state = self.state.borrow_mut();
        state.names.remove(name);
        let names = state.names.clone();
        state.name_changes.push(names);
        Ok(())
    }

    fn resolves_to(&self, name: &str, file: &FaultyFile) -> io::Result<bool> {
        Ok(self.state.borrow().names.get(name) == Some(&file.inode))
    }

    fn sync(&mut self) -> io::Result<()> {
        self.spend(1)?;
        let mut state = self.state.borrow_mut();
        state.syncs += 1;
        state.durable_names = state.names.clone();
        state.name_changes.clear();
        Ok(())
    }
}

impl BlockFile for FaultyFile {
    fn read_at(&mut self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        self.disk.spend(1)?;
        let state = self.disk.state.borrow();
        if state.fail_read_from.is_some_and(|from| offset >= from) {
            return Err(io::Error::from_raw_os_error(5));
        }
        let cached = &state.inodes[self.inode].cached;
        let rest = cached.get(offset as usize..).unwrap_or_default();
        let len = rest.len().min(into.len());
        into[..len].copy_from_slice(&rest[..len]);
        Ok(len)
    }

    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<usize> {
        let mut len = self.disk.spend(bytes.len())?;
        let mut state = self.disk.state.borrow_mut();
        if let Some(free_bytes) = &mut state.free_bytes {
            if *free_bytes == 0 {
                return Err(ErrorKind::StorageFull.into());
            }
            len = len.min(*free_bytes);
            *free_bytes -= len;
        }
        if state.short_writes {
            len = len.min(1 + self.disk.rng.borrow_mut().below(100));
        }
        let inode = &mut state.inodes[self.inode];
        let (start, end) = (offset as usize, offset as usize + len);
        if inode.cached.len() < end {
            inode.cached.extend(vec![0; end - inode.cached.len()]);
        }
        inode.cached[start..end].copy_from_slice(&bytes[..len]);
        inode.dirty.push((start, bytes[..len].to_vec()));
        Ok(len)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.disk.spend(1)?;
        let mut state = self.disk.state.borrow_mut();
        state.syncs += 1;
        let failed = std::mem::take(&mut state.fail_sync) || state.fail_syncs;
        let unsynced = if failed { Unsynced::Random } else { Unsynced::Kept };
        let inode = &mut state.inodes[self.inode];
        for (offset, bytes) in std::mem::take(&mut inode.dirty) {
            tear(&mut inode.durable, offset, &bytes, unsynced, &mut self.disk.rng.borrow_mut());
        }
        if failed { Err(io::Error::from_raw_os_error(5)) } else { Ok(()) }
    }

    fn drop_cache(&mut self) {
        let mut state = self.disk.state.borrow_mut();
        let inode = &mut state.inodes[self.inode];
        if inode.dirty.is_empty() {
            inode.cached.clone_from(&inode.durable);
        }
    }
}
