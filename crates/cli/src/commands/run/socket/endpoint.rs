//! The Unix socket on which `hustings run` grants leases to local clients, and the lock file that
//! keeps other members off it. Both are made again if a cleaner of temporary files removes them.
//!
//! The lock file also stores the `LeaseRecord`.

use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use rustix::process::geteuid;
use tokio::net::{UnixListener, UnixSocket};
use tracing::warn;

use super::lease_record::{self, LeaseRecord};

const LOG_TARGET: &str = "hustings::run::socket::endpoint";

/// The listening socket, whose file is removed on drop.
#[derive(Debug)]
pub(super) struct Endpoint {
    pub(super) listener: UnixListener,
    pub(super) path: PathBuf,
    pub(super) mode: u32,
    socket_id: FileId,
    lock_id: FileId,
    /// The socket's directory, as it was at the start.
    directory: Metadata,
    /// There was no lock file at the start.
    pub(super) is_new: bool,
}

/// A file's device and inode.
type FileId = (u64, u64);

impl Endpoint {
    /// Takes the lock, and listens at `path` with the permissions `mode`. Replaces a stale socket.
    pub(super) fn open(path: &Path, mode: u32) -> io::Result<(Endpoint, LeaseRecord)> {
        // Before the lock file is created, so that a refused path changes nothing.
        let path = std::path::absolute(path)?;
        std::os::unix::net::SocketAddr::from_pathname(&path).map_err(|_| {
            io::Error::other("the path is longer than a socket's may be (about 100 bytes)")
        })?;
        refuse_other_file(&path)?;
        let directory = fs::metadata(parent(&path))?;

        let is_new = !lock_path(&path).exists();
        let (lock_file, lock_id) = lock(&path)?;
        let leases = LeaseRecord::new(lock_file, &lock_path(&path))?;

        let (listener, socket_id) = bind(&path, mode)?;
        Ok((Endpoint { listener, path, mode, socket_id, lock_id, directory, is_new }, leases))
    }

    /// Makes the directory, the lock file and the socket again, if they were removed.
    pub(super) fn restore(&mut self, leases: &mut LeaseRecord) -> io::Result<()> {
        if !is_at(&lock_path(&self.path), self.lock_id) {
            self.restore_directory()?;
            let (lock_file, lock_id) = lock(&self.path)?;
            self.lock_id = lock_id;
            leases.replace_lock_file(lock_file)?;
        }

        if !is_at(&self.path, self.socket_id) {
            refuse_other_file(&self.path)?;
            (self.listener, self.socket_id) = bind(&self.path, self.mode)?;
            warn!(target: LOG_TARGET, "the socket {:?} was removed, and this member has made it again", self.path);
        }
        Ok(())
    }

    fn restore_directory(&self) -> io::Result<()> {
        let directory = parent(&self.path);

        // In a shared temporary directory, anybody could have taken the name meanwhile.
        if let Ok(found) = fs::symlink_metadata(directory) {
            if ![self.directory.uid(), geteuid().as_raw(), 0].contains(&found.uid()) {
                return Err(io::Error::other("its directory now belongs to another user"));
            }
            return Ok(());
        }

        fs::create_dir_all(parent(directory))?;
        DirBuilder::new().mode(0o700).create(directory)?;
        // This fails if the member is not in that group. Its own group then stays.
        let _ = chown(directory, None, Some(self.directory.gid()));
        fs::set_permissions(directory, self.directory.permissions())
    }
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        if is_at(&self.path, self.socket_id) {
            let _ = fs::remove_file(&self.path);
        }
    }
}

fn refuse_other_file(path: &Path) -> io::Result<()> {
    if fs::symlink_metadata(path).is_ok_and(|found| !found.file_type().is_socket()) {
        return Err(io::Error::other("it exists, and is no socket"));
    }
    Ok(())
}

fn lock(socket: &Path) -> io::Result<(File, FileId)> {
    let file = lease_record::open(&lock_path(socket))?;
    if file.try_lock().is_err() {
        return Err(io::Error::other("another member serves it"));
    }

    let id = id_of(&file.metadata()?);
    Ok((file, id))
}

fn bind(path: &Path, mode: u32) -> io::Result<(UnixListener, FileId)> {
    const BACKLOG: u32 = 4096;
    let _ = fs::remove_file(path);
    let socket = UnixSocket::new_stream()?;
    socket.bind(path)?;

    // Set the mode before listening, or the umask would decide who can connect in between.
    fs::set_permissions(path, Permissions::from_mode(mode))?;
    Ok((socket.listen(BACKLOG)?, id_of(&fs::symlink_metadata(path)?)))
}

fn lock_path(socket: &Path) -> PathBuf {
    let mut path = socket.as_os_str().to_owned();
    path.push(".lock");
    path.into()
}

fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

fn id_of(file: &Metadata) -> FileId {
    (file.dev(), file.ino())
}

fn is_at(path: &Path, id: FileId) -> bool {
    fs::symlink_metadata(path).is_ok_and(|found| id_of(&found) == id)
}
