//! Chooses a job's due times so that none starts twice, whatever the leaders' clocks do.
//!
//! A leader cannot tell whether its clock is behind or its predecessor's was ahead. So the table
//! keeps the ranges of due times that have started, and a leader only starts one outside them.
//!
//! A job is *held* while a handover keeps it from starting. Its due times are then made up one by
//! one. After other delays only the newest runs, and the rest are *missed*.

use std::time::Duration;

use super::schedule::Schedule;
use crate::observe::job_table::{DueRange, Entry, WallTime};

/// The tolerated clock skew. A leader waits out a smaller difference, and reports a larger one.
pub(super) const FAR: Duration = Duration::from_secs(60);
/// A shorter gap between two ranges is more likely an outage than a jump of the clock.
const JUMP_MIN: Duration = Duration::from_secs(600);
/// A longer time without a scheduler is downtime, whose due times are not all made up.
const HANDOVER_MAX: Duration = Duration::from_secs(5);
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
        let mut next = match self.next {
            Some(next) if next <= now => schedule.corrected(next),
            _ => schedule.after(now),
        };

        // Skip the due times that have started, except in ranges far ahead of this clock.
        for range in &self.ran {
            if next <= range.last && range.first <= next.max(now + FAR) {
                next = schedule.after(range.last);
            }
        }
        self.next = Some(next);
    }

    /// Begins a run for the newest due time, or for the oldest if a handover held the job back.
    /// `next` must have passed. Returns the number of due times that are missed.
    pub(super) fn begin_run(
        &mut self,
        schedule: &Schedule,
        now: WallTime,
        term: u64,
        job_count: usize,
    ) -> u64 {
        let oldest = self.next.unwrap_or(now);
        self.expire_hold(now);
        let due = if self.held.is_some() { oldest } else { schedule.newest(now).max(oldest) };
        let missed = schedule.count(oldest, due, COUNT_MAX / job_count);

        if self.ran.is_empty() && missed > 0 {
            // Mark where the gap began, in case a later leader undoes it.
            let before = WallTime(oldest.0.saturating_sub(1));
            self.ran.push(DueRange { first: before, last: before, term, missed: 0 });
        }

        // Record `due` as started: extend the range that it follows closely, or begin another.
        let position = self.ran.partition_point(|range| range.last < due);
        match self.ran[..position].last_mut() {
            Some(range) if due <= schedule.after(range.last) + FAR => range.last = due,
            _ => self.ran.insert(position, DueRange { first: due, last: due, term, missed }),
        }
        self.merge_ranges((RANGES_MAX / job_count).clamp(3, 16));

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
    pub(super) fn hold(&mut self, schedule: &Schedule, now: WallTime) -> bool {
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
        let must_catch_up = self.is_held(now) || was_on_time;
        if must_catch_up {
            self.held = Some(now);
        }
        must_catch_up
    }

    /// Forgets a handover that was followed by downtime.
    pub(super) fn expire_hold(&mut self, now: WallTime) {
        if !self.is_held(now) {
            self.held = None;
        }
    }

    fn is_held(&self, now: WallTime) -> bool {
        self.held.is_some_and(|held| now.since(held).max(held.since(now)) <= HANDOVER_MAX)
    }

    /// Handles a last run that lies `ahead` of this clock. If its leader had jumped forward by
    /// about as much, its runs were early, and are forgotten so that they run at their real time.
    pub(super) fn undo_jump(&mut self, schedule: &Schedule, ahead: Duration, now: WallTime) {
        let period = schedule.period_at(now);
        // A forward jump left a long gap with missed due times, made by the last run's leader. It
        // begins no later than about now, and is about as long as that run is ahead.
        let is_jump = |pair: &[DueRange]| {
            let gap = pair[1].first.since(pair[0].last);
            pair[0].last <= now + FAR
                && gap > JUMP_MIN
                && pair[1].missed > 0
                && pair[1].term == self.term
                && gap.abs_diff(ahead) <= period * 2 + FAR
        };
        let jump = self.ran.windows(2).position(is_jump).map(|position| position + 1);

        // The due times of the gap are open again. Those that have passed are counted anew.
        let future = jump.or(self.ran.iter().position(|range| range.first > now));
        if let Some(position) = future.filter(|position| self.ran[*position].missed > 0) {
            let missed = std::mem::take(&mut self.ran[position].missed);
            self.missed = self.missed.saturating_sub(missed);
            self.next = self.ran[..position].last().map(|range| schedule.after(range.last));
        }

        if let Some(position) = jump {
            self.ran.truncate(position);
            self.lost.retain(|loss| loss.due <= now);
        }
    }

    /// Whether `now` is before every run, although several leaders have started runs. This clock is
    /// then more likely wrong than all of theirs.
    pub(super) fn contradicts_several_leaders(&self, now: WallTime) -> bool {
        self.ran.first().is_some_and(|range| now < range.first && range.term != self.term)
    }

    /// Closes the smallest gaps until `max` ranges are left. The newest gap is closed only if there
    /// is no other, since it may be a jump that a later leader undoes.
    pub(super) fn merge_ranges(&mut self, max: usize) {
        while self.ran.len() > max {
            let gap_before = |at: &usize| self.ran[*at].first.since(self.ran[at - 1].last);
            let position = (1..self.ran.len() - 1).min_by_key(gap_before).unwrap_or(1);
            self.ran[position - 1].last = self.ran.remove(position).last;
        }
    }
}
