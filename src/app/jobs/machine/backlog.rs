//! Decides which past due times are made up, and gives the others the reason why they are missed.
//!
//! Due times that a handover *held* (kept from starting) all run, after any gap. Of the downtime
//! that may follow a hold, only the newest does. Later ones are made up until the backlog has grown
//! by 5 s, or has reached no new low in `RUNS_WITHOUT_GAIN_MAX` runs.

use std::time::Duration;

use super::{Lane, Machine, Now, Phase, entry_of};
use crate::app::jobs::due_times::HANDOVER_MAX;
use crate::app::jobs::schedule::Schedule;
use crate::observe::job_table::{Entry, Loss, Reason, WallTime};
use crate::raft::types::{Time, millis};

/// A backlog that has reached no new low in this many runs does not shrink.
const RUNS_WITHOUT_GAIN_MAX: u32 = 30;

/// The past due times that a job runs one by one.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct CatchUp {
    /// The due times up to this one were held, and always run.
    held_until: WallTime,
    /// The smallest lateness of a start so far, and the number of starts since.
    least_lateness: Duration,
    runs_without_gain: u32,
    sequel: Sequel,
}

/// What has followed `held_until`.
#[derive(Debug, Clone, Copy, Default)]
enum Sequel {
    /// The job was free to run.
    #[default]
    Runs,
    /// No attempt so far: this leader held the job then, at this time of the monotonic clock.
    Hold(Time),
    /// Downtime. `least_lateness` is then the time that the held runs have taken so far.
    Downtime,
}

impl CatchUp {
    pub(super) fn during_hold(entry: &Entry, now: Now) -> CatchUp {
        CatchUp { sequel: Sequel::Hold(now.monotonic), ..CatchUp::after_hold(entry, now.wall) }
    }

    /// `None` unless an earlier leader has held due times that have not run.
    pub(super) fn after_takeover(entry: &Entry, now: WallTime) -> Option<CatchUp> {
        if entry.is_held(now) {
            return Some(CatchUp::after_hold(entry, now));
        }

        let held_until = entry.held?.min(now);
        let sequel = Sequel::Downtime;
        (entry.next? <= held_until).then_some(CatchUp { held_until, sequel, ..CatchUp::default() })
    }

    fn after_hold(entry: &Entry, now: WallTime) -> CatchUp {
        let least_lateness = now.since(entry.next.unwrap_or(now));
        CatchUp { held_until: now, least_lateness, ..CatchUp::default() }
    }

    pub(super) fn precedes_downtime(self) -> bool {
        matches!(self.sequel, Sequel::Downtime)
    }

    /// Whether this leader's hold goes on, although a stall may have kept it from recording that.
    /// The due times that a step of the wall clock has skipped were never held.
    pub(super) fn is_still_held(self, now: Now) -> bool {
        let Sequel::Hold(at) = self.sequel else { return false };
        now.wall.since(self.held_until) <= now.monotonic.since(at) + HANDOVER_MAX
    }

    /// One slow run or commit sets back a backlog that shrinks, so a small setback is allowed.
    fn covers(self, due: WallTime, now: WallTime) -> bool {
        let shrinks = now.since(due) < self.least_lateness + HANDOVER_MAX
            && self.runs_without_gain < RUNS_WITHOUT_GAIN_MAX;
        due <= now && (due <= self.held_until || self.precedes_downtime() || shrinks)
    }

    /// Records a run, and returns the latest time for which it may be. `first` is the oldest one due.
    fn begin_run(&mut self, first: WallTime, now: WallTime) -> WallTime {
        if !self.precedes_downtime() {
            self.record_start(now.since(first));
            return first;
        }
        if first <= self.held_until {
            return first;
        }

        // The held runs are done. Those that became due while they ran are made up as usual.
        self.sequel = Sequel::Runs;
        WallTime(now.0.saturating_sub(millis(self.least_lateness)))
    }

    /// Records the end of an attempt. Returns the time up to which a successor makes up due times.
    fn end_attempt(&mut self, end: Reason, now: WallTime) -> WallTime {
        // The due times of a hang must not be taken for held ones.
        let has_hung = end == Reason::TimedOut;
        match self.sequel {
            Sequel::Downtime if has_hung => self.least_lateness = Duration::ZERO,
            Sequel::Downtime => {}
            Sequel::Runs | Sequel::Hold(_) => self.sequel = Sequel::Runs,
        }
        if has_hung || self.precedes_downtime() { self.held_until } else { now }
    }

    fn record_start(&mut self, lateness: Duration) {
        let has_gained = lateness < self.least_lateness;
        self.runs_without_gain = if has_gained { 0 } else { self.runs_without_gain + 1 };
        self.least_lateness = self.least_lateness.min(lateness);
    }
}

/// Adapts a job's due times to the clock. Missed ones that a step of the clock opens again were
/// never held, so the job stops catching up: it would run all of them, however old.
pub(super) fn align(
    entry: &mut Entry,
    catch_up: &mut Option<CatchUp>,
    schedule: &Schedule,
    now: WallTime,
) {
    let missed = entry.missed;
    entry.align(schedule, now);
    if entry.missed < missed {
        *catch_up = None;
        entry.held = None;
    }
}

impl Machine {
    /// Moves a scheduled job on to its next run. Returns the due times that this passes over.
    pub(super) fn begin_run(&mut self, job: usize, now: WallTime) -> Vec<Loss> {
        let job_count = self.slots.len();
        let slot = &mut self.slots[job];
        let entry = entry_of(&mut self.table, slot);
        let (Some(schedule), Some(first)) = (&slot.spec.schedule, entry.next) else {
            return Vec::new();
        };

        slot.catch_up.take_if(|catch_up| !catch_up.covers(first, now));
        let latest = slot.catch_up.as_mut().map_or(now, |catch_up| catch_up.begin_run(first, now));
        if slot.catch_up.is_none() {
            entry.held = None;
        }

        let busy = entry.busy_until(slot.period, now);
        let given_up = entry.given_up();
        let victims = entry.run.take().map(|details| details.victims).unwrap_or_default();
        let count = entry.begin_run(schedule, now, latest, self.term, job_count);
        let due = entry.due.unwrap_or(first);
        entry.details_mut().victims = victims;

        // After a step of the clock, a due time that was recorded as lost can come again.
        entry.gave_up = given_up.filter(|given_up| *given_up != due);
        entry.forget_loss(due, schedule);

        let last = schedule.before(due).max(first);
        let missed = Loss { first, count, ..Loss::of(last, Reason::Delayed, self.term) };
        self.record_misses(job, missed, busy)
    }

    /// Records the due times that a job has missed so far, so that a pause is not blamed for them.
    pub(super) fn record_missed(&mut self, job: usize, now: WallTime) {
        let slot = &self.slots[job];
        let entry = entry_of(&mut self.table, slot);
        let (Some(schedule), Some(first)) = (&slot.spec.schedule, entry.next) else { return };
        let newest = schedule.newest(now);
        if newest <= first || entry.held.is_some() || entry.paused.is_some() {
            return;
        }

        let missed =
            Loss::between(first, schedule.before(newest), schedule, Reason::Delayed, self.term);
        entry.missed = entry.missed.saturating_add(missed.count);
        entry.next = Some(newest);

        let name = slot.spec.name.clone();
        let busy = entry.busy_until(slot.period, now);
        let losses = self.record_misses(job, missed, busy);
        self.losses.extend(losses.into_iter().map(|loss| (name.clone(), loss)));
    }

    /// Records missed due times, split by what kept the job from each: a run under an earlier
    /// leader, the time without one, a run that was `busy` since, and otherwise this leader.
    fn record_misses(
        &mut self,
        job: usize,
        mut rest: Loss,
        busy: Option<(WallTime, Reason)>,
    ) -> Vec<Loss> {
        let slot = &self.slots[job];
        let Some(schedule) = &slot.spec.schedule else { return Vec::new() };
        let downtime = (self.took_over.wall, Reason::Downtime);
        let causes = [slot.busy_before, Some(downtime), busy, Some((rest.due, rest.reason))];

        let mut losses = Vec::new();
        for (until, reason) in causes.into_iter().flatten() {
            if rest.count == 0 || until < rest.first {
                continue;
            }

            let mut loss = Loss { reason, ..rest.clone() };
            if until < rest.due {
                rest.first = schedule.after(until);
                loss.due = schedule.newest(until).max(loss.first);
                loss.count = schedule.count(loss.first, rest.first, rest.count as usize);
            }
            rest.count = rest.count.saturating_sub(loss.count);

            entry_of(&mut self.table, slot).record_loss(loss.clone(), schedule);
            losses.push(loss);
        }
        losses
    }

    /// Decides at the end of an attempt whether the job goes on catching up. `held` tells a successor.
    pub(super) fn update_catch_up(&mut self, job: usize, lane: Lane, end: Reason, now: WallTime) {
        let slot = &mut self.slots[job];
        let entry = entry_of(&mut self.table, slot);

        // The due times that passed during a successful ordered or held run are made up, too.
        let is_extra = lane == Lane::Order || slot.catch_up.is_some_and(CatchUp::precedes_downtime);
        if is_extra && end == Reason::Succeeded {
            let took = slot.last_duration();
            slot.catch_up.get_or_insert_default().least_lateness += took;
        }
        slot.catch_up.take_if(|catch_up| !entry.next.is_some_and(|due| catch_up.covers(due, now)));

        let held = slot.catch_up.as_mut().map(|catch_up| catch_up.end_attempt(end, now));
        entry.held = held.filter(|held| entry.next <= Some(*held));
    }

    /// Records that a run outlasts its period, so that a successor can tell that from downtime. This
    /// is repeated each time that the run's length has doubled.
    pub(super) fn record_overrun(&mut self, job: usize, now: Now) {
        let slot = &mut self.slots[job];
        let Phase::Started(started) = &mut slot.phase else { return };
        if now.monotonic < started.overruns_at {
            return;
        }

        let elapsed = now.monotonic.since(started.at);
        started.overruns_at = now.monotonic + elapsed;
        let lane = started.lane;
        let run = lane.of_mut(entry_of(&mut self.table, slot));
        run.details_mut().overran_until = Some(now.wall + elapsed);
        self.is_dirty = true;
    }
}

impl Entry {
    /// Records that the last attempt has ended, at `now` or earlier.
    pub(super) fn end_overrun(&mut self, now: WallTime) {
        if let Some(details) = &mut self.run {
            details.overran_until = details.overran_until.min(Some(now));
        }
    }

    /// Until when the table shows that the job's last run kept it from due times, and the reason.
    pub(super) fn busy_until(&self, period: Duration, now: WallTime) -> Option<(WallTime, Reason)> {
        let ordered = self.ordered.as_deref().filter(|run| run.outcome.is_some());
        let of_order = ordered.and_then(|run| self.busy_with(run, period, now));
        of_order
            .map(|(until, _)| (until, Reason::Delayed))
            .or_else(|| self.busy_with(self, period, now))
    }

    fn busy_with(
        &self,
        run: &Entry,
        period: Duration,
        now: WallTime,
    ) -> Option<(WallTime, Reason)> {
        let details = run.run_details();

        // A stored table may lack the overrun, and have only the length of the success.
        let success = self.success.filter(|success| Some(success.due) == run.due);
        let is_slow = success.and_then(|it| it.ran_ms).map(Duration::from_millis) > Some(period);
        let has_backed_off = details.is_some_and(|it| it.first_failure.is_some() || it.crashes > 1);
        let was_behind = success.is_some() && run.counted_starts() == 1 && run.next < run.at;
        let tried_until = run.at.max(run.attempt_details().and_then(|last| last.retry_at));
        let overran_until = details.and_then(|details| details.overran_until);
        let until =
            overran_until.max(tried_until.filter(|_| is_slow || has_backed_off || was_behind))?;

        // Its commit, or a handover, may follow. A run that is over has no retry to wait for.
        let is_over = has_backed_off && run.unfinished().is_none();
        let until = if now.since(until) <= HANDOVER_MAX && !is_over { now } else { until };

        let reason = if has_backed_off {
            Reason::Retrying
        } else if is_slow || overran_until.is_some() {
            Reason::Overrun
        } else {
            Reason::Delayed
        };
        Some((until, reason))
    }
}
