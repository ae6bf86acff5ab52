//! The file that the command of `hustings run` touches to show progress, for `work_timeout`.

use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

pub(super) const ENV_VAR: &str = "HUSTINGS_ALIVE_FILE";

/// A file's inode and time of last change. Only compared, so the wall clock does not matter.
type Stamp = (u64, i64, i64);

/// The stamps of the file, as reached in the two ways in which the command may touch it.
#[derive(Debug, Default, PartialEq)]
struct Stamps {
    /// `None` if the file was removed.
    by_path: Option<Stamp>,
    by_descriptor: Option<Stamp>,
}

/// A file with a random name in a directory that others cannot list. Anyone who knows the name may
/// touch it, because the command may change its user.
#[derive(Debug)]
pub(super) struct AliveFile {
    path: PathBuf,
    /// The file as it was when the command started, which the command may keep open.
    opened: File,
    last_seen: Stamps,
}

impl AliveFile {
    pub(super) fn create(directory: &Path) -> io::Result<AliveFile> {
        let path = directory.join(format!("alive-{:016x}", rand::random::<u64>()));
        let opened = recreate(&path)?;
        Ok(AliveFile { path, opened, last_seen: Stamps::default() })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Creates a fresh file for the next run, since the previous command may have altered it.
    pub(super) fn renew(&mut self) -> io::Result<()> {
        self.opened = recreate(&self.path)?;
        self.last_seen = self.read_stamps();
        Ok(())
    }

    /// Whether the file changed since the last call. Recreates it if, say, a cleaner removed it.
    pub(super) fn was_touched(&mut self) -> bool {
        let mut stamps = self.read_stamps();
        let exists = stamps.by_path.is_some();
        let was_touched = exists && stamps != self.last_seen;

        // Read the stamps again, so that the new file does not count as progress next time.
        if !exists && recreate(&self.path).is_ok() {
            stamps = self.read_stamps();
        }
        self.last_seen = stamps;

        was_touched
    }

    fn read_stamps(&self) -> Stamps {
        let stamp = |found: Metadata| (found.ino(), found.ctime(), found.ctime_nsec());
        Stamps {
            by_path: fs::metadata(&self.path).ok().map(stamp),
            by_descriptor: self.opened.metadata().ok().map(stamp),
        }
    }
}

/// Replaces the file, and creates its directory if that is missing.
fn recreate(path: &Path) -> io::Result<File> {
    let directory = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    if let Some(parent) = directory.parent() {
        fs::create_dir_all(parent)?;
    }
    if let Err(error) = DirBuilder::new().mode(0o700).create(directory) {
        // Usually the directory exists. It is reused only if it belongs to this user.
        if !super::runtime_dir::is_own(directory) {
            return Err(error);
        }
        let _ = fs::remove_file(path);
    }

    // Any user may reach and write the file, but not list the directory.
    let file = File::create_new(path)?;
    file.set_permissions(Permissions::from_mode(0o666))?;
    fs::set_permissions(directory, Permissions::from_mode(0o711))?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    /// Repeats `touch` until it is seen: the file system's clock is coarse.
    fn detects_touch(file: &mut AliveFile, mut touch: impl FnMut()) -> bool {
        let began = std::time::Instant::now();
        while began.elapsed().as_secs() < 5 {
            touch();
            if file.was_touched() {
                return true;
            }
        }
        false
    }

    #[test]
    fn a_removed_file_is_recreated_and_does_not_count_as_progress() {
        let directory = tempfile::tempdir().unwrap();
        let mut file = AliveFile::create(&directory.path().join("member")).unwrap();
        file.renew().unwrap();
        let path = file.path().to_owned();
        let mut kept_open = File::options().append(true).open(&path).unwrap();
        for whole_directory in [false, true] {
            match whole_directory {
                true => fs::remove_dir_all(directory.path()).unwrap(),
                false => fs::remove_file(&path).unwrap(),
            }
            assert!(!file.was_touched() && !file.was_touched());
            assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o666);
            assert!(detects_touch(&mut file, || fs::write(&path, "x").unwrap()));
            assert!(detects_touch(&mut file, || kept_open.write_all(b"x").unwrap()));
        }
    }
}
