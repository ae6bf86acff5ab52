//! The public type with which a leader serves requests. `serve.rs` has its job, and `health.rs` its
//! check.

use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, Once};
use std::time::Duration;

use super::health::{self, HealthWatch};
use super::plan::{JobError, Plan, Serving};
use super::{Job, serve};
use crate::member::elector::request_gate::{Pass, RequestGate};
use crate::member::elector::{BoxError, Elector, Leader, Leadership};

const JOB_NAME: &str = "requests";
/// A `drain_limit` that fits a long run is too long to refuse requests.
const FINISH_LIMIT: Duration = Duration::from_secs(30);

/// Admits an application's requests on the leader, through deploys and failovers. It works with any
/// web framework. Clone it for the handlers, and pass its [`job`](Self::job) to `run_jobs`.
///
/// ```no_run
/// use hustings::jobs::{Admission, Job, Requests};
/// # use hustings::{BoxError, Elector, Leadership};
/// # async fn ping_database() -> Result<(), BoxError> { Ok(()) }
/// # async fn answer(_: &Leadership) -> String { String::new() }
///
/// fn set_up(elector: &Elector) -> (Requests, Job) {
///     let requests = Requests::with_check(elector, ping_database);
///     let job = requests.job();
///     (requests, job)
/// }
///
/// async fn handle(requests: &Requests) -> (u16, String) {
///     match requests.admit() {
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
/// The leader admits requests as soon as its lease is exclusive and its check has passed. In a
/// handover, it admits them until its other jobs have ended, and then waits for the open ones. Its
/// `/leader` answers 200 exactly while it admits requests. The `work_timeout` does not apply.
///
/// The [guide](crate::guide::service#answer-requests-on-the-leader) has a whole service.
#[derive(Clone)]
#[must_use]
pub struct Requests {
    elector: Elector,
    gate: Arc<RequestGate>,
    health: HealthWatch,
    serving: Serving,
    /// A mistake in the set-up is logged once, and not for each request.
    mistake_logged: Arc<Once>,
}

/// The answer of [`Requests::admit`].
#[derive(Debug)]
#[must_use]
pub enum Admission {
    /// This member serves the request. Keep the guard until the answer is complete.
    Here(RequestGuard),
    /// Another member leads, and has set its `advertise` to this address. Redirect or forward the
    /// request there.
    Elsewhere(String),
    /// Nobody is known to be ready. Answer 503, so that the client tries again.
    Unavailable,
}

/// An admitted request, which dereferences to its [`Leadership`]. A handover waits until the guard
/// and its clones are dropped, so move it into the task or the stream that writes the answer.
///
/// | call | use |
/// |---|---|
/// | `guard.link(&span)` | Links the request's span to the election. |
/// | [`guard.lease_lost()`](Leadership::lease_lost) | End the request when this returns. Nothing else cancels it. |
/// | [`guard.lost()`](Leadership::lost) | End an endless stream when this returns: a handover is waiting for it. |
/// | [`guard.fence()`](Leadership::fence) | Send this with each write. A `FencedResource` takes `&guard`. |
///
/// A failed health check does not affect a guard.
#[derive(Clone)]
#[must_use = "a handover waits for the request only while this lives"]
pub struct RequestGuard(Arc<Pass>);

impl Requests {
    /// Returns the requests of this member, without a health check.
    pub fn new(elector: &Elector) -> Requests {
        elector.driver().0.running_work.declare_requests();
        Requests {
            elector: elector.clone(),
            gate: elector.request_gate().clone(),
            health: HealthWatch::without_check(),
            serving: Serving { has_check: false, finish_limit: FINISH_LIMIT },
            mistake_logged: Arc::new(Once::new()),
        }
    }

    /// Like [`Requests::new`], with a check of what the answers need, such as a database.
    ///
    /// The member calls `check` each second, whether it leads or not, and four times a second while
    /// the check fails. A call that panics or takes 3.5 s has failed. The calls end when the member
    /// stops, or when this value, its clones and its job are dropped.
    ///
    /// A leader admits no request from a failed check until the next that passes. If two or more
    /// checks in a row have failed over 2 s, it raises `job_failing` and becomes unfit, whatever
    /// [`Elector::set_fit`] says. It then hands over, but only to a member whose check passes.
    ///
    /// # Panics
    /// Outside a tokio runtime, on which the check runs.
    pub fn with_check<F, Fut>(elector: &Elector, check: F) -> Requests
    where
        F: FnMut() -> Fut + Send + 'static,
        Fut: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let mut requests = Requests::new(elector);
        requests.health = health::watch(elector, check);
        requests.serving.has_check = true;
        requests
    }

    /// Sets how long a handover waits for open requests. Default 30 s. No member admits new requests
    /// meanwhile. The member's `drain_limit`, which counts from the handover's start, applies too.
    ///
    /// Call this before [`job`](Self::job).
    pub fn finish_within(mut self, limit: Duration) -> Requests {
        self.serving.finish_limit = limit;
        self
    }

    /// Returns the continuous job `requests`. Put it in one list with this member's other jobs.
    pub fn job(&self) -> Job {
        let (elector, health) = (self.elector.clone(), self.health.clone());
        let work = move |lead| serve::run(lead, elector.clone(), health.clone());
        Job { requests: Some(self.clone()), ..Job::continuous(JOB_NAME, work) }
    }

    /// Decides who serves one request. It never waits, and sends no message.
    ///
    /// The answer is the member's, so it is the same for each `Requests` of one elector.
    pub fn admit(&self) -> Admission {
        if let Some(pass) = self.gate.enter() {
            return Admission::Here(RequestGuard(pass));
        }

        // A leader that is starting, failing or stopping must not redirect to itself.
        let (handle, _) = self.elector.driver();
        match self.elector.leader().filter(|leader| leader.node != handle.node) {
            Some(Leader { advertised: Some(address), .. }) => return Admission::Elsewhere(address),
            Some(_) => self.log_mistake(
                "this follower cannot send requests on, because the leader advertises no address: set `advertise` on every member",
            ),
            None if !self.gate.has_job() && self.elector.leadership().is_some() => self.log_mistake(
                "this leader admits no requests, because its jobs lack `Requests::job`: add it to the list",
            ),
            None => {}
        }
        Admission::Unavailable
    }

    /// Adds what the scheduler must know to the job that was added to the plan last.
    pub(super) fn complete(&self, plan: &mut Plan) -> Result<(), JobError> {
        let spec = plan.jobs.last_mut().expect("the job is in the plan");
        if spec.timeout.is_some() {
            let remedy = "to limit a handover's wait, call `Requests::finish_within`";
            return Err(JobError(format!("job {JOB_NAME:?} takes no timeout: {remedy}")));
        }

        spec.serving = Some(self.serving);
        plan.health = Some(self.health.clone());
        self.gate.record_job();
        Ok(())
    }

    fn log_mistake(&self, text: &'static str) {
        self.mistake_logged.call_once(|| tracing::warn!(target: "hustings::jobs", "{text}"));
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

impl Deref for RequestGuard {
    type Target = Leadership;

    fn deref(&self) -> &Leadership {
        &self.0.lead
    }
}

impl fmt::Debug for Requests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Requests").field("elector", &self.elector).finish_non_exhaustive()
    }
}

impl fmt::Debug for RequestGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RequestGuard").field(&self.0.lead).finish()
    }
}
