//! Inspects a data directory, and recovers a cluster that has lost most of its disks.
//!
//! Recovery rewrites one survivor's record to list only itself. See the [recovery
//! page](crate::guide::recovery).

use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use super::directory::is_in_use;
use super::errors::{corrupt, io_error};
use super::log::NewestLog;
use super::slot::{self, SLOT_LEN, Slot};
use super::{FileStorage, shared};
use crate::host::clock::Clock;
use crate::host::storage::{Storage, StorageError};
use crate::raft::record::{HardState, Member, Record, RecordId};
use crate::raft::types::{ClusterHash, GroupId};

mod terms;

/// The states stored in a member's data directory, as [`read`] returns them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contents {
    /// Whether a process is using the directory.
    pub held: bool,
    /// The newest state of each group, sorted by file name and then by group name.
    pub states: Vec<Slot>,
}

/// Reads a data directory, also one that is in use. Changes nothing.
///
/// # Errors
/// [`StorageError`] names the directory or file that cannot be read.
pub fn read(directory: &Path) -> Result<Contents, StorageError> {
    let files = state_files(directory)?;
    let states = read_files(&files)?.into_iter().flatten().collect();
    let held =
        is_in_use(directory, &files).map_err(|source| io_error("read", directory, source))?;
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

fn read_files(files: &[PathBuf]) -> Result<Vec<Vec<Slot>>, StorageError> {
    let read = |file: &PathBuf| match file.ends_with(shared::NAME) {
        // Retry once: a running member may rewrite each log while it is being read.
        true => read_shared(file).or_else(|_| read_shared(file)),
        false => read_file(file).map(|slot| vec![slot]),
    };
    files.iter().map(read).collect()
}

fn read_shared(path: &Path) -> Result<Vec<Slot>, StorageError> {
    let mut file = std::fs::File::open(path).map_err(|source| io_error("read", path, source))?;
    let newest = NewestLog::read(path, |offset, into| {
        file.seek(SeekFrom::Start(offset))?;
        file.read_exact(into)
    })?;
    Ok(newest.states(path)?.into_values().collect())
}

fn read_file(path: &Path) -> Result<Slot, StorageError> {
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path).map(|file| file.take(2 * SLOT_LEN as u64));
    let read = file.and_then(|mut slots| slots.read_to_end(&mut bytes));
    read.map_err(|source| io_error("read", path, source))?;

    let (first, second) = bytes.split_at(SLOT_LEN.min(bytes.len()));
    let slots = [slot::decode(first), slot::decode(second)];
    // Accept the owner that the file names.
    match slots {
        [Err(first), Err(second)] => Err(corrupt(path, &first, &second)),
        [Ok(Slot { ref owner, .. }), _] | [_, Ok(Slot { ref owner, .. })] => {
            let owner = owner.clone();
            slot::newest(path, &owner, slots).map(|newest| newest.slot)
        }
    }
}

/// Returns the state that disaster recovery would write in place of `slot`, a state from [`read`].
/// The new state lists the disk's owner as the only member. Its term is above all earlier terms and
/// `fence_floor` (the highest fencing token known to be used), in a range of terms that no other
/// member's recovery uses.
///
/// # Errors
/// [`StorageError::Other`] if the group was never bootstrapped on this disk, if the disk's owner
/// was removed from the group, or if `fence_floor` is too high.
pub fn recovered(slot: &Slot, fence_floor: u64) -> Result<HardState, StorageError> {
    let (state, node) = (&slot.state, &slot.owner.node);
    let refused = |why: &str| StorageError::Other(format!("{} {why}", slot.owner));
    let record = own_record(slot).map_err(refused)?;
    let term = terms::after_recovery(slot, record, fence_floor).map_err(|why| refused(&why))?;
    let record = Record {
        id: RecordId { term, index: record.id.index.saturating_add(1) },
        parent: record.id,
        members: vec![Member { node: node.clone(), disk: state.disk, voter: true }],
        proclaimed: record.proclaimed.clone(),
    };
    // A new cluster hash, so that this member and any old members that return refuse each other.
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

fn own_record(slot: &Slot) -> Result<&Record, &'static str> {
    match slot.state.record.as_deref() {
        None => Err("holds no record: the group was never bootstrapped on this disk"),
        Some(record) if record.member(&slot.owner.node).is_none() => {
            Err("is not a member of the group: it was removed")
        }
        Some(record) => Ok(record),
    }
}

/// A planned recovery from the permanent loss of a majority of disks. Applying it makes the owner
/// of a data directory the only member of the chosen election groups. Until then nothing changes.
#[derive(Debug, Clone)]
pub struct Plan {
    directory: PathBuf,
    changes: Vec<(Slot, HardState)>,
    skipped: Vec<(GroupId, &'static str)>,
}

impl Plan {
    /// Plans the recovery of `groups`, or of every group that can be recovered if none is named.
    /// The new terms will be above `fence_floor`, the highest fencing token used. Changes nothing.
    ///
    /// # Errors
    /// Those of [`read`] and [`recovered`]; [`StorageError::Other`] if a named group is not in the
    /// directory or cannot be recovered, or if no group can.
    pub fn new(
        directory: &Path,
        groups: &[GroupId],
        fence_floor: u64,
    ) -> Result<Plan, StorageError> {
        let states = read(directory)?.states;
        let refused = |why: String| StorageError::Other(format!("{} {why}", directory.display()));
        if states.is_empty() {
            return Err(refused("holds no state of any member".to_owned()));
        }
        let is_here = |group: &GroupId| states.iter().any(|slot| slot.owner.group == *group);
        if let Some(group) = groups.iter().find(|group| !is_here(group)) {
            return Err(refused(format!("has no group {group}: `hustings disk show` lists them")));
        }
        let (mut changes, mut skipped, mut reasons) = (Vec::new(), Vec::new(), Vec::new());
        for slot in states {
            if !groups.is_empty() && !groups.contains(&slot.owner.group) {
                skipped.push((slot.owner.group, "was not asked to recover it"));
            } else if let Err(why) = own_record(&slot) {
                reasons.push(format!("{} {why}", slot.owner));
                skipped.push((slot.owner.group, why));
            } else {
                let after = recovered(&slot, fence_floor)?;
                changes.push((slot, after));
            }
        }
        if changes.is_empty() || !groups.is_empty() && !reasons.is_empty() {
            return Err(refused(format!(
                "was not changed: {}. Recover such a group on the disk of one of its members",
                reasons.join("; ")
            )));
        }
        Ok(Plan { directory: directory.to_owned(), changes, skipped })
    }

    /// Returns the current and the recovered state of each group that will be recovered.
    #[must_use]
    pub fn changes(&self) -> &[(Slot, HardState)] {
        &self.changes
    }

    /// Returns each election group that this recovery leaves unchanged, with the reason as a phrase
    /// such as "is not a member of the group: it was removed".
    #[must_use]
    pub fn skipped(&self) -> &[(GroupId, &'static str)] {
        &self.skipped
    }

    /// Writes the recovered states. **Do this on one member only**: see the [module](self).
    ///
    /// # Errors
    /// [`StorageError::Locked`] if the directory is in use, or another error if it has changed
    /// since planning; nothing is written then. If a write fails, the error says that the outcome
    /// is unknown.
    pub fn apply(self) -> Result<(), StorageError> {
        let Some((Slot { owner, .. }, _)) = self.changes.first() else { return Ok(()) };
        let mut storage = FileStorage::open(&self.directory, &owner.cluster, &owner.node)?;
        let mut states = Vec::new();
        for (before, after) in self.changes {
            // Reread the state, now that the lock excludes other writers.
            if storage.load(&before.owner.group)? != Some(before.state) {
                return Err(StorageError::Other(format!(
                    "{} was not changed: the state of {} differs from the one just read. Stop the \
                     member, and move copies of state files out of the directory",
                    self.directory.display(),
                    before.owner
                )));
            }
            states.push((before.owner.group, after));
        }
        storage.save(&states).and_then(|()| storage.settle()).map_err(|error| {
            StorageError::Other(format!(
                "{error}. It is unknown which groups were recovered: repeat the recovery before \
                 you start this member"
            ))
        })
    }
}

/// Makes the owner of this data directory the only member of its cluster, at a term above
/// `fence_floor` and every fencing token used. **Do this on one member only, and only after a
/// majority of disks is permanently lost**: see the [module](self).
///
/// Groups that were never bootstrapped here, or from which this member was removed, are skipped and
/// logged at `WARN`. [`Plan`] selects groups, and shows the changes first.
///
/// # Errors
/// Those of [`Plan::new`] and [`Plan::apply`].
pub fn recover(directory: &Path, fence_floor: u64) -> Result<(), StorageError> {
    let plan = Plan::new(directory, &[], fence_floor)?;
    for (group, why) in plan.skipped() {
        tracing::warn!(target: "hustings::storage", %group, "recovery skips a group: this member {why}");
    }
    plan.apply()
}
