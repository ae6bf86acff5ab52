//! Holds back the records of `raft.snapshot` spans, which are copies of their open parents. The
//! newest copy is used only if the input lacks the parent, as after a kill.

use std::collections::{BTreeMap, HashSet};

use super::processes::{KEPT_MAX, Processes, Resource};
use super::{Each, Record, Who};

/// A trace id and a span id.
type SpanId = (u128, u64);

#[derive(Debug, Default)]
pub(super) struct Snapshots {
    /// By the span that they copy.
    newest: BTreeMap<SpanId, Snapshot>,
    /// The copied spans that were read themselves.
    originals: HashSet<SpanId>,
}

#[derive(Debug)]
pub(super) struct Snapshot {
    /// The writer's identity, bootstrap hash and resource, for [`Processes::select`].
    pub(super) process: (Who, u64, Resource),
    pub(super) records: Vec<Record>,
}

impl Snapshots {
    pub(super) fn add(&mut self, original: SpanId, snapshot: Snapshot) {
        // Each snapshot repeats the events of the one before.
        let is_wanted = match self.newest.get(&original) {
            Some(known) => known.records.len() < snapshot.records.len(),
            None => self.newest.len() < KEPT_MAX && !self.originals.contains(&original),
        };
        if is_wanted {
            self.newest.insert(original, snapshot);
        }
    }

    pub(super) fn add_original(&mut self, original: SpanId) {
        if self.originals.len() >= KEPT_MAX {
            self.originals.clear();
        }
        self.originals.insert(original);
        self.newest.remove(&original);
    }

    /// Emits the records of the lost spans, at the end of the input.
    pub(super) fn end(&mut self, processes: &mut Processes, each: Each<'_>) {
        for Snapshot { process, records } in std::mem::take(&mut self.newest).into_values() {
            let (who, hash, resource) = process;
            processes.select(who, hash, resource, each);
            records.into_iter().for_each(|record| processes.emit(record, each));
        }
    }
}
