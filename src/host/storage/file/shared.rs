//! Saves many groups in one shared file, so that one sync serves them all.
//!
//! The file has two slots, which are written in turn: the newest, and the spare that is written
//! next. Each holds every state as a [log](super::log), so a save appends only what changed.
//!
//! A crash can therefore tear only the spare. `store.rs` saves with `prepare` and `write`, and
//! later calls `copy`, so that both slots have the newest states.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

use super::directory::{BlockFile, Directory};
use super::errors::{io_error, lost_unless, read_back_differs};
use super::layout::{file_name, slot_offset};
use super::log::{Head, NewestLog, OtherSlot};
use super::probe;
use super::slot::{self, Owner, SLOT_LEN};
use crate::host::storage::StorageError;
use crate::raft::record::HardState;
use crate::raft::types::{ClusterId, GroupId, NodeId};

#[cfg(test)]
mod tests;

/// The file's name. It cannot collide with a per-group file, whose name starts with `group-`.
pub(super) const NAME: &str = "groups.state";
const STAGED_NAME: &str = "groups.state.new";

/// The minimum log capacity per group. A state with three members takes a quarter of it.
const GROUP_LEN_MIN: usize = 1024;

pub(super) type Batch<'a> = BTreeMap<&'a GroupId, &'a HardState>;

/// **Invariant:** unless the file is to be replaced, slot `newest` holds `states` durably and is
/// never written to. The spare slot holds the same log without the suffix `uncopied`.
#[derive(Debug)]
pub(super) struct SharedFile<F> {
    cluster: ClusterId,
    node: NodeId,
    path: PathBuf,
    file: Option<F>,
    /// Includes groups that are no longer configured: they may return, and must find their votes.
    states: BTreeMap<GroupId, HardState>,
    newest: usize,
    head: Head,
    uncopied: Vec<u8>,
    next: NextSave,
}

/// The cheapest kind of write that the next save may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NextSave {
    Append,
    /// Write the whole log: a previous process wrote it, and it may have been read from the cache.
    Rewrite,
    /// The file must not be written again.
    Replace,
}

/// A planned save: the states, the log's head after it, and how to write it.
pub(super) struct Prepared<'a, F> {
    batch: Batch<'a>,
    head: Head,
    mode: Mode<F>,
}

enum Mode<F> {
    /// Append these bytes to the log.
    Append(Vec<u8>),
    /// Replace the log with these bytes.
    Rewrite(Vec<u8>),
    /// Rename this staged file over the current one.
    Replace(F),
}

impl<F> Prepared<'_, F> {
    pub(super) fn replaces(&self) -> bool {
        matches!(self.mode, Mode::Replace(_))
    }
}

impl<F: BlockFile> SharedFile<F> {
    pub(super) fn new(cluster: ClusterId, node: NodeId, path: PathBuf) -> SharedFile<F> {
        let (states, head, uncopied) = Default::default();
        SharedFile {
            cluster,
            node,
            path,
            file: None,
            states,
            newest: 0,
            head,
            uncopied,
            next: NextSave::Rewrite,
        }
    }

    /// Loads the states from `file`, which the caller has synced, and keeps it open.
    pub(super) fn open(&mut self, mut file: F) -> Result<(), StorageError> {
        let (NewestLog { at, head, log, other }, states) = self.read(&mut file)?;
        let path = self.path.display();
        if let OtherSlot::Unreadable(fault) = &other {
            tracing::warn!(target: "hustings::storage::file::shared", file = %path, slot = 1 - at, fault, "one copy in the state file is unreadable: using the other copy");
        }
        match other {
            OtherSlot::Copy => {}
            OtherSlot::Older | OtherSlot::Unreadable(_) => self.uncopied = log,
            // The log was pieced together from both slots, so neither may be overwritten.
            OtherSlot::HoldsPrefix => {
                tracing::warn!(target: "hustings::storage::file::shared", file = %path, slot = at, "one copy in the state file is damaged: recovered from the other copy");
                self.require_new_file();
            }
        }
        (self.file, self.states, self.newest, self.head) = (Some(file), states, at, head);
        Ok(())
    }

    pub(super) fn exists(&self) -> bool {
        self.file.is_some()
    }

    pub(super) fn states(&self) -> &BTreeMap<GroupId, HardState> {
        &self.states
    }

    pub(super) fn require_new_file(&mut self) {
        self.next = NextSave::Replace;
    }

    /// Keeps cleaners of temporary files from deleting the file as unused.
    pub(super) fn refresh_mtime(&mut self) {
        self.file.iter_mut().for_each(BlockFile::refresh_mtime);
    }

    /// Checks that the file accepts a write; `None` if it is missing or must not be written.
    pub(super) fn probe(&mut self) -> Option<Result<(), StorageError>> {
        let file = self.file.as_mut().filter(|_| self.next != NextSave::Replace)?;
        Some(probe::touch_spare(file, &self.path, self.newest))
    }

    /// Fails if the file is *lost*: its name no longer leads to the file that is open.
    pub(super) fn check_not_lost(
        &self,
        directory: &impl Directory<File = F>,
    ) -> Result<(), StorageError> {
        let resolves =
            self.file.as_ref().map_or(Ok(false), |file| directory.resolves_to(NAME, file));
        lost_unless(&self.path, resolves)
    }

    /// Plans the cheapest write of `batch`; `None` if it is empty. Changes no saved state.
    pub(super) fn prepare<'a>(
        &self,
        directory: &mut impl Directory<File = F>,
        batch: Batch<'a>,
    ) -> Result<Option<Prepared<'a, F>>, StorageError> {
        if batch.is_empty() {
            return Ok(None);
        }
        let mut head = self.head;
        head.sequence = head.sequence.checked_add(1).ok_or_else(|| {
            StorageError::Other(format!(
                "{} has exhausted its sequence numbers",
                self.path.display()
            ))
        })?;

        // Append the changed states if they fit.
        let mut log = Vec::new();
        for (group, state) in &batch {
            log.extend(self.encode(group, head.sequence, state)?);
        }
        if self.next == NextSave::Append && head.len + log.len() as u64 <= head.capacity {
            return Ok(Some(Prepared {
                batch,
                head: head.extended(&log),
                mode: Mode::Append(log),
            }));
        }

        // Otherwise begin a new log, which needs the unchanged states too.
        let mut groups = batch.len();
        for (group, state) in self.states.iter().filter(|(group, _)| !batch.contains_key(group)) {
            log.extend(self.encode(group, head.sequence, state)?);
            groups += 1;
        }
        head = Head::empty(head.sequence, head.capacity).extended(&log);
        // A log that is nearly full from the start would be rewritten at nearly every save.
        if self.next != NextSave::Replace && head.len <= head.capacity / 4 * 3 {
            return Ok(Some(Prepared { batch, head, mode: Mode::Rewrite(log) }));
        }

        // The file is missing, too small or unusable: stage a new one with room to grow.
        head.capacity =
            (2 * log.len()).max(groups * GROUP_LEN_MIN).next_multiple_of(SLOT_LEN) as u64;
        self.refuse_foreign(directory, &batch)?;
        Ok(Some(Prepared { batch, head, mode: Mode::Replace(stage(directory, head, &log)?) }))
    }

    /// Makes the states durable, with one sync.
    pub(super) fn write(
        &mut self,
        directory: &mut impl Directory<File = F>,
        Prepared { batch, head, mode }: Prepared<'_, F>,
    ) -> Result<(), StorageError> {
        self.require_new_file();

        // `next` stays `Replace` unless this write succeeds, so a failed file is not reused.
        let mut missing = std::mem::take(&mut self.uncopied);
        match mode {
            Mode::Append(suffix) => {
                missing.extend_from_slice(&suffix);
                self.write_spare(head, &missing)?;
                self.uncopied = suffix;
            }
            Mode::Rewrite(log) => {
                self.write_spare(head, &log)?;
                self.uncopied = log;
            }
            Mode::Replace(file) => {
                lost_unless(directory.path(), directory.holds_lock())?;
                let failed = |source| io_error("create", &self.path, source);
                directory.rename(STAGED_NAME, NAME).map_err(failed)?;
                // Set first: after a failed sync, `refuse_foreign` must know the file as ours.
                self.file = Some(file);
                directory.sync().map_err(failed)?;
            }
        }

        self.states.extend(batch.into_iter().map(|(group, state)| (group.clone(), state.clone())));
        (self.newest, self.head, self.next) = (1 - self.newest, head, NextSave::Append);
        Ok(())
    }

    /// Durably writes `uncopied` to the spare slot, unless the file is to be replaced.
    pub(super) fn copy(&mut self) -> Result<(), StorageError> {
        if !self.uncopied.is_empty() && self.next != NextSave::Replace {
            let next = std::mem::replace(&mut self.next, NextSave::Replace);
            let missing = std::mem::take(&mut self.uncopied);
            self.write_spare(self.head, &missing)?;
            self.next = next;
        }
        Ok(())
    }

    /// Fails if this file was lost and another process has since saved states here, in a shared
    /// file or in per-group files. That process may have cast votes, which must not be overwritten.
    pub(super) fn refuse_foreign(
        &self,
        directory: &mut impl Directory<File = F>,
        batch: &Batch<'_>,
    ) -> Result<(), StorageError> {
        match self.check_not_lost(directory) {
            Err(StorageError::Lost { .. }) => {}
            found => return found,
        }
        for group in self.states.keys() {
            if let Some(path) = own_file_path(directory, group)? {
                return Err(StorageError::Replaced { path });
            }
        }

        // A state is this process's own if it is from the same disk, and not from a later start.
        let is_own = |(group, found): (&GroupId, &HardState)| {
            let mut own = self.states.get(group).into_iter().chain(batch.get(group).copied());
            own.any(|own| found.disk == own.disk && found.incarnation <= own.incarnation)
        };
        let file = directory.open(NAME).map_err(|source| io_error("open", &self.path, source))?;
        match file.map(|mut file| self.read(&mut file)) {
            // No process can start from an unreadable file, so it may be replaced.
            None | Some(Err(StorageError::Io { .. } | StorageError::Corrupt { .. })) => Ok(()),
            Some(Err(error)) => Err(error),
            Some(Ok((_, states))) if states.iter().all(is_own) => Ok(()),
            Some(Ok(_)) => Err(StorageError::Replaced { path: self.path.clone() }),
        }
    }

    fn read(
        &self,
        file: &mut F,
    ) -> Result<(NewestLog, BTreeMap<GroupId, HardState>), StorageError> {
        let newest = NewestLog::read(&self.path, |offset, into| file.read_exact_at(offset, into))?;
        let mut states = BTreeMap::new();
        for (group, slot) in newest.states(&self.path)? {
            let owner = self.owner(&group);
            if slot.owner != owner {
                let (found, wanted) = (slot.owner.to_string(), owner.to_string());
                return Err(StorageError::WrongOwner { path: self.path.clone(), found, wanted });
            }
            states.insert(group, slot.state);
        }
        Ok((newest, states))
    }

    fn write_spare(&mut self, head: Head, suffix: &[u8]) -> Result<(), StorageError> {
        let path = &self.path;
        let file = self.file.as_mut().ok_or_else(|| StorageError::Lost { path: path.clone() })?;
        let written = write_slot(file, 1 - self.newest, head, suffix);
        written.map_err(|source| io_error("write", path, source))?;
        file.sync().map_err(|source| io_error("sync", path, source))
    }

    fn encode(
        &self,
        group: &GroupId,
        sequence: u64,
        state: &HardState,
    ) -> Result<Vec<u8>, StorageError> {
        let frame = slot::encode(&self.owner(group), sequence, state);
        match frame.len() {
            ..=SLOT_LEN => Ok(frame),
            size => Err(StorageError::TooLarge { path: self.path.clone(), size, max: SLOT_LEN }),
        }
    }

    fn owner(&self, group: &GroupId) -> Owner {
        Owner { cluster: self.cluster.clone(), group: group.clone(), node: self.node.clone() }
    }
}

/// Returns the path of the group's own file, if it exists. The file must not be open.
pub(super) fn own_file_path(
    directory: &mut impl Directory,
    group: &GroupId,
) -> Result<Option<PathBuf>, StorageError> {
    let name = file_name(group);
    let path = directory.path().join(&name);
    let file = directory.open(&name).map_err(|source| io_error("open", &path, source))?;
    Ok(file.map(|_| path))
}

/// Creates a full-size temporary file with `log` in both slots, and verifies it from the disk.
fn stage<D: Directory>(directory: &mut D, head: Head, log: &[u8]) -> Result<D::File, StorageError> {
    let path = directory.path().join(STAGED_NAME);
    let mut file =
        directory.create(STAGED_NAME).map_err(|source| io_error("create", &path, source))?;
    let zeros = vec![0; SLOT_LEN];
    (0..head.log_offset(1) + head.capacity)
        .step_by(SLOT_LEN)
        .try_for_each(|offset| file.write_all_at(offset, &zeros))
        .and_then(|()| (0..2).try_for_each(|at| write_slot(&mut file, at, head, log)))
        .map_err(|source| io_error("write", &path, source))?;
    file.sync().map_err(|source| io_error("sync", &path, source))?;

    file.drop_cache();
    match NewestLog::read(&path, |offset, into| file.read_exact_at(offset, into)) {
        Ok(read) if read.head == head && read.other == OtherSlot::Copy => Ok(file),
        _ => Err(read_back_differs(&path)),
    }
}

/// Writes a log's suffix and its head. The checksum detects if only one of them reaches the disk.
fn write_slot(file: &mut impl BlockFile, at: usize, head: Head, suffix: &[u8]) -> io::Result<()> {
    file.write_all_at(head.log_offset(at) + head.len - suffix.len() as u64, suffix)?;
    file.write_all_at(slot_offset(at), &head.encode())
}
