//! The state of a group's work and jobs, which the work, the scheduler and the driver share.
//!
//! Work is *silent* if its regular reports have stopped. It is *stalled* if it has exceeded its
//! timeout or let a socket's lease lapse. If it runs on although it was cancelled, it is *overdue*
//! while it has own time left, and *stuck* after that.

mod circumstances;
mod pace;
mod progress_times;
pub(crate) mod requests_log;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

pub(crate) use self::circumstances::Circumstances;
use self::circumstances::Observed;
use self::pace::Pace;
use self::progress_times::ProgressTimes;
use self::requests_log::RequestsLog;
use super::stay::Stay;
use crate::host::debug::debug_in_one_line;
use crate::host::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use crate::observe::codes::ApplicationCode;
use crate::observe::codes::RequestsCode;
use crate::observe::conditions::ConditionKind;
use crate::observe::conditions::table::REQUESTS_JOB;
use crate::observe::gauges::requests::RequestCounts;
use crate::observe::gauges::{JobSummary, WorkProbe, WorkReading};
use crate::observe::observer::STATUS_LEN_MAX;
use crate::observe::reports::Progress;
use crate::observe::status::job_wait::JobWait;
use crate::observe::work_state::{WorkFailure, WorkState};
use crate::raft::types::{Term, Time, truncated};

/// The progress of the application's work in one group on this node. Each call of `while_leader`
/// or `campaign` that leads is one instance of work, and so is each running attempt of a job.
#[derive(Default)]
pub(crate) struct RunningWork {
    running: Mutex<Vec<Arc<Liveness>>>,
    /// The number of stalled instances. Atomic, so that the heartbeat path takes no lock.
    stalled: AtomicUsize,
    /// The number of instances that run on although they were cancelled.
    overruns: AtomicUsize,
    /// A `Service` runs the work: each attempt gets a thread, and a stuck one fails `/live`.
    is_service: AtomicBool,
    /// The `Service` has begun to stop, so its tokio runtime may shut down at any time.
    #[cfg(feature = "jobs")]
    is_service_stopping: AtomicBool,
    /// When work last exceeded a limit at which it is stopped, while no handover had begun.
    timed_out_at: AtomicU64,
    summary: Mutex<WorkSummary>,
    /// Why the scheduler on this leader cannot use the job table.
    job_table_problem: Mutex<Option<String>>,
    /// The lists of jobs that this member would run as leader. Each counts until it is dropped.
    own_jobs: Mutex<Vec<Weak<BTreeSet<String>>>>,
    /// The jobs that the scheduler on this leader does not run now.
    job_waits: Mutex<BTreeMap<String, JobWait>>,
    /// Whether `job_table_problem`, `own_jobs` or a wait's `held_since` has an unread change.
    jobs_changed: AtomicBool,
    jobs: Mutex<JobSummary>,
    own_attempts: Mutex<BTreeMap<String, OwnAttempts>>,
    observed: Mutex<Observed>,
    /// Set if this member has a `Requests`.
    request_counts: OnceLock<Arc<RequestCounts>>,
    pub(crate) stay: Stay,
    requests: Mutex<Option<Box<RequestsLog>>>,
}

debug_in_one_line!(RunningWork);

/// A job's last success and failure on this member. The job table does not keep these for each
/// member, and forgets a failure when the retry succeeds.
#[derive(Debug, Clone, Default)]
pub(crate) struct OwnAttempts {
    pub(crate) succeeded: Option<Time>,
    pub(crate) failed: Option<(Time, String)>,
    /// If that failure is a timeout in a block of the client: the jobs that were in progress.
    pub(crate) block: Option<Vec<String>>,
}

/// The lifecycle of a group's work, as the driver publishes it.
#[derive(Debug, Clone, Default)]
pub(crate) struct WorkSummary {
    pub(crate) state: WorkState,
    /// The failures since this process started.
    pub(crate) failures: u64,
    pub(crate) last_failure: Option<FailedRun>,
    /// When work was last ended by force.
    pub(crate) last_killed: Option<Time>,
    /// Whether the condition `work_failing` holds.
    pub(crate) is_failing: bool,
    /// Whether the condition `work_stuck` holds.
    pub(crate) is_stuck: bool,
    /// `None` without a standby command.
    pub(crate) command: Option<Box<CommandSummary>>,
    pub(crate) application_fault: Option<ConditionKind>,
    /// `None` until the driver has judged the application.
    pub(crate) application: Option<ApplicationCode>,
}

/// The state of the command that `hustings run --standby` keeps running.
#[derive(Debug, Clone, Default)]
pub(crate) struct CommandSummary {
    pub(crate) is_running: bool,
    pub(crate) exits: u64,
    pub(crate) last_exit: Option<FailedRun>,
}

/// A lasting reason why a member's application could not take over the work.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ApplicationFault {
    /// The standby command keeps exiting, most recently in this way.
    CrashLoop(WorkFailure),
    ClientsCrash,
    CommandFinished,
    NoClient,
    SocketLost,
    ServiceIdle,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FailedRun {
    pub(crate) at: Time,
    pub(crate) term: Term,
    pub(crate) failure: WorkFailure,
    pub(crate) circumstances: Box<Circumstances>,
}

/// The progress of one instance of work.
#[derive(Debug)]
pub(crate) struct Liveness {
    began: Time,
    /// The time from which a stall counts. The start, and a wait for a due time, set it too.
    alive_at: AtomicU64,
    stalled: AtomicBool,
    /// Like `alive_at`, but not advanced when a socket's holder only renews its lease.
    active_at: AtomicU64,
    /// A socket's holder has let its lease run out, so it may not act. This counts as a stall.
    lapsed: AtomicBool,
    purpose: Mutex<Purpose>,
    pub(crate) pace: Pace,
    /// The name of the work, once it is overdue or stuck.
    overrun: OnceLock<String>,
    is_stuck: AtomicBool,
    pub(crate) reported: ProgressTimes,
}

/// The state of cancelled work that still runs. Public only for `hustings run`, and not part of the
/// API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Overrun {
    /// It has own time left, so it may be a healthy call that takes long.
    Overdue,
    /// Its own time has passed.
    Stuck,
}

/// The facts that the user has declared about an instance of work.
#[derive(Debug, Default)]
pub(crate) struct Purpose {
    pub(crate) job: Option<String>,
    /// Whether the user has limited its time without progress.
    pub(crate) must_progress: bool,
    /// Whether the user has limited its duration, or its time without progress.
    pub(crate) has_time_limit: bool,
    /// Whether it is an attempt of a scheduled run.
    pub(crate) is_run: bool,
    /// Whether it only schedules jobs. Their attempts are instances of their own.
    pub(crate) is_scheduler: bool,
}

/// An instance of work that reported progress regularly, until `since`.
#[derive(Debug, PartialEq)]
pub(crate) struct SilentWork {
    pub(crate) job: Option<String>,
    pub(crate) since: Time,
}

impl RunningWork {
    /// Returns when the application's work last reported progress, or else when it began. If
    /// several instances run, the earliest time is returned; if none runs, `None`.
    #[must_use]
    pub(crate) fn silent_since(&self) -> Option<Time> {
        self.running.lock().iter().map(|work| Time(work.active_at.load(Ordering::Relaxed))).min()
    }

    /// The oldest last report among the running instances that have reported progress.
    pub(crate) fn progressed_at(&self) -> Option<Time> {
        self.running.lock().iter().filter_map(|work| work.pace.last()).min()
    }

    /// Returns the silent instances, unless a stall or stuck work explains them.
    pub(crate) fn silent(&self, now: Time) -> Vec<SilentWork> {
        if self.has_lapsed() {
            return Vec::new();
        }

        let running = self.running.lock();
        running
            .iter()
            .filter(|work| !work.is_stalled() && work.overrun.get().is_none())
            .filter_map(|work| {
                let since = work.pace.stopped_at(now)?;
                Some(SilentWork { job: work.purpose().job.clone(), since })
            })
            .collect()
    }

    /// Whether a socket's holder has let its lease run out, so that no work may act.
    pub(crate) fn has_lapsed(&self) -> bool {
        self.stalled.load(Ordering::Relaxed) > 0
            && self.running.lock().iter().any(|work| work.lapsed.load(Ordering::Relaxed))
    }

    pub(crate) fn set_lapsed(&self, work: &Liveness, has_lapsed: bool) {
        work.lapsed.store(has_lapsed, Ordering::Relaxed);
        self.count_faults(&self.running.lock());
    }

    /// Returns when work that has exceeded its progress timeout last reported progress: the
    /// earliest time, if several instances have stalled. Returns `None` if none has stalled.
    #[must_use]
    pub(crate) fn stalled_since(&self) -> Option<Time> {
        if self.stalled.load(Ordering::Relaxed) == 0 {
            return None;
        }
        let running = self.running.lock();
        running.iter().filter(|work| work.is_stalled()).map(|work| work.alive_at()).min()
    }

    /// Returns the driver's summary, corrected by the running instances: the driver lags slightly.
    pub(crate) fn summary(&self) -> WorkSummary {
        let mut summary = self.summary.lock().clone();
        summary.state = match (self.count() > 0, summary.state) {
            (true, _) if self.stalled_since().is_some() => WorkState::Stalled,
            (true, WorkState::Stopping) => WorkState::Stopping,
            (true, _) => WorkState::Running,
            (false, WorkState::Running | WorkState::Stopping) => WorkState::Waiting,
            (false, state) => state,
        };
        summary
    }

    #[cfg(feature = "jobs")]
    pub(crate) fn set_job_table_problem(&self, problem: Option<String>) {
        *self.job_table_problem.lock() = problem;
        self.jobs_changed.store(true, Ordering::Release);
    }

    pub(crate) fn job_table_problem(&self) -> Option<String> {
        self.job_table_problem.lock().clone()
    }

    #[cfg(feature = "jobs")]
    pub(crate) fn declare_jobs(&self, names: &Arc<BTreeSet<String>>) {
        let added = Arc::downgrade(names);
        let mut lists = self.own_jobs.lock();
        lists.retain(|list| list.strong_count() > 0 && !list.ptr_eq(&added));
        lists.push(added);
        self.jobs_changed.store(true, Ordering::Release);
    }

    #[cfg(feature = "jobs")]
    pub(crate) fn set_job_wait(&self, job: &str, wait: Option<JobWait>) {
        let mut waits = self.job_waits.lock();
        let before = match wait {
            Some(wait) => waits.insert(job.to_owned(), wait),
            None => waits.remove(job),
        };
        if before.and_then(|wait| wait.held_since) != wait.and_then(|wait| wait.held_since) {
            self.jobs_changed.store(true, Ordering::Release);
        }
    }

    pub(crate) fn job_wait(&self, job: &str) -> Option<JobWait> {
        self.job_waits.lock().get(job).copied()
    }

    pub(crate) fn own_jobs(&self) -> BTreeSet<String> {
        let lists = self.own_jobs.lock();
        lists.iter().filter_map(Weak::upgrade).flat_map(Arc::unwrap_or_clone).collect()
    }

    pub(crate) fn own_attempts(&self) -> MutexGuard<'_, BTreeMap<String, OwnAttempts>> {
        self.own_attempts.lock()
    }

    #[cfg(feature = "jobs")]
    pub(crate) fn declare_requests(&self) -> &Arc<RequestCounts> {
        self.request_counts.get_or_init(Arc::default)
    }

    pub(crate) fn requests(&self) -> MutexGuard<'_, Option<Box<RequestsLog>>> {
        self.requests.lock()
    }

    /// Returns the log of the term `led`, in which this member leads, or else that of the last term
    /// that it led. `None` without a `Requests`, and on a follower whose job has never run.
    pub(crate) fn requests_in(&self, led: Option<(Term, Time)>) -> Option<RequestsLog> {
        self.request_counts.get()?;
        let log = self.requests().as_deref().cloned();
        let Some((term, since)) = led else { return log };

        // No attempt runs that could report a pause.
        let mut log = log.filter(|log| log.term == term).unwrap_or(RequestsLog::new(term, since));
        let is_idle = matches!(log.state, RequestsCode::Starting | RequestsCode::Ended);
        match self.are_requests_paused() {
            true if is_idle => _ = log.record(since, RequestsCode::Paused, None),
            // The paused attempt still waits for its open requests.
            false if log.state == RequestsCode::Paused => log.state = RequestsCode::Stopping,
            _ => {}
        }
        Some(log)
    }

    pub(crate) fn are_requests_paused(&self) -> bool {
        let jobs = self.jobs().clone();
        jobs.declared().any(|(name, entry)| name == REQUESTS_JOB && entry.pause().is_some())
    }

    /// The number of continuous jobs that run, and are neither stalled nor stuck.
    pub(crate) fn continuous_count(&self) -> usize {
        let running = self.running.lock();
        let live = running.iter().filter(|it| !it.is_stalled() && it.overrun.get().is_none());
        live.map(|work| work.purpose()).filter(|it| it.job.is_some() && !it.is_run).count()
    }

    /// The jobs that have an attempt in progress.
    pub(crate) fn job_names(&self) -> Vec<String> {
        self.running.lock().iter().filter_map(|work| work.purpose().job.clone()).collect()
    }

    /// When the job's running attempt began.
    pub(crate) fn job_began_at(&self, job: &str) -> Option<Time> {
        Some(
            self.running
                .lock()
                .iter()
                .find(|work| work.purpose().job.as_deref() == Some(job))?
                .began,
        )
    }

    /// The last report of progress by the job's running attempt.
    pub(crate) fn job_progressed_at(&self, job: &str) -> Option<Time> {
        self.running
            .lock()
            .iter()
            .find(|work| work.purpose().job.as_deref() == Some(job))?
            .pace
            .last()
    }

    /// Whether a timeout limits the time without progress of the running job, or plain work.
    pub(crate) fn must_progress(&self, job: Option<&str>) -> bool {
        let running = self.running.lock();
        running
            .iter()
            .map(|work| work.purpose())
            .any(|it| it.must_progress && it.job.as_deref() == job)
    }

    /// Returns and clears `jobs_changed`. Lock-free, because every heartbeat calls it.
    pub(crate) fn take_jobs_changed(&self) -> bool {
        self.jobs_changed.swap(false, Ordering::Acquire)
    }

    /// Clone the summary before you read its table: the driver takes this lock too.
    pub(crate) fn jobs(&self) -> MutexGuard<'_, JobSummary> {
        self.jobs.lock()
    }

    pub(crate) fn progress(&self, now: Time) -> Progress {
        let running = self.running.lock();
        running
            .iter()
            .map(|work| work.reported.before(now))
            .fold(Progress::default(), Progress::merge)
    }

    pub(crate) fn has_time_limit(&self) -> bool {
        self.running.lock().iter().any(|work| work.purpose().has_time_limit)
    }

    pub(crate) fn record_timeout(&self, now: Time) {
        self.timed_out_at.fetch_max(now.0, Ordering::Relaxed);
    }

    #[cfg(feature = "service")]
    pub(crate) fn has_timed_out_since(&self, since: Time) -> bool {
        Time(self.timed_out_at.load(Ordering::Relaxed)) > since
    }

    /// Whether work from before `since` still has time: a scheduled run, or other work that has been
    /// silent since then. Runs without a limit count only if `awaits_unlimited`.
    #[cfg(feature = "service")]
    pub(crate) fn has_time_left(&self, since: Time, awaits_unlimited: bool) -> bool {
        let running = self.running.lock();
        let mut live = running.iter().filter(|it| !it.is_stalled() && it.overrun.get().is_none());
        live.any(|work| match *work.purpose() {
            Purpose { is_run: true, has_time_limit, .. } => {
                work.began <= since && (has_time_limit || awaits_unlimited)
            }
            Purpose { has_time_limit, .. } => has_time_limit && work.alive_at() <= since,
        })
    }

    pub(crate) fn count(&self) -> usize {
        self.running.lock().len()
    }

    /// Whether an attempt or plain work runs. A scheduler alone writes nothing that a lease protects.
    pub(crate) fn runs_application(&self) -> bool {
        self.running.lock().iter().any(|work| !work.purpose().is_scheduler)
    }

    /// The number of calls that work, without the attempts of jobs.
    pub(crate) fn calls(&self) -> usize {
        self.running.lock().iter().filter(|work| work.purpose().job.is_none()).count()
    }

    pub(crate) fn publish(&self, summary: WorkSummary) {
        *self.summary.lock() = summary;
    }

    pub(crate) fn begin(&self, now: Time) -> Arc<Liveness> {
        let work = Arc::new(Liveness {
            began: now,
            alive_at: AtomicU64::new(now.0),
            stalled: AtomicBool::new(false),
            active_at: AtomicU64::new(now.0),
            lapsed: AtomicBool::new(false),
            purpose: Mutex::default(),
            pace: Pace::default(),
            overrun: OnceLock::new(),
            is_stuck: AtomicBool::new(false),
            reported: ProgressTimes::new(),
        });
        self.running.lock().push(work.clone());
        work
    }

    /// Removes the work, and returns whether it was stalled, overdue or stuck.
    pub(crate) fn end(&self, work: &Arc<Liveness>) -> bool {
        let was_stalled = self.set_stalled(work, false) || work.is_stalled();

        let mut running = self.running.lock();
        running.retain(|running| !Arc::ptr_eq(running, work));
        self.count_faults(&running);
        was_stalled || work.overrun.get().is_some()
    }

    /// Work that is stuck stays so.
    pub(crate) fn set_overrun(&self, work: &Liveness, name: String, overrun: Overrun) {
        let running = self.running.lock();
        work.overrun.get_or_init(|| name);
        work.is_stuck.fetch_or(overrun == Overrun::Stuck, Ordering::Relaxed);
        self.count_faults(&running);
    }

    fn count_faults(&self, running: &[Arc<Liveness>]) {
        let overruns = running.iter().filter(|work| work.overrun.get().is_some()).count();
        self.overruns.store(overruns, Ordering::Relaxed);

        let stalled = running.iter().filter(|work| work.is_stalled()).count();
        self.stalled.store(stalled, Ordering::Relaxed);
    }

    /// Names the instances in that state, if there are any.
    pub(crate) fn names_of(&self, overrun: Overrun) -> Option<String> {
        if self.overruns.load(Ordering::Relaxed) == 0 {
            return None;
        }

        let running = self.running.lock();
        let is_stuck = overrun == Overrun::Stuck;
        let chosen = running.iter().filter(|it| it.is_stuck.load(Ordering::Relaxed) == is_stuck);
        let names: Vec<_> = chosen.filter_map(|work| work.overrun.get().cloned()).collect();
        (!names.is_empty()).then(|| truncated(&names.join(", "), STATUS_LEN_MAX).to_owned())
    }

    #[cfg(feature = "service")]
    pub(crate) fn mark_as_service(&self) {
        self.is_service.store(true, Ordering::Relaxed);
    }

    #[cfg(feature = "service")]
    pub(crate) fn mark_service_stopping(&self) {
        self.is_service_stopping.store(true, Ordering::Release);
    }

    #[cfg(feature = "jobs")]
    pub(crate) fn is_service_stopping(&self) -> bool {
        self.is_service_stopping.load(Ordering::Acquire)
    }

    pub(crate) fn is_service(&self) -> bool {
        self.is_service.load(Ordering::Relaxed)
    }

    /// Sets the stalled flag, and returns whether it changed. Ended work is never stalled.
    pub(crate) fn set_stalled(&self, work: &Arc<Liveness>, stalled: bool) -> bool {
        let running = self.running.lock();
        let runs = running.iter().any(|running| Arc::ptr_eq(running, work));
        let has_changed = runs && work.stalled.swap(stalled, Ordering::Relaxed) != stalled;
        if has_changed {
            self.count_faults(&running);
        }
        has_changed
    }
}

impl WorkProbe for RunningWork {
    fn read(&self) -> WorkReading {
        let summary = self.summary();
        WorkReading {
            state: summary.state,
            is_running: self.count() > 0 && !self.has_lapsed(),
            silent_since: self.silent_since(),
            failures: summary.failures,
            is_failing: summary.is_failing,
            is_stuck: summary.is_stuck,
            application_fault: summary.application_fault,
        }
    }

    fn read_requests(&self) -> Option<&RequestCounts> {
        self.request_counts.get().map(Arc::as_ref)
    }

    fn read_jobs(&self) -> JobSummary {
        self.jobs().clone()
    }

    fn read_own_jobs(&self) -> BTreeSet<String> {
        self.own_jobs()
    }
}

impl ApplicationFault {
    pub(crate) fn kind(&self) -> ConditionKind {
        match self {
            ApplicationFault::CrashLoop(_) | ApplicationFault::ClientsCrash => {
                ConditionKind::CommandFailing
            }
            ApplicationFault::CommandFinished
            | ApplicationFault::NoClient
            | ApplicationFault::ServiceIdle
            | ApplicationFault::SocketLost => ConditionKind::WorkAbsent,
        }
    }

    pub(crate) fn detail(&self) -> String {
        match self {
            ApplicationFault::CrashLoop(exit) => exit.to_string(),
            ApplicationFault::ClientsCrash => "its workers crash soon after they start".to_owned(),
            ApplicationFault::CommandFinished => {
                "the command exited with 0; --restart always would run it again".to_owned()
            }
            ApplicationFault::NoClient => "no client asks for leadership".to_owned(),
            ApplicationFault::ServiceIdle => {
                "its work gave up, or `Service::run` was not called".to_owned()
            }
            ApplicationFault::SocketLost => "its socket cannot be made again".to_owned(),
        }
    }
}

impl Liveness {
    /// Reports that the work is alive. Takes no lock and allocates nothing.
    pub(crate) fn renew(&self, now: Time) {
        self.restart_timeout(now);
        self.active_at.store(now.0, Ordering::Relaxed);
    }

    pub(crate) fn restart_timeout(&self, now: Time) {
        self.alive_at.fetch_max(now.0, Ordering::Relaxed);
    }

    pub(crate) fn purpose(&self) -> MutexGuard<'_, Purpose> {
        self.purpose.lock()
    }

    fn is_stalled(&self) -> bool {
        self.stalled.load(Ordering::Relaxed) || self.lapsed.load(Ordering::Relaxed)
    }

    pub(crate) fn alive_at(&self) -> Time {
        Time(self.alive_at.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_silent_work_is_reported() {
        let running_work = RunningWork::default();
        assert_eq!((running_work.silent_since(), running_work.stalled_since()), (None, None));
        let (first, second) = (running_work.begin(Time(10)), running_work.begin(Time(20)));
        first.renew(Time(30));
        assert_eq!(running_work.silent_since(), Some(Time(20)));
        assert!(running_work.set_stalled(&first, true) && !running_work.set_stalled(&first, true));
        assert_eq!(running_work.stalled_since(), Some(Time(30)));
        running_work.end(&first);
        assert_eq!(
            (running_work.silent_since(), running_work.stalled_since()),
            (Some(Time(20)), None)
        );
        running_work.end(&second);
        assert_eq!(running_work.silent_since(), None);
    }
}
