//! Records the end of an attempt, and then retries its run or closes it.

use std::time::Duration;

use humantime::format_duration;

use super::{End, FailureStreak, Lane, Machine, Now, Phase, Report, Slot, entry_of};
use crate::app::jobs::policy::{Budget, restart_backoff};
use crate::app::jobs::short_error;
use crate::host::error_text;
use crate::observe::job_table::{Entry, Loss, Outcome, Reason, Success, WallTime};
use crate::raft::types::millis;

/// Every commit writes the whole history, so its errors are shorter than the latest one.
const HISTORY_ERROR_LEN_MAX: usize = 160;
/// The failures that the table shows for a failing health check. That many raise `job_failing`.
const FAILING_CHECKS: u32 = 2;

impl Machine {
    /// Records that a planned stop has begun, so that the runs which it cuts off count as no crash.
    pub(in crate::app::jobs) fn plan_stop(&mut self, drain_limit: Duration) {
        for slot in self.slots.iter().filter(|slot| slot.spec.schedule.is_some()) {
            let Some(started) = slot.started() else { continue };
            let run = started.lane.of_mut(entry_of(&mut self.table, slot));
            if run.details_mut().last.drain_ms.replace(millis(drain_limit)).is_none() {
                self.is_dirty = true;
            }
        }
    }

    /// Records the end of an attempt. Returns whether its run gave up.
    pub(in crate::app::jobs) fn end(&mut self, job: usize, end: End, now: Now) -> bool {
        let slot = &mut self.slots[job];
        let Phase::Started(started) = std::mem::replace(&mut slot.phase, Phase::Idle) else {
            return false;
        };
        let duration = now.monotonic.since(started.at);
        self.is_dirty = true;

        // A continuous attempt may have worked for days. It has failed just now, or when it hung.
        let since = match slot.spec.schedule {
            Some(_) => started.at,
            None => now.monotonic.before(end.silent_for.unwrap_or_default()),
        };
        let has_failed = matches!(end.reason, Reason::Failed | Reason::TimedOut);
        let streak = slot.streak.unwrap_or(FailureStreak { since, in_run: 0 });
        slot.streak = has_failed.then_some(FailureStreak { in_run: streak.in_run + 1, ..streak });
        slot.last_end = Some((now.monotonic, duration));

        let run = started.lane.of_mut(entry_of(&mut self.table, slot));
        run.outcome = Some(end.outcome);
        run.at = Some(now.wall);
        run.end_overrun(now.wall);
        if end.outcome != Outcome::Stopped {
            let is_counted = has_failed || end.reason == Reason::Crashed;
            run.failures = run.failures.saturating_add(u32::from(is_counted));
            run.error = end.error.as_deref().map(short_error);
        }

        let report = if slot.spec.schedule.is_some() {
            run.count_end(end.reason);
            run.details_mut().last.late = end.is_late;
            self.update_catch_up(job, started.lane, end.reason, now.wall);
            self.follow_up(job, started.lane, end, Some(duration), now)
        } else {
            let backoff = if has_failed { restart_backoff(run.failures) } else { Duration::ZERO };
            slot.retry_at[Lane::Schedule as usize] = now.monotonic + backoff;
            Report::of(&slot.spec.name, run, end)
        };

        let gave_up = report.gave_up;
        let missed = started.missed.iter().map(|loss| loss.count).sum();
        self.reports.push(Report { missed, duration: Some(duration), ..report });
        gave_up
    }

    /// Records that the health check keeps failing with this error, or that requests are admitted.
    /// The attempt that serves requests goes on, so that its open requests do.
    pub(in crate::app::jobs) fn record_check(&mut self, error: Option<String>) {
        let is_serving = |slot: &&mut Slot| slot.spec.serving.is_some() && slot.started().is_some();
        let Some(slot) = self.slots.iter_mut().find(is_serving) else { return };
        if error.is_none() {
            slot.streak = None;
        }

        let entry = entry_of(&mut self.table, slot);
        let failures = if error.is_some() { FAILING_CHECKS } else { 0 };
        if (entry.failures, &entry.error) != (failures, &error) {
            entry.failures = failures;
            entry.error = error;
            self.is_dirty = true;
        }
    }

    /// Schedules the retry of a run, or closes the run. Call it after `count_end`.
    pub(super) fn follow_up(
        &mut self,
        job: usize,
        lane: Lane,
        mut end: End,
        took: Option<Duration>,
        now: Now,
    ) -> Report {
        let order = self.order_of(job, lane);
        let slot = &mut self.slots[job];
        let run = lane.of_mut(entry_of(&mut self.table, slot));

        let ended = run.at.unwrap_or(now.wall);
        let is_done = end.reason == Reason::Succeeded || run.is_cancelled();
        let backoff = if is_done || end.is_final {
            None
        } else {
            Budget::of(&slot.spec, run).backoff(end.reason, ended, slot.period)
        };
        run.details_mut().last.retry_at = backoff.map(|backoff| ended + backoff);

        let gave_up = backoff.is_none() && !is_done;
        if gave_up && end.reason == Reason::PlannedStop {
            end.error = Some(describe_planned_stops(run));
            run.error.clone_from(&end.error);
        }
        let report = Report { order, gave_up, ..Report::of(&slot.spec.name, run, end.clone()) };

        match backoff {
            // A backoff continues across a handover, or a single job would use its attempts at once.
            Some(backoff) => {
                let left = backoff.saturating_sub(now.wall.since(ended));
                slot.retry_at[lane as usize] = now.monotonic + left;
            }
            None if end.reason == Reason::Succeeded => self.close_succeeded(job, lane, took, ended),
            None => self.close_lost(job, lane, &end),
        }
        report
    }

    fn close_succeeded(&mut self, job: usize, lane: Lane, ran: Option<Duration>, at: WallTime) {
        let slot = &self.slots[job];
        let entry = entry_of(&mut self.table, slot);
        let (Some(due), Some(schedule)) = (lane.of(entry).due, &slot.spec.schedule) else { return };
        let is_scheduled = lane == Lane::Schedule;

        // An ordered retry of an old run must not replace a newer success.
        if is_scheduled || entry.success.is_none_or(|success| success.due <= due) {
            entry.success = Some(Success { due, term: self.term, at, ran_ms: ran.map(millis) });
        }
        if entry.due == Some(due) {
            entry.outcome = Some(Outcome::Succeeded);
            entry.span = None;
            entry.details_mut().last.late = false;
        }
        if entry.due <= Some(due) && entry.unfinished().is_none() {
            entry.failures = 0;
            entry.error = None;
        }
        if is_scheduled || entry.given_up() <= Some(due) {
            entry.set_given_up(None);
        }

        entry.forget_loss(due, schedule);
        if !is_scheduled && schedule.newest(due) == due {
            entry.mark_started(due, self.term);
        }

        // After a step of the clock, the schedule may reach a due time whose retry was ordered.
        let is_ordered = entry.ordered.as_ref().is_some_and(|run| run.due == Some(due));
        self.close_orders(
            job,
            if is_ordered { Lane::Order } else { lane },
            Reason::Succeeded,
            None,
        );
    }

    /// Closes a run that has given up or was cancelled. `end` is that of its last attempt.
    pub(super) fn close_lost(&mut self, job: usize, lane: Lane, end: &End) {
        let slot = &mut self.slots[job];
        let entry = entry_of(&mut self.table, slot);
        let (Some(due), Some(schedule)) = (lane.of(entry).due, &slot.spec.schedule) else { return };
        if let Some(streak) = &mut slot.streak {
            streak.in_run = 0;
        }

        let reason = if lane.of(entry).is_cancelled() { Reason::Cancelled } else { end.reason };
        match (lane, reason) {
            (_, Reason::Cancelled) => {}
            (Lane::Schedule, _) => entry.gave_up = Some(due),
            (Lane::Order, _) => entry.set_given_up(entry.given_up().max(Some(due))),
        }

        let was_uncertain = entry.forget_loss(due, schedule).is_some_and(|loss| loss.uncertain);
        let uncertain =
            was_uncertain || end.is_late || end.is_unseen || end.reason == Reason::Crashed;
        let error = end.error.as_deref().map(|it| error_text::shortened(it, HISTORY_ERROR_LEN_MAX));
        let loss = Loss { uncertain, error: error.clone(), ..Loss::of(due, reason, self.term) };
        entry.record_loss(loss.clone(), schedule);
        self.losses.push((slot.spec.name.clone(), loss));

        self.close_orders(job, lane, reason, error.as_deref());
    }
}

impl Report {
    /// Reports the last attempt in `run`. The log gets the whole error.
    pub(super) fn of(name: &str, run: &Entry, end: End) -> Report {
        Report {
            job: name.to_owned(),
            due: run.due,
            attempt: run.starts(),
            outcome: end.outcome,
            reason: end.reason,
            is_late: end.is_late,
            order: None,
            error: end.error,
            has_died: end.has_died,
            silent_for: end.silent_for,
            gave_up: false,
            missed: 0,
            duration: None,
        }
    }
}

/// The error of a run whose last attempt a planned stop has ended.
fn describe_planned_stops(run: &mut Entry) -> String {
    let details = run.details_mut();
    let stops = match details.stops {
        1 => "a planned stop".to_owned(),
        count => format!("{count} planned stops"),
    };
    let limit = format_duration(Duration::from_millis(details.last.drain_ms.unwrap_or_default()));
    format!(
        "{stops} cut it off. Raise the drain_limit of {limit}, and the time that its process gets to stop"
    )
}
