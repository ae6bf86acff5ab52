//! Builds the errors of the file storage, with advice for the operator.

use std::io::{self, ErrorKind};
use std::path::Path;

use crate::host::storage::StorageError;

/// Fails unless `resolves`, the result of checking that `path` is still the open file, is true.
pub(super) fn lost_unless(path: &Path, resolves: io::Result<bool>) -> Result<(), StorageError> {
    match resolves {
        Ok(true) => Ok(()),
        Ok(false) => Err(StorageError::Lost { path: path.to_owned() }),
        Err(source) => Err(io_error("find", path, source)),
    }
}

/// Returns the error for a state file with no usable copy. `first` and `second` are the two copies'
/// faults.
pub(super) fn corrupt(path: &Path, first: &impl ToString, second: &impl ToString) -> StorageError {
    StorageError::Corrupt {
        path: path.into(),
        first: first.to_string(),
        second: second.to_string(),
    }
}

pub(super) fn read_back_differs(path: &Path) -> StorageError {
    io_error("read", path, io::Error::other("the data read back differs from what was written"))
}

/// Returns [`StorageError::Io`] with advice, or [`StorageError::Locked`] for a held lock.
pub(super) fn io_error(action: &'static str, path: &Path, source: io::Error) -> StorageError {
    if source.kind() == ErrorKind::WouldBlock {
        return StorageError::Locked { path: path.to_owned(), by_this_process: false };
    }
    let advice = match (source.kind(), action) {
        (ErrorKind::PermissionDenied, _) => {
            "use the account that owns it, or to only read it, join its group, which `ls -ld` shows. \
             The account that runs this node must be able to write it"
        }
        (ErrorKind::StorageFull | ErrorKind::QuotaExceeded, _) => "free some space on that disk",
        (ErrorKind::ReadOnlyFilesystem, _) => {
            "mount its file system writable, or choose another directory"
        }
        (ErrorKind::NotADirectory | ErrorKind::AlreadyExists | ErrorKind::IsADirectory, _) => {
            "the path has a file where a directory is expected, or the reverse: choose another directory"
        }
        (ErrorKind::StaleNetworkFileHandle, _) => {
            "the network file handle is stale: choose a directory on a local disk, not on a network file system"
        }
        _ if has_class(&source, ErrorClass::TooManyOpenFiles) => {
            "raise the limit of open files: each state file is kept open"
        }
        (_, "lock") if has_class(&source, ErrorClass::Unsupported) => {
            "its file system has no locks, so two processes could vote as this node: choose a directory on a \
             local disk, such as ext4, XFS, ZFS or APFS"
        }
        (_, "sync") if has_class(&source, ErrorClass::Unsupported) => {
            "its file system does not support fsync, so a power failure could lose a vote: choose a directory on \
             a local disk, such as ext4, XFS, ZFS or APFS"
        }
        _ => "check that disk and the system's log",
    };
    StorageError::Io { action, path: path.to_owned(), source, advice }
}

/// OS errors that have no portable [`ErrorKind`].
#[derive(Debug, Clone, Copy)]
enum ErrorClass {
    TooManyOpenFiles,
    Unsupported,
}

#[cfg(unix)]
fn has_class(error: &io::Error, class: ErrorClass) -> bool {
    use rustix::io::Errno;

    let errnos: &[Errno] = match class {
        ErrorClass::TooManyOpenFiles => &[Errno::MFILE, Errno::NFILE],
        // Returned by file systems without the call: VM shared folders, some FUSE and network ones.
        ErrorClass::Unsupported => &[
            Errno::INVAL,
            Errno::NOTSUP,
            Errno::OPNOTSUPP,
            Errno::NOSYS,
            Errno::NOLCK,
            Errno::BADF,
        ],
    };
    Errno::from_io_error(error).is_some_and(|errno| errnos.contains(&errno))
}

#[cfg(not(unix))]
fn has_class(error: &io::Error, class: ErrorClass) -> bool {
    matches!(class, ErrorClass::Unsupported) && error.kind() == ErrorKind::Unsupported
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn each_errno_gets_its_advice() {
        use rustix::io::Errno;

        for (action, errno, advice) in [
            ("sync", Errno::INVAL, "does not support fsync"),
            ("sync", Errno::NOTSUP, "does not support fsync"),
            ("lock", Errno::NOLCK, "has no locks"),
            ("lock", Errno::NOTSUP, "has no locks"),
            ("lock", Errno::NOSYS, "on a local disk"),
            ("open", Errno::ROFS, "mount its file system writable"),
            ("write", Errno::NOSPC, "free some space"),
            ("write", Errno::DQUOT, "free some space"),
            ("open", Errno::ACCESS, "use the account that owns it"),
            ("sync", Errno::STALE, "not on a network file system"),
            ("open", Errno::MFILE, "open files"),
            ("sync", Errno::IO, "check that disk"),
            ("write", Errno::INVAL, "check that disk"),
        ] {
            let text = io_error(action, Path::new("/data"), errno.into()).to_string();
            assert!(text.contains(advice) && text.contains("/data"), "{action}, {errno:?}: {text}");
        }
    }
}
