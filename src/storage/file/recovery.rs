#![doc = include_str!("recovery.md")]

use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use super::directory::{io_error, is_held};
use super::log::Newest;
use super::slot::{self, SLOT_LEN, Slot};
use super::{FileStorage, shared};
use crate::clock::Clock;
use crate::config::FENCE_FLOOR_MAX;
use crate::record::{HardState, Member, Record, RecordId};
use crate::storage::{Storage, StorageError};
use crate::types::{ClusterHash, Term};

/// How many terms the lost members can have begun that the last one knows nothing of. At one
/// election every 150 ms, two days.
const UNSEEN_TERMS: u64 = 1_000_000;

/// What a data directory holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contents {
    /// Whether a process has it in use.
    pub held: bool,
    /// The newest state of each group, by the names of their files, and within one by their own.
    pub states: Vec<Slot>,
}

/// Reads a data directory, also one that is in use. Changes nothing.
///
/// # Errors
/// [`StorageError`] names the directory or file that cannot be read.
pub fn read(directory: &Path) -> Result<Contents, StorageError> {
    let files = state_files(directory)?;
    let states = read_files(&files)?.into_iter().flatten().collect();
    let held = is_held(directory, &files).map_err(|source| io_error("read", directory, source))?;
    Ok(Contents { held, states })
}

fn state_files(directory: &Path) -> Result<Vec<PathBuf>, StorageError> {
    let failed = |source| io_error("read", directory, source);
    let entries = std::fs::read_dir(directory)
        .and_then(Iterator::collect::<Result<Vec<_>, _>>)
        .map_err(failed)?;
    let mut files: Vec<PathBuf> = entries.iter().map(std::fs::DirEntry::path).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "state"));
    files.sort();
    Ok(files)
}

/// The states in each of the files.
fn read_files(files: &[PathBuf]) -> Result<Vec<Vec<Slot>>, StorageError> {
    let read = |file: &PathBuf| match file.ends_with(shared::NAME) {
        // A member that runs may rewrite each log just while it is read.
        true => read_shared(file).or_else(|_| read_shared(file)),
        false => read_file(file).map(|slot| vec![slot]),
    };
    files.iter().map(read).collect()
}

fn read_shared(path: &Path) -> Result<Vec<Slot>, StorageError> {
    let mut file = std::fs::File::open(path).map_err(|source| io_error("read", path, source))?;
    let newest = Newest::read(path, |offset, into| {
        file.seek(SeekFrom::Start(offset))?;
        file.read_exact(into)
    })?;
    Ok(newest.states(path)?.into_values().collect())
}

fn read_file(path: &Path) -> Result<Slot, StorageError> {
    let bytes = std::fs::read(path).map_err(|source| io_error("read", path, source))?;
    let (first, second) = bytes.split_at(SLOT_LEN.min(bytes.len()));
    let slots = [slot::decode(first), slot::decode(second)];
    // Whose it is, it says itself.
    match slots {
        [Err(first), Err(second)] => Err(StorageError::Corrupt {
            path: path.to_owned(),
            first: first.to_string(),
            second: second.to_string(),
        }),
        [Ok(Slot { ref owner, .. }), _] | [_, Ok(Slot { ref owner, .. })] => {
            let owner = owner.clone();
            slot::newest(path, &owner, slots).map(|newest| newest.slot)
        }
    }
}

/// What [`recover`] makes of a state: this member alone, above every fence that was used.
///
/// # Errors
/// [`StorageError::Other`] if the disk holds no record, or one in which this member has no part.
pub fn recovered(slot: &Slot, fence_floor: u64) -> Result<HardState, StorageError> {
    let (state, node) = (&slot.state, &slot.owner.node);
    let refused = |why: &str| Err(StorageError::Other(format!("{} {why}", slot.owner)));
    let Some(record) = &state.record else {
        return refused(
            "holds no record: it was never part of a cluster. Empty it, and choose another disk",
        );
    };
    if record.member(node).is_none() {
        return refused("is no member by its own record: it was removed. Choose another disk");
    }
    if fence_floor > FENCE_FLOOR_MAX {
        return refused(&format!(
            "cannot begin above {fence_floor}: at most {FENCE_FLOOR_MAX}, no term comes there"
        ));
    }
    let term = Term(state.term.0.saturating_add(UNSEEN_TERMS).max(fence_floor));
    let record = Record {
        id: RecordId { term, index: record.id.index.saturating_add(1) },
        parent: record.id,
        members: vec![Member { node: node.clone(), disk: state.disk, voter: true }],
        proclaimed: record.proclaimed.clone(),
    };
    // A founding of its own: members that were not gone after all are refused, and refuse this one.
    let cluster_hash = ClusterHash(Clock::default().random().clamp(1, ClusterHash::WITHHELD.0 - 1));
    Ok(HardState {
        cluster_hash,
        term,
        voted_for: None,
        votes_above: Some(term),
        record: Some(record.into()),
        ..state.clone()
    })
}

/// Makes the member whose data directory this is the only one of its cluster, in every group, above
/// every fence that was used and above `fence_floor`. **Only for members whose majority of disks is
/// lost for good**: see the [module](self).
///
/// The groups of a file are recovered together, or not at all.
///
/// # Errors
/// [`StorageError::Locked`] if a process has the directory; whatever [`read`] and [`recovered`]
/// say. Files before that of the group that is named have been recovered.
pub fn recover(directory: &Path, fence_floor: u64) -> Result<(), StorageError> {
    for slots in read_files(&state_files(directory)?)? {
        let Some(Slot { owner, .. }) = slots.first() else { continue };
        let mut storage = FileStorage::open(directory, &owner.cluster, &owner.node)?;
        let mut states = Vec::new();
        for Slot { owner, .. } in slots {
            // Again, now that nobody else can write it.
            let Some(state) = storage.load(&owner.group)? else { continue };
            let group = owner.group.clone();
            states.push((group, recovered(&Slot { sequence: 0, owner, state }, fence_floor)?));
        }
        storage.start_over(&states)?;
        storage.settle()?;
    }
    Ok(())
}
