//! Keeps the job table within the size limit of the one value that a leader replicates.
//!
//! The table (`job_table.rs`) is that *proclaimed* value. `admit` reserves room for each job's
//! essential fields, and `encode` drops the optional ones if needed. A job is `undeclared` since
//! the time that the leader's application stopped listing it.
//!
//! A rollback needs the entries of undeclared jobs. So one is *evicted* only to make room for a
//! declared job, for its lost runs, or for an order.

use bytes::Bytes;

use super::history::keep_last;
use super::schedule::Schedule;
use crate::observe::job_table::{Action, Entry, OrderRecord, Reason, Table, WallTime};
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
/// Reductions for the stored copy of the table only. The leader keeps the full values.
const REPEATS_AND_ERRORS: [fn(&mut Entry); 3] = [
    drop_repeated_success,
    |entry| entry.ordered.iter_mut().for_each(|run| run.error = None),
    |entry| entry.error = None,
];

impl Table {
    /// Adds an entry for the job unless it has one. Returns `false` if there is no room.
    pub(super) fn admit(&mut self, name: &str, now: WallTime) -> bool {
        if self.jobs.contains_key(name) {
            return true;
        }

        let has_room = self.make_room(name.len() + ENTRY_LEN, now);
        if has_room {
            self.jobs.insert(name.to_owned(), Entry::default());
        }
        has_room
    }

    /// Returns `false`, and leaves the table unchanged, if there is no room.
    pub(super) fn make_room_for_order(&mut self, now: WallTime) -> bool {
        self.make_room(ORDER_LEN, now)
    }

    /// Names the orders and pauses that fill the table, with the remedy. Jobs alone cannot fill it.
    pub(super) fn describe_fullness(&self) -> String {
        let is_declared = |entry: &&Entry| entry.undeclared.is_none();
        let declared = self.jobs.values().filter(is_declared);
        let paused = declared.clone().filter(|entry| entry.paused.is_some()).count();
        let ordered = declared.filter(|entry| entry.ordered.is_some()).count();

        let remedy = match (ordered, paused) {
            (_, 0) => "wait for ordered runs to end, or cancel some",
            (0, _) => "resume some jobs",
            _ => "wait for ordered runs to end, or resume some jobs",
        };
        format!("the job table is full (ordered runs: {ordered}, paused jobs: {paused}): {remedy}")
    }

    /// Evicts jobs until `len` more bytes can be reserved. Evicts none if all would not be enough.
    fn make_room(&mut self, len: usize, now: WallTime) -> bool {
        if self.has_room(len) {
            return true;
        }

        let mut smaller = self.clone();
        while let Some(name) = smaller.next_to_evict(now) {
            smaller.evict(&name);
            if smaller.has_room(len) {
                *self = smaller;
                return true;
            }
        }
        false
    }

    /// Returns the job that has been undeclared longest.
    fn next_to_evict(&self, now: WallTime) -> Option<String> {
        let candidates = self.jobs.iter().filter_map(|(name, entry)| {
            // A job that returns without its entry begins at its next due time. If a fast clock has
            // run that already, only the entry prevents a repeat, so such a job goes last.
            let last_run = entry.ran.last().map(|range| range.last).max(entry.due);
            let has_run_ahead = last_run > Some(now);

            // One release often removes many jobs. Those with the least to lose then go first.
            let is_open = entry.unfinished().is_some() || entry.ordered.is_some();
            let worth = (entry.paused.is_some(), is_open, !entry.lost.is_empty(), last_run);
            Some((has_run_ahead, entry.undeclared?, worth, name))
        });
        candidates.min().map(|(.., name)| name.clone())
    }

    /// Removes a job, and closes the orders that wait for its runs.
    fn evict(&mut self, name: &str) {
        self.jobs.remove(name);
        let waiting = self.orders.iter_mut().filter(|order| order.is_open() && order.job == name);
        waiting.for_each(OrderRecord::close_without_run);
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
        const DETAILS: [fn(&mut Entry); 4] = [
            join_losses,
            shrink_undeclared,
            |entry| entry.lost.iter_mut().for_each(|loss| loss.error = None),
            drop_finished_details,
        ];
        const OLD_LOSSES: [fn(&mut Entry); 2] =
            [|entry| keep_last(&mut entry.lost, 3), |entry| keep_last(&mut entry.lost, 1)];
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

        // Undeclared jobs go before any lost run. If that cannot keep all, they go for the latest.
        for reductions in [&DETAILS[..], &OLD_LOSSES] {
            self.reduce(reductions);
            if let Some(value) = self.encode_by_evicting(now) {
                return value;
            }
        }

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

    /// Evicts as few jobs as possible, and none for the text of an error. Returns `None`, and evicts
    /// nothing, if all undeclared jobs would not be enough.
    fn encode_by_evicting(&mut self, now: WallTime) -> Option<Bytes> {
        self.next_to_evict(now)?;

        let mut smaller = self.clone();
        loop {
            let mut stored = smaller.clone();
            stored.reduce(&REPEATS_AND_ERRORS);
            let value = json(&stored);
            if value.len() <= PROCLAIMED_LEN_MAX {
                *self = smaller;
                return Some(value.into());
            }

            smaller.next_to_evict(now)?;
            smaller.evict_bytes(value.len() - PROCLAIMED_LEN_MAX, now);
        }
    }

    /// Evicts jobs whose entries take `len` bytes together. Measuring the table after each is slow.
    fn evict_bytes(&mut self, mut len: usize, now: WallTime) {
        while len > 0
            && let Some(name) = self.next_to_evict(now)
        {
            // The brackets of the pair stand in for the separators of the map.
            len = len.saturating_sub(json(&(&name, &self.jobs[&name])).len());
            self.evict(&name);
        }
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

impl OrderRecord {
    /// Closes an open order whose run is no longer in the table.
    pub(super) fn close_without_run(&mut self) {
        if self.action == Action::Cancel {
            self.result = Some(Reason::Cancelled);
        } else {
            self.result = Some(Reason::Downtime);
            self.error = Some("it was dropped, because no leader could run it".to_owned());
        }
    }
}

fn join_losses(entry: &mut Entry) {
    let text = entry.schedule.as_deref().filter(|_| entry.lost.len() > 1);
    if let Some(Ok(schedule)) = text.map(Schedule::parse) {
        entry.join_losses(&schedule);
    }
}

/// Leaves an undeclared job only what a rollback needs in order to run it.
fn shrink_undeclared(entry: &mut Entry) {
    if entry.undeclared.is_some() {
        entry.error = None;
        entry.lost.iter_mut().for_each(|loss| loss.error = None);
        drop_finished_details(entry);
        drop_repeated_success(entry);
    }
}

/// The outcome of the last run tells of that success too.
fn drop_repeated_success(entry: &mut Entry) {
    entry.success = entry.success.filter(|success| Some(success.due) != entry.due);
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
