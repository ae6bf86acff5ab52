//! Configures and opens the storage of the term, the vote and the membership record.

use std::path::Path;
use std::time::Duration;

use super::{ElectorBuilder, StartError, StorageKind};
use crate::host::clock::Clock;
use crate::host::storage::file::FileStorage;
use crate::host::storage::memory::VolatileStorage;
use crate::host::storage::{Storage, StorageError};
use crate::member::work::watchdog;
use crate::raft::config::Config;

/// The longest time that [`ElectorBuilder::start`] waits for a previous elector of this process,
/// which is still shutting down, to release the data directory.
pub const FORMER_LIFE_MAX: Duration = Duration::from_secs(3);
/// The wait for another process's lock: a child that this process has just forked holds the
/// inherited lock until it calls `exec`.
pub(super) const FORK_LOCK_WAIT: Duration = Duration::from_millis(200);
pub(super) const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(5);

impl ElectorBuilder {
    /// Keeps the term, vote and membership in memory. A restart forgets votes, so two leaders in
    /// one term are possible if a majority restarts within an election. All members must be
    /// volatile, or none.
    pub fn volatile(mut self) -> Self {
        self.storage = Some(StorageKind::Volatile);
        self
    }

    /// Keeps the term, vote and membership in a custom storage instead of a data directory.
    pub fn storage(mut self, storage: impl Storage) -> Self {
        self.storage = Some(StorageKind::Custom(Box::new(storage)));
        self
    }

    /// Makes the fencing tokens (fences) of a newly bootstrapped cluster begin above `fence`, which
    /// is at most [`FENCE_FLOOR_MAX`](crate::config::FENCE_FLOOR_MAX). Default 0: they begin at 1.
    ///
    /// Use it to bootstrap a cluster again after it has lost all of its disks, because the resource
    /// that it writes to would refuse smaller fences than before. On every member, pass the highest
    /// fence that the resource has seen. The setting may remain: it has no effect on a member with
    /// a stored membership, or on a new disk that joins a running cluster. With
    /// [`ElectorBuilder::volatile`] every start bootstraps the cluster. See [how to recover from
    /// lost disks](crate::storage::file::recovery).
    pub fn fence_floor(mut self, fence: u64) -> Self {
        self.fence_floor = fence;
        self
    }

    pub(super) async fn open_storage(
        &mut self,
        config: &Config,
    ) -> Result<Box<dyn Storage>, StartError> {
        let advice = "keep votes with .data_dir(\"/var/lib/planner\"), or accept losing them with .volatile()";
        let missing = StartError::Missing { what: "storage", advice };

        Ok(match self.storage.take().ok_or(missing)? {
            StorageKind::Directory(directory) => {
                // A failed start is recorded there.
                self.storage = Some(StorageKind::Directory(directory.clone()));
                let opened = open_directory(&directory, config, &self.clock).await;
                self.share_space_with_journal(opened, &directory, config)?
            }
            StorageKind::Volatile => Box::new(VolatileStorage::new()),
            StorageKind::Custom(storage) => storage,
        })
    }

    /// Lets the storage delete the default journal's files when the disk is full.
    fn share_space_with_journal(
        &self,
        opened: Result<FileStorage, StorageError>,
        directory: &Path,
        config: &Config,
    ) -> Result<Box<dyn Storage>, StorageError> {
        let Some(space) = self.journal_space.clone() else { return Ok(Box::new(opened?)) };
        let open = || FileStorage::open(directory, &config.cluster, &config.node);
        let storage = space.reclaim(opened, open)?;
        Ok(Box::new(space.wrap_storage(storage)))
    }
}

/// Opens the data directory. An elector of this process that was dropped, or whose shutdown was not
/// awaited, may still hold it for a moment.
async fn open_directory(
    directory: &Path,
    config: &Config,
    clock: &Clock,
) -> Result<FileStorage, StorageError> {
    let own_lock_deadline = clock.now() + FORMER_LIFE_MAX;
    let mut fork_deadline = None;

    loop {
        let opened = FileStorage::open(directory, &config.cluster, &config.node);
        let now = clock.now();
        let until = match &opened {
            Err(StorageError::Locked { by_this_process: true, .. }) => own_lock_deadline,
            Err(StorageError::Locked { .. }) => *fork_deadline.get_or_insert(now + FORK_LOCK_WAIT),
            _ => return opened,
        };

        if now >= until {
            return opened;
        }
        watchdog::until(now + LOCK_POLL_INTERVAL, clock).await;
    }
}
