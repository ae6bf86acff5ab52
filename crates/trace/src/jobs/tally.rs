//! Counts one job's runs and attempts once each, although several leaders may report them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::JobHistory;
use crate::explain::{CLOCK_ERROR, Event, History, JobOutcome, Moment, OrderAction};
use crate::fact::OmittedAttempts;
use crate::time::{Band, due_time};
use crate::{Fact, JobAttempt, Name, Who};

/// The records of one job so far. A run is identified by its due time, in nanoseconds since 1970.
#[derive(Default)]
pub(super) struct Tally<'h> {
    pub(super) job: JobHistory,
    /// The due time, order and number of each attempt.
    attempts: BTreeSet<(u64, Option<&'h str>, u64)>,
    succeeded: BTreeSet<u64>,
    /// The latest run that the schedule started. An earlier one cannot still lack its result.
    latest_scheduled: Option<u64>,
    /// The latest run that an operator ordered.
    latest_ordered: Option<u64>,
    /// The runs that an operator retried.
    retried: BTreeSet<u64>,
    /// The retried runs that then succeeded.
    made_up: BTreeSet<u64>,
    /// The losses that have a record of their own.
    recorded_losses: Vec<Loss<'h>>,
    /// The losses that records of attempts imply. They may have no record of their own.
    implied_losses: Vec<Loss<'h>>,
}

/// A number of due times without a success.
struct Loss<'h> {
    event: &'h Event,
    /// The first and the last of the due times.
    due: Band,
    count: u64,
    stage: Stage,
    reason: JobOutcome,
}

/// How far the runs of a loss came.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    NeverStarted,
    Started,
}

impl<'h> Tally<'h> {
    pub(super) fn add_attempt(
        &mut self,
        history: &History,
        event: &'h Event,
        attempt: &'h JobAttempt,
    ) {
        self.job.is_continuous = attempt.due.is_none();
        let Some(due) = attempt.due.as_deref().and_then(due_time) else {
            return self.count_attempt(history, event, attempt);
        };

        if self.attempts.insert((due, attempt.order.as_deref(), attempt.attempt)) {
            self.count_attempt(history, event, attempt);
        }

        // A retried run is already counted as lost.
        if self.retried.contains(&due) {
            self.made_up.extend(attempt.has_succeeded().then_some(due));
            return;
        }

        self.succeeded.extend(attempt.has_succeeded().then_some(due));
        match attempt.order {
            Some(_) => self.latest_ordered = Some(due),
            None => self.latest_scheduled = Some(due),
        }

        let due = Band::new(due, due);
        let reason = JobOutcome::of(attempt.reason.as_ref().unwrap_or(&attempt.outcome));
        let count = attempt.gave_up.into();
        let gave_up = Loss { event, due, count, stage: Stage::Started, reason };
        self.imply_losses(gave_up, attempt.missed);
    }

    pub(super) fn add_loss(&mut self, event: &'h Event) {
        let Fact::JobLost { first, due, count, reason, .. } = &event.record.fact else { return };
        let Some((first, last)) = due_time(first).zip(due_time(due)) else { return };

        // A failed retry is not a second loss of the same run.
        if first == last && self.retried.contains(&first) {
            return;
        }

        let due = Band::new(first, last);
        let reason = JobOutcome::of(reason);
        let stage = Stage::of(&reason);
        self.recorded_losses.push(Loss { event, due, count: *count, stage, reason });
    }

    pub(super) fn add_order(&mut self, action: &Name, due: Option<&str>) {
        if *action == OrderAction::Retry.code() {
            self.retried.extend(due.and_then(due_time));
        }
    }

    /// Adds the sums of a thinned range, which `lasted` until `event`.
    pub(super) fn add_omitted(
        &mut self,
        event: &'h Event,
        lasted: Duration,
        omitted: &OmittedAttempts,
    ) {
        let OmittedAttempts { succeeded, failed, gave_up, missed, .. } = *omitted;
        let job = &mut self.job;
        job.attempts = job.attempts.saturating_add(succeeded).saturating_add(failed);
        job.succeeded = job.succeeded.saturating_add(succeeded);

        let time = Band::new(event.at.before(lasted).0, event.at.0);
        match failed {
            0 => job.times.worked.push(time),
            _ => job.times.failed.push(time),
        }

        let reason = JobOutcome::Unknown;
        let gave_up = Loss { event, due: time, count: gave_up, stage: Stage::Started, reason };
        self.imply_losses(gave_up, missed);
    }

    pub(super) fn finish(mut self) -> JobHistory {
        let mut unfinished =
            Vec::from_iter(self.latest_scheduled.into_iter().chain(self.latest_ordered));

        for loss in distinct(self.recorded_losses, self.implied_losses) {
            loss.add_to(&mut self.job);
            if loss.reason != JobOutcome::Paused {
                let made_up = self.made_up.range(loss.due.from..=loss.due.to);
                self.job.recovered += made_up.count() as u64;
            }

            // A success that was not committed does not count for the group.
            if loss.stage == Stage::Started {
                self.succeeded.remove(&loss.due.from);
                unfinished.retain(|due| !loss.due.has(*due));
            }
        }
        unfinished.retain(|due| !self.succeeded.contains(due));

        self.job.durations.sort();
        JobHistory {
            succeeded: self.job.succeeded.saturating_add(self.succeeded.len() as u64),
            unfinished: unfinished.len() as u64,
            made_up: self.made_up.len() as u64,
            ..self.job
        }
    }

    fn count_attempt(&mut self, history: &History, event: &Event, attempt: &JobAttempt) {
        let job = &mut self.job;
        job.attempts = job.attempts.saturating_add(1);
        attempt.ran.into_iter().for_each(|ran| job.durations.add(ran));

        let time = Band::new(event.at.before(attempt.ran.unwrap_or_default()).0, event.at.0);
        let worked = while_working(history, event.node(), time);
        match JobOutcome::of(&attempt.outcome) {
            JobOutcome::Succeeded => {
                job.last_success = Some(event.at);
                job.times.worked.push(worked);
            }
            JobOutcome::Stopped => job.times.worked.push(worked),
            // A continuous job can only end by a stop or a failure, and may have worked for weeks.
            _ if attempt.due.is_none() && attempt.attempt == 1 => {
                let until = event.at.before(attempt.silent_for.unwrap_or_default()).0;
                job.times.worked.push(Band::new(time.from, until.min(worked.to)));
                job.times.failed.push(Band::new(until, time.to));
            }
            _ => job.times.failed.push(time),
        }
    }

    fn imply_losses(&mut self, gave_up: Loss<'h>, missed: u64) {
        let reason = JobOutcome::Unknown;
        let missed = Loss { count: missed, stage: Stage::NeverStarted, reason, ..gave_up };
        self.implied_losses.extend([gave_up, missed].into_iter().filter(|loss| loss.count > 0));
    }
}

/// Ends an attempt's time with the work of its `leader`. A leader that froze until it was replaced
/// records the attempt only when it wakes.
fn while_working(history: &History, leader: &Name, time: Band) -> Band {
    let era = history.eras_until(Moment(time.from).after(CLOCK_ERROR)).last();
    let ended = era.filter(|era| era.leader == *leader).and_then(|era| era.work_ended);
    Band::new(time.from, ended.map_or(time.to, |ended| ended.0.min(time.to)))
}

/// Returns each loss once, in the order of due times.
fn distinct<'h>(recorded: Vec<Loss<'h>>, mut implied: Vec<Loss<'h>>) -> Vec<Loss<'h>> {
    // A process that records one loss records them all.
    let recorders: BTreeSet<&Who> = recorded.iter().map(|loss| &*loss.event.record.who).collect();
    implied.retain(|loss| !recorders.contains(&*loss.event.record.who));

    // A successor reports a loss again if its predecessor did not commit it. The last report wins.
    let losses = implied.into_iter().chain(recorded);
    let by_run: BTreeMap<_, _> = losses.map(|loss| ((loss.due.from, loss.stage), loss)).collect();
    by_run.into_values().collect()
}

impl Stage {
    fn of(reason: &JobOutcome) -> Stage {
        use JobOutcome::{Cancelled, Crashed, Failed, PlannedStop, TimedOut, Unknown};
        match reason {
            Failed | TimedOut | Crashed | PlannedStop | Cancelled | Unknown => Stage::Started,
            _ => Stage::NeverStarted,
        }
    }
}

impl Loss<'_> {
    fn add_to(&self, job: &mut JobHistory) {
        match self.stage {
            Stage::Started => job.times.lost.push(Band::new(self.event.at.0, self.event.at.0)),
            Stage::NeverStarted => job.times.missed.push(self.due),
        }

        let total = match (self.stage, &self.reason) {
            (Stage::Started, reason) => job.lost.entry(reason.code().into()).or_default(),
            (Stage::NeverStarted, JobOutcome::Paused) => &mut job.paused,
            (Stage::NeverStarted, reason) => job.missed.entry(reason.code().into()).or_default(),
        };
        *total = total.saturating_add(self.count);
    }
}
