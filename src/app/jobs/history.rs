//! Writes a job's record in the table: how its attempts ended, and which due times are lost.

use super::schedule::Schedule;
use crate::observe::conditions::table::LOSSES_MAX;
use crate::observe::job_table::{
    AttemptDetails, Entry, Loss, Outcome, Reason, RunDetails, WallTime,
};

/// After this many crashes in a row, a job waits for a crashed member (a *victim*) to return.
pub(super) const VICTIMS_MAX: usize = 2;
/// The most cron times to count. That is done one by one, on a thread that may renew the lease.
const COUNT_MAX: usize = 2000;

impl Entry {
    /// Returns the details of the last run, after replacing those that are stale.
    pub(super) fn details_mut(&mut self) -> &mut RunDetails {
        if self.run_details().is_none() {
            self.gave_up = self.given_up();
            self.run = None;
        }

        let details = self.run.get_or_insert_default();
        details.due = self.due;
        if details.last.term != self.term {
            // The stored details are those of an earlier attempt, whose planned stop is uncounted.
            let last = AttemptDetails { term: self.term, ..AttemptDetails::default() };
            let stale = std::mem::replace(&mut details.last, last);
            details.stops += u32::from(stale.drain_ms.is_some() && stale.reason.is_none());
        }
        details
    }

    /// Counts the end of the last attempt of a scheduled run.
    pub(super) fn count_end(&mut self, reason: Reason) {
        let ended = self.at;
        let details = self.details_mut();
        details.last.reason = Some(reason);

        match reason {
            Reason::PlannedStop => details.stops += 1,
            Reason::Crashed => {
                details.crashes += 1;
                details.victims.extend(details.last.node.clone());
                keep_last(&mut details.victims, VICTIMS_MAX);
            }
            Reason::Failed | Reason::TimedOut => {
                details.first_failure = details.first_failure.or(ended);
                details.victims.clear();
            }
            _ => details.victims.clear(),
        }
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.run_details().is_some_and(|details| details.cancelled)
    }

    /// Cancels the last run. `gave_up` closes it, so that it is not retried; `given_up` stays.
    pub(super) fn mark_cancelled(&mut self) {
        let given_up = self.given_up();
        self.details_mut().cancelled = true;
        self.gave_up = self.due;
        self.set_given_up(given_up);
    }

    /// Sets what `given_up` returns, without making the last run unfinished.
    pub(super) fn set_given_up(&mut self, due: Option<WallTime>) {
        let closes_last_run = self.due.is_some() && self.gave_up == self.due;
        if closes_last_run && self.outcome != Some(Outcome::Succeeded) {
            let details = self.details_mut();
            details.excused = true; // From now on, `self.gave_up` only prevents retries.
            details.gave_up = due;
        } else {
            self.gave_up = due;
        }
    }

    pub(super) fn loss_of(&self, due: WallTime) -> Option<&Loss> {
        self.lost.iter().rfind(|loss| (loss.first..=loss.due).contains(&due))
    }

    pub(super) fn record_loss(&mut self, loss: Loss, schedule: &Schedule) {
        if self.lost.len() + 1 >= LOSSES_MAX {
            self.join_losses(schedule);
        }
        self.insert_loss(loss);
    }

    /// Adds a loss without making room, for a job whose schedule may be unknown.
    pub(super) fn insert_loss(&mut self, loss: Loss) {
        let position = self.lost.partition_point(|other| other.first <= loss.first);
        self.lost.insert(position, loss);
        keep_last(&mut self.lost, LOSSES_MAX);
    }

    /// Makes room by joining consecutive losses of one kind, so that an outage keeps all its runs.
    pub(super) fn join_losses(&mut self, schedule: &Schedule) {
        self.lost.dedup_by(|later, earlier| {
            let is_alike = (later.reason, later.uncertain) == (earlier.reason, earlier.uncertain);
            let is_next = schedule.before(later.first) == earlier.due
                && schedule.after(earlier.due) == later.first;
            if is_alike && is_next {
                let count = earlier.count + later.count;
                *earlier = Loss { first: earlier.first, count, ..later.clone() };
            }
            is_alike && is_next
        });
    }

    /// Removes one due time from the losses, which may split a range. Returns the loss that had it.
    pub(super) fn forget_loss(&mut self, due: WallTime, schedule: &Schedule) -> Option<Loss> {
        let position = self.lost.iter().rposition(|loss| loss.has(due, schedule))?;
        let loss = self.lost.remove(position);

        let first = schedule.after(due).min(loss.due);
        let later_count = match due {
            _ if due == loss.due => 0,
            _ if due == loss.first => loss.count.saturating_sub(1),
            _ => schedule.count(first, loss.due, COUNT_MAX) + 1,
        };
        if due > loss.first {
            let due = schedule.before(due).max(loss.first);
            let count = loss.count.saturating_sub(later_count + 1).max(1);
            self.record_loss(Loss { due, count, ..loss.clone() }, schedule);
        }
        if later_count > 0 {
            self.record_loss(Loss { first, count: later_count, ..loss.clone() }, schedule);
        }
        Some(loss)
    }

    /// Passes over the due times of a paused job, so that no leader makes them up. Returns whether
    /// there were any.
    pub(super) fn skip_paused(&mut self, schedule: &Schedule, now: WallTime, term: u64) -> bool {
        let Some(first) = self.next.filter(|next| self.paused.is_some() && *next <= now) else {
            return false;
        };
        let skipped = Loss::between(first, schedule.newest(now), schedule, Reason::Paused, term);
        self.next = None;
        self.held = None;
        self.align(schedule, now);

        match self.lost.iter_mut().rfind(|loss| loss.reason == Reason::Paused) {
            Some(loss) if schedule.after(loss.due) == first => {
                loss.due = skipped.due;
                loss.count += skipped.count;
            }
            _ => self.record_loss(skipped, schedule),
        }
        true
    }
}

impl Loss {
    pub(super) fn of(due: WallTime, reason: Reason, term: u64) -> Loss {
        Loss { first: due, due, count: 1, term, reason, uncertain: false, error: None }
    }

    /// The due times from `first` to `last`. After a change of the schedule, `last` may be earlier.
    pub(super) fn between(
        first: WallTime,
        last: WallTime,
        schedule: &Schedule,
        reason: Reason,
        term: u64,
    ) -> Loss {
        let count = schedule.count(first, last, COUNT_MAX) + 1;
        Loss { first, count, ..Loss::of(last.max(first), reason, term) }
    }

    /// Whether `due` is one of its due times, and not merely between them.
    pub(super) fn has(&self, due: WallTime, schedule: &Schedule) -> bool {
        let is_inside = self.first < due && due < self.due && schedule.newest(due) == due;
        is_inside || due == self.first || due == self.due
    }
}

impl Schedule {
    /// The last due time that is earlier than `time`.
    pub(super) fn before(&self, time: WallTime) -> WallTime {
        self.newest(WallTime(time.0.saturating_sub(1)))
    }
}

pub(super) fn keep_last<T>(items: &mut Vec<T>, count: usize) {
    items.drain(..items.len().saturating_sub(count));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_that_split_a_range_drop_no_loss_while_others_can_be_joined() {
        let schedule = Schedule::parse("1s").unwrap();
        let at = |second: u64| WallTime(0) + std::time::Duration::from_secs(second);
        let mut entry = Entry::default();
        entry.lost.push(Loss::between(at(1), at(20), &schedule, Reason::Failed, 1));
        entry.lost.extend((21..=28).map(|second| Loss::of(at(second), Reason::Failed, 1)));

        for second in [5, 10, 15] {
            entry.forget_loss(at(second), &schedule);
        }

        let not_lost: Vec<u64> =
            (1..=28).filter(|second| entry.loss_of(at(*second)).is_none()).collect();
        assert_eq!(not_lost, [5, 10, 15]);
    }
}
