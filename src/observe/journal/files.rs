//! The names of a journal's files, and their shares of its size limit.
//!
//! Lines are appended to the *current* file. When full, it becomes the *rotated* file, whose former
//! lines move into the compressed *archive*.

use std::ffi::OsString;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// Below this limit, a journal has no archive: a quarter would not hold one election.
const ARCHIVED_FROM: u64 = 64 * 1024;

#[derive(Debug)]
pub(super) struct Files {
    pub(super) current: PathBuf,
    pub(super) rotated: PathBuf,
    pub(super) archive: PathBuf,
    /// The next archive, while it is written. It is hidden, so that `NAME*` does not match it.
    pub(super) unfinished: PathBuf,
}

impl Files {
    pub(super) fn new(current: PathBuf) -> Files {
        let named = |prefix: &str, suffix: &str| {
            let mut name = OsString::from(prefix);
            name.push(current.file_name().unwrap_or_default());
            name.push(suffix);
            current.with_file_name(name)
        };
        Files {
            rotated: named("", ".1"),
            // Not `.2.gz`, which logrotate may own.
            archive: named("", ".archive.gz"),
            unfinished: named(".", ".archive.new"),
            current,
        }
    }

    /// Returns all files, in the order in which a full disk deletes them.
    pub(super) fn all(&self) -> [&Path; 4] {
        [&self.unfinished, &self.archive, &self.rotated, &self.current]
    }

    /// Takes the access of the host's other users from the files that exist.
    pub(super) fn restrict(&self) {
        self.all().into_iter().for_each(crate::host::private_files::restrict);
    }

    pub(super) fn total_len(&self) -> io::Result<u64> {
        self.all().into_iter().map(len_of).sum()
    }
}

/// The size limits of single files, in bytes.
#[derive(Clone, Copy)]
pub(super) struct Shares {
    /// For each of the current and the rotated file.
    pub(super) plain: u64,
    /// For each of the archive and the unfinished one; 0 if there are none.
    pub(super) archive: u64,
}

impl Shares {
    pub(super) fn of(bytes_max: u64) -> Shares {
        match bytes_max < ARCHIVED_FROM {
            true => Shares { plain: bytes_max / 2, archive: 0 },
            false => Shares { plain: bytes_max / 4, archive: bytes_max / 4 },
        }
    }

    pub(super) fn at_most(self, len: u64) -> Shares {
        Shares { plain: self.plain.min(len), archive: self.archive.min(len) }
    }
}

pub(super) fn len_of(path: &Path) -> io::Result<u64> {
    match path.metadata() {
        Ok(found) if found.is_file() => Ok(found.len()),
        Ok(_) => Err(io::Error::other(format!("{} is not a regular file", path.display()))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(0),
        Err(error) => Err(error),
    }
}

pub(super) fn remove_if_present(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

pub(super) fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}
