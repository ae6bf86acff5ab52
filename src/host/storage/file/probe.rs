//! Checks that an idle disk still accepts writes, with a temporary file or in a state file.
//!
//! `store.rs` first tries `write_new_file`. If that fails, as on a full disk, it tries
//! `touch_spare`: a save only overwrites existing bytes, so the member may still be able to vote.

use std::path::Path;

use super::directory::{BlockFile, Directory};
use super::errors::io_error;
use super::layout::slot_offset;
use super::slot::SLOT_LEN;
use crate::host::storage::StorageError;

/// The temporary file. No release reads it, and a leftover from a crash is replaced.
pub(super) const NAME: &str = "probe";

/// The temporary file's size: too large to be kept in the inode, so that it needs free space.
const LEN: usize = 4096;

pub(super) fn write_new_file(directory: &mut impl Directory) -> Result<(), StorageError> {
    let path = directory.path().join(NAME);
    let mut file = directory.create(NAME).map_err(|source| io_error("create", &path, source))?;
    let written = write(&mut file, &path, 0, &[0xa5; LEN]);
    drop(file);
    let removed = directory.remove(NAME).map_err(|source| io_error("delete", &path, source));
    written.and(removed)
}

/// Rewrites the last byte of the spare slot: the copy that the next save would overwrite anyway. A
/// state file has two slots, and `newest` (0 or 1) is the one with the current state.
pub(super) fn touch_spare(
    file: &mut impl BlockFile,
    path: &Path,
    newest: usize,
) -> Result<(), StorageError> {
    let (offset, mut byte) = (slot_offset(1 - newest) + SLOT_LEN as u64 - 1, [0]);
    file.read_exact_at(offset, &mut byte).map_err(|source| io_error("read", path, source))?;
    write(file, path, offset, &byte)
}

fn write(
    file: &mut impl BlockFile,
    path: &Path,
    offset: u64,
    bytes: &[u8],
) -> Result<(), StorageError> {
    file.write_all_at(offset, bytes).map_err(|source| io_error("write", path, source))?;
    file.sync().map_err(|source| io_error("sync", path, source))
}

#[cfg(test)]
mod tests {
    use super::super::faults::{FaultyDisk, Unsynced};
    use super::super::samples::{cluster, group, node, small};
    use super::super::store::Store;
    use super::*;
    use crate::raft::record::HardState;
    use crate::raft::types::GroupId;

    /// Group counts that give a file for each group, and a shared file.
    const GROUPS: [usize; 2] = [2, 10];

    fn states(groups: usize, term: u64) -> Vec<(GroupId, HardState)> {
        (0..groups).map(|at| (group(&format!("g{at}")), small(term))).collect()
    }

    fn open(disk: &FaultyDisk) -> Store<FaultyDisk> {
        Store::open(disk.clone(), cluster(), node("a")).expect("a sound disk")
    }

    /// Returns an idle store with term 2 in only one slot.
    fn idle(groups: usize) -> (FaultyDisk, Store<FaultyDisk>) {
        let disk = FaultyDisk::new(1);
        let mut store = open(&disk);
        for term in [1, 2] {
            store.save(&states(groups, term)).expect("a sound disk");
        }
        (disk, store)
    }

    fn assert_holds(disk: &FaultyDisk, groups: usize, term: u64) {
        let mut store = open(disk);
        for (group, state) in states(groups, term) {
            assert_eq!(store.load(&group).expect("it is readable"), Some(state));
        }
    }

    #[test]
    fn probing_a_healthy_disk_syncs_once_and_leaves_no_file() {
        for groups in GROUPS {
            let (disk, mut store) = idle(groups);
            let syncs = disk.syncs();
            store.verify().expect("a sound disk");
            assert!(disk.syncs() == syncs + 1 && !disk.has(NAME));
        }
    }

    #[test]
    fn a_failed_idle_disk_is_detected_and_can_start_over() {
        let faults: [fn(&FaultyDisk); 3] =
            [|disk| disk.crash_after(0), |disk| disk.fill_up_after(0), FaultyDisk::fail_syncs];
        for (groups, fault) in GROUPS.into_iter().flat_map(|n| faults.map(|fault| (n, fault))) {
            let (disk, mut store) = idle(groups);
            fault(&disk);
            assert_eq!(store.verify().expect_err("it takes no write").code(), "io");
            store.start_over(&states(groups, 3)).expect_err("it still takes none");
            disk.kill();
            assert_holds(&disk.fork(), groups, 2);
            assert_eq!(store.save(&states(1, 3)).expect_err("it failed").code(), "poisoned");
            store.start_over(&states(groups, 3)).expect("it has healed");
            store.verify().expect("it has healed");
            assert_holds(&disk, groups, 3);
        }
    }

    /// A full disk, or a process that is out of file descriptors, can still vote.
    #[test]
    fn a_failed_probe_file_alone_does_not_poison_the_store() {
        for groups in GROUPS {
            let (disk, mut store) = idle(groups);
            disk.fail_next_sync();
            store.verify().expect("the state file takes writes");
            store.save(&states(groups, 3)).expect("it is not poisoned");
        }
    }

    #[test]
    fn a_power_loss_during_the_check_loses_nothing() {
        for groups in GROUPS {
            for at in (0..4).chain(LEN..LEN + 10) {
                let (disk, mut store) = idle(groups);
                disk.fail_next_sync();
                disk.crash_after(at);
                let _ = store.verify();
                disk.lose_power(Unsynced::Random);
                assert_holds(&disk, groups, 2);
            }
        }
    }
}
