//! The format of the state file that many groups share. It has two slots, which are written in
//! turn, and each consists of a head and a log. Reading selects the newer readable one.
//!
//! ```text
//! 0             head of slot 0      2 * SLOT_LEN              log of slot 0
//! SLOT_LEN      head of slot 1      2 * SLOT_LEN + capacity   log of slot 1
//! ```
//!
//! A log is a sequence of [frames](super::slot), one per state; a group's last frame is current. A
//! head is a frame that holds the capacity (u64), the length (u64) and the CRC-32 of its log. A
//! slot is thus readable entirely or not at all: damage is never mistaken for the end of a log.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use super::errors::corrupt;
use super::layout::{ReadError, read_frame, tolerate_one_io_error};
use super::slot::{self, SLOT_LEN, Slot, SlotError, unknown_version, unreadable};
use crate::host::storage::StorageError;
use crate::raft::types::GroupId;

/// The largest valid log capacity: above any real log, and too small to overflow an offset.
const CAPACITY_MAX: u64 = 1 << 48;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Head {
    /// The save counter. The slot with the higher one is newer.
    pub(super) sequence: u64,
    /// The room for each log, in bytes: a multiple of [`SLOT_LEN`], so that they share no sector.
    pub(super) capacity: u64,
    pub(super) len: u64,
    checksum: u32,
}

/// The newest readable log, and the index `at` of its slot.
#[derive(Debug)]
pub(super) struct NewestLog {
    pub(super) at: usize,
    pub(super) head: Head,
    pub(super) log: Vec<u8>,
    pub(super) other: OtherSlot,
}

/// The content of the slot that was not selected, compared with the selected one.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum OtherSlot {
    Copy,
    Older,
    Unreadable(String),
    /// Has the only intact copy of the log's start, and the selected slot has the rest. Both are
    /// needed to read the log, so neither may be overwritten.
    HoldsPrefix,
}

impl Head {
    pub(super) fn empty(sequence: u64, capacity: u64) -> Head {
        Head { sequence, capacity, len: 0, checksum: 0 }
    }

    /// Returns the head after `bytes` are appended to the log.
    pub(super) fn extended(self, bytes: &[u8]) -> Head {
        let mut hasher = crc32fast::Hasher::new_with_initial(self.checksum);
        hasher.update(bytes);
        Head { len: self.len + bytes.len() as u64, checksum: hasher.finalize(), ..self }
    }

    pub(super) fn log_offset(self, at: usize) -> u64 {
        2 * SLOT_LEN as u64 + at as u64 * self.capacity
    }

    pub(super) fn encode(self) -> Vec<u8> {
        slot::frame(self.sequence, |body| {
            body.extend_from_slice(&self.capacity.to_le_bytes());
            body.extend_from_slice(&self.len.to_le_bytes());
            body.extend_from_slice(&self.checksum.to_le_bytes());
        })
    }

    fn decode(frame: &[u8]) -> Result<Head, SlotError> {
        let (sequence, mut body) = slot::unframe(frame)?;
        let (capacity, len, checksum) = (body.u64()?, body.u64()?, body.u32()?);
        let fits = (1..=capacity).contains(&len) && capacity <= CAPACITY_MAX;
        if !fits || !capacity.is_multiple_of(SLOT_LEN as u64) {
            return Err(unreadable("its log has an invalid size"));
        }
        Ok(Head { sequence, capacity, len, checksum })
    }
}

impl NewestLog {
    /// Reads both slots, and returns the newest log that is intact or can be rebuilt. `read` fills
    /// a buffer from a file offset.
    pub(super) fn read(
        path: &Path,
        mut read: impl FnMut(u64, &mut [u8]) -> io::Result<()>,
    ) -> Result<NewestLog, StorageError> {
        let mut heads = [None; 2];
        let slots = [0, 1].map(|at| {
            let head = Head::decode(&read_frame(&mut read, at)?).map_err(ReadError::Slot)?;
            heads[at] = Some(head);
            Ok((head, read_log(&mut read, at, head, Vec::new())?))
        });
        let newest = choose(path, slots)?;

        // A save may have appended to a log whose start was already corrupt. The appended states
        // were acknowledged, so rebuild that log from them and the other slot's intact prefix.
        let at = 1 - newest.at;
        if let Some(head) = heads[at].filter(|head| head.sequence > newest.head.sequence)
            && let Ok(log) = read_log(&mut read, at, head, newest.log.clone())
        {
            return Ok(NewestLog { at, head, log, other: OtherSlot::HoldsPrefix });
        }
        Ok(newest)
    }

    /// The last state of each group. The type `Slot` is one decoded frame, not a slot of this file.
    /// `path` is only named in errors.
    pub(super) fn states(&self, path: &Path) -> Result<BTreeMap<GroupId, Slot>, StorageError> {
        // The checksum matched, so this is no torn write, and the older slot is no valid fallback.
        let refused = |fault: SlotError| corrupt(path, &fault, &"it holds nothing newer");
        let mut states = BTreeMap::new();
        let mut rest = &self.log[..];
        while !rest.is_empty() {
            let slot = slot::decode(rest).map_err(refused)?;
            rest = &rest[slot::frame_len(rest).map_err(refused)?..];
            states.insert(slot.owner.group.clone(), slot);
        }
        Ok(states)
    }
}

/// Selects the readable slot with the higher sequence number. An unknown format version in either
/// is an error, since that slot may be the newer one.
fn choose(
    path: &Path,
    slots: [Result<(Head, Vec<u8>), ReadError>; 2],
) -> Result<NewestLog, StorageError> {
    let (at, (head, log), other) = match tolerate_one_io_error(path, slots)? {
        [Err(SlotError::UnknownVersion(found)), _] | [_, Err(SlotError::UnknownVersion(found))] => {
            return Err(unknown_version(path, found));
        }
        [Ok(first), Ok(second)] if first == second => (0, first, OtherSlot::Copy),
        [Ok(first), Ok(second)] if first.0.sequence > second.0.sequence => {
            (0, first, OtherSlot::Older)
        }
        [Ok(first), Ok(second)] if first.0.sequence < second.0.sequence => {
            (1, second, OtherSlot::Older)
        }
        [Ok((Head { sequence, .. }, _)), Ok(_)] => {
            let text = format!("both slots have the sequence number {sequence}");
            return Err(corrupt(path, &text, &text));
        }
        [Ok(slot), Err(fault)] => (0, slot, OtherSlot::Unreadable(fault.to_string())),
        [Err(fault), Ok(slot)] => (1, slot, OtherSlot::Unreadable(fault.to_string())),
        [Err(first), Err(second)] => return Err(corrupt(path, &first, &second)),
    };
    Ok(NewestLog { at, head, log, other })
}

/// Reads the rest of a log that starts with `log`, in chunks: a head may overstate the length.
fn read_log(
    mut read: impl FnMut(u64, &mut [u8]) -> io::Result<()>,
    at: usize,
    head: Head,
    mut log: Vec<u8>,
) -> Result<Vec<u8>, ReadError> {
    while let Some(left @ 1..) = head.len.checked_sub(log.len() as u64) {
        let from = log.len();
        log.resize(from + left.min(SLOT_LEN as u64) as usize, 0);
        read(head.log_offset(at) + from as u64, &mut log[from..])?;
    }
    if Head::empty(head.sequence, head.capacity).extended(&log) != head {
        return Err(ReadError::Slot(unreadable("the checksum of its log does not match")));
    }
    Ok(log)
}
