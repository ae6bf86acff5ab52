//! Named jobs, scheduled or continuous, that run under one leadership and survive its end.
//!
//! The [guide](crate::guide::schedules) has an example, the forms of a schedule, and the promise.

pub(crate) mod attempt;
mod capacity;
mod due_times;
mod health;
mod history;
mod isolation;
mod log;
mod machine;
pub(crate) mod plan;
mod policy;
mod requests;
pub(super) mod runtime;
mod schedule;
pub(crate) mod scheduler;
mod serve;
mod span;
mod store;
mod tasks;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt;
use std::future::ready;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

pub use crate::member::elector::job_orders::JobOrderError;
#[doc(no_inline)]
pub use crate::observe::status::JobOrder;
pub use plan::JobError;
#[cfg(feature = "service")]
pub(in crate::app) use requests::require_job;
pub use requests::{Admission, KeptMember, RequestGuard, Requests};

use crate::host::error_text;
use crate::member::elector::{BoxError, Elector, Leadership};
use crate::raft::message::STATUS_LEN_MAX;
use plan::Plan;

type WorkFuture = Pin<Box<dyn Future<Output = Result<(), BoxError>> + Send>>;

/// The code of a job.
#[derive(Clone)]
struct Work {
    call: Arc<dyn Fn(Leadership, Run) -> WorkFuture + Send + Sync>,
    /// The call does all the work, and returns a future that is ready.
    is_blocking: bool,
}

/// A named job. [`Jobs::new`] validates it.
#[derive(Clone)]
#[must_use]
pub struct Job {
    name: String,
    schedule: Option<String>,
    timeout: Option<Duration>,
    attempts: Option<u32>,
    retry_for: Option<Duration>,
    work: Work,
    /// Set for the job that serves them.
    requests: Option<Requests>,
}

/// The due time and the attempt for which a scheduled job is called.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Run {
    /// The scheduled time, which all attempts of the run share. Key the run's writes on it.
    pub due: SystemTime,
    /// The number of this attempt, from 1.
    pub attempt: u32,
}

/// A validated list of jobs. Clones share it.
#[derive(Clone)]
pub struct Jobs {
    plan: Arc<Plan>,
    work: Arc<[Work]>,
    /// A member declares these jobs for as long as this lives.
    names: Arc<BTreeSet<String>>,
}

impl Job {
    /// Returns a job that runs `work` once for each due time of the
    /// [`schedule`](crate::guide::schedules#schedules), such as `30 2 * * *` or `15m`.
    ///
    /// If a cron expression restricts both day fields, either may match; `*/1` restricts nothing.
    /// A fixed time in an hour that daylight saving skips runs at the end of that hour. In a
    /// repeated hour, it runs the first time. A `*` or a step in the minute or hour field follows
    /// the elapsed time instead.
    ///
    /// A handover does not ask a run to stop: its [`Leadership`] stays valid until the drain limit.
    /// An error or a panic is retried, except for the error [`GiveUp`](crate::GiveUp).
    pub fn scheduled<F, Fut>(name: impl Into<String>, schedule: impl Into<String>, work: F) -> Job
    where
        F: Fn(Leadership, Run) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let work =
            Work { call: Arc::new(move |lead, run| Box::pin(work(lead, run))), is_blocking: false };
        Job {
            name: name.into(),
            schedule: Some(schedule.into()),
            timeout: None,
            attempts: None,
            retry_for: None,
            work,
            requests: None,
        }
    }

    /// Returns a job that runs `work` for as long as this member leads.
    ///
    /// If it ends before it is asked to stop, it has failed, and starts again after a backoff. The
    /// error [`GiveUp`](crate::GiveUp) instead ends all jobs, and [`Jobs::run`] returns it.
    pub fn continuous<F, Fut>(name: impl Into<String>, work: F) -> Job
    where
        F: Fn(Leadership) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        Job { schedule: None, ..Job::scheduled(name, "", move |lead, _| work(lead)) }
    }

    /// Like [`Job::scheduled`], for code that blocks, such as a synchronous database client. Each
    /// attempt gets a thread, and **its retry waits for that thread**, unlike for one that an async
    /// job has started with `spawn_blocking`.
    ///
    /// A thread cannot be cancelled, so check [`Leadership::is_valid`] between steps. One that runs
    /// on for 10 s after that turns false is [stuck](crate::guide::work#stuck-work), and the retry
    /// then starts on another member.
    pub fn blocking<F>(name: impl Into<String>, schedule: impl Into<String>, work: F) -> Job
    where
        F: Fn(Leadership, Run) -> Result<(), BoxError> + Send + Sync + 'static,
    {
        let mut job = Job::scheduled(name, schedule, move |lead, run| ready(work(lead, run)));
        job.work.is_blocking = true;
        job
    }

    /// Like [`Job::continuous`], for a loop that blocks. It runs as under [`Job::blocking`].
    pub fn blocking_continuous<F>(name: impl Into<String>, work: F) -> Job
    where
        F: Fn(Leadership) -> Result<(), BoxError> + Send + Sync + 'static,
    {
        let mut job = Job::continuous(name, move |lead| ready(work(lead)));
        job.work.is_blocking = true;
        job
    }

    /// Sets the longest attempt of a scheduled job, or the longest time between two calls of
    /// [`Leadership::alive`] in a continuous one. Past it, the job's future is dropped, and the
    /// attempt has failed. Without this, the member's `work_timeout` applies to the job.
    ///
    /// A continuous job also gets this time to stop in a [move that can
    /// wait](crate::guide::schedules#moves-that-can-wait), such as `hustings drain`.
    pub fn timeout(mut self, limit: Duration) -> Job {
        self.timeout = Some(limit);
        self
    }

    /// Sets how often a scheduled run may start before it gives up; 1 means at most once. Every
    /// start counts, even one that a deploy cuts off. Without this, a run has three attempts, and
    /// deploys use none of them.
    pub fn attempts(mut self, attempts: u32) -> Job {
        self.attempts = Some(attempts);
        self
    }

    /// Keeps retrying a scheduled run for this long after its first failure, but not past its next
    /// due time. Set it above the longest outage that a run should survive: the three default
    /// attempts span at most ten minutes. A run still gets those three. With [`Job::attempts`], it ends at
    /// whichever limit comes first.
    pub fn retry_for(mut self, window: Duration) -> Job {
        self.retry_for = Some(window);
        self
    }
}

impl Jobs {
    /// Validates a list of 1 to 128 jobs.
    ///
    /// # Errors
    /// [`JobError`] for the first invalid job, such as one with an impossible or ambiguous schedule.
    pub fn new(jobs: impl IntoIterator<Item = Job>) -> Result<Jobs, JobError> {
        let mut plan = Plan::default();
        let mut work = Vec::new();
        for job in jobs {
            let schedule = job.schedule.as_deref();
            plan.add_retrying(&job.name, schedule, job.timeout, job.attempts, job.retry_for)?;
            plan.jobs[work.len()].is_blocking = job.work.is_blocking;
            if let Some(requests) = &job.requests {
                requests.complete(&mut plan)?;
            }
            work.push(job.work);
        }

        if work.is_empty() {
            return Err(JobError("the list of jobs is empty: declare at least one".to_owned()));
        }
        let names = Arc::new(plan.names().map(str::to_owned).collect());
        Ok(Jobs { plan: Arc::new(plan), work: work.into(), names })
    }

    /// Tells a member that it would run these jobs, until this list and its clones are dropped. It
    /// then raises the condition `job_undeclared` if its leader lacks one of them.
    ///
    /// `Service::run_jobs` calls this. Without it, a member knows its jobs only once it has led.
    pub fn declare(&self, elector: &Elector) {
        elector.declare_jobs(&self.names);
    }

    /// Use this instead of `Service::run_jobs` in a test cluster, or with a bare
    /// [`Elector`]. Pass `|lead| jobs.run(lead)` as the work, which then runs the
    /// jobs under one leadership.
    ///
    /// Each attempt is a task of the current tokio runtime. This returns `Ok` when it was asked to
    /// stop and all attempts have ended.
    ///
    /// # Errors
    /// A job's failure if another member should try, which moves leadership. Also an error if another
    /// list of jobs runs under this leadership.
    ///
    /// # Cancel safety
    /// Not cancel safe: dropping the future cancels the attempts where they stand.
    pub fn run(
        &self,
        lead: Leadership,
    ) -> impl Future<Output = Result<(), BoxError>> + Send + use<> {
        lead.session.link.running_work.declare_jobs(&self.names);
        tasks::run(self.clone(), lead)
    }
}

impl fmt::Debug for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Job")
            .field("name", &self.name)
            .field("schedule", &self.schedule)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for Jobs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.plan.names()).finish()
    }
}

/// Shortens an error for the job table, the journal and spans.
fn short_error(text: &str) -> String {
    error_text::shortened(text, STATUS_LEN_MAX)
}
