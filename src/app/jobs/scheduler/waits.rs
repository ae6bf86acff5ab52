//! Publishes what each job waits for: to the status at once, and to the observers if it lasts.

use super::{CLOCK_CHECK_INTERVAL, Scheduler};
use crate::app::jobs::machine::Now;
use crate::observe::codes::WaitCode;
use crate::observe::job_table::WallTime;
use crate::observe::reports::JobWaiting;
use crate::observe::status::job_wait::JobWait;
use crate::raft::types::Time;

#[derive(Debug, Clone, Default)]
pub(super) struct Tracked {
    wait: Option<JobWait>,
    /// When the code of `wait` last changed.
    since: Time,
    is_reported: bool,
    /// The last reported wait, if it was *unusual*: for anything other than the job's due time.
    unusual: Option<WaitCode>,
    /// The next run, if the job has run for earlier due times while a clock was far ahead.
    skips_until: Option<WallTime>,
}

impl Scheduler<'_> {
    pub(super) fn publish_waits(&mut self, now: Now) {
        let session = &self.lead.session;
        for (job, spec) in self.plan.jobs.iter().enumerate() {
            let wait = self.wait_of(job, now);
            let tracked = &mut self.waits[job];
            if self.machine.has_run_far_ahead(job, now) {
                tracked.skips_until =
                    wait.filter(|it| it.code == WaitCode::Clock).and_then(|it| it.until);
            }
            if tracked.set(wait, now.monotonic) {
                session.link.running_work.set_job_wait(&spec.name, wait);
            }

            if !tracked.is_reported && tracked.take_report(now.monotonic) {
                let waits_for = wait.map_or(WaitCode::Nothing, |wait| wait.code).code().into();
                let until = wait.and_then(|wait| wait.until).map(|until| until.to_string());
                session.report(JobWaiting { job: spec.name.clone(), waits_for, until });
            }
        }
    }

    pub(super) fn withdraw_waits(&self) {
        let work = &self.lead.session.link.running_work;
        self.plan.names().for_each(|job| work.set_job_wait(job, None));
    }

    /// Whether a job waits for something that no timer ends, or that is yet to be reported.
    pub(super) fn has_unusual_wait(&self) -> bool {
        self.waits.iter().any(|tracked| match tracked.wait.map(|wait| wait.code) {
            None | Some(WaitCode::DueTime) => false,
            Some(code) => code == WaitCode::Clock || !tracked.is_reported,
        })
    }

    fn wait_of(&self, job: usize, now: Now) -> Option<JobWait> {
        let (admission, is_ordered) = self.admitted; // `is_ordered`: somebody asked for the hold.
        let (code, until) = self.machine.wait_of(job, now, admission, self.write.is_some())?;
        let until = match code {
            WaitCode::SetUp => self.set_up_deadline().map(|at| now.wall + at.since(now.monotonic)),
            _ => until,
        };
        let code = match code {
            WaitCode::Lease if !self.store.is_usable => WaitCode::Table,
            WaitCode::DueTime if until == self.waits[job].skips_until => WaitCode::Clock,
            code => code,
        };

        // `held_since` is when the job first became due, if it is held back without an order.
        let schedule = self.plan.jobs[job].schedule.as_ref();
        let due: Option<WallTime> = match code {
            WaitCode::Clock => schedule.map(|schedule| schedule.after(now.wall)),
            WaitCode::Handover | WaitCode::Move if !is_ordered => Some(now.wall),
            _ => None,
        };
        let before = self.waits[job].wait.and_then(|wait| wait.held_since);
        let held_since = due.map(|due| due.min(before.unwrap_or(due)));
        Some(JobWait { code, until, held_since })
    }
}

impl Tracked {
    /// Returns whether the wait has changed.
    fn set(&mut self, wait: Option<JobWait>, now: Time) -> bool {
        if wait.map(|wait| wait.code) != self.wait.map(|wait| wait.code) {
            self.since = now;
            self.is_reported = false;
        }
        std::mem::replace(&mut self.wait, wait) != wait
    }

    /// Returns whether to report the job's state now, and notes that. An unusual wait is reported
    /// once it has lasted, which the commit before a healthy run does not. Its end is reported
    /// too, when the job starts or waits for its due time again. A brief other wait is no end.
    fn take_report(&mut self, now: Time) -> bool {
        let unusual = self.wait.map(|wait| wait.code).filter(|code| *code != WaitCode::DueTime);
        let is_new = unusual != self.unusual;

        self.is_reported =
            !is_new || unusual.is_none() || now.since(self.since) >= CLOCK_CHECK_INTERVAL;
        if self.is_reported {
            self.unusual = unusual;
        }
        self.is_reported && is_new
    }
}

#[cfg(test)]
mod tests {
    use super::WaitCode::{Commit, DueTime, Turn};
    use super::*;

    #[test]
    fn a_wait_is_reported_once_although_brief_ones_interrupt_it() {
        let (mut tracked, mut now, mut reported) = (Tracked::default(), Time::default(), vec![]);
        for code in [DueTime, Turn, Turn, Commit, Turn, Turn, Commit, Turn, Turn, DueTime] {
            tracked.set(Some(JobWait { code, until: None, held_since: None }), now);
            if !tracked.is_reported && tracked.take_report(now) {
                reported.push(code);
            }
            now = now + CLOCK_CHECK_INTERVAL;
        }
        assert_eq!(reported, [Turn, DueTime]);
    }
}
