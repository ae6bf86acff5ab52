//! The Unix socket on which `hustings run` grants leases to local clients, and its lock file.
//!
//! Those clients can outlive a killed member. So the lock file holds the longest lease granted, in
//! milliseconds, and is emptied at a clean exit. A member that finds a number waits that long.

use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{FlockOperation, OFlags, flock};
use tokio::net::{UnixListener, UnixSocket};

use crate::run::deadline::Timestamp;

pub(super) const PRIVATE_MODE: u32 = 0o600;
/// The largest valid value in a lock file. `tolerate_pauses` is at most five minutes.
const LEASE_MAX: Duration = Duration::from_secs(3600);

/// The listening socket, whose file is removed on drop.
#[derive(Debug)]
pub(in crate::run) struct Endpoint {
    pub(super) listener: UnixListener,
    path: PathBuf,
    pub(super) mode: u32,
    inode: u64,
}

#[derive(Debug)]
pub(super) struct LockFile {
    file: File,
    longest: Duration,
    /// The time by which all leases of the previous process have ended.
    pub(super) free_at: Timestamp,
}

impl Endpoint {
    pub(super) fn open(path: &Path, mode: u32) -> Result<(Endpoint, LockFile), String> {
        let opened = std::path::absolute(path).and_then(|path| {
            // Before the lock file is created, so that a refused path changes nothing.
            std::os::unix::net::SocketAddr::from_pathname(&path).map_err(|_| {
                io::Error::other("the path is longer than a socket's may be (about 100 bytes)")
            })?;
            if fs::symlink_metadata(&path).is_ok_and(|found| !found.file_type().is_socket()) {
                return Err(io::Error::other("it exists, and is no socket"));
            }
            let lock = LockFile::open(&path)?;
            let (listener, inode) = bind(&path, mode)?;
            Ok((Endpoint { listener, path, mode, inode }, lock))
        });
        opened.map_err(|error| {
            format!("cannot listen on {path:?}: {error}. Give --socket a path of its own, in a directory that exists and is writable")
        })
    }

    pub(in crate::run) fn path(&self) -> &Path {
        &self.path
    }

    /// Listens again if the file was removed, as a cleaner of temporary files may do.
    pub(super) fn restore(&mut self) {
        if fs::symlink_metadata(&self.path).is_err()
            && let Ok(bound) = bind(&self.path, self.mode)
        {
            (self.listener, self.inode) = bound;
        }
    }
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        if fs::symlink_metadata(&self.path).is_ok_and(|found| found.ino() == self.inode) {
            let _ = fs::remove_file(&self.path);
        }
    }
}

fn bind(path: &Path, mode: u32) -> io::Result<(UnixListener, u64)> {
    const BACKLOG: u32 = 4096;
    let _ = fs::remove_file(path);
    let socket = UnixSocket::new_stream()?;
    socket.bind(path)?;
    // Set the mode before listening, or the umask would decide who can connect in between.
    fs::set_permissions(path, Permissions::from_mode(mode))?;
    Ok((socket.listen(BACKLOG)?, fs::symlink_metadata(path)?.ino()))
}

impl LockFile {
    fn open(socket: &Path) -> io::Result<LockFile> {
        let mut path = socket.as_os_str().to_owned();
        path.push(".lock");
        let mut options = File::options();
        options.read(true).write(true).create(true).mode(PRIVATE_MODE);
        let file = options.custom_flags(OFlags::NOFOLLOW.bits().cast_signed()).open(&path)?;
        if flock(&file, FlockOperation::NonBlockingLockExclusive).is_err() {
            return Err(io::Error::other("another member serves it"));
        }
        let mut text = String::new();
        (&file).take(64).read_to_string(&mut text)?;
        let longest = match text.trim() {
            "" => Some(Duration::ZERO),
            number => number.parse().ok().map(Duration::from_millis).filter(|it| *it <= LEASE_MAX),
        };
        let longest = longest
            .ok_or_else(|| io::Error::other(format!("{path:?} is another program's file")))?;
        Ok(LockFile { file, longest, free_at: Timestamp::now().after(longest) })
    }

    /// Stores `lease` if it is the longest so far; call it before granting. No sync is needed,
    /// because a host crash also ends the clients.
    pub(super) fn record(&mut self, lease: Duration) -> io::Result<()> {
        if lease > self.longest {
            let rounded = (lease.as_millis() / 50 + 1) * 50;
            self.file.write_all_at(format!("{rounded:>10}\n").as_bytes(), 0)?;
            self.longest = Duration::from_millis(u64::try_from(rounded).unwrap_or(u64::MAX));
        }
        Ok(())
    }

    /// Empties the file. Call it once all leases of this process have ended.
    pub(super) fn clear(&mut self) {
        if self.free_at.has_passed() && self.file.set_len(0).is_ok() {
            self.longest = Duration::ZERO;
        }
    }
}
