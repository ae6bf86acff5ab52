//! Keeps a member's files from the host's other users. The group keeps its access, so that it can
//! read the journal, and so that a volume with Kubernetes' `fsGroup` works.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
#[cfg(unix)]
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

/// Returns options with which a new file gets the mode 640, under the usual umask.
pub(crate) fn options() -> OpenOptions {
    #[cfg_attr(not(unix), allow(unused_mut))]
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    options.mode(0o660);
    options
}

/// Creates an empty file, in place of any of that name.
pub(crate) fn create(path: &Path) -> io::Result<File> {
    restrict(path);
    options().write(true).create(true).truncate(true).open(path)
}

/// Creates a missing directory with the mode 750, under the usual umask. Its parents may be shared
/// with other members, and get the usual mode.
pub(crate) fn create_directory(path: &Path) -> io::Result<()> {
    if let Some(parent) = path.parent() {
        std::fs::create_dir_all(parent)?;
    }

    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    builder.mode(0o770);
    builder.recursive(true).create(path)
}

/// Takes the others' access from a regular file, if there is one. A failure is no reason to refuse
/// the file: it may belong to another user of the group, or be on a file system without modes.
#[cfg(unix)]
pub(crate) fn restrict(path: &Path) {
    let Ok(metadata) = path.symlink_metadata() else { return };
    let mode = metadata.permissions().mode();
    if metadata.is_file() && mode & 0o007 != 0 {
        let _ = std::fs::set_permissions(path, PermissionsExt::from_mode(mode & !0o007));
    }
}

/// Does nothing: a file inherits its directory's access list here.
#[cfg(not(unix))]
pub(crate) fn restrict(_: &Path) {}
