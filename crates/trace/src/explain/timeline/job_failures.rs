//! Finds the times in which a job kept failing. The work that schedules it runs on meanwhile.
//!
//! A recorded success ends a scheduled job's failures. A continuous job's recovery is inferred from
//! signs of life, the members' periodic status reports. Failures that are no longer reported count
//! as over after `PAIR_WITHIN` (15 s) for a continuous job, and after `STREAK_WITHIN` (10 min) for
//! a scheduled one. An attempt that hangs is stored as a `Run` without `has_exact_until`.

mod finder;
mod other_jobs;

use std::time::Duration;

use self::finder::Finder;
use super::leaderships::Leaderships;
use super::runs::Run;
use super::series::{PAIR_WITHIN, STREAK_WITHIN};
use crate::Name;
use crate::moment::Moment;
use hustings::internal::conditions::ConditionKind::{
    self, JobFailing, JobGaveUp, JobOverdue, WorkStuck,
};

/// The longest delay that is expected before failed work restarts.
pub(crate) const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// How much too early progress can be dated: by one lease renewal, if the work runs in a client of
/// the socket of `hustings run`.
const PROGRESS_LEAD: Duration = Duration::from_millis(1500);

/// The time from a job's first failed attempt until its next success.
#[derive(Debug)]
pub(crate) struct FailingJob {
    pub(crate) job: Name,
    pub(crate) from: Moment,
    pub(crate) until: Moment,
    /// The last time before `from` at which it is known to have worked; zero if there is none.
    pub(crate) worked_until: Moment,
    pub(crate) sequel: Sequel,
    /// The failed attempts, each with the index of its era (leadership). There is at least one.
    pub(crate) failures: Vec<(usize, Run)>,
    /// Whether only this job failed: another one worked meanwhile.
    pub(crate) others_worked: bool,
    /// The first success of any job after the last failure of this one, if it is continuous.
    pub(crate) next_success: Option<Moment>,
    /// The times in which its attempts reported no progress.
    silences: Vec<(Moment, Moment)>,
    /// A continuous job records no success.
    is_continuous: bool,
    /// Whether the leader has reported that a run gave up.
    has_given_up: bool,
    /// Since when the next attempt of a scheduled job has run, if the records show that it does.
    retried_at: Option<Moment>,
}

/// The state of a job after its last recorded failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sequel {
    StillFailing,
    Recovered,
    /// Its retry still runs, and has clearly outlasted the attempts that failed.
    Retrying,
    /// A leader followed whose records are missing.
    Unrecorded,
}

/// Returns the failures of all jobs, in the order of their starts.
pub(crate) fn failing_jobs(known: Leaderships<'_>) -> Vec<FailingJob> {
    let mut finder = Finder::new(known);
    for event in known.events {
        finder.apply(event);
    }
    finder.finish()
}

impl FailingJob {
    /// Ends failures that no record has ended. They last until the end of the evidence, unless a
    /// retry has run for much longer than any attempt took to fail.
    fn at_end(self, known: Leaderships<'_>) -> FailingJob {
        if self.is_retry_running(known) {
            FailingJob { sequel: Sequel::Retrying, ..self }
        } else {
            FailingJob { until: known.span().1, ..self }
        }
    }

    /// Whether the last leader still runs a retry that has clearly outlasted the failed attempts.
    fn is_retry_running(&self, known: Leaderships<'_>) -> bool {
        let is_reported = known.conditions.open().any(|it| it.jobs().contains(&self.job));
        if self.is_continuous || is_reported {
            return false;
        }

        let era = known.eras.last().filter(|era| era.until.is_none() && era.runs.is_open());
        let Some(work_began) = era.and_then(|era| era.work_began) else { return false };
        let Some(retried) = self.retried_at else { return false };

        let longest = self.failures.iter().map(|(_, run)| run.lasted()).max().unwrap_or_default();
        known.span().1.since(retried.max(work_began)) > 2 * longest + BACKOFF_MAX
    }

    /// Applies a leader's sign of life, and returns whether the job is still failing. That has a
    /// time limit, since a job that is no longer declared never succeeds again.
    fn goes_on(&mut self, at: Moment, reports: impl Fn(ConditionKind) -> bool) -> bool {
        if self.is_continuous {
            if reports(WorkStuck) {
                self.until = at;
            }
            return reports(JobFailing) || at.since(self.until) <= PAIR_WITHIN;
        }

        // Only a success ends the condition `JobGaveUp`. Its end therefore shows a success whose
        // span was not sampled.
        let had_given_up = std::mem::replace(&mut self.has_given_up, reports(JobGaveUp));
        if had_given_up && !self.has_given_up {
            return false;
        }

        if self.has_given_up || reports(JobOverdue) {
            self.until = at;
        }
        at.since(self.until) <= STREAK_WITHIN
    }

    fn end(self, until: Moment) -> FailingJob {
        FailingJob { until, sequel: Sequel::Recovered, ..self }
    }

    /// Ends the failures without a recorded success, no later than `at`, and estimates both ends.
    /// `wait` is the longest time that a retry took to fail. The fault may have begun that long
    /// before the first failure, and lasted for a backoff and that long after the last.
    fn recover(self, at: Moment) -> FailingJob {
        let between = self.failures.iter().skip(1).filter_map(|(_, run)| run.waited);
        let wait = between.max().unwrap_or_default();
        let (_, first) = &self.failures[0];
        let first = first.until;

        let backoff = self.until.since(first).clamp(BACKOFF_MAX / 5, BACKOFF_MAX);
        let until = self.until.after(backoff + wait).min(at);
        FailingJob { from: self.from.min(first.before(wait)), ..self }.end(until)
    }
}
