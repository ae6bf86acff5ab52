//! The public type with which a leader serves requests. `serve.rs` has its job, and `health.rs` its
//! check.

mod guard;

use std::fmt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Once};
use std::time::Duration;

pub use self::guard::{KeptMember, RequestGuard};
use super::Job;
use super::health::{self, HealthWatch};
use super::plan::{JobError, Plan, Serving};
use super::serve::{self, SetUp};
use crate::host::panics::remember_panics;
use crate::member::driver::Redirect;
use crate::member::elector::request_gate::RequestGate;
use crate::member::elector::{BoxError, Elector, Leadership};
use crate::member::work::watchdog;
use crate::observe::gauges::requests::RequestCounts;
use crate::raft::types::Time;

const JOB_NAME: &str = "requests";
/// A `drain_limit` that fits a long run is too long to refuse requests.
const FINISH_LIMIT: Duration = Duration::from_secs(30);
const SECOND_CHECK: &str = "this member has a second health check: call `Requests::with_check` once, with one function that checks everything";

/// Admits an application's requests on the leader, through deploys and failovers. It works with any
/// web framework. Clone it for the handlers, and pass its [`job`](Self::job) to `run_jobs`.
///
/// ```no_run
/// use std::time::Duration;
///
/// use hustings::jobs::{Admission, Job, Requests};
/// # use hustings::{BoxError, Elector, Leadership};
/// # async fn ping_database() -> Result<(), BoxError> { Ok(()) }
/// # async fn answer(_: &Leadership) -> String { String::new() }
///
/// fn declare(elector: &Elector) -> (Requests, Job) {
///     let requests = Requests::with_check(elector, ping_database);
///     let job = requests.job();
///     (requests, job)
/// }
///
/// async fn handle(requests: &Requests) -> (u16, String) {
///     match requests.admit_within(Duration::from_secs(10)).await {
///         Admission::Here(guard) => tokio::select! {
///             biased;
///             cause = guard.lease_lost() => (503, cause.to_string()),
///             text = answer(&guard) => (200, text),
///         },
///         Admission::Elsewhere(address) => (307, address),
///         Admission::Unavailable => (503, "no leader is ready".to_owned()),
///     }
/// }
/// ```
///
/// The leader admits requests as soon as its lease is exclusive, its check has passed, and its set-up
/// has ended. In a handover, it admits them until its other jobs have ended, and then waits for the
/// open ones. Its `/leader` answers 200 exactly while it admits requests.
///
/// The [guide](crate::guide::requests) has a whole service.
///
/// # Beside other jobs
///
/// - The `drain_limit` covers the jobs and the guards together. If a run or a step uses it up,
///   requests are admitted until 250 ms before the limit.
/// - While the check hangs on the leader alone, no scheduled run starts there. The successor makes
///   those runs up.
/// - If the check hangs, your continuous jobs probably hang on the same database. So they get only
///   0.5 s to stop, unless they are in a step of a `Task`. The next leader repeats what they had
///   not finished, as after a crash.
/// - Failing jobs cause fewer handovers, because each delays the requests. With a check, the leader
///   stays even if all its other jobs fail. Without one, it hands over only to a member whose work
///   has not failed in the last ten minutes.
/// - After `hustings job pause ADDRESS requests`, requests are refused until `resume`, and until
///   the open ones have ended. A leader that begins meanwhile runs no set-up, so if you have one,
///   its other jobs wait for the `resume` too.
///
/// # Gaps
///
/// `hustings stats` and `hustings render` count the time in which no member admitted requests as
/// time without work. Afterwards, `hustings status` shows the last gap with its cause. If that
/// began under a leader that has crashed or restarted since, only `hustings why` knows its length.
///
/// A check *flaps* once its result has changed more than six times without a pause of 30 s. The
/// member then records no further changes until the result has stayed the same for 30 s, and `why`
/// counts that whole time toward the gap's upper bound.
#[derive(Clone)]
#[must_use]
pub struct Requests {
    elector: Elector,
    gate: Arc<RequestGate>,
    health: HealthWatch,
    counts: Arc<RequestCounts>,
    set_up: Option<SetUp>,
    finish_limit: Duration,
    /// A mistake in the set-up is logged once, and not for each request.
    mistake_logged: Arc<Once>,
}

/// The answer of [`Requests::admit`] and [`Requests::admit_within`].
#[derive(Debug)]
#[must_use]
pub enum Admission {
    /// This member serves the request. Keep the guard while the request needs the leadership.
    Here(RequestGuard),
    /// Another member leads, and has set its `advertise` to this address. Redirect or forward the
    /// request there. That member may still be starting, so its handler should wait for admission.
    Elsewhere(String),
    /// Nobody is known to be ready. Answer 503, so that the client tries again.
    Unavailable,
}

/// Counts a call of `admit_within` as waiting, and records its time even if it is cancelled.
struct Wait<'a> {
    requests: &'a Requests,
    since: Time,
}

impl Requests {
    /// Returns the requests of this member. Their health check only requires that the current tokio
    /// runtime runs tasks, so that a deadlocked leader hands over.
    pub fn new(elector: &Elector) -> Requests {
        Requests::of(elector, health::watch(elector))
    }

    /// Like [`Requests::new`], with a check of what the answers need, such as a database.
    ///
    /// The member calls `check` each second, whether it leads or not, and four times a second while
    /// the check fails. A call that panics or takes 3.5 s has failed. The calls end when the member
    /// stops, or when all its `Requests` and their jobs are dropped. A member has one check: with a
    /// second, its jobs are refused.
    ///
    /// A leader admits no request from a failed check until the next that passes. If two or more
    /// checks in a row have failed over 2 s, it raises `job_failing` and becomes unfit, whatever
    /// [`Elector::set_fit`] says. It then hands over, but only to a member whose check passes, and
    /// gives its open requests 0.5 s. Scheduled runs in progress delay that, within the
    /// `drain_limit`. If the check recovers meanwhile, the leader stays.
    ///
    /// A leader also hands over if its checks fail more than a third of the time. Each check
    /// includes that of [`Requests::new`].
    ///
    /// # Panics
    /// Outside a tokio runtime, on which the check runs.
    pub fn with_check<F, Fut>(elector: &Elector, check: F) -> Requests
    where
        F: FnMut() -> Fut + Send + 'static,
        Fut: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let requests = Requests::of(elector, health::watch_check(elector, check));
        if requests.gate.check.lock().given > 1 {
            tracing::error!(target: "hustings::jobs", "{SECOND_CHECK}");
        }
        requests
    }

    /// Runs `set_up` on each new leader before it admits requests or starts any other job, once its
    /// check has passed. Enter the fence there, and load the state that the handlers and jobs need.
    /// It is dropped if the leadership ends first. Call this before [`job`](Self::job).
    ///
    /// The runs that become due during the set-up start after it, each with its whole timeout.
    ///
    /// An error, a panic or a hang is a failure of the job `requests`, and another member gets the
    /// work. If none is left to try, the set-up is repeated here.
    ///
    /// A set-up hangs if it does not end, or call [`Leadership::alive`], within the
    /// [`timeout`](Job::timeout) of its job. The default is the member's `work_timeout`, or else five
    /// minutes. Keep it below the time for which your handlers wait, or a hung set-up fails requests.
    pub fn with_set_up<F, Fut>(mut self, set_up: F) -> Requests
    where
        F: Fn(Leadership) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        self.gate.set_ups.fetch_add(1, Ordering::Relaxed);
        self.set_up = Some(Arc::new(move |lead| Box::pin(set_up(lead))));
        self
    }

    /// Sets how long open answers get to finish. Default 30 s. Call this before [`job`](Self::job).
    ///
    /// A handover waits this long for guards, and no member admits new requests meanwhile. The
    /// member's `drain_limit`, which counts from the handover's start, applies too. A stopping member
    /// waits this long for [`KeptMember`]s.
    pub fn finish_within(mut self, limit: Duration) -> Requests {
        self.finish_limit = limit;
        self
    }

    /// Returns the continuous job `requests`. Put it in one list with this member's other jobs.
    pub fn job(&self) -> Job {
        let Requests { elector, health, set_up, .. } = self.clone();
        let work = move |lead| serve::run(lead, elector.clone(), health.clone(), set_up.clone());
        Job { requests: Some(self.clone()), ..Job::continuous(JOB_NAME, work) }
    }

    /// Decides who serves one request. It never waits, and sends no message.
    ///
    /// The answer is the member's, so it is the same for each `Requests` of one elector. It never
    /// names this member's own address, or a leader whose process is known to be gone.
    pub fn admit(&self) -> Admission {
        self.count(self.decide())
    }

    /// Like [`admit`](Self::admit), but waits while the answer is [`Admission::Unavailable`]: for at
    /// most `limit`, or until the member has stopped. So a handover or a failover only delays the
    /// request. To ride out a crash, allow one lease plus the set-up.
    ///
    /// # Cancel safety
    /// Cancel safe: it only waits.
    pub async fn admit_within(&self, limit: Duration) -> Admission {
        let admission = match self.decide() {
            Admission::Unavailable if !limit.is_zero() => self.await_admission(limit).await,
            known => known,
        };
        self.count(admission)
    }

    /// Delays this member's stop, but no handover, until the result is dropped. Hold it for the whole
    /// of an answer that needs the leader again at its end, or that is being forwarded.
    ///
    /// If the member is told to stop meanwhile, it hands over at once, and fails its readiness probe.
    /// It still votes and names the leader, for at most [`finish_within`](Self::finish_within). If no
    /// other member wants to lead, it may lead again. It then admits requests, and starts no other job.
    ///
    /// The member leaves as soon as nothing keeps it, and a later call does not bring it back. So keep
    /// it also from the start until your load balancer has noticed the stop.
    pub fn keep_member(&self) -> KeptMember {
        KeptMember::new(&self.elector.driver().0.link)
    }

    fn of(elector: &Elector, health: HealthWatch) -> Requests {
        remember_panics();
        let (gate, work) = (elector.request_gate(), &elector.driver().0.running_work);
        if !gate.has_job() {
            work.stay.set_limit(FINISH_LIMIT);
        }

        Requests {
            elector: elector.clone(),
            gate: gate.clone(),
            health,
            counts: work.declare_requests().clone(),
            set_up: None,
            finish_limit: FINISH_LIMIT,
            mistake_logged: Arc::new(Once::new()),
        }
    }

    fn decide(&self) -> Admission {
        if let Some(pass) = self.gate.enter() {
            return Admission::Here(RequestGuard::new(pass));
        }

        // The last value of a stopped member may name a leader that is long gone.
        let (handle, _) = self.elector.driver();
        if handle.redirect.has_changed().is_err() {
            return Admission::Unavailable;
        }

        let redirect = handle.redirect.borrow().clone();
        match redirect {
            Redirect::To(address) => return Admission::Elsewhere(address.to_string()),
            Redirect::NotAdvertised => self.log_mistake(
                "this follower cannot send requests on, because the leader advertises no address: set `advertise` on every member",
            ),
            Redirect::OwnAddress => self.log_mistake(
                "this follower cannot send requests on, because the leader advertises the same address: give each member its own `advertise`",
            ),
            Redirect::Nowhere if !self.gate.has_job() && self.elector.leadership().is_some() => self.log_mistake(
                "this leader admits no requests, because its jobs lack `Requests::job`: add it to the list",
            ),
            Redirect::Nowhere => {}
        }
        Admission::Unavailable
    }

    async fn await_admission(&self, limit: Duration) -> Admission {
        let (handle, clock) = self.elector.driver();
        let wait = Wait::begin(self);
        let mut timeout = std::pin::pin!(watchdog::until(wait.since + limit, clock));

        // These see each change from here on, so none is lost between a decision and the next wait.
        let mut gate = self.gate.changes();
        let mut redirect = handle.redirect.clone();
        redirect.mark_unchanged();

        loop {
            let admission = self.decide();
            if !matches!(admission, Admission::Unavailable) {
                return admission;
            }

            let is_over = tokio::select! {
                biased;
                _ = &mut timeout => true,
                _ = gate.changed() => false,
                changed = redirect.changed() => changed.is_err(),
            };
            if is_over {
                return self.decide();
            }
        }
    }

    /// Counts an answer other than `Here`, whose guard has counted itself.
    fn count(&self, admission: Admission) -> Admission {
        match admission {
            Admission::Here(_) => {}
            Admission::Elsewhere(_) => self.counts.elsewhere.add(),
            Admission::Unavailable => self.counts.unavailable.add(),
        }
        admission
    }

    /// Adds what the scheduler must know to the job that was added to the plan last.
    pub(super) fn complete(&self, plan: &mut Plan) -> Result<(), JobError> {
        let spec = plan.jobs.last_mut().expect("the job is in the plan");
        if spec.timeout.is_some() && self.set_up.is_none() {
            let remedy = "to limit a handover's wait, call `Requests::finish_within`";
            return Err(JobError(format!(
                "job {JOB_NAME:?} takes no timeout, because it has no set-up: {remedy}"
            )));
        }

        let checks = self.gate.check.lock().given;
        if checks > 1 {
            return Err(JobError(SECOND_CHECK.to_owned()));
        }
        if self.gate.set_ups.load(Ordering::Relaxed) > usize::from(self.set_up.is_some()) {
            let remedy = "call `with_set_up` once, and take the job from its result";
            return Err(JobError(format!("job {JOB_NAME:?} would skip a set-up: {remedy}")));
        }

        spec.serving = Some(Serving {
            has_check: checks > 0,
            has_set_up: self.set_up.is_some(),
            finish_limit: self.finish_limit,
            set_up_limit: spec.timeout.take(),
        });
        self.elector.driver().0.running_work.stay.set_limit(self.finish_limit);
        plan.gate = Some(self.gate.clone());
        plan.health = Some(self.health.clone());
        self.gate.record_job();
        Ok(())
    }

    fn log_mistake(&self, text: &'static str) {
        self.mistake_logged.call_once(|| tracing::warn!(target: "hustings::jobs", "{text}"));
    }
}

impl Wait<'_> {
    fn begin(requests: &Requests) -> Wait<'_> {
        requests.counts.waits_begun.add();
        Wait { requests, since: requests.elector.driver().1.now() }
    }
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        let (handle, clock) = self.requests.elector.driver();
        self.requests.counts.waits_ended.add();
        handle.gauges.record_wait(clock.now().since(self.since));
    }
}

/// Refuses a member that has a `Requests`, but whose jobs lack its job. It would admit nothing.
#[cfg(feature = "service")]
pub(in crate::app) fn require_job(elector: &Elector) -> Result<(), JobError> {
    if elector.lacks_request_job() {
        let remedy = "add `requests.job()` to the list";
        return Err(JobError(format!("this service has a `Requests`, but not its job: {remedy}")));
    }
    Ok(())
}

impl fmt::Debug for Requests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Requests").field("elector", &self.elector).finish_non_exhaustive()
    }
}
