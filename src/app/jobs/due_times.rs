//! Chooses a job's due times so that none starts twice, whatever the leaders' clocks do.
//!
//! A leader cannot tell whether its clock is behind or its predecessor's was ahead. So the table
//! keeps the ranges of due times that have started, and a leader only starts one outside them.
//!
//! A job is *held* while a handover or a set-up keeps it from starting. Its due times are then made
//! up one by one. After other delays only the newest runs, and the rest are *missed*.

use std::time::Duration;

use super::schedule::Schedule;
use crate::observe::job_table::{DueRange, Entry, Loss, Reason, WallTime};

/// The tolerated clock skew. A leader waits out a smaller difference, and reports a larger one.
pub(super) const FAR: Duration = Duration::from_mins(1);
/// A longer time without a scheduler is downtime, whose due times are not all made up.
pub(super) const HANDOVER_MAX: Duration = Duration::from_secs(5);
/// A draining leader confirms this often that it still holds a job back.
const HOLD_INTERVAL: Duration = Duration::from_secs(1);
/// The ranges that all jobs share. Each job keeps 3 to 16, since every commit writes them all.
const RANGES_MAX: usize = 64;
/// The missed cron times that all jobs together count after one gap. They are counted one by one,
/// on a thread that may also renew the lease.
const COUNT_MAX: usize = 20_000;

impl Entry {
    /// Sets `next` for this leader's clock and schedule. A due time that has passed stays due.
    pub(super) fn align(&mut self, schedule: &Schedule, now: WallTime) {
        self.reopen_skipped(schedule, now);
        let mut next = match self.next {
            Some(next) if next <= now => schedule.corrected(next),
            _ => schedule.after(now),
        };

        // Skip the due times that have started. A range that is close ahead may be due to skew, so
        // the missed due times before it are skipped too.
        for position in 0..self.ran.len() {
            let range = self.ran[position];
            let horizon = if range.follows_open_gap() { now } else { now + FAR };
            if next > range.last || range.first > next.max(horizon) {
                continue;
            }

            if range.follows_open_gap() && next < range.first {
                self.close_gap(position, next, schedule);
            }
            next = schedule.after(range.last);
        }
        self.next = Some(next);
    }

    /// If `now` is in a gap between two started ranges, and runs far ahead of it exist, a fast
    /// clock has skipped due times. Those of this gap and later gaps then no longer count as
    /// missed. The early runs stay recorded, because this clock may be the slow one.
    fn reopen_skipped(&mut self, schedule: &Schedule, now: WallTime) {
        let position = self.ran.partition_point(|range| range.first <= now);
        let ([.., before], ahead @ [.., newest]) = self.ran.split_at(position) else { return };
        if before.last > now || newest.last <= now + FAR || ahead[0].missed == 0 {
            return;
        }
        self.next = self.next.min(Some(schedule.after(before.last)));

        for position in position..self.ran.len() {
            let (begin, range) = (self.ran[position - 1].last, &mut self.ran[position]);
            if range.missed > 0 {
                self.missed = self.missed.saturating_sub(std::mem::take(&mut range.missed));
                range.term = DueRange::AFTER_OPEN_GAP;
                self.lost.retain(|loss| loss.first <= begin || loss.due >= range.first);
            }
        }
    }

    /// Counts the rest of a reopened gap as missed, because the clock has passed it.
    fn close_gap(&mut self, position: usize, first: WallTime, schedule: &Schedule) {
        let range = &mut self.ran[position];
        let last = schedule.before(range.first);
        let missed = Loss::between(first, last, schedule, Reason::Delayed, self.term);

        range.term = self.term;
        range.missed = missed.count;
        self.missed = self.missed.saturating_add(missed.count);
        self.record_loss(missed, schedule);
    }

    /// Begins a run for the newest due time up to `latest`, or else for `next`, which must have
    /// passed. Returns the number of due times that are missed.
    pub(super) fn begin_run(
        &mut self,
        schedule: &Schedule,
        now: WallTime,
        latest: WallTime,
        term: u64,
        job_count: usize,
    ) -> u64 {
        let oldest = self.next.unwrap_or(now);
        let due = if latest > oldest { schedule.newest(latest).max(oldest) } else { oldest };
        let missed = schedule.count(oldest, due, COUNT_MAX / job_count);

        if self.ran.is_empty() && missed > 0 {
            // Mark where the gap began, in case a later leader reopens it.
            let before = WallTime(oldest.0.saturating_sub(1));
            self.ran.push(DueRange { first: before, last: before, term, missed: 0 });
        }

        // Record `due` as started: extend the range that it follows closely, or begin another. A
        // short gap is kept too if the clock has jumped over that range, and so may be fast.
        let position = self.ran.partition_point(|range| range.last < due);
        match self.ran[..position].last_mut() {
            Some(range) if due <= schedule.after(range.last) => range.last = due,
            Some(range) if due <= range.last + FAR && self.due >= Some(range.last) => {
                range.last = due;
            }
            _ => self.ran.insert(position, DueRange { first: due, last: due, term, missed }),
        }
        self.merge_ranges((RANGES_MAX / job_count).clamp(3, 16), now);

        self.due = Some(due);
        self.attempt = 0;
        self.span = None;
        self.missed = self.missed.saturating_add(missed);
        self.next = Some(schedule.after(due));
        self.align(schedule, now);
        missed
    }

    /// Records that an order has made up a due time, so that no step of the clock repeats it.
    pub(super) fn mark_started(&mut self, due: WallTime, term: u64) {
        let position = self.ran.partition_point(|range| range.last < due);
        if self.ran.get(position).is_none_or(|range| due < range.first) {
            self.ran.insert(position, DueRange { first: due, last: due, term, missed: 0 });
        }
    }

    /// Records that a draining leader does not start this job when it is due, so that its
    /// successor makes up every due time. Returns whether the entry has changed.
    /// `was_held`: this leader has held the job since it last recorded that, however long ago.
    pub(super) fn hold(&mut self, schedule: &Schedule, now: WallTime, was_held: bool) -> bool {
        let Some(next) = self.next else { return false };
        let is_fresh = self.held.is_some_and(|held| now.since(held) < HOLD_INTERVAL);

        // A job that is not due yet can miss a run only if two due times fall into the handover.
        let second_due = schedule.after(next);
        let is_at_risk = next <= now || second_due <= now + HANDOVER_MAX;
        if !is_at_risk || is_fresh {
            return false;
        }

        // A second due time may pass during a slow commit. One that passed long ago, or during the
        // job's last run, shows downtime or an overrun instead.
        let was_on_time = self.at < Some(second_due) && now.since(second_due) <= HANDOVER_MAX;
        let must_catch_up = was_held || self.is_held(now) || was_on_time;
        if must_catch_up {
            self.held = Some(now);
        }
        must_catch_up
    }

    /// Whether a leader has just held the job back. Otherwise downtime has followed the hold.
    pub(super) fn is_held(&self, now: WallTime) -> bool {
        self.held.is_some_and(|held| now.since(held).max(held.since(now)) <= HANDOVER_MAX)
    }

    /// Whether `now` is before every run, although several leaders have started runs. This clock is
    /// then more likely wrong than all of theirs.
    pub(super) fn contradicts_several_leaders(&self, now: WallTime) -> bool {
        self.ran.first().is_some_and(|range| now < range.first && range.term != self.term)
    }

    /// Closes the smallest gaps until `max` ranges are left. A gap that may yet be reached is closed
    /// last: the one that `now` is in, those ahead of it, and the newest, in case this clock is fast.
    pub(super) fn merge_ranges(&mut self, max: usize, now: WallTime) {
        while self.ran.len() > max {
            let worth_of_gap_before = |at: &usize| {
                let (begin, end) = (self.ran[at - 1].last, self.ran[*at].first);
                let may_be_reached = now < end || at + 1 == self.ran.len();
                ((begin..end).contains(&now), may_be_reached, end.since(begin))
            };
            let position = (1..self.ran.len()).min_by_key(worth_of_gap_before).unwrap_or(1);
            self.ran[position - 1].last = self.ran.remove(position).last;
        }
    }
}

impl DueRange {
    /// The `term` of a range that follows due times which were counted as missed, and are open again.
    const AFTER_OPEN_GAP: u64 = 0;

    fn follows_open_gap(self) -> bool {
        self.term == DueRange::AFTER_OPEN_GAP
    }
}
