//! Polls a leader's work so that its spans, also in spawned tasks, name its election (a `Stamp`).

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use opentelemetry::trace::{Link, TraceContextExt};
use opentelemetry::{Context, KeyValue};
use tokio_util::sync::CancellationToken;
use tracing_opentelemetry::OpenTelemetrySpanExt;

use super::Stamp;
use super::polls::Polling;
use crate::observe::gauges::DriverGauges;
use crate::raft::message::Identity;
use crate::raft::types::{Term, TraceContext};
use crate::telemetry::context::span_context;
use crate::telemetry::keys::{self, link};
use crate::telemetry::setup_check::Support;
use crate::telemetry::{Spans, ids};

/// The target of the `tracing` span that spawned tasks inherit.
pub(in crate::telemetry) const WORK_TARGET: &str = "hustings::work";

/// One run of the work, or one attempt of a job.
pub(crate) struct StampedWork<'a> {
    pub(crate) who: &'a Identity,
    pub(crate) term: Term,
    pub(crate) election: TraceContext,
    pub(crate) job: Option<&'a str>,
    pub(crate) is_continuous: bool,
    pub(crate) leadership_end: &'a CancellationToken,
    pub(crate) gauges: &'a DriverGauges,
}

impl StampedWork<'_> {
    pub(crate) async fn run<T>(self, mut work: Pin<&mut impl Future<Output = T>>) -> T {
        let stamp = Arc::new(self.stamp());
        let support = Spans::support(self.gauges, self.who);

        // A continuous job can last for months, so its spans start their own traces. Only our
        // sampler stamps spans. If the provider lacks it (`Support::None`), they stay below the
        // job's span, which is then their only link to the election.
        let with_job_span = Context::current_with_value(Arc::clone(&stamp));
        let context = if self.is_continuous && support != Support::None {
            Context::new().with_value(Arc::clone(&stamp))
        } else {
            with_job_span.clone()
        };

        let inherited = match support {
            Support::Full => self.inherited_span(context.clone()),
            // Without our id generator this span is exported. As a root, it would merge all traces.
            Support::Sampler if with_job_span.has_active_span() => {
                self.inherited_span(with_job_span)
            }
            _ => tracing::Span::none(),
        };

        let output = poll_fn(|task| {
            let _polling = Polling::enter(&stamp);
            let _entered = inherited.enter();
            // Attached last, so that the work's own spans are no children of the inherited one.
            let _attached = context.clone().attach();
            work.as_mut().poll(task)
        })
        .await;

        stamp.has_returned.store(true, Ordering::Relaxed);
        output
    }

    /// Returns the `tracing` span through which `in_current_span` passes `parent` on. If `parent`
    /// has no span, this one gets invalid ids: it is then not exported, and each span below it
    /// starts a trace.
    fn inherited_span(&self, parent: Context) -> tracing::Span {
        // It names the job in log lines, unless the span of `JobSpan::for_logs` does.
        let is_named = tracing::Span::current().metadata().is_some_and(is_log_span);
        let span = if let Some(job) = self.job.filter(|_| !is_named) {
            let (member, fence) = (self.who.node.as_str(), self.term.0);
            tracing::info_span!(target: WORK_TARGET, "work", job, member, fence)
        } else {
            tracing::info_span!(target: WORK_TARGET, "work")
        };

        let ids = (!parent.span().span_context().is_valid()).then_some(TraceContext::NONE);
        if span.set_parent(parent).is_err() {
            return tracing::Span::none();
        }

        // Asking for its context starts the span.
        ids::with(ids, || span.context());
        span
    }

    fn stamp(&self) -> Stamp {
        let id = crate::raft::event::election_id(&self.who.cluster, &self.who.group, self.term);
        let election = shared_attribute("raft.election.id", &id);
        let mut attributes = vec![
            election.clone(),
            shared_attribute("raft.node.id", self.who.node.as_str()),
            keys::count("raft.fence", self.term.0),
        ];
        attributes.extend(self.job.map(|job| shared_attribute("raft.job.name", job)));

        let link = self.election.is_valid().then(|| {
            let relation = keys::code(keys::LINK_TYPE, link::AUTHORIZED_BY);
            let link_attributes = vec![relation, keys::term(self.term), election];
            let trace = format!("{:032x}", self.election.trace_id);
            let mirror = shared_attribute(keys::mirror(link::AUTHORIZED_BY), &trace);
            (Link::new(span_context(self.election, true), link_attributes, 0), mirror)
        });

        let leadership_end = self.leadership_end.clone();
        Stamp { attributes, link, has_returned: AtomicBool::new(false), leadership_end }
    }
}

/// Whether this is the span of `JobSpan::for_logs`.
pub(in crate::telemetry) fn is_log_span(span: &tracing::Metadata<'_>) -> bool {
    span.is_span() && span.target() == WORK_TARGET && span.name() == "attempt"
}

/// Returns an attribute that is cloned without an allocation.
fn shared_attribute(key: &'static str, value: &str) -> KeyValue {
    KeyValue::new(key, Arc::<str>::from(value))
}
