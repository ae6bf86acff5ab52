//! The file with the addresses of added and moved members. It is replaced whole.

use std::io::{self, ErrorKind, Write};
use std::path::Path;

use super::directory::{ADDRESSES, sync_directory};
use super::errors::io_error;
use crate::host::private_files;
use crate::host::storage::StorageError;

const STAGED: &str = "addresses.json.new";
const MIB_MAX: u64 = 64;

pub(super) fn load(directory: &Path) -> Result<Option<String>, StorageError> {
    let path = directory.join(ADDRESSES);
    if path.metadata().is_ok_and(|file| file.len() > MIB_MAX << 20) {
        let source = io::Error::other(format!("it is larger than {MIB_MAX} MiB"));
        let advice = "delete it, and list every member among the peers: it holds no votes";
        return Err(StorageError::Io { action: "read", path, source, advice });
    }

    match std::fs::read(&path) {
        Ok(bytes) => {
            Ok(Some(String::from_utf8_lossy(&bytes).trim_start_matches('\u{feff}').to_owned()))
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(source) => Err(io_error("read", &path, source)),
    }
}

pub(super) fn save(directory: &Path, text: &str) -> Result<(), StorageError> {
    let (staged, path) = (directory.join(STAGED), directory.join(ADDRESSES));
    let write = || {
        let mut file = private_files::create(&staged)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()
    };
    write().map_err(|source| io_error("write", &staged, source))?;
    std::fs::rename(&staged, &path).map_err(|source| io_error("rename", &path, source))?;
    sync_directory(directory).map_err(|source| io_error("sync", directory, source))
}
