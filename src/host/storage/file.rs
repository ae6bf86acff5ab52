//! File storage for hard states (term, vote and membership): one file per election group or [one
//! for many](#many-groups). Each file has two slots, checksummed regions for a copy of the state.
//!
//! A state is written to the slot that does not hold the newest one, synced once, and then counts
//! as durable. [`Storage::settle`] copies it to the other slot, so that both hold it.
//!
//! | what happens | what is left |
//! |---|---|
//! | a crash while a state is saved | the state before it or the new one: the other slot was not touched |
//! | a crash while it is copied | that state: its own slot is not touched |
//! | one slot becomes unreadable | the state: the other one is its copy (before it was copied, see below) |
//! | both become unreadable | nothing: [`StorageError::Corrupt`], and the node does not start |
//! | a write or a sync fails | the old state or the new one, unknown which: [`StorageError::Poisoned`] until a new file has taken its place |
//! | the directory is deleted, renamed or replaced | noticed before the next save counts, else within ten seconds: [`StorageError::Lost`] until the state is written anew |
//! | the disk is full | the files have their full size from the start, so only a new group can fail, or a shared file that has to grow. An idle member logs a `WARN`, and goes on voting while it can overwrite its files |
//! | an idle disk turns read-only, or its writes or syncs fail or hang | noticed within ten seconds, a hang within twenty: as if a save had failed |
//!
//! To check an idle disk, [`Storage::verify`] writes, syncs and deletes a small file `probe`. If
//! that fails, it tries a state file, by rewriting one byte outside of the newest state.
//!
//! One failure is not survived: a slot becomes unreadable *between* its sync and the copy, and the
//! node crashes in that window. On disk this looks like a torn write that was never acknowledged,
//! so the previous state is used. Restoring an old copy of the file is not detected here; the
//! cluster detects it by the incarnation.
//!
//! The directory belongs to one node of one cluster, and is locked. It must be on a local disk,
//! because a network file system may not lock or sync reliably.
//!
//! On Linux the newest slot is synced, and then read from the disk rather than from the page cache,
//! before anything relies on it. Other systems read their cache, which may show what a failed sync
//! of an earlier process lost. macOS flushes the drive's own cache at each sync, which takes
//! milliseconds. Windows locks by refusing to share the lock file, and gives no way to sync a
//! directory. On systems other than Unix and Windows, nothing is locked.
//!
//! # Addresses
//!
//! Once a member was added or moved, `addresses.json` holds the addresses that were given:
//! `{"version": 1, "members": {NAME: {"address", "version", "supersedes"}}}`. It holds no votes. A
//! member that has lost it learns them again from its peers.
//!
//! # Drained members
//!
//! A member is drained while its directory has a file named `drained`. Its content is ignored. It
//! is read at a start, and restored with a lost directory.
//!
//! # Many groups
//!
//! A member with up to eight groups has a file `group-NAME.state` for each. New groups share
//! `groups.state` if they are first saved in a batch of more than eight, as at the start of a
//! larger member, or if that file already exists. A group stays in the file in which it was
//! created, even while the member is started without it.
//!
//! Each slot of that file is a log of states under one checksum. A save of any number of groups
//! adds them to one log and syncs once, and so does the copy. A full log is rewritten with the
//! newest states, in the same single sync. If those fill three quarters of it, a larger file takes
//! the place of this one: two syncs, and the time to write four times as much as all states.
//!
//! The table above applies to all groups of that file together: two unreadable slots lose the votes
//! of all, and one new file recovers all. Corruption in a log remains until the log is rewritten,
//! at the next start at the latest. It loses no vote by itself, but a crash that tears the other
//! slot meanwhile leaves both unreadable.

use std::path::PathBuf;

use self::directory::{Directory, OsDirectory, is_temporary};
use self::store::Store;
use super::{Storage, StorageError};
use crate::host::debug::debug_in_one_line;
use crate::raft::record::HardState;
use crate::raft::types::{ClusterId, GroupId, NodeId};

pub(crate) use self::directory::resolves_to;
pub(crate) use self::directory::{LockedFile, lock_if_used};

mod addresses;
mod directory;
mod drained;
mod errors;
mod layout;
mod log;
mod probe;
pub mod recovery;
mod shared;
pub mod slot;
mod store;

#[cfg(test)]
mod faults;
#[cfg(test)]
mod samples;
#[cfg(test)]
mod tests;

/// A [`Storage`] that keeps each group's term, vote and membership in a [directory](crate::guide::formats).
///
/// With up to eight groups, each has its own file of 256 KiB. More groups share one file, which
/// takes about 2 KiB per group while their states are small. The files are kept open, and the
/// directory is locked until this value is dropped or the process ends.
pub struct FileStorage {
    store: Store<OsDirectory>,
    path: PathBuf,
    is_drained: bool,
}

debug_in_one_line!(FileStorage, |it| path: it.path);

impl FileStorage {
    /// Creates the directory if it is missing, and locks it for this node.
    ///
    /// # Errors
    /// [`StorageError::Locked`] if another process, or another value in this one, has the
    /// directory; [`StorageError::Io`] if it cannot be created, written or synced. No state was
    /// changed.
    pub fn open(
        dir: impl Into<PathBuf>,
        cluster: &ClusterId,
        node: &NodeId,
    ) -> Result<FileStorage, StorageError> {
        let directory = OsDirectory::open(dir.into())?;
        if is_temporary(directory.path()) {
            tracing::warn!(
                target: "hustings::storage", directory = %directory.path().display(),
                "the data directory is in temporary storage, where the system may delete this node's vote: choose a persistent directory"
            );
        }
        let path = directory.path().to_owned();
        let store = Store::open(directory, cluster.clone(), node.clone())?;
        Ok(FileStorage { store, is_drained: drained::load(&path)?, path })
    }
}

/// After a failed `save` or `settle`, both fail with [`StorageError::Poisoned`] until
/// [`Storage::start_over`] has replaced the files. A failed sync is never retried on the same file,
/// because the retry may report success for data that was lost.
impl Storage for FileStorage {
    fn load(&mut self, group: &GroupId) -> Result<Option<HardState>, StorageError> {
        self.store.load(group)
    }

    fn save(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        self.store.save(states)
    }

    fn settle(&mut self) -> Result<(), StorageError> {
        self.store.settle()
    }

    fn verify(&mut self) -> Result<(), StorageError> {
        self.store.verify()
    }

    fn start_over(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        self.store.start_over(states)?;
        // The directory may be a new one.
        if self.is_drained { drained::save(&self.path, true) } else { Ok(()) }
    }

    fn load_addresses(&mut self) -> Result<Option<String>, StorageError> {
        addresses::load(&self.path)
    }

    fn save_addresses(&mut self, text: &str) -> Result<(), StorageError> {
        addresses::save(&self.path, text)
    }

    fn load_drained(&mut self) -> Result<bool, StorageError> {
        Ok(self.is_drained)
    }

    fn save_drained(&mut self, drained: bool) -> Result<bool, StorageError> {
        drained::save(&self.path, drained)?;
        self.is_drained = drained;
        Ok(true)
    }
}
