//! A real data directory, of member `a` in the cluster `test`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use hustings::record::HardState;
use hustings::storage::FileStorage;
use hustings::storage::{Storage, StorageError};
use hustings::types::{ClusterId, DiskId, GroupId, Term};

use super::bench::node;

pub fn try_open(dir: &Path) -> Result<FileStorage, StorageError> {
    FileStorage::open(dir, &ClusterId::new("test").expect("a name"), &node("a"))
}

pub fn open(dir: &Path) -> FileStorage {
    try_open(dir).expect("the directory is free and sound")
}

pub fn state(term: u64) -> HardState {
    let empty = HardState::new(DiskId(7), Duration::from_millis(150));
    HardState { term: Term(term), voted_for: Some(node("b")), ..empty }
}

pub fn main_group() -> GroupId {
    GroupId::default()
}

pub fn load(dir: &Path) -> Result<Option<HardState>, StorageError> {
    open(dir).load(&main_group())
}

pub fn file_in(dir: &Path) -> PathBuf {
    dir.join("group-main.state")
}
