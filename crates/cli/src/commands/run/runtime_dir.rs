//! The member's temporary directory, and the locks by which a new process waits for the command of
//! an earlier one.
//!
//! If the supervisor is killed, the guard lives on as an orphan until the command has ended. A
//! restarted member does not vote for that long, but this does not help a single member or an
//! emptied data directory. So there are locks:
//!
//! | locked with `flock` | by | so that |
//! |---|---|---|
//! | the temporary directory | the supervisor | a running member is not taken for an orphan |
//! | its subdirectory `guard` | the guard | a successor finds the guard without the data directory |
//! | `command.lock` in the data directory | the guard | a successor finds the guard without the temporary directory |

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use hustings::Settings;
use rustix::process::geteuid;
use tracing::warn;

const LOG_TARGET: &str = "hustings::run::runtime_dir";

/// The environment variable that passes the data directory to the guard.
pub(super) const DATA_VAR: &str = "HUSTINGS_GUARD_DATA";
const GUARD: &str = "guard";
const COMMAND_LOCK: &str = "command.lock";
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const WARN_AFTER: Duration = Duration::from_secs(1);

/// The member's locked temporary directory, which is removed on drop.
#[derive(Debug)]
pub(super) struct RuntimeDir {
    path: PathBuf,
    lock: File,
}

/// The start of the directory names of one member, the same for each of its processes.
#[derive(Debug)]
pub(super) struct Prefix(String);

impl RuntimeDir {
    pub(super) fn create(prefix: &Prefix) -> io::Result<RuntimeDir> {
        let [first, second] = parents();
        RuntimeDir::create_in(&first, prefix)
            .or_else(|error| RuntimeDir::create_in(&second, prefix).map_err(|_| error))
    }

    /// Creates the directory under another name, and gives it the prefix only once it is locked.
    /// Otherwise another process could take it for abandoned, and remove it.
    fn create_in(parent: &Path, prefix: &Prefix) -> io::Result<RuntimeDir> {
        let parent = std::path::absolute(parent)?;
        let unique = rand::random::<u64>();
        let path = parent.join(format!("hustings-new-{unique:016x}"));
        DirBuilder::new().mode(0o700).create(&path)?;

        let mut created = RuntimeDir { lock: File::open(&path)?, path };
        created.lock.lock()?;
        fs::create_dir(created.path.join(GUARD))?;

        let path = parent.join(format!("{}{unique:016x}", prefix.0));
        fs::rename(&created.path, &path)?;
        created.path = path;
        Ok(created)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for RuntimeDir {
    fn drop(&mut self) {
        remove(&self.path);
    }
}

impl Prefix {
    /// Hashes the cluster, name and address, which survive a replaced data directory.
    pub(super) fn of(settings: &Settings) -> Prefix {
        let own_peer = settings.peers.iter().find(|(name, _)| Some(name) == settings.id.as_ref());
        let address = settings.listen.as_ref().or(own_peer.map(|(_, address)| address));

        let mut hash = crc32fast::Hasher::new();
        for part in [settings.cluster.as_ref(), settings.id.as_ref(), address] {
            hash.update(part.map_or("", String::as_str).as_bytes());
            hash.update(&[0]);
        }

        // Members without an address are told apart by their data directories.
        if address.is_none()
            && let Some(data) = &settings.data
            && let Ok(data) = std::path::absolute(data)
        {
            hash.update(data.as_os_str().as_bytes());
        }

        Prefix(format!("hustings-{:08x}-", hash.finalize()))
    }

    /// The directories of this member's processes that have ended.
    fn abandoned(&self) -> Vec<PathBuf> {
        let entries = parents().into_iter().flat_map(fs::read_dir).flatten().flatten();
        entries
            .filter(|entry| entry.file_name().as_bytes().starts_with(self.0.as_bytes()))
            .map(|entry| entry.path())
            .filter(|path| is_own(path) && !is_locked(path, File::try_lock_shared))
            .collect()
    }
}

/// Waits until the guards of this member's earlier processes have ended, and removes what those
/// processes left. Pass `data` only once the elector has opened it: no other supervisor uses it then.
pub(super) async fn wait_for_orphans(prefix: &Prefix, data: Option<&Path>) {
    let abandoned = prefix.abandoned();
    let in_data = data.map(|data| data.join(COMMAND_LOCK));
    let locks = abandoned.iter().map(|path| path.join(GUARD)).chain(in_data);

    let mut warn_at = Some(Instant::now() + WARN_AFTER);
    for lock in locks {
        while is_locked(&lock, File::try_lock) {
            if warn_at.take_if(|at| Instant::now() >= *at).is_some() {
                warn!(
                    target: LOG_TARGET,
                    "waiting for the command of this member's previous process, which is killed when \
                     its lease ends. If this lasts, its `lease-guard` is suspended: `fuser {}` names it",
                    lock.display()
                );
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    for path in &abandoned {
        remove(path);
    }
}

/// Takes the guard's locks, which are held until the files are dropped. Failures are ignored: a
/// full disk, or a cleaner of temporary files, must not keep the command from running.
pub(super) fn lock_as_guard(runtime_dir: Option<&Path>, data: Option<&Path>) -> Vec<File> {
    let mut files = Vec::new();
    if let Some(runtime_dir) = runtime_dir {
        files.extend(File::open(runtime_dir.join(GUARD)).ok());
    }
    if let Some(data) = data {
        let path = data.join(COMMAND_LOCK);
        files.extend(File::options().append(true).create(true).mode(0o600).open(path).ok());
    }

    files.retain(|file| file.lock_shared().is_ok());
    files
}

pub(super) fn remove(path: &Path) {
    let _ = fs::remove_dir_all(path);
}

/// Whether `path` is a directory owned by this user, and not a symbolic link.
pub(super) fn is_own(path: &Path) -> bool {
    fs::symlink_metadata(path)
        .is_ok_and(|found| found.is_dir() && found.uid() == geteuid().as_raw())
}

fn is_locked(path: &Path, probe: fn(&File) -> Result<(), TryLockError>) -> bool {
    File::open(path).is_ok_and(|file| matches!(probe(&file), Err(TryLockError::WouldBlock)))
}

/// The candidate parent directories. `/dev/shm` is for containers with a read-only root.
fn parents() -> [PathBuf; 2] {
    [std::env::temp_dir(), "/dev/shm".into()]
}
