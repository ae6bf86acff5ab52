//! Records which jobs are involved when the work fails or falls silent.
//!
//! The member cannot see which job kills or blocks a process. It records the jobs that were in
//! progress, and leaves the choice to the operator.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use super::RunningWork;
use crate::observe::codes::ConditionCause;
use crate::observe::job_table::WallTime;
use crate::observe::work_state::WorkFailure;

/// The facts around a failure or a stall of the work.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Circumstances {
    /// `Died` or `Blocked`, if the whole process was affected.
    pub(crate) cause: Option<ConditionCause>,
    /// The job whose own failure it is, or the jobs that have stalled.
    pub(crate) jobs: Vec<String>,
    /// With a `cause`: the jobs whose attempts were in progress.
    pub(crate) in_progress: Vec<String>,
    /// For a blocked client that has time left: when that time ends.
    pub(crate) until: Option<WallTime>,
}

/// The facts that the present run of the work has collected so far.
#[derive(Debug, Default)]
pub(super) struct Observed {
    /// The job whose failure makes the scheduler give up its leadership.
    failed_job: Option<String>,
    /// The jobs whose attempts have ended with their process or their lease.
    cut_off: BTreeSet<String>,
    /// While the client is frozen or blocked: the jobs that were in progress when that began.
    block: Option<Vec<String>>,
    /// When the client counts as hung, if it stays silent.
    silence_deadline: Option<WallTime>,
}

impl Circumstances {
    fn of_block(in_progress: Vec<String>) -> Circumstances {
        let cause = Some(ConditionCause::Blocked);
        Circumstances { cause, in_progress, ..Circumstances::default() }
    }

    /// Keeps only the jobs that were also in progress at an `earlier` failure of the same kind.
    pub(crate) fn narrow_by(&mut self, earlier: &Circumstances) {
        if self.cause == earlier.cause {
            self.in_progress.retain(|job| earlier.in_progress.contains(job));
        }
    }
}

impl RunningWork {
    pub(crate) fn record_block(&self, is_blocked: bool) {
        let block = is_blocked.then(|| self.job_names());
        self.observed.lock().block = block;
    }

    pub(crate) fn record_silence_deadline(&self, deadline: WallTime) {
        self.observed.lock().silence_deadline = Some(deadline);
    }

    /// Returns the circumstances of the present stall, if there is one.
    pub(crate) fn stall(&self) -> Option<Circumstances> {
        self.stalled_since()?;

        let block = self.observed.lock().block.clone();
        if block.is_some() || self.has_lapsed() {
            let is_over = self.running.lock().iter().any(|it| it.stalled.load(Ordering::Relaxed));
            let until = if is_over { None } else { self.observed.lock().silence_deadline };
            let in_progress = block.unwrap_or_else(|| self.job_names());
            return Some(Circumstances { until, ..Circumstances::of_block(in_progress) });
        }

        let running = self.running.lock();
        let stalled = running.iter().filter(|work| work.is_stalled());
        let jobs = stalled.filter_map(|work| work.purpose().job.clone()).collect();
        Some(Circumstances { jobs, ..Circumstances::default() })
    }

    /// Returns the block in which the job's last failed attempt on this member timed out.
    pub(crate) fn block_of(&self, job: &str) -> Option<Circumstances> {
        Some(Circumstances::of_block(self.own_attempts().get(job)?.block.clone()?))
    }

    /// Ends the present run of the work. Returns its circumstances, which matter if it has failed.
    pub(crate) fn take_circumstances(&self, failure: Option<&WorkFailure>) -> Circumstances {
        let Observed { failed_job, mut cut_off, block, .. } =
            std::mem::take(&mut *self.observed.lock());

        // The member may have killed the client because it was blocked.
        if let Some(in_progress) = block {
            return Circumstances::of_block(in_progress);
        }
        if failure.is_some_and(WorkFailure::is_death) {
            cut_off.extend(self.job_names());
            return Circumstances {
                cause: Some(ConditionCause::Died),
                jobs: Vec::from_iter(failed_job),
                in_progress: Vec::from_iter(cut_off),
                until: None,
            };
        }

        let Some(job) = failed_job else { return Circumstances::default() };
        self.block_of(&job).unwrap_or(Circumstances { jobs: vec![job], ..Circumstances::default() })
    }
}

#[cfg(feature = "jobs")]
impl RunningWork {
    pub(crate) fn record_failed_job(&self, job: &str) {
        self.observed.lock().failed_job = Some(job.to_owned());
    }

    pub(crate) fn record_cut_off(&self, job: &str) {
        self.observed.lock().cut_off.insert(job.to_owned());
    }

    /// Records that an attempt of the job has exceeded its timeout, and whether a block explains that.
    pub(crate) fn record_job_timeout(&self, job: &str) {
        let block = self.observed.lock().block.clone();
        self.own_attempts().entry(job.to_owned()).or_default().block = block;
    }
}
