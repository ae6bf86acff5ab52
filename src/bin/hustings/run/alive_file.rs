//! The file that the command touches to show progress.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

pub(super) const VARIABLE: &str = "HUSTINGS_ALIVE_FILE";

/// A file with a random name in a directory that others cannot list. Anyone who knows the name may
/// touch it, because the command may change its user. Dropping this removes both.
#[derive(Debug)]
pub(super) struct AliveFile {
    path: PathBuf,
    /// The file's inode and time of last change. Only compared, so the wall clock does not matter.
    stamp: Option<(u64, i64, i64)>,
}

impl AliveFile {
    /// `/dev/shm` serves containers whose root file system is read-only.
    pub(super) fn create() -> io::Result<AliveFile> {
        let create_in = |parent: &Path| {
            let directory = format!("hustings-{:016x}", rand::random::<u64>());
            let name = format!("alive-{:016x}", rand::random::<u64>());
            let path = std::path::absolute(parent)?.join(directory).join(name);
            let file = AliveFile { path, stamp: None };
            file.make().map(|()| file)
        };
        create_in(&std::env::temp_dir())
            .or_else(|error: io::Error| create_in(Path::new("/dev/shm")).map_err(|_| error))
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Creates the file again, if a cleaner of temporary files has removed its directory.
    pub(super) fn restore(&mut self) {
        if self.make().is_ok() {
            self.stamp = self.read_stamp();
        }
    }

    /// Whether the file has changed since the last call.
    pub(super) fn was_touched(&mut self) -> bool {
        let Some(stamp) = self.read_stamp() else {
            self.restore();
            return false;
        };
        self.stamp.replace(stamp) != Some(stamp)
    }

    fn read_stamp(&self) -> Option<(u64, i64, i64)> {
        let found = fs::metadata(&self.path).ok()?;
        Some((found.ino(), found.ctime(), found.ctime_nsec()))
    }

    /// Fails if the directory exists: it may be another user's.
    fn make(&self) -> io::Result<()> {
        let directory = self.path.parent().ok_or(io::ErrorKind::InvalidInput)?;
        DirBuilder::new().mode(0o700).create(directory)?;
        File::create_new(&self.path)?.set_permissions(Permissions::from_mode(0o666))?;
        fs::set_permissions(directory, Permissions::from_mode(0o711))
    }
}

impl Drop for AliveFile {
    fn drop(&mut self) {
        remove(&self.path);
    }
}

/// Removes the file, and its directory if that is empty then.
pub(super) fn remove(path: &Path) {
    let _ = fs::remove_file(path);
    let _ = path.parent().map(fs::remove_dir);
}
