//! A task that outlives its leader, with one trace across all leaders.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use opentelemetry::trace::{Span as _, SpanBuilder, TraceContextExt, Tracer, TracerProvider};
use opentelemetry::{KeyValue, TraceId, global};
use serde::{Deserialize, Serialize};
use tracing::Span;
use tracing::field::{DisplayValue, display};

use super::failures::Failures;
use super::instruments::measure;
use super::progress::Progress;
use super::{Sender, TARGET, set, setup};
use crate::host::clock;
use crate::host::debug::debug_in_one_line;
use crate::member::elector::{Carrier, carrier};
use crate::telemetry;

/// A multi-step task that the next leader continues after a failover, with one trace for all of it.
///
/// Its trace begins with a short span, `task.announce`, which ends at once. Whatever is done for it
/// later is a child of that span, in whichever process. So a leader that dies loses only the spans
/// that it had open.
///
/// Store the task with serde. That keeps its id, trace context, announcement time and failure
/// counts, and later releases read it. [The guide](crate::guide::agents) quotes a whole program.
///
/// ```no_run
/// # use hustings::{BoxError, Leadership};
/// # async fn example(lead: Leadership) -> Result<(), BoxError> {
/// use hustings::agent::Task;
///
/// // Whoever takes the request:
/// let stored = serde_json::to_string(&Task::announce("trip-44"))?;
///
/// // The leader, perhaps much later. It enters its fence in the store before it reads the task:
/// let task: Task = serde_json::from_str(&stored)?;
/// task.take_over(&lead);
/// task.run(&lead, "book", async |step| {
///     // Call with `step.headers()`, and write under `step.fence()`.
///     Ok(())
/// })
/// .await?;
/// lead.link(&task.report("done"));
/// # Ok(())
/// # }
/// ```
///
/// If a step is not one future, record it with [`award`](Task::award) and
/// [`answered`](Task::answered) instead of `run`, and report its success with
/// [`Leadership::alive`](crate::elector::Leadership::alive). [`resume`](Task::resume) and
/// [`waited`](Task::waited) record the spans of `take_over` by hand.
#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "Stored", into = "Stored")]
pub struct Task {
    id: String,
    /// The trace context and baggage of the `task.announce` span.
    announced: Sender,
    announced_at: Option<SystemTime>,
    progress: Progress,
    pub(super) failures: Failures,
    /// The step that the steps of this value undo.
    compensates: Option<String>,
}

debug_in_one_line!(Task, |it| id: it.id);

/// The serialized form of a [`Task`]. Fields may be added, but never changed.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Task")]
struct Stored {
    id: String,
    context: BTreeMap<String, String>,
    announced_unix_us: Option<u64>,
}

impl Task {
    /// Creates a task, and records `task.announce` as a child of the caller's span, if any.
    pub fn announce(id: impl Into<String>) -> Task {
        let id = id.into();
        let span = tracing::info_span!(target: TARGET, "task.announce");
        let (at, ended) = (clock::wall(), SystemTime::now());
        setup::set_first(&span, "agent.task.id", &id);
        let announced = Sender::of_span(&span).without_fences();
        // End the span now: viewers shift a child that is shorter than its parent into the parent.
        telemetry::end(&span, ended);
        Task::new(id, announced).announced_at(at)
    }

    fn new(id: String, announced: Sender) -> Task {
        let (progress, failures) = Default::default();
        Task { id, announced, announced_at: None, progress, failures, compensates: None }
    }

    /// Restores an announced task from its stored [`traceparent`](Task::traceparent). If that is
    /// invalid, its spans begin traces of their own. [`recall_from`](Task::recall_from) also
    /// restores its `tracestate` and baggage.
    pub fn recall(id: impl Into<String>, traceparent: &str) -> Task {
        Task::recall_from(id, &BTreeMap::from([("traceparent".to_owned(), traceparent.to_owned())]))
    }

    /// Rebuilds the task with this `id` from the headers that [`inject`](Task::inject) wrote to
    /// `stored`, so that its next steps join its trace. Without those headers it has no trace
    /// context. Fencing tokens in the baggage are dropped.
    pub fn recall_from(id: impl Into<String>, stored: &impl Carrier) -> Task {
        Task::new(id.into(), Sender::of(stored).without_fences())
    }

    /// Sets when the task was created, for a task restored by `recall` or `recall_from`. Without
    /// this time, neither the task's duration nor its wait for a leader is measured.
    #[must_use]
    pub fn announced_at(self, at: SystemTime) -> Task {
        Task { announced_at: Some(at), progress: Progress::since(at), ..self }
    }

    /// Returns a clone of this task whose steps are marked as undoing the step named `step` (a
    /// saga's compensation), in the trace and in `hustings request`. Both share the retry counts.
    ///
    /// ```no_run
    /// # async fn example(lead: hustings::Leadership, task: hustings::agent::Task) {
    /// let undo = task.compensating("book hotel");
    /// let cancelled = undo.run(&lead, "cancel hotel", async |step| Ok(())).await;
    /// # }
    /// ```
    #[must_use]
    pub fn compensating(&self, step: &str) -> Task {
        Task { compensates: Some(step.to_owned()), ..self.clone() }
    }

    /// Returns the task's id.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the W3C `traceparent` of the task's first span, `task.announce`, to store with the
    /// task. The string is empty if the task is not traced.
    #[must_use]
    pub fn traceparent(&self) -> String {
        self.announced.context().into()
    }

    /// Returns the step's idempotency key (`Idempotency-Key`), in visible ASCII. It is unique to
    /// the task and step, and the same on every retry.
    #[must_use]
    pub fn key(&self, step: &str) -> String {
        let mut key = String::with_capacity(self.id.len() + 1 + step.len());
        carrier::encode(&self.id, &mut key);
        key.push('/');
        carrier::encode(step, &mut key);
        key
    }

    /// Adds the task's `traceparent`, `tracestate` and baggage to a message, or to a map to store.
    /// The receiver's spans become children of the task's first span, `task.announce`, since a
    /// leader that is killed may lose its later spans. A leader adds its fencing token by
    /// [`Leadership::inject`](crate::elector::Leadership::inject).
    pub fn inject(&self, into: &mut impl Carrier) {
        self.announced.inject(into);
    }

    /// Returns a `task.award` span for assigning a step to a worker. Pass it to `Leadership::link`,
    /// and drop it before you await the reply, so that it is exported while the worker runs.
    pub fn award(&self, step: &str, worker: &str) -> Span {
        let span = self.attach(tracing::info_span!(target: TARGET, parent: None, "task.award"));
        set(&span, "agent.task.step", Some(step));
        set(&span, "agent.task.worker", Some(worker));
        set(&span, "agent.task.compensates", self.compensates.as_deref());
        self.progress.award(worker);
        span
    }

    /// Records that the worker assigned a step by [`award`](Task::award) has replied or never will.
    /// The metric `agent.task.time` counts the time until the next assignment as coordination.
    pub fn answered(&self) {
        self.progress.answered();
    }

    /// Returns a `task.resume` span for continuing another leader's task. `from` is free text that
    /// names that leader and its progress, such as `planner-0/fence 4/book`.
    /// [`take_over`](Task::take_over) records this span for you, and fills in the former leader.
    pub fn resume(&self, from: &str) -> Span {
        self.resumption(Some(from))
    }

    /// Returns a `task.report` span, which ends the task. `outcome` is a low-cardinality label,
    /// such as `done` or `cancelled`.
    pub fn report(&self, outcome: &str) -> Span {
        let span = self.attach(tracing::info_span!(target: TARGET, parent: None, "task.report"));
        set(&span, "agent.task.outcome", Some(outcome));
        self.progress.report(outcome);
        span
    }

    /// Records a `task.wait` span in retrospect: the task was stalled from `since` until now.
    /// `what` names what it waited for, such as `leader`. The span goes to the global tracer
    /// provider, because a `tracing` span cannot start in the past; if there is none, a warning
    /// says so once.
    pub fn waited(&self, what: &str, since: SystemTime) {
        self.progress.account_from(since);
        self.record_wait(what, since, SystemTime::now());
    }

    /// The trace id as a log field, if the task is traced.
    pub(super) fn trace_id(&self) -> Option<DisplayValue<TraceId>> {
        let context = self.announced.context();
        context.is_valid().then(|| display(TraceId::from(context.trace_id)))
    }

    /// Whether [`attach`](Task::attach) leaves a span below its `tracing` parent, to add baggage.
    pub(super) fn has_only_baggage(&self) -> bool {
        self.announced.has_only_baggage()
    }

    pub(super) fn announcement(&self) -> Option<SystemTime> {
        self.announced_at
    }

    pub(super) fn progress(&self) -> &Progress {
        &self.progress
    }

    pub(super) fn resumption(&self, from: Option<&str>) -> Span {
        let span = self.attach(tracing::info_span!(target: TARGET, parent: None, "task.resume"));
        set(&span, "agent.task.resumed_from", from);
        measure(|metrics| metrics.resumptions.add(1, &[]));
        span
    }

    pub(super) fn record_wait(&self, what: &str, since: SystemTime, until: SystemTime) {
        let attributes = [
            KeyValue::new("agent.task.id", self.id.clone()),
            KeyValue::new("agent.wait.for", what.to_owned()),
        ];
        let builder = SpanBuilder::from_name("task.wait")
            .with_start_time(since.min(until))
            .with_attributes(attributes);
        let parent = self.announced.remote();
        let mut span =
            global::tracer_provider().tracer(TARGET).build_with_context(builder, &parent);
        // The provider that does nothing returns the parent's context.
        if span.span_context().is_valid() && span.span_context() == parent.span().span_context() {
            setup::warn_missing_provider();
        }
        span.end_with_timestamp(until);
    }

    /// Makes `span` a child of the task's announcement, regardless of the current span.
    pub(super) fn attach(&self, span: Span) -> Span {
        setup::set_first(&span, "agent.task.id", &self.id);
        self.announced.parents(&span);
        span
    }
}

impl From<Task> for Stored {
    fn from(task: Task) -> Stored {
        let mut context = BTreeMap::new();
        task.inject(&mut context);
        task.failures.store(&mut context);
        let since = task.announced_at.and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        let announced_unix_us = since.and_then(|since| since.as_micros().try_into().ok());
        Stored { id: task.id, context, announced_unix_us }
    }
}

impl TryFrom<Stored> for Task {
    type Error = String;

    fn try_from(stored: Stored) -> Result<Task, String> {
        let mut task = Task::recall_from(stored.id, &stored.context);
        let since = stored.announced_unix_us.map(Duration::from_micros);
        if let Some(at) = since.and_then(|since| UNIX_EPOCH.checked_add(since)) {
            task = task.announced_at(at);
        }
        task.failures = Failures::load(&stored.context)?;
        if let Some(at) = task.failures.latest() {
            task.progress.retry_since(at);
        }
        Ok(task)
    }
}

/// Compares the id and the trace context, and ignores measurements.
impl PartialEq for Task {
    fn eq(&self, other: &Task) -> bool {
        (&self.id, self.announced.context()) == (&other.id, other.announced.context())
    }
}

impl Eq for Task {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_failures_load_and_damaged_ones_are_refused() {
        let stored =
            r#"{"id":"a","context":{"failed/book":"2 1798262431000001"},"announced_unix_us":7}"#;
        let task: Task = serde_json::from_str(stored).unwrap();
        let at = UNIX_EPOCH + Duration::new(1_798_262_431, 1_000);
        assert_eq!(task.announcement(), Some(UNIX_EPOCH + Duration::from_micros(7)));
        assert_eq!(task.failures.latest(), Some(at));
        assert_eq!(serde_json::to_string(&task).unwrap(), stored);
        let damaged = serde_json::from_str::<Task>(&stored.replace("2 17", "x 17")).unwrap_err();
        assert!(damaged.to_string().contains("failed/book"), "{damaged}");
    }
}
