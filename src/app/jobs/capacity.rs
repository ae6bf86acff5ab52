//! Keeps the job table within the size limit of the one value that a leader replicates.
//!
//! The table (`job_table.rs`) is that *proclaimed* value. `admit` reserves room for each job's
//! essential fields, and `encode` drops the optional ones if needed. A job is `undeclared` since
//! the time that the leader's application stopped listing it.

use std::time::Duration;

use bytes::Bytes;

use super::history::keep_last;
use super::schedule::Schedule;
use crate::observe::job_table::{Entry, Table, WallTime};
use crate::raft::record::PROCLAIMED_LEN_MAX;

/// The bytes reserved for an entry without its name and the parts that `encode` can leave out.
const ENTRY_LEN: usize = 244;
const HEADER_LEN: usize = 256;
/// The bytes reserved for an order's record and its run.
const ORDER_LEN: usize = 1024;
/// The finished orders that even a full table keeps, so that their senders can read the results.
const ORDERS_MIN: usize = 4;
/// The bytes reserved for the key of a pause.
const PAUSE_KEY_LEN: usize = 16;
/// A rollback is unlikely to bring back a job that no leader has declared for this long.
const EVICT_AFTER: Duration = Duration::from_secs(7 * 24 * 3600);

impl Table {
    /// Adds an entry for the job unless it has one. Returns `false` if there is no room.
    pub(super) fn admit(&mut self, name: &str, now: WallTime) -> bool {
        if self.jobs.contains_key(name) {
            return true;
        }

        while !self.has_room(name.len() + ENTRY_LEN) {
            if !self.evict(now) {
                return false;
            }
        }

        self.jobs.insert(name.to_owned(), Entry::default());
        true
    }

    /// Removes the job that has been undeclared longest, if for a week. Returns whether there was one.
    fn evict(&mut self, now: WallTime) -> bool {
        let undeclared = self.jobs.iter().filter_map(|(name, job)| Some((job.undeclared?, name)));
        match undeclared.min() {
            Some((since, name)) if now.since(since) >= EVICT_AFTER => {
                self.jobs.remove(&name.clone()).is_some()
            }
            _ => false,
        }
    }

    /// Whether `len` more bytes can be reserved.
    fn has_room(&self, len: usize) -> bool {
        let entries_len: usize = self.jobs.keys().map(|name| name.len() + ENTRY_LEN).sum();
        HEADER_LEN + entries_len + self.orders_len() + len <= PROCLAIMED_LEN_MAX
    }

    /// The bytes reserved for pauses and orders, which are never dropped.
    fn orders_len(&self) -> usize {
        let open = self.orders.iter().filter(|order| order.is_open()).count();
        let finished = (self.orders.len() - open).min(ORDERS_MIN);
        let pauses = self.jobs.values().filter_map(|entry| entry.paused.as_ref());
        (open + finished) * ORDER_LEN
            + pauses.map(|it| json(it).len() + PAUSE_KEY_LEN).sum::<usize>()
    }

    /// Evicts jobs until an order fits, if that is possible. Returns whether it has evicted any.
    pub(super) fn make_room_for_order(&mut self, now: WallTime) -> bool {
        let count = self.jobs.len();
        while !self.has_room_for_order() && self.evict(now) {}
        self.jobs.len() < count
    }

    pub(super) fn has_room_for_order(&self) -> bool {
        self.has_room(ORDER_LEN)
    }

    /// Drops the oldest finished orders, until `count` of them are left.
    pub(super) fn trim_orders(&mut self, count: usize) {
        let mut finished = self.orders.iter().filter(|order| !order.is_open()).count();
        self.orders.retain(|order| {
            let is_dropped = finished > count && !order.is_open();
            finished -= usize::from(is_dropped);
            !is_dropped
        });
    }

    /// Serializes the table. While it is too large, the least important parts are dropped.
    pub(super) fn encode(&mut self, now: WallTime) -> Bytes {
        const HISTORY: [fn(&mut Entry); 5] = [
            join_losses,
            |entry| entry.lost.iter_mut().for_each(|loss| loss.error = None),
            drop_finished_details,
            |entry| keep_last(&mut entry.lost, 3),
            |entry| keep_last(&mut entry.lost, 1),
        ];
        const REPEATS_AND_ERRORS: [fn(&mut Entry); 3] = [
            // The outcome of the last run tells of that success too.
            |entry| entry.success = entry.success.filter(|success| Some(success.due) != entry.due),
            |entry| entry.ordered.iter_mut().for_each(|run| run.error = None),
            |entry| entry.error = None,
        ];
        const OPTIONAL: [fn(&mut Entry); 7] = [
            |entry| entry.lost.clear(),
            |entry| entry.success = None,
            |entry| entry.schedule = None,
            |entry| entry.span = None,
            |entry| entry.merge_ranges(2, WallTime::MAX),
            |entry| drop(entry.run.take_if(|details| !details.excused)),
            |entry| entry.merge_ranges(1, WallTime::MAX),
        ];

        let value = json(self);
        if value.len() <= PROCLAIMED_LEN_MAX {
            return value.into();
        }

        // Measuring the table is slow, so all jobs that may be evicted go at once.
        while self.evict(now) {}
        self.reduce(&HISTORY);

        // Drop the rest only from the stored copy, so that this leader keeps the full values.
        let mut stored = self.clone();
        stored.reduce(&REPEATS_AND_ERRORS);
        if stored.is_too_long() {
            self.trim_orders(ORDERS_MIN);
            stored.trim_orders(ORDERS_MIN);
            stored.reduce(&OPTIONAL);
        }
        json(&stored).into()
    }

    /// Applies one reduction after another to all jobs, until the table fits.
    fn reduce(&mut self, reductions: &[fn(&mut Entry)]) {
        for reduction in reductions {
            if !self.is_too_long() {
                return;
            }
            self.jobs.values_mut().for_each(reduction);
        }
    }

    fn is_too_long(&self) -> bool {
        json(self).len() > PROCLAIMED_LEN_MAX
    }
}

fn join_losses(entry: &mut Entry) {
    let text = entry.schedule.as_deref().filter(|_| entry.lost.len() > 1);
    if let Some(Ok(schedule)) = text.map(Schedule::parse) {
        entry.join_losses(&schedule);
    }
}

fn drop_finished_details(entry: &mut Entry) {
    if entry.unfinished().is_none() {
        entry.run.take_if(|details| !details.excused);
    }
}

fn json(value: &impl serde::Serialize) -> Vec<u8> {
    // Serializing strings and numbers cannot fail.
    serde_json::to_vec(value).unwrap_or_default()
}
