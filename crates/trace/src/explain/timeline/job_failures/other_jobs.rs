//! Decides whether a job failed alone: whether other jobs worked meanwhile.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{BACKOFF_MAX, FailingJob, PROGRESS_LEAD};
use crate::Name;
use crate::moment::Moment;

/// The evidence that jobs worked. Each list is in time order.
#[derive(Default)]
pub(super) struct OtherWork<'h> {
    pub(super) successes: Vec<Success<'h>>,
    /// The times of reported progress that no failed attempt accounts for. Progress names no job,
    /// so only these times show that another job worked.
    pub(super) progress: Vec<Moment>,
    pub(super) continuous: Vec<ContinuousCount>,
}

pub(super) struct Success<'h> {
    pub(super) at: Moment,
    pub(super) job: &'h Name,
}

/// The number of continuous jobs that ran at a leader's sign of life.
pub(super) struct ContinuousCount {
    pub(super) at: Moment,
    pub(super) jobs: u64,
}

/// The start and the end of each time in which a job failed, by job and in time order.
struct FailureTimes(BTreeMap<Name, Vec<(Moment, Moment)>>);

impl OtherWork<'_> {
    /// Forgets the progress from `from` to `until`, both included.
    pub(super) fn forget_progress(&mut self, from: Moment, until: Moment) {
        let recent = self.progress.split_off(self.progress.partition_point(|at| *at < from));
        self.progress.extend(recent.into_iter().filter(|at| *at > until));
    }

    /// Sets `others_worked` and `next_success`. `interval` is that of the signs of life.
    pub(super) fn mark(&self, all: &mut [FailingJob], interval: Duration) {
        let of_all = FailureTimes::of(all.iter());
        let of_continuous = FailureTimes::of(all.iter().filter(|it| it.is_continuous));

        for failing in all {
            failing.others_worked = self.has_success_during(failing, &of_all)
                || self.has_progress_during(failing)
                || self.has_continuous_job_beside(failing, &of_continuous, interval);

            if failing.is_continuous
                && let Some((_, last)) = failing.failures.last()
            {
                let mut later = self.successes_after(failing.from).iter().map(|it| it.at);
                failing.next_success = later.find(|at| *at > last.until);
            }
        }
    }

    fn successes_after(&self, at: Moment) -> &[Success<'_>] {
        &self.successes[self.successes.partition_point(|it| it.at <= at)..]
    }

    /// Jobs that share a fault begin to fail, and recover, one after the other. So the success of a
    /// job that fails too counts only far from both ends.
    fn has_success_during(&self, failing: &FailingJob, failures: &FailureTimes) -> bool {
        let FailingJob { from, until, .. } = *failing;
        self.successes_after(from).iter().take_while(|it| it.at < until).any(|success| {
            let is_midway = success.at.since(from).min(until.since(success.at)) > 2 * BACKOFF_MAX;
            is_midway || !failures.has_job(success.job, from, until)
        })
    }

    /// Whether other work reported progress while this job was surely down: in a silence of its
    /// attempts, or between its first failure and its last attempt.
    fn has_progress_during(&self, failing: &FailingJob) -> bool {
        let (_, first) = &failing.failures[0];
        let (_, last) = &failing.failures[failing.failures.len() - 1];
        let until =
            if last.has_exact_until { last.from } else { failing.until.before(PROGRESS_LEAD) };

        failing.silences.iter().chain([&(first.until, until)]).any(|(from, until)| {
            let next = self.progress.get(self.progress.partition_point(|at| at <= from));
            next.is_some_and(|at| at < until)
        })
    }

    /// Whether more continuous jobs ran than were failing. They record no success, and need not
    /// report progress.
    fn has_continuous_job_beside(
        &self,
        failing: &FailingJob,
        failures: &FailureTimes,
        interval: Duration,
    ) -> bool {
        // A brief failure may lie between two signs of life.
        let from = failing.from.min(failing.until.before(interval));
        let until = failing.until.max(failing.from.after(interval));

        let failed = failures.count_jobs(from, until);
        let later = &self.continuous[self.continuous.partition_point(|it| it.at < from)..];
        later.iter().take_while(|it| it.at <= until).any(|it| it.jobs > failed)
    }
}

impl FailureTimes {
    fn of<'f>(all: impl Iterator<Item = &'f FailingJob>) -> FailureTimes {
        let mut by_job = BTreeMap::<Name, Vec<_>>::new();
        for failing in all {
            by_job.entry(failing.job.clone()).or_default().push((failing.from, failing.until));
        }
        FailureTimes(by_job)
    }

    /// Whether `job` was failing at any time in this range.
    fn has_job(&self, job: &Name, from: Moment, until: Moment) -> bool {
        self.0.get(job).is_some_and(|times| any_meets(times, from, until))
    }

    /// Returns the number of jobs that were failing at any time in this range.
    fn count_jobs(&self, from: Moment, until: Moment) -> u64 {
        self.0.values().filter(|times| any_meets(times, from, until)).count() as u64
    }
}

fn any_meets(times: &[(Moment, Moment)], from: Moment, until: Moment) -> bool {
    let next = times.get(times.partition_point(|(_, end)| *end < from));
    next.is_some_and(|(start, _)| *start <= until)
}
