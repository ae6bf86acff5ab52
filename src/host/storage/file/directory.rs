//! The file system operations of the store, as traits so that tests can inject faults.
//!
//! `OsDirectory` and `LockedFile` implement them on the real file system, with the locks that keep
//! two processes from using one data directory.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use super::errors::io_error;
use crate::host::private_files;
use crate::host::storage::StorageError;
use crate::host::sync::{Mutex, MutexGuard};

/// A file of fixed size.
pub(super) trait BlockFile {
    /// Reads some bytes; 0 at the end of the file.
    fn read_at(&mut self, offset: u64, into: &mut [u8]) -> io::Result<usize>;

    /// Writes some of the bytes, and returns how many.
    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<usize>;

    fn sync(&mut self) -> io::Result<()>;

    /// Evicts the file from the page cache, where the OS supports it.
    fn drop_cache(&mut self) {}

    /// Updates a modification time older than a day, so that temp-file cleaners keep the file.
    fn refresh_mtime(&mut self) {}

    fn write_all_at(&mut self, mut offset: u64, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            match self.write_at(offset, bytes) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(written) => {
                    offset += written as u64;
                    bytes = &bytes[written..];
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn read_exact_at(&mut self, mut offset: u64, mut into: &mut [u8]) -> io::Result<()> {
        while !into.is_empty() {
            match self.read_at(offset, into) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(read) => {
                    offset += read as u64;
                    into = &mut into[read..];
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

pub(super) trait Directory {
    type File: BlockFile;

    fn path(&self) -> &Path;

    /// Opens a file; `None` if it does not exist.
    fn open(&mut self, name: &str) -> io::Result<Option<Self::File>>;

    /// Creates an empty file, replacing any file of that name.
    fn create(&mut self, name: &str) -> io::Result<Self::File>;

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()>;

    /// Deletes a file, if there is one.
    fn remove(&mut self, name: &str) -> io::Result<()>;

    /// Makes creations and renames durable.
    fn sync(&mut self) -> io::Result<()>;

    /// Whether `name` still refers to the open `file`, as far as the OS can tell.
    fn resolves_to(&self, name: &str, file: &Self::File) -> io::Result<bool>;

    /// Whether this value still holds the directory's lock, as far as the OS can tell. A deleted
    /// directory may have been recreated and locked by another process.
    fn holds_lock(&self) -> io::Result<bool> {
        Ok(true)
    }

    /// Recreates and locks the directory if its lock was lost.
    fn relock(&mut self) -> Result<(), StorageError> {
        Ok(())
    }

    /// Like [`BlockFile::refresh_mtime`], for the lock file.
    fn refresh_mtime(&mut self) {}
}

/// An open file or directory, locked where the OS supports it. Temp-file cleaners skip locked
/// files, and a second process sees the lock through any path.
#[derive(Debug)]
pub(crate) struct LockedFile(File);

/// Unlocks explicitly: a forked child shares the open file until `exec`, and would keep the lock.
#[cfg(unix)]
impl Drop for LockedFile {
    fn drop(&mut self) {
        let _ = self.0.unlock();
    }
}

impl LockedFile {
    /// Locks `file`, and fails only if it is locked already. Other errors are ignored, because the
    /// directory's lock file already excludes other processes.
    fn new(file: File) -> io::Result<LockedFile> {
        match try_lock(&file) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Err(error),
            _ => Ok(LockedFile(file)),
        }
    }
}

impl BlockFile for LockedFile {
    fn read_at(&mut self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        self.0.seek(SeekFrom::Start(offset))?;
        self.0.read(into)
    }

    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<usize> {
        self.0.seek(SeekFrom::Start(offset))?;
        self.0.write(bytes)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.0.sync_data()
    }

    #[cfg(target_os = "linux")]
    fn drop_cache(&mut self) {
        // Only advice: if the kernel ignores it, reads come from the cache, as on other systems.
        let _ = rustix::fs::fadvise(&self.0, 0, None, rustix::fs::Advice::DontNeed);
    }

    fn refresh_mtime(&mut self) {
        let changed = self.0.metadata().and_then(|metadata| metadata.modified());
        if changed.is_ok_and(|at| at.elapsed().is_ok_and(|age| age >= DAY)) {
            // Fails unless this user owns the file. If a cleaner then deletes it, `Store::verify`
            // in `store.rs` notices.
            let _ = self.0.set_modified(SystemTime::now());
        }
    }
}

const DAY: Duration = Duration::from_hours(24);

#[derive(Debug)]
pub(super) struct OsDirectory {
    path: PathBuf,
    /// The directory itself, held open. It shows whether the path still leads to the same disk.
    #[cfg(unix)]
    handle: LockedFile,
    lock: LockedFile,
    /// Declared after `lock`, so that the entry in [`CLAIMS`] outlasts the lock.
    _claim: Claim,
}

/// The number of members in this process that hold or want each directory. It lets
/// [`StorageError::Locked`] report whether this process holds the lock.
static CLAIMS: Mutex<BTreeMap<PathBuf, usize>> = Mutex::new(BTreeMap::new());

/// A registration in [`CLAIMS`], removed on drop.
#[derive(Debug)]
struct Claim(PathBuf);

impl Claim {
    fn register(path: &Path) -> Claim {
        let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        *Claim::registry().entry(path.clone()).or_default() += 1;
        Claim(path)
    }

    /// Whether another member in this process claims the same directory.
    fn is_shared(&self) -> bool {
        Claim::registry().get(&self.0).is_some_and(|count| *count > 1)
    }

    fn registry() -> MutexGuard<'static, BTreeMap<PathBuf, usize>> {
        CLAIMS.lock()
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut registry = Claim::registry();
        match registry.get_mut(&self.0) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(registry.remove(&self.0)),
        }
    }
}

pub(super) const ADDRESSES: &str = "addresses.json";
pub(super) const DRAINED: &str = "drained";
const LOCK: &str = "lock";

impl OsDirectory {
    /// Creates the directory if it is missing, and locks it. Fails if another member has the lock.
    pub(super) fn open(path: PathBuf) -> Result<OsDirectory, StorageError> {
        if path.as_os_str().is_empty() {
            let source = io::Error::new(ErrorKind::InvalidInput, "the path is empty");
            let advice = "name a data directory, such as .data_dir(\"/var/lib/planner\")";
            return Err(StorageError::Io {
                action: "use the data directory",
                path,
                source,
                advice,
            });
        }
        // A relative path would lead elsewhere once the process changes its working directory.
        let path = std::path::absolute(&path).unwrap_or(path);
        create_durably(&path)?;
        let claim = Claim::register(&path);
        let lock = lock(&path.join(LOCK)).map_err(|error| match error {
            StorageError::Locked { path, .. } => {
                StorageError::Locked { path, by_this_process: claim.is_shared() }
            }
            error => error,
        })?;

        restrict_files(&path);
        Ok(OsDirectory {
            #[cfg(unix)]
            handle: lock_directory_shared(&path)?,
            lock,
            _claim: claim,
            path,
        })
    }
}

/// Takes the others' access from the storage's files, including those of groups that no longer run.
/// The directory may also have files of the application.
fn restrict_files(directory: &Path) {
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let name = name.to_str().unwrap_or_default();
        let is_state = name.starts_with("group") && name.ends_with(".state");
        if is_state || [LOCK, ADDRESSES, DRAINED].contains(&name) {
            private_files::restrict(&entry.path());
        }
    }
}

impl Directory for OsDirectory {
    type File = LockedFile;

    fn path(&self) -> &Path {
        &self.path
    }

    fn open(&mut self, name: &str) -> io::Result<Option<LockedFile>> {
        match OpenOptions::new().read(true).write(true).open(self.path.join(name)) {
            Ok(file) => LockedFile::new(file).map(Some),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn create(&mut self, name: &str) -> io::Result<LockedFile> {
        // Use a new inode instead of truncating: the old file's last sync may have failed.
        self.remove(name)?;
        let path = self.path.join(name);
        LockedFile::new(
            private_files::options().read(true).write(true).create_new(true).open(path)?,
        )
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        match std::fs::remove_file(self.path.join(name)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        std::fs::rename(self.path.join(from), self.path.join(to))
    }

    fn sync(&mut self) -> io::Result<()> {
        sync_directory(&self.path)
    }

    fn resolves_to(&self, name: &str, file: &LockedFile) -> io::Result<bool> {
        resolves_to(&self.path.join(name), &file.0)
    }

    fn holds_lock(&self) -> io::Result<bool> {
        resolves_to(&self.path.join(LOCK), &self.lock.0)
    }

    #[cfg(unix)]
    fn relock(&mut self) -> Result<(), StorageError> {
        use std::os::unix::fs::MetadataExt;

        let failed = |source| io_error("find", &self.path, source);
        if self.holds_lock().map_err(failed)? {
            return Ok(());
        }
        // Do not write to a bare mount point: the files would be hidden when the disk is remounted.
        let device = self.handle.0.metadata().map(|metadata| metadata.dev());
        if device_at(&self.path).map_err(failed)? != device.map_err(failed)? {
            return Err(failed(io::Error::other("its file system is not mounted there any more")));
        }
        create_durably(&self.path)?;
        if !resolves_to(&self.path, &self.handle.0).map_err(failed)? {
            self.handle = lock_directory_shared(&self.path)?;
        }
        self.lock = lock(&self.path.join(LOCK))?;
        Ok(())
    }

    fn refresh_mtime(&mut self) {
        self.lock.refresh_mtime();
    }
}

/// Takes a shared lock, so that temp-file cleaners skip the directory. A failure, as when a wrapper
/// script has locked it, is harmless: the lock file and state files exclude other processes.
#[cfg(unix)]
fn lock_directory_shared(path: &Path) -> Result<LockedFile, StorageError> {
    let directory = File::open(path).map_err(|source| io_error("open", path, source))?;
    let _ = directory.try_lock_shared();
    Ok(LockedFile(directory))
}

/// Whether `path` refers to the open file; `false` if that was deleted, renamed or replaced.
#[cfg(unix)]
pub(crate) fn resolves_to(path: &Path, open: &File) -> io::Result<bool> {
    use std::os::unix::fs::MetadataExt;

    let open = open.metadata()?;
    match std::fs::metadata(path) {
        Ok(found) => Ok((found.dev(), found.ino()) == (open.dev(), open.ino())),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(false)
        }
        Err(error) => Err(error),
    }
}

/// Checks only that the path exists: the standard library exposes no inode numbers here.
#[cfg(not(unix))]
pub(crate) fn resolves_to(path: &Path, _: &File) -> io::Result<bool> {
    path.try_exists()
}

/// Returns the device that holds `path`, or would if it were created.
#[cfg(unix)]
fn device_at(path: &Path) -> io::Result<u64> {
    use std::os::unix::fs::MetadataExt;

    let found = path.ancestors().find(|above| above.exists()).unwrap_or(path);
    std::fs::metadata(found).map(|metadata| metadata.dev())
}

/// Whether a process has locked the directory or one of `files`. Briefly locks each to find out.
pub(super) fn is_in_use(directory: &Path, files: &[PathBuf]) -> io::Result<bool> {
    for file in files.iter().chain([&directory.join(LOCK)]) {
        match File::open(file).and_then(LockedFile::new) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(true),
            Err(error) if cfg!(windows) && error.raw_os_error() == Some(SHARING_VIOLATION) => {
                return Ok(true);
            }
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(false)
}

/// The Windows error code for a file that another process has opened without sharing.
const SHARING_VIOLATION: i32 = 32;

/// Whether `path` is in temporary storage, where the system may delete old files.
pub(super) fn is_temporary(path: &Path) -> bool {
    let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let temporary = [PathBuf::from("/tmp"), PathBuf::from("/var/tmp"), std::env::temp_dir()];
    temporary.iter().any(|temporary| real(path).starts_with(real(temporary)))
}

/// Durably creates the directory and its parents, so that a power loss cannot remove them.
fn create_durably(path: &Path) -> Result<(), StorageError> {
    let missing: Vec<&Path> =
        path.ancestors().take_while(|p| !p.as_os_str().is_empty() && !p.exists()).collect();
    private_files::create_directory(path).map_err(|source| io_error("create", path, source))?;
    for created in missing {
        let parent = match created.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => parent,
            _ => Path::new("."),
        };
        sync_directory(parent).map_err(|source| io_error("sync", parent, source))?;
    }
    Ok(())
}

#[cfg(unix)]
pub(super) fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Does nothing: the standard library cannot sync a directory here, so durability is up to the OS.
#[cfg(not(unix))]
pub(super) fn sync_directory(_path: &Path) -> io::Result<()> {
    Ok(())
}

/// Locks a data directory without creating anything. Returns `None` if no member has used it.
pub(crate) fn lock_if_used(directory: &Path) -> Option<Result<LockedFile, StorageError>> {
    let path = directory.join(LOCK);
    path.exists().then(|| lock(&path))
}

#[cfg(unix)]
fn lock(path: &Path) -> Result<LockedFile, StorageError> {
    let file = open_lock(private_files::options().read(true), path)?;
    try_lock(&file).map_err(|source| io_error("lock", path, source))?;
    Ok(LockedFile(file))
}

/// Takes an exclusive lock, or fails with [`ErrorKind::WouldBlock`] if it is held.
#[cfg(unix)]
fn try_lock(file: &File) -> io::Result<()> {
    use rustix::io::Errno;

    loop {
        let Err(error) = file.try_lock().map_err(io::Error::from) else { return Ok(()) };
        match Errno::from_io_error(&error) {
            Some(Errno::INTR) => {}
            // Network file systems report a held lock this way.
            Some(Errno::ACCESS) => return Err(ErrorKind::WouldBlock.into()),
            _ => return Err(error),
        }
    }
}

/// On Windows, a lock would keep other programs from reading the file.
#[cfg(not(unix))]
fn try_lock(_: &File) -> io::Result<()> {
    Ok(())
}

/// A file that is opened without sharing cannot be opened a second time.
#[cfg(windows)]
fn lock(path: &Path) -> Result<LockedFile, StorageError> {
    use std::os::windows::fs::OpenOptionsExt;

    match open_lock(OpenOptions::new().read(true).share_mode(0), path) {
        Err(StorageError::Io { source, .. })
            if source.raw_os_error() == Some(SHARING_VIOLATION) =>
        {
            Err(StorageError::Locked { path: path.to_owned(), by_this_process: false })
        }
        opened => opened.map(LockedFile),
    }
}

/// Locks nothing: the user must ensure that no two processes share a directory.
#[cfg(not(any(unix, windows)))]
fn lock(path: &Path) -> Result<LockedFile, StorageError> {
    open_lock(OpenOptions::new().read(true), path).map(LockedFile)
}

fn open_lock(options: &mut OpenOptions, path: &Path) -> Result<File, StorageError> {
    options
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)
        .map_err(|source| io_error("open", path, source))
}

#[cfg(all(test, unix))]
#[test]
fn a_path_below_tmp_is_temporary() {
    assert!(is_temporary(Path::new("/tmp/hustings/a")));
    assert!(!is_temporary(Path::new("/var/lib/hustings")));
}
