//! The marker file of a drained member. Only its existence counts, so it cannot be torn.

use std::io::ErrorKind;
use std::path::Path;

use super::directory::{DRAINED, sync_directory};
use super::errors::io_error;
use crate::host::private_files;
use crate::host::storage::StorageError;

pub(super) fn load(directory: &Path) -> Result<bool, StorageError> {
    let path = directory.join(DRAINED);
    match path.symlink_metadata() {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(source) => Err(io_error("read", &path, source)),
    }
}

pub(super) fn save(directory: &Path, drained: bool) -> Result<(), StorageError> {
    let path = directory.join(DRAINED);
    match (load(directory)?, drained) {
        (false, true) => private_files::create(&path)
            .and_then(|file| file.sync_all())
            .map_err(|source| io_error("create", &path, source))?,
        (true, false) => {
            std::fs::remove_file(&path).map_err(|source| io_error("remove", &path, source))?;
        }
        _ => {}
    }
    sync_directory(directory).map_err(|source| io_error("sync", directory, source))
}
