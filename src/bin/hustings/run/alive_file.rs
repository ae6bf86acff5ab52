//! The file that the command of `hustings run` touches to show progress, for `work_timeout`.

use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

pub(super) const ENV_VAR: &str = "HUSTINGS_ALIVE_FILE";

/// A file's inode and time of last change. Only compared, so the wall clock does not matter.
type Stamp = (u64, i64, i64);

/// A file with a random name in a directory that others cannot list. Anyone who knows the name may
/// touch it, because the command may change its user.
#[derive(Debug)]
pub(super) struct AliveFile {
    path: PathBuf,
    /// The file as it was when the command started, which the command may keep open.
    opened: File,
    /// The last seen stamps of `path` and of `opened`.
    stamps: [Option<Stamp>; 2],
}

impl AliveFile {
    pub(super) fn create(directory: &Path) -> io::Result<AliveFile> {
        let path = directory.join(format!("alive-{:016x}", rand::random::<u64>()));
        recreate(&path).map(|opened| AliveFile { path, opened, stamps: [None; 2] })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Creates a fresh file for the next run, since the previous command may have altered it.
    pub(super) fn renew(&mut self) -> io::Result<()> {
        self.opened = recreate(&self.path)?;
        self.stamps = self.read_stamps();
        Ok(())
    }

    /// Whether the file changed since the last call. Recreates it if, say, a cleaner removed it.
    pub(super) fn was_touched(&mut self) -> bool {
        let mut stamps = self.read_stamps();
        let was_touched = stamps[0].is_some() && stamps != self.stamps;
        if stamps[0].is_none() && recreate(&self.path).is_ok() {
            stamps = self.read_stamps();
        }
        self.stamps = stamps;
        was_touched
    }

    fn read_stamps(&self) -> [Option<Stamp>; 2] {
        let stamp = |found: Metadata| (found.ino(), found.ctime(), found.ctime_nsec());
        [fs::metadata(&self.path), self.opened.metadata()].map(|found| found.ok().map(stamp))
    }
}

/// Replaces the file, and creates its directory if that is missing.
fn recreate(path: &Path) -> io::Result<File> {
    let directory = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    directory.parent().map(fs::create_dir_all).transpose()?;
    if let Err(error) = DirBuilder::new().mode(0o700).create(directory) {
        if !super::runtime_dir::is_own(directory) {
            return Err(error);
        }
        let _ = fs::remove_file(path);
    }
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
