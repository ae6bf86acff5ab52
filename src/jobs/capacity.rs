//! Keeps the job table within the size of a proclaimed value.
//!
//! The table (`job_table.rs`) is replicated as that value. `admit` reserves room for each job's
//! essential fields, and `encode` drops the optional ones if needed. A job is `undeclared` since
//! the time that the leader's application stopped listing it.

use std::time::Duration;

use bytes::Bytes;

use crate::job_table::{Entry, Table, WallTime};
use crate::record::PROCLAIMED_LEN_MAX;

/// The bytes reserved for an entry without its name and the parts that `encode` can leave out.
const ENTRY_LEN: usize = 244;
const HEADER_LEN: usize = 256;
/// A rollback is unlikely to bring back a job that no leader has declared for this long.
const EVICT_AFTER: Duration = Duration::from_secs(7 * 24 * 3600);

impl Table {
    /// Adds an entry for the job unless it has one. Returns `false` if there is no room.
    pub(super) fn admit(&mut self, name: &str, now: WallTime) -> bool {
        if self.jobs.contains_key(name) {
            return true;
        }

        while self.reserved_len() + name.len() + ENTRY_LEN > PROCLAIMED_LEN_MAX {
            let undeclared =
                self.jobs.iter().filter_map(|(name, job)| Some((job.undeclared?, name)));
            let evicted = match undeclared.min() {
                Some((since, name)) if now.since(since) >= EVICT_AFTER => name.clone(),
                _ => return false,
            };
            self.jobs.remove(&evicted);
        }

        self.jobs.insert(name.to_owned(), Entry::default());
        true
    }

    fn reserved_len(&self) -> usize {
        HEADER_LEN + self.jobs.keys().map(|name| name.len() + ENTRY_LEN).sum::<usize>()
    }

    /// Serializes the table. While it is too large, the least important parts are dropped: error
    /// texts, schedule texts and trace contexts. Then `merge_ranges` reduces each job's history of
    /// started due times to two ranges, and then to one.
    pub(super) fn encode(&mut self) -> Bytes {
        const REDUCTIONS: [fn(&mut Entry); 5] = [
            |entry| entry.error = None,
            |entry| entry.schedule = None,
            |entry| entry.span = None,
            |entry| entry.merge_ranges(2),
            |entry| entry.merge_ranges(1),
        ];

        let mut reductions = REDUCTIONS.iter();
        loop {
            // Serializing strings and numbers cannot fail.
            let value = serde_json::to_vec(self).unwrap_or_default();
            match reductions.next() {
                Some(reduce) if value.len() > PROCLAIMED_LEN_MAX => {
                    self.jobs.values_mut().for_each(reduce);
                }
                _ => return value.into(),
            }
        }
    }
}
