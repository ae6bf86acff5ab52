//! A piece of work that outlives its leader: one trace, whoever goes on with it.

use std::collections::BTreeMap;
use std::time::SystemTime;

use opentelemetry::trace::{Span as _, SpanBuilder, TraceContextExt, Tracer, TracerProvider};
use opentelemetry::{KeyValue, global};
use tracing::Span;

use super::instruments::instruments;
use super::progress::Progress;
use super::{Sender, TARGET, set, setup};
use crate::elector::{Carrier, carrier};
use crate::telemetry;

/// A task that a leader gives to others, and that the next leader goes on with.
///
/// Its trace begins with a short span, `task.announce`, which is exported at once. Whatever is done
/// for it later is a child of that span, whichever process does it, if a store keeps
/// what [`Task::inject`] writes beside the task. So a leader that dies takes no more of the trace with it than the
/// steps that it was in.
///
/// ```no_run
/// # async fn example(lead: hustings::elector::Leadership) {
/// use hustings::agent::Task;
///
/// // Whoever takes the request:
/// let task = Task::announce("trip-44");
/// let mut context = std::collections::BTreeMap::new();
/// task.inject(&mut context);
/// let (id, now) = (task.id().to_owned(), std::time::SystemTime::now()); // all three into the store
///
/// // Whoever leads, perhaps much later:
/// let task = Task::recall_from(id, &context).announced_at(now);
/// lead.link(&task.award("book", "hotels"));
/// let mut headers = std::collections::HashMap::new();
/// task.inject(&mut headers);
/// lead.inject(&mut headers);
/// // Send that with `task.key("book")`, and wait for the answer.
/// task.answered();
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Task {
    id: String,
    announced: Sender,
    progress: Progress,
}

impl Task {
    /// Announces a task, as a child of the caller's span if there is one.
    pub fn announce(id: impl Into<String>) -> Task {
        let id = id.into();
        let span = tracing::info_span!(target: TARGET, "task.announce");
        let at = SystemTime::now();
        setup::set_first(&span, "agent.task.id", &id);
        let announced = Sender::of_span(&span).without_fences();
        // Viewers move a child that is shorter than its parent into that one's time.
        telemetry::end(&span, at);
        Task { id, announced, progress: Progress::since(at) }
    }

    /// A task that was announced before, by what [`traceparent`](Task::traceparent) said then. With
    /// anything else its spans begin traces of their own. [`recall_from`](Task::recall_from) also
    /// restores its `tracestate` and baggage.
    pub fn recall(id: impl Into<String>, traceparent: &str) -> Task {
        Task::recall_from(id, &BTreeMap::from([("traceparent".to_owned(), traceparent.to_owned())]))
    }

    /// A task that was announced before, by what [`inject`](Task::inject) wrote then: `traceparent`,
    /// `tracestate` and baggage. A task keeps no fence, since it outlives its leader.
    pub fn recall_from(id: impl Into<String>, stored: &impl Carrier) -> Task {
        let announced = Sender::of(stored).without_fences();
        Task { id: id.into(), announced, progress: Progress::default() }
    }

    /// When it was announced, by what the store says: how long it waits and takes is measured from
    /// then. Without that it is not.
    #[must_use]
    pub fn announced_at(self, at: SystemTime) -> Task {
        Task { progress: Progress::since(at), ..self }
    }

    /// What tells it from other tasks.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Where its trace begins, for the store that keeps the task; empty if nobody records it.
    #[must_use]
    pub fn traceparent(&self) -> String {
        self.announced.context().into()
    }

    /// Tells a step of this task from any other step of any task, also when it is done again: the key
    /// by which whoever does it knows that it has done it (`Idempotency-Key`). Visible ASCII.
    #[must_use]
    pub fn key(&self, step: &str) -> String {
        let mut key = String::with_capacity(self.id.len() + 1 + step.len());
        carrier::encode(&self.id, &mut key);
        key.push('/');
        carrier::encode(step, &mut key);
        key
    }

    /// Adds the task's `traceparent`, `tracestate` and baggage to a message, or to a map for the store.
    /// What the receiver does for it is part of its trace: beside
    /// the award, and not below it, since a leader that is killed may take its last spans along. A
    /// leader adds its fence by [`Leadership::inject`](crate::elector::Leadership::inject).
    pub fn inject(&self, into: &mut impl Carrier) {
        self.announced.inject(into);
    }

    /// A step is given to a worker: `task.award`. Link it, and drop it before the answer is awaited: so
    /// it is exported while the worker works.
    pub fn award(&self, step: &str, worker: &str) -> Span {
        let span = self.part(tracing::info_span!(target: TARGET, parent: None, "task.award"));
        set(&span, "agent.task.step", Some(step));
        set(&span, "agent.task.worker", Some(worker));
        self.progress.award(worker);
        span
    }

    /// The worker has answered, or will not: whatever passes from now on until the next step is given
    /// away is the leader's own time.
    pub fn answered(&self) {
        self.progress.answered();
    }

    /// A leader goes on with what another one has begun: `task.resume`. `from` says who that was and
    /// how far it came: `planner-0/fence 4/book`.
    pub fn resume(&self, from: &str) -> Span {
        let span = self.part(tracing::info_span!(target: TARGET, parent: None, "task.resume"));
        set(&span, "agent.task.resumed_from", Some(from));
        instruments().resumptions.add(1, &[]);
        span
    }

    /// It is over: `task.report`. The outcome is one of a few words: `done`, `cancelled`.
    pub fn report(&self, outcome: &str) -> Span {
        let span = self.part(tracing::info_span!(target: TARGET, parent: None, "task.report"));
        set(&span, "agent.task.outcome", Some(outcome));
        self.progress.report(outcome);
        span
    }

    /// Nobody went on with it from `since` until now: `task.wait`, drawn after the fact, since nobody
    /// was there to begin it. `what` was missing: `leader`. It goes to the global tracer provider,
    /// because a `tracing` span cannot start in the past; if there is none, a warning says so once.
    pub fn waited(&self, what: &str, since: SystemTime) {
        self.progress.lay_since(since);
        let attributes = [
            KeyValue::new("agent.task.id", self.id.clone()),
            KeyValue::new("agent.wait.for", what.to_owned()),
        ];
        let builder = SpanBuilder::from_name("task.wait")
            .with_start_time(since.min(SystemTime::now()))
            .with_attributes(attributes);
        let around = self.announced.remote();
        // It ends as it is dropped.
        let span = global::tracer_provider().tracer(TARGET).build_with_context(builder, &around);
        // The provider that does nothing returns the parent's context.
        if span.span_context().is_valid() && span.span_context() == around.span().span_context() {
            setup::miss_provider();
        }
    }

    /// A span of this task, whatever its caller is in the middle of.
    fn part(&self, span: Span) -> Span {
        setup::set_first(&span, "agent.task.id", &self.id);
        self.announced.parents(&span);
        span
    }
}

/// What was measured so far makes no other task of it.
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
    fn no_two_steps_have_one_key() {
        let key = |task: &str, step: &str| Task::recall(task, "").key(step);
        assert_eq!(key("trip-44", "book"), "trip-44/book");
        assert_ne!(key("a/b", "c"), key("a", "b/c"));
        assert_ne!(key("a", "~2F"), key("a", "/"));
        assert!(key("Zürich\n", "\u{0}").bytes().all(|byte| byte.is_ascii_graphic()));
    }
}
