//! Runs one step of a multi-step task on the leader, for as long as that holds its lease.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::error::Error;
use std::future::poll_fn;
use std::panic::resume_unwind;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use opentelemetry::Context;
use opentelemetry::trace::Status;
use tracing::{Instrument, Span};
use tracing_opentelemetry::OpenTelemetrySpanExt;

use super::measurement::registered;
use super::{TARGET, Task, set};
use crate::host::debug::debug_in_one_line;
use crate::host::heap::boxed;
use crate::host::panics::{catch_panic, panic_message};
use crate::member::elector::{BoxError, Carrier, Fence, Leadership, LossCause};
use crate::observe::work_state::WorkFailure;
use crate::raft::types::error_marker::{Marked, Marker};

/// A step that runs this long is logged.
const SLOW_STEP: Duration = Duration::from_mins(10);

/// A step's fencing token, idempotency key and outgoing headers, which [`Task::run`] passes to it.
#[derive(Clone)]
pub struct Step {
    fence: Fence,
    key: String,
    headers: BTreeMap<String, String>,
}

debug_in_one_line!(Step, |it| key: it.key, fence: it.fence.get());

/// An error that ends a step because the leadership is over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum StepError {
    /// Leadership was lost or is being given up. Nothing of the step ran.
    NotStarted(LossCause),
    /// The lease ended while the step ran, so it was dropped. Its effects may have happened.
    LeaseLost(LossCause),
    /// A store or a worker refused the step's fence. The step returns this itself, so that
    /// [`Task::attempt_stored`] ends the work instead of counting a failure.
    FenceRefused,
}

const FENCE_REFUSED: &str =
    "the fence was refused: a newer leader, or another cluster, has written there";

impl std::fmt::Display for StepError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            StepError::NotStarted(cause) => {
                write!(f, "the step was not started, and is left to the next leader: {cause}")
            }
            StepError::LeaseLost(cause) => write!(
                f,
                "the step was dropped because the lease ended, and is left to the next leader: {cause}"
            ),
            StepError::FenceRefused => f.write_str(FENCE_REFUSED),
        }
    }
}

impl std::error::Error for StepError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            StepError::NotStarted(cause) | StepError::LeaseLost(cause) => Some(cause),
            StepError::FenceRefused => Some(&Marked(Marker::FenceRefused, FENCE_REFUSED)),
        }
    }
}

impl Step {
    /// The fencing token. Check it in the transaction of each write: see
    /// [`FencedResource`](crate::elector::FencedResource).
    #[must_use]
    pub fn fence(&self) -> Fence {
        self.fence
    }

    /// The idempotency key, which is the same whichever leader runs the step: [`Task::key`].
    #[must_use]
    pub fn key(&self) -> &str {
        &self.key
    }

    /// The headers for an outgoing call: `idempotency-key`, the task's `traceparent` and
    /// `tracestate`, and `baggage` with the fence and the election. A step that makes several
    /// calls to one service needs a key for each: append to [`key`](Step::key).
    pub fn headers(&self) -> impl Iterator<Item = (&str, &str)> {
        self.headers.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Writes the step's [`headers`](Step::headers) into an outgoing message: its idempotency key,
    /// trace context and fencing token. They replace headers of the same names.
    pub fn inject(&self, into: &mut impl Carrier) {
        self.headers().for_each(|(name, value)| into.set(name, value.to_owned()));
    }
}

impl Task {
    /// Use this instead of [`attempt_stored`](Task::attempt_stored) if something else limits the
    /// retries, such as the scheduled job that it runs in.
    ///
    /// Runs `work` in this process as the task's step named `step`. The name must be unique in the
    /// task, since it makes the idempotency key. Store the result inside `work`, under the fencing
    /// token [`Step::fence`], and skip steps whose result is stored.
    ///
    /// No step starts once [`Leadership::is_valid`] is false. One that has started goes on while
    /// [`Leadership::holds_lease`] is true, so it can finish after SIGTERM, within the
    /// [drain limit](crate::elector::ElectorBuilder::drain_limit).
    ///
    /// A step that returns `Ok` counts as progress for a job's timeout and the
    /// [`work_timeout`](crate::elector::ElectorBuilder::work_timeout). One that fails or still runs
    /// does not. Work that waits for tasks must call [`Leadership::alive`] meanwhile.
    ///
    /// It records two spans, both linked to the election. `task.award` ends at once, so the trace
    /// shows the step as begun even if this process is killed. `task.step` covers the work, and has
    /// an error status unless that returns `Ok`: `error.type` is `error`, `lease_lost`,
    /// `fence_refused`, `stopped`, `dropped` or `panic`. As for a job, the status message has the
    /// error and its causes, with the passwords of URLs masked, shortened to 256 bytes.
    ///
    /// If your work returns the step's error, the next leader runs the step again, with no limit on
    /// retries. For a step that can fail, use [`attempt_stored`](Task::attempt_stored).
    ///
    /// ```no_run
    /// # use hustings::{BoxError, Leadership, agent::Task, elector::Fence};
    /// # async fn ask_the_model(key: &str) -> Result<String, BoxError> { Ok(key.into()) }
    /// # fn store(fence: Fence, key: &str, answer: &str) -> Result<(), BoxError> { Ok(()) }
    /// # async fn example(lead: Leadership, task: Task) -> Result<(), BoxError> {
    /// task.run(&lead, "research", async |step| {
    ///     let answer = ask_the_model(step.key()).await?;
    ///     store(step.fence(), step.key(), &answer)
    /// })
    /// .await
    /// # }
    /// ```
    ///
    /// # Errors
    /// The error of `work`, unchanged, or a [`StepError`].
    ///
    /// # Cancel safety
    /// Not cancel safe: dropping the future drops the step where it stands. Its effects so far
    /// remain.
    pub async fn run<T, F>(
        &self,
        lead: &Leadership,
        step: &str,
        work: impl FnOnce(Step) -> F,
    ) -> Result<T, BoxError>
    where
        F: Future<Output = Result<T, BoxError>>,
    {
        self.run_on(lead, step, lead.node().as_str(), Box::new(work)).await
    }

    /// Use this instead of [`run`](Task::run) for a step that `worker` does in another process.
    /// `call` sends the request with [`Step::headers`], and waits for the answer.
    ///
    /// # Errors
    /// The error of `call`, unchanged, or a [`StepError`].
    ///
    /// # Cancel safety
    /// Not cancel safe, like [`run`](Task::run). The worker may go on.
    pub async fn run_on<T, F>(
        &self,
        lead: &Leadership,
        step: &str,
        worker: &str,
        call: impl FnOnce(Step) -> F,
    ) -> Result<T, BoxError>
    where
        F: Future<Output = Result<T, BoxError>>,
    {
        if !lead.is_valid() {
            return Err(StepError::NotStarted(lead.loss_cause()).into());
        }

        let mut running = Running::begin(self, lead, step, worker);
        let _busy = lead.session.begin_step();
        let given = self.step(lead, step);
        let call = Box::new(call);
        let work = pin!(async { boxed(|| call(given)).await }.instrument(running.span.clone()));
        let result = tokio::select! {
            biased;
            result = while_leased(lead, catch_panic(work)) => result,
            never = self.warn_while_slow(lead, step) => match never {},
        };

        match result {
            Ok(Ok(Ok(value))) => {
                running.error = None;
                lead.session.record_step();
                Ok(value)
            }
            Ok(Ok(Err(error))) => {
                running.error = Some(interruption(lead, &*error).unwrap_or("error"));
                running.failure = Some(WorkFailure::with_causes(&*error));
                Err(error)
            }
            Ok(Err(panic)) => {
                running.failure = Some(WorkFailure::of_error(panic_message(&*panic)));
                resume_unwind(panic)
            }
            Err(cause) => {
                running.error = Some("lease_lost");
                Err(StepError::LeaseLost(cause).into())
            }
        }
    }

    async fn warn_while_slow(&self, lead: &Leadership, step: &str) -> Infallible {
        let lease = &lead.session.lease;
        let began = lease.now();
        loop {
            crate::member::work::watchdog::until(lease.now() + SLOW_STEP, lease.clock()).await;
            tracing::warn!(
                target: super::TARGET, parent: None, task = ?self.id(), ?step,
                "a step has run for {} minutes, and has no time limit. If it hangs, wrap its calls in `tokio::time::timeout`",
                lease.now().since(began).as_secs() / 60
            );
        }
    }

    fn step(&self, lead: &Leadership, name: &str) -> Step {
        let key = self.key(name);
        let mut headers = BTreeMap::from([("idempotency-key".to_owned(), key.clone())]);
        self.inject(&mut headers);
        lead.inject(&mut headers);
        Step { fence: lead.fence(), key, headers }
    }
}

/// Returns the `error.type` of an error that ends the leadership, and `None` for a step's own.
pub(super) fn interruption(
    lead: &Leadership,
    error: &(dyn Error + 'static),
) -> Option<&'static str> {
    if Marker::FenceRefused.is_in(error) {
        return Some("fence_refused");
    }
    (Marker::LeadershipEnded.is_in(error) && !lead.is_valid()).then_some("stopped")
}

/// Polls `work` only while the lease is held.
async fn while_leased<T>(lead: &Leadership, work: impl Future<Output = T>) -> Result<T, LossCause> {
    let (mut work, mut lost) = (pin!(work), pin!(lead.lease_lost()));
    poll_fn(|context| match lost.as_mut().poll(context) {
        Poll::Ready(cause) => Poll::Ready(Err(cause)),
        // After a pause this poll may come before the watchdog has run.
        Poll::Pending if !lead.holds_lease() => Poll::Ready(Err(lead.loss_cause())),
        Poll::Pending => work.as_mut().poll(context).map(Ok),
    })
    .await
}

/// Returns the span around the caller that names its job in log lines.
fn job_in_logs() -> Option<tracing::Id> {
    let names_job = |span: &tracing::Metadata<'_>| {
        span.target() == "hustings::work" && span.fields().field("job").is_some()
    };
    let found = Span::current().with_subscriber(|(id, subscriber)| {
        let mut enclosing = registered(id, subscriber)?.scope();
        enclosing.find(|span| names_job(span.metadata())).map(|span| span.id())
    });
    found.flatten()
}

/// Ends a step's span and its measurement, however the step ends.
struct Running<'a> {
    task: &'a Task,
    span: Span,
    /// The span's `error.type`. It is `dropped` until the step returns, and `None` after a success.
    error: Option<&'static str>,
    /// The step's own error or panic, for the span's status message.
    failure: Option<WorkFailure>,
}

impl<'a> Running<'a> {
    fn begin(task: &'a Task, lead: &Leadership, step: &str, worker: &str) -> Running<'a> {
        lead.link(&task.award(step, worker));
        let kind = if worker == lead.node().as_str() { "internal" } else { "client" };

        // The job is the span's parent only in the log. In the trace, that is the task or nothing.
        let job = job_in_logs().filter(|_| !task.has_only_baggage());
        let span = tracing::info_span!(target: TARGET, parent: job, "task.step", otel.kind = kind);
        let _ = span.set_parent(Context::new());
        let span = task.attach(span);
        set(&span, "agent.task.step", Some(step));
        set(&span, "agent.task.worker", Some(worker));
        lead.link(&span);
        Running { task, span, error: Some("dropped"), failure: None }
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.task.answered();
        let Some(error) = self.error else { return };

        let error = if std::thread::panicking() { "panic" } else { error };
        let message = self.failure.take().map_or(error.to_owned(), |mut failure| {
            failure.shorten();
            failure.to_string()
        });
        self.span.set_attribute("error.type", error);
        self.span.set_status(Status::error(message));
    }
}
