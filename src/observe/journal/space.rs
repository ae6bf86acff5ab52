//! Deletes the event journal in a data directory when the member's Raft state needs the space.
//!
//! The journal leaves some blocks and inodes free, but another program can use them up. A storage
//! write that fails on a full disk therefore deletes journal files, oldest first, and retries.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use super::files::{Files, is_disk_full};
use super::snapshot::{ClosableFile, Snapshot};
use crate::host::storage::{Storage, StorageError};
use crate::host::sync::{Arc, Mutex, MutexGuard, Weak};
use crate::raft::record::HardState;
use crate::raft::types::GroupId;

/// The name of the file being written, from which the older files' names derive. All may be deleted
/// without notice, so it must be a name that no other program would use.
const CURRENT: &str = "hustings.journal";

/// The journal's files in one data directory.
#[derive(Debug)]
pub(crate) struct Space {
    pub(super) directory: PathBuf,
    pub(super) files: Files,
    /// The files that snapshots have open. The journal also holds this lock while it writes, so
    /// that it cannot use up the space that `reclaim` has just freed.
    downloads: Mutex<Vec<Weak<ClosableFile>>>,
}

impl Space {
    pub(crate) fn new(directory: &Path) -> Arc<Space> {
        // The process may change its working directory.
        let directory = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
        let files = Files::new(directory.join(CURRENT));
        Arc::new(Space { directory, files, downloads: Mutex::default() })
    }

    /// The file with the newest lines.
    pub(crate) fn current(&self) -> &Path {
        &self.files.current
    }

    /// Opens a *snapshot*, the journal's files as a download reads them. Registers the files, so
    /// that `reclaim` can close them.
    pub(super) fn open(&self, open: fn(&Files) -> io::Result<Snapshot>) -> io::Result<Snapshot> {
        let mut downloads = self.lock();
        let snapshot = open(&self.files)?;
        downloads.retain(|file| file.strong_count() > 0);
        downloads.extend(snapshot.open_files());
        Ok(snapshot)
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Vec<Weak<ClosableFile>>> {
        self.downloads.lock()
    }

    /// Wraps the directory's storage, so that its writes delete the journal on a full disk.
    pub(crate) fn wrap_storage(self: Arc<Space>, storage: impl Storage) -> impl Storage {
        Reclaiming { storage, space: self, saved: Vec::new() }
    }

    /// While `outcome` says that the disk is full, deletes a file of the journal and calls `retry`.
    pub(crate) fn reclaim<T>(
        &self,
        mut outcome: Result<T, StorageError>,
        mut retry: impl FnMut() -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        if !is_full(&outcome) {
            return outcome;
        }
        // Held to the end, so that the journal cannot take the space again.
        let mut downloads = self.lock();

        // Close the files of running downloads: deleting an open file would free no space.
        for file in downloads.drain(..).filter_map(|file| file.upgrade()) {
            file.lock().take();
        }
        for path in self.files.all().map(Path::to_owned) {
            if is_full(&outcome) && delete(&path).is_ok() {
                crate::host::logging::defer(move || {
                    tracing::warn!(
                        target: "hustings::journal", file = %path.display(),
                        "the disk is full: deleted a journal file to make room for the member's state"
                    );
                });
                outcome = retry();
            }
        }
        outcome
    }
}

fn is_full<T>(outcome: &Result<T, StorageError>) -> bool {
    matches!(outcome, Err(StorageError::Io { source, .. })
        if is_disk_full(source))
}

/// Empties the file first, which frees its blocks even if a log shipper has it open.
fn delete(path: &Path) -> io::Result<()> {
    if path.symlink_metadata()?.is_file() {
        let _ = File::options().write(true).truncate(true).open(path);
    }
    std::fs::remove_file(path)
}

/// A storage that deletes journal files and retries before it reports a full disk.
///
/// A state write is retried with `start_over`, never on the file that failed. This matters on
/// copy-on-write file systems, where even overwriting a slot needs new blocks.
struct Reclaiming<S> {
    storage: S,
    space: Arc<Space>,
    /// The states of the last write, for a start-over after `settle` or `verify`.
    saved: Vec<(GroupId, HardState)>,
}

impl<S: Storage> Reclaiming<S> {
    /// If `outcome` is a full disk, frees space and writes the last states to new files.
    fn or_start_over(&mut self, outcome: Result<(), StorageError>) -> Result<(), StorageError> {
        self.space.reclaim(outcome, || self.storage.start_over(&self.saved))
    }

    fn with_retry<T>(
        &mut self,
        write: impl Fn(&mut S) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        self.space.reclaim(write(&mut self.storage), || write(&mut self.storage))
    }
}

impl<S: Storage> Storage for Reclaiming<S> {
    fn load(&mut self, group: &GroupId) -> Result<Option<HardState>, StorageError> {
        self.storage.load(group)
    }

    fn save(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        self.saved = states.to_vec();
        let outcome = self.storage.save(states);
        self.or_start_over(outcome)
    }

    fn settle(&mut self) -> Result<(), StorageError> {
        let outcome = self.storage.settle();
        self.or_start_over(outcome)
    }

    fn verify(&mut self) -> Result<(), StorageError> {
        let outcome = self.storage.verify();
        self.or_start_over(outcome)
    }

    fn start_over(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        self.saved = states.to_vec();
        self.with_retry(|storage| storage.start_over(states))
    }

    fn load_addresses(&mut self) -> Result<Option<String>, StorageError> {
        self.storage.load_addresses()
    }

    fn save_addresses(&mut self, text: &str) -> Result<(), StorageError> {
        self.with_retry(|storage| storage.save_addresses(text))
    }

    fn load_drained(&mut self) -> Result<bool, StorageError> {
        self.storage.load_drained()
    }

    fn save_drained(&mut self, drained: bool) -> Result<bool, StorageError> {
        self.with_retry(|storage| storage.save_drained(drained))
    }

    fn is_volatile(&self) -> bool {
        self.storage.is_volatile()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::ErrorKind;

    use super::super::in_data_dir::InDataDir;
    use super::super::sink::Sink;
    use super::*;
    use crate::raft::types::DiskId;

    const ROTATED: &str = "hustings.journal.1";

    /// A copy-on-write disk: every write fails with `error` while the file `until_deleted` exists.
    struct FullDisk {
        until_deleted: PathBuf,
        started_over: Arc<Mutex<Vec<(GroupId, HardState)>>>,
        error: ErrorKind,
    }

    impl FullDisk {
        fn write(&self) -> Result<(), StorageError> {
            let (path, source) = (PathBuf::new(), self.error.into());
            let full = StorageError::Io { action: "write", path, source, advice: "" };
            if self.until_deleted.exists() { Err(full) } else { Ok(()) }
        }
    }

    impl Storage for FullDisk {
        fn load(&mut self, _: &GroupId) -> Result<Option<HardState>, StorageError> {
            Ok(None)
        }
        fn save(&mut self, _: &[(GroupId, HardState)]) -> Result<(), StorageError> {
            self.write()
        }
        fn settle(&mut self) -> Result<(), StorageError> {
            self.write()
        }
        fn verify(&mut self) -> Result<(), StorageError> {
            self.write()
        }
        fn start_over(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
            self.write().map(|()| *self.started_over.lock() = states.to_vec())
        }
        fn save_addresses(&mut self, _: &str) -> Result<(), StorageError> {
            self.write()
        }
        fn save_drained(&mut self, _: bool) -> Result<bool, StorageError> {
            self.write().map(|()| true)
        }
    }

    fn states() -> Vec<(GroupId, HardState)> {
        let state = HardState::new(DiskId(7), std::time::Duration::ZERO);
        vec![(GroupId::new("main").expect("a name"), state)]
    }

    #[test]
    fn a_write_to_a_full_disk_deletes_only_the_journal_files_needed() {
        type Write = fn(&mut dyn Storage) -> Result<(), StorageError>;
        // Each write, and whether its retry stores the last states again with `start_over`.
        let writes: [(Write, bool); 6] = [
            (|storage| storage.save(&states()), true),
            (|storage| storage.settle(), true),
            (|storage| storage.verify(), true),
            (|storage| storage.start_over(&states()), true),
            (|storage| storage.save_addresses("{}"), false),
            (|storage| storage.save_drained(true).map(drop), false),
        ];
        // The disk's error, the file whose deletion ends it, and how many of the four files stay.
        let cases = [
            (ErrorKind::StorageFull, ".hustings.journal.archive.new", 3),
            (ErrorKind::StorageFull, "hustings.journal.archive.gz", 2),
            (ErrorKind::StorageFull, ROTATED, 1),
            (ErrorKind::QuotaExceeded, CURRENT, 0),
            (ErrorKind::ReadOnlyFilesystem, ROTATED, 4),
        ];
        for ((write, starts_over), (error, needed, files_left)) in
            writes.into_iter().flat_map(|write| cases.map(|case| (write, case)))
        {
            let directory = tempfile::tempdir().expect("a directory");
            let (space, started_over) = (Space::new(directory.path()), Arc::default());
            let until_deleted = directory.path().join(needed);
            let disk = FullDisk { until_deleted, started_over: Arc::clone(&started_over), error };
            let mut storage = space.clone().wrap_storage(disk);
            storage.save(&states()).expect("there is room");
            for file in space.files.all() {
                fs::write(file, "{\"v\":2}\n").expect("a file");
            }
            let download = InDataDir::new(space.clone(), 4096).snapshot().expect("a snapshot");

            let is_freed = files_left < 4;
            assert_eq!(write(&mut storage).is_ok(), is_freed, "{error:?}");
            assert_eq!(directory.path().read_dir().expect("a directory").count(), files_left);
            assert_eq!(download.open_files().filter(is_open).count(), if is_freed { 0 } else { 3 });
            let written = started_over.lock();
            assert_eq!(*written == states(), is_freed && starts_over);
        }
    }

    fn is_open(file: &Weak<ClosableFile>) -> bool {
        file.upgrade().is_some_and(|file| file.lock().is_some())
    }
}
