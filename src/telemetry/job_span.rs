//! Builds the spans of one attempt of a job: `raft.job` for the trace, and `attempt` for the log.

use std::sync::LazyLock;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use opentelemetry::context::FutureExt;
use opentelemetry::trace::{Link, SpanBuilder, Status, TraceContextExt, Tracer};
use opentelemetry::{Context, KeyValue};
use tracing_opentelemetry::OpenTelemetrySpanExt;

use super::Spans;
use super::context::{span_context, trace_context};
use super::keys::{self, link};
use super::last_event::WeakSpans;
use super::setup_check::{HAS_BUILT_IN_SUBSCRIBER, SDK_THREAD, has_thread};
use crate::observe::gauges::DriverGauges;
use crate::observe::job_table::{Outcome, Reason, WallTime};
use crate::raft::message::Identity;
use crate::raft::types::{GroupId, Term, TraceContext, whole_millis};

/// `stamp::WORK_TARGET`, which exists only with the feature `otel-sdk`.
const WORK_TARGET: &str = "hustings::work";

/// The facts that are known when an attempt begins.
pub(crate) struct JobAttempt<'a> {
    pub(crate) who: &'a Identity,
    pub(crate) term: Term,
    pub(crate) job: &'a str,
    pub(crate) due: Option<WallTime>,
    pub(crate) attempt: u32,
    /// The id of the order that started its run.
    pub(crate) order: Option<&'a str>,
    /// The span of the election that made this member the leader.
    pub(crate) election: TraceContext,
    /// The span of the previous attempt, if it is known.
    pub(crate) previous: TraceContext,
}

/// The open span, inside the OpenTelemetry context in which the job runs.
#[derive(Debug, Clone)]
pub(crate) struct JobSpan {
    context: Context,
    /// The member's span recorder, which knows the newest commit of this group and term.
    spans: WeakSpans,
    group: GroupId,
    term: Term,
}

/// A context value that names the job and its leader. A kill loses the open `raft.job` span, so
/// the agent spans below it repeat these attributes.
#[cfg(feature = "agent")]
#[derive(Clone)]
struct JobAttributes([KeyValue; 3]);

/// Names the caller's job and its leader on `span`. Outside a job it does nothing.
#[cfg(feature = "agent")]
pub(crate) fn attribute_to_job(span: &tracing::Span) {
    let Some(JobAttributes(attributes)) = current_job() else { return };
    for attribute in attributes {
        span.set_attribute(attribute.key, attribute.value);
    }
}

/// Carries the caller's job into the context of another trace, such as a task's.
#[cfg(feature = "agent")]
pub(super) fn with_current_job(context: Context) -> Context {
    match current_job() {
        Some(job) => context.with_value(job),
        None => context,
    }
}

#[cfg(feature = "agent")]
fn current_job() -> Option<JobAttributes> {
    Context::map_current(|context| context.get().cloned())
}

impl JobAttempt<'_> {
    /// Starts the root of a new trace. Returns `None` without a provider.
    pub(crate) fn start(&self, gauges: &DriverGauges) -> Option<JobSpan> {
        // The gauges hold a weak handle to the member's span recorder, which selects the provider.
        let spans = gauges.spans()?;
        let tracer = Spans::upgrade(&spans)?.tracer(self.who)?;

        let in_term = keys::in_term(self.who, self.term);
        let mut attributes = keys::process(self.who);
        attributes.extend(in_term.clone());
        attributes.extend([
            keys::count("raft.fence", self.term.0),
            keys::text("raft.job.name", self.job),
            keys::count("raft.job.attempt", self.attempt.into()),
        ]);
        attributes.extend(self.due.map(|due| KeyValue::new("raft.job.due", due.to_string())));
        attributes.extend(self.order.map(|id| keys::text("raft.job.order.id", id)));

        // Link to the election and to the previous attempt. Some viewers hide a link's attributes,
        // so a *mirror* attribute of the span repeats its type and target.
        let mut links = Vec::new();
        for (kind, to, more) in [
            (link::AUTHORIZED_BY, self.election, &in_term[..]),
            (link::PREVIOUS_ATTEMPT, self.previous, &[]),
        ] {
            if to.is_valid() {
                let of_link = [&[keys::code(keys::LINK_TYPE, kind)], more].concat();
                links.push(Link::new(span_context(to, true), of_link, 0));
                attributes.push(KeyValue::new(keys::mirror(kind), format!("{:032x}", to.trace_id)));
            }
        }

        let builder =
            SpanBuilder::from_name("raft.job").with_attributes(attributes).with_links(links);
        let context = Context::new().with_span(tracer.build_with_context(builder, &Context::new()));
        #[cfg(feature = "agent")]
        let context = context.with_value(JobAttributes([
            keys::election_id(&self.who.cluster, &self.who.group, self.term),
            keys::node("raft.node.id", &self.who.node),
            keys::text("raft.job.name", self.job),
        ]));
        let span = JobSpan { context, spans, group: self.who.group.clone(), term: self.term };
        Some(span).filter(|span| span.ids().is_valid())
    }
}

impl JobSpan {
    /// Returns a `tracing` span that names the job in the log lines inside it.
    ///
    /// It is disabled if an OpenTelemetry layer might get it: the layer would export it, and make
    /// it the parent of the application's spans. `stamp/work.rs` then names the job, if it can.
    pub(crate) fn for_logs(who: &Identity, term: Term, job: &str) -> tracing::Span {
        // A layer of another OpenTelemetry release is evident only from its SDK's thread.
        static HAS_SDK_THREAD: LazyLock<bool> = LazyLock::new(|| has_thread(&[SDK_THREAD]));
        if !HAS_BUILT_IN_SUBSCRIBER.load(Ordering::Relaxed) && *HAS_SDK_THREAD {
            return tracing::Span::none();
        }

        let (member, fence) = (who.node.as_str(), term.0);
        let span = tracing::info_span!(target: WORK_TARGET, "attempt", job, member, fence);

        // A layer that has the span keeps this parent, below which the SDK records nothing.
        let _ = span.set_parent(Context::new().with_telemetry_suppressed());
        if span.context().is_telemetry_suppressed() { tracing::Span::none() } else { span }
    }

    pub(crate) fn ids(&self) -> TraceContext {
        trace_context(self.context.span().span_context())
    }

    /// Sets OpenTelemetry's current context for `work`. The `tracing` layer reads that too.
    pub(crate) fn instrument<F: Future>(&self, work: F) -> impl Future<Output = F::Output> {
        work.with_context(self.context.clone())
    }

    /// Records the figures of the attempt's report. The span itself also covers a commit.
    pub(crate) fn describe(&self, ran: Duration, missed: u64, has_died: Option<bool>) {
        let span = self.context.span();
        span.set_attribute(keys::seconds("raft.work.duration", whole_millis(ran)));
        span.set_attributes((missed > 0).then(|| keys::count("raft.job.missed_before", missed)));
        span.set_attributes(has_died.map(|has_died| keys::flag("raft.work.died", has_died)));
    }

    /// Records why the attempt ended. `is_late`: it returned after it was cancelled.
    pub(crate) fn set_reason(&self, reason: Reason, is_late: bool) {
        self.context.span().set_attribute(keys::code("raft.job.reason", reason.code()));
        self.context.span().set_attribute(keys::flag("raft.job.late", is_late));
    }

    /// Ends the span. `gave_up`: no further attempt of this run follows. Blocks if the provider
    /// exports synchronously.
    pub(crate) fn end(
        &self,
        at: SystemTime,
        outcome: Outcome,
        error: Option<String>,
        gave_up: bool,
    ) {
        let span = self.context.span();
        span.set_attribute(keys::code("raft.job.outcome", outcome.code()));
        span.set_attribute(keys::flag("raft.job.gave_up", gave_up));

        // Routine commits have no spans. If all members are killed at once, only this tells `check`
        // what the next leader must have.
        let commit =
            Spans::upgrade(&self.spans).and_then(|spans| spans.omitted_commit(&self.group));
        if let Some(commit) = commit.filter(|commit| commit.term == self.term) {
            span.set_attribute(keys::count("raft.committed.last_index", commit.index));
            span.set_attribute(keys::count("raft.committed.last_term", commit.term.0));
        }

        let error_type = match outcome {
            Outcome::Succeeded | Outcome::Stopped => None,
            Outcome::Failed => Some("work_failed"),
            Outcome::TimedOut => Some("timeout"),
            _ => Some(keys::WORK_DROPPED),
        };
        if let Some(error_type) = error_type {
            span.set_attribute(keys::code(keys::ERROR_TYPE, error_type));
            span.set_status(Status::error(error.unwrap_or_else(|| outcome.code().to_owned())));
        }
        span.end_with_timestamp(at);
    }
}
