//! Counts one job's runs and attempts once each, although several leaders may report them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jiff::Timestamp;

use super::JobHistory;
use crate::tools::trace::explain::Event;
use crate::tools::trace::fact::OmittedAttempts;
use crate::tools::trace::time::Band;
use crate::tools::trace::{Fact, JobAttempt, Name, Who};

/// The reasons of a loss whose run had started.
const STARTED_REASONS: [&str; 6] =
    ["failed", "timed_out", "crashed", "planned_stop", "cancelled", UNKNOWN];
const UNKNOWN: &str = "unknown";

/// Due times are nanoseconds since 1970.
#[derive(Default)]
pub(super) struct Tally<'h> {
    job: JobHistory,
    /// The due time, order and number of each attempt.
    attempts: BTreeSet<(u64, Option<&'h str>, u64)>,
    succeeded: BTreeSet<u64>,
    /// The due time of the latest scheduled (`false`) and operator-ordered (`true`) run. Only these
    /// can still lack a result.
    unfinished: BTreeMap<bool, u64>,
    /// The due times that an operator retried. `made_up` has those that then succeeded.
    retried: BTreeSet<u64>,
    made_up: BTreeSet<u64>,
    losses: Vec<Loss<'h>>,
    /// The losses that records of attempts imply. Release 0.1.2 has no other record of them.
    implied_losses: Vec<Loss<'h>>,
}

struct Loss<'h> {
    event: &'h Event,
    due: Band,
    count: u64,
    reason: &'h str,
    has_started: bool,
}

impl<'h> Tally<'h> {
    pub(super) fn add_attempt(&mut self, event: &'h Event, attempt: &'h JobAttempt) {
        let due = attempt.due.as_deref().and_then(parse);
        let order = attempt.order.as_deref();
        if due.is_none_or(|due| self.attempts.insert((due, order, attempt.attempt))) {
            self.count_attempt(event, attempt);
        }

        self.job.is_continuous = attempt.due.is_none();
        let Some(due) = due else { return };
        let has_succeeded = attempt.outcome == "succeeded";
        if self.retried.contains(&due) {
            self.made_up.extend(has_succeeded.then_some(due));
            return;
        }

        self.succeeded.extend(has_succeeded.then_some(due));
        self.unfinished.insert(order.is_some(), due);
        let reason = attempt.reason.as_ref().unwrap_or(&attempt.outcome);
        self.imply(event, Band::new(due, due), (attempt.gave_up.into(), reason), attempt.missed);
    }

    pub(super) fn add_loss(&mut self, event: &'h Event) {
        let Fact::JobLost { first, due, count, reason, .. } = &event.record.fact else { return };
        let Some((first, last)) = parse(first).zip(parse(due)) else { return };

        // A failed retry is not a second loss of the same run.
        if first != last || !self.retried.contains(&first) {
            let due = Band::new(first, last);
            let has_started = STARTED_REASONS.contains(&&**reason);
            self.losses.push(Loss { event, due, count: *count, reason, has_started });
        }
    }

    pub(super) fn add_order(&mut self, action: &str, due: Option<&str>) {
        if action == "retry" {
            self.retried.extend(due.and_then(parse));
        }
    }

    /// Adds the sums of an archived range, which `lasted` until `event`.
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
        self.imply(event, time, (gave_up, UNKNOWN), missed);
    }

    pub(super) fn finish(mut self) -> JobHistory {
        let recorders: BTreeSet<&Who> =
            self.losses.iter().map(|it| &*it.event.record.who).collect();
        self.implied_losses.retain(|loss| !recorders.contains(&*loss.event.record.who));

        // A successor reports a loss again if its predecessor did not commit it.
        let losses = self.implied_losses.iter().chain(&self.losses);
        let losses = BTreeMap::from_iter(losses.map(|it| ((it.due.from, it.has_started), it)));
        for loss in losses.into_values() {
            loss.add_to(&mut self.job);
            if loss.reason != "paused" {
                self.job.recovered +=
                    self.made_up.range(loss.due.from..=loss.due.to).count() as u64;
            }

            // A success that was not committed does not count for the group.
            if loss.has_started {
                self.succeeded.remove(&loss.due.from);
                self.unfinished.retain(|_, due| !loss.due.has(*due));
            }
        }

        self.unfinished.retain(|_, due| !self.succeeded.contains(due));
        self.job.durations.sort();
        JobHistory {
            succeeded: self.job.succeeded.saturating_add(self.succeeded.len() as u64),
            unfinished: self.unfinished.len() as u64,
            made_up: self.made_up.len() as u64,
            ..self.job
        }
    }

    fn count_attempt(&mut self, event: &Event, attempt: &JobAttempt) {
        let job = &mut self.job;
        job.attempts = job.attempts.saturating_add(1);
        attempt.ran.into_iter().for_each(|ran| job.durations.add(ran));

        let time = Band::new(event.at.before(attempt.ran.unwrap_or_default()).0, event.at.0);
        match &*attempt.outcome {
            "succeeded" => {
                job.last_success = Some(event.at);
                job.times.worked.push(time);
            }
            "stopped" => job.times.worked.push(time),
            // A continuous job can only end by a stop or a failure, and may have worked for weeks.
            _ if attempt.due.is_none() && attempt.attempt == 1 => {
                let until = event.at.before(attempt.silent_for.unwrap_or_default()).0;
                job.times.worked.push(Band::new(time.from, until));
                job.times.failed.push(Band::new(until, time.to));
            }
            _ => job.times.failed.push(time),
        }
    }

    /// Notes a number of runs that gave up, with their reason, and a number of missed due times.
    fn imply(&mut self, event: &'h Event, due: Band, gave_up: (u64, &'h str), missed: u64) {
        for ((count, reason), has_started) in [(gave_up, true), ((missed, UNKNOWN), false)] {
            if count > 0 {
                self.implied_losses.push(Loss { event, due, count, reason, has_started });
            }
        }
    }
}

impl Loss<'_> {
    fn add_to(&self, job: &mut JobHistory) {
        let total = if self.has_started {
            job.times.lost.push(Band::new(self.event.at.0, self.event.at.0));
            job.lost.entry(Name::from(self.reason)).or_default()
        } else {
            job.times.missed.push(self.due);
            match self.reason {
                "paused" => &mut job.paused,
                reason => job.missed.entry(Name::from(reason)).or_default(),
            }
        };
        *total = total.saturating_add(self.count);
    }
}

fn parse(due: &str) -> Option<u64> {
    due.parse::<Timestamp>().ok()?.as_nanosecond().try_into().ok()
}
