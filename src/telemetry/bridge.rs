//! Joins the application's `tracing` spans to the election: links to it, and the caller of a command.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
#[cfg(feature = "agent")]
use std::time::SystemTime;

use opentelemetry::baggage::BaggageExt;
#[cfg(feature = "agent")]
use opentelemetry::baggage::KeyValueMetadata;
use opentelemetry::trace::{SpanContext, Status, TraceContextExt};
use opentelemetry::{Context, KeyValue, StringValue};
use tracing_opentelemetry::{OpenTelemetrySpanExt, get_otel_context};

use super::context::{span_context, trace_context};
use super::{OPENTELEMETRY_VERSION, TARGET, keys};
use crate::message::Identity;
use crate::types::{ClusterId, GroupId, Term, TraceContext};

/// The release of the `tracing-opentelemetry` crate whose layer this crate finds. A layer of
/// another release in the application's subscriber is not seen.
pub const TRACING_OPENTELEMETRY_VERSION: &str = "0.34";

/// The result of linking a span to the election that made this node leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum LinkOutcome {
    /// The span has the link, and exports it if it is sampled.
    Linked,
    /// The election left no trace to link to: no telemetry, no provider, or one of too many
    /// elections in a minute. The span names the leader, its fence and its term all the same.
    NoElection,
    /// There is no other span to link to: a message that names none, or a store that kept none.
    NoContext,
    /// The span is disabled: no subscriber, or none that wants it. Nothing was linked.
    Disabled,
    /// The subscriber has no OpenTelemetry layer that can be found: there is none, it stands behind
    /// a `reload` layer, or it is of another release. Nothing was linked; a log line has said so,
    /// once in this process.
    NoLayer,
    /// The layer is there, and its filter leaves this span out. Nothing was linked.
    Filtered,
    /// The span is not recorded: it is not sampled, or has as many links as it may have. Nothing
    /// was linked.
    NotRecorded,
}

impl LinkOutcome {
    /// Whether the span has the link.
    #[must_use]
    pub fn is_linked(self) -> bool {
        self == LinkOutcome::Linked
    }

    /// A stable name for programs.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            LinkOutcome::Linked => "linked",
            LinkOutcome::NoElection => "no_election",
            LinkOutcome::NoContext => "no_context",
            LinkOutcome::Disabled => "disabled",
            LinkOutcome::NoLayer => "no_layer",
            LinkOutcome::Filtered => "filtered",
            LinkOutcome::NotRecorded => "not_recorded",
        }
    }
}

/// Links the span to the election of that term, and lets it name the leader and the term.
pub(crate) fn link(
    span: &tracing::Span,
    election: TraceContext,
    who: &Identity,
    term: Term,
) -> LinkOutcome {
    let node = keys::node("raft.node.id", &who.node);
    span.set_attribute(node.key, node.value);
    authorize(span, election, &who.cluster, &who.group, term)
}

/// Gives an open span the error status of work that is dropped.
pub(crate) fn mark_dropped(id: &tracing::span::Id, dispatch: &tracing::Dispatch, cause: &str) {
    // The layer panics if another thread closes the span at this instant.
    let context = catch_unwind(AssertUnwindSafe(|| get_otel_context(id, dispatch)));
    if let Ok(Some(context)) = context {
        context.span().set_attribute(keys::code(keys::ERROR_TYPE, keys::WORK_DROPPED));
        context.span().set_status(Status::error(format!("work dropped: {cause}")));
    }
}

/// The same as [`link`] for whoever acts on a leader's order, and knows its term only.
pub(crate) fn authorize(
    span: &tracing::Span,
    election: TraceContext,
    cluster: &ClusterId,
    group: &GroupId,
    term: Term,
) -> LinkOutcome {
    let election_id = keys::election_id(cluster, group, term);
    for attribute in [keys::count("raft.fence", term.0), election_id.clone()] {
        span.set_attribute(attribute.key, attribute.value);
    }
    if !election.is_valid() {
        return LinkOutcome::NoElection;
    }
    let relation = Relation {
        key: keys::LINK_TYPE,
        name: keys::link::AUTHORIZED_BY,
        mirror: keys::mirror(keys::link::AUTHORIZED_BY),
    };
    relate(span, election, relation, vec![keys::term(term), election_id])
}

/// What a link means.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Relation {
    /// The attribute of the link that says it.
    pub(crate) key: &'static str,
    pub(crate) name: &'static str,
    /// The attribute of the span that repeats the other trace: some viewers show no links.
    pub(crate) mirror: &'static str,
}

/// Links the span to another one, which must be valid.
pub(crate) fn relate(
    span: &tracing::Span,
    to: TraceContext,
    relation: Relation,
    mut attributes: Vec<KeyValue>,
) -> LinkOutcome {
    if span.is_disabled() {
        return LinkOutcome::Disabled;
    }
    // The layer takes a link in silence, whether it keeps it or not, and to ask it for the span's
    // context would start the span: a parent that the application sets later would be lost. But
    // what is kept is shared.
    let name: Arc<str> = Arc::from(relation.name);
    attributes.insert(0, KeyValue::new(relation.key, StringValue::from(Arc::clone(&name))));
    span.add_link_with_attributes(span_context(to, true), attributes);
    if Arc::strong_count(&name) > 1 {
        span.set_attribute(relation.mirror, format!("{:032x}", to.trace_id));
        return LinkOutcome::Linked;
    }
    diagnose_dropped_link(span)
}

/// Why a link was not kept. Asked only then, since the questions would change a span that waits to
/// be started.
fn diagnose_dropped_link(span: &tracing::Span) -> LinkOutcome {
    if span.context().has_active_span() {
        return LinkOutcome::NotRecorded;
    }
    match span.set_parent(Context::new()) {
        Err(tracing_opentelemetry::SetParentError::LayerNotFound) => {
            warn_missing_layer();
            LinkOutcome::NoLayer
        }
        _ => LinkOutcome::Filtered,
    }
}

fn warn_missing_layer() {
    static WARNED: AtomicBool = AtomicBool::new(false);
    if !WARNED.swap(true, Ordering::Relaxed) {
        tracing::warn!(
            name: "raft.telemetry.layer_missing",
            target: TARGET,
            tracing_opentelemetry = TRACING_OPENTELEMETRY_VERSION,
            opentelemetry = OPENTELEMETRY_VERSION,
            "no OpenTelemetry layer records this span, so its link to the election is lost: add the layer of \
             tracing-opentelemetry {TRACING_OPENTELEMETRY_VERSION} to the subscriber, and not behind a reload \
             layer"
        );
    }
}

/// The trace context of the caller: that of the current `tracing` span if the layer knows it, else
/// OpenTelemetry's current context.
pub(crate) fn caller() -> TraceContext {
    // The current span has been entered, and so it has been started: asking changes nothing.
    let bridged = tracing::Span::current().context();
    let context = valid_context(bridged.span().span_context());
    if context.is_valid() {
        return context;
    }
    valid_context(Context::current().span().span_context())
}

/// The caller's baggage as the value of a header: that of OpenTelemetry's current context, and what
/// the context of the current span has beyond it.
pub(crate) fn caller_baggage() -> String {
    let (bridged, current) = (tracing::Span::current().context(), Context::current());
    let members = bridged.baggage().iter().chain(current.baggage());
    let members = members.map(|(key, value)| (key.clone(), value.clone()));
    members.collect::<opentelemetry::baggage::Baggage>().to_string()
}

/// A span elsewhere.
#[cfg(feature = "agent")]
pub(crate) fn remote(context: TraceContext) -> SpanContext {
    span_context(context, true)
}

/// What a span hands on: its context, its `tracestate`, and its baggage as the value of a header.
/// Asking starts the span.
#[cfg(feature = "agent")]
pub(crate) fn outgoing(span: &tracing::Span) -> (TraceContext, String, String) {
    let context = span.context();
    let sent = context.span().span_context().clone();
    (valid_context(&sent), sent.trace_state().header(), context.baggage().to_string())
}

/// Ends a span at that time, although its handle lives on.
#[cfg(feature = "agent")]
pub(crate) fn end(span: &tracing::Span, at: SystemTime) {
    span.context().span().end_with_timestamp(at);
}

/// Makes the span a child of another one, elsewhere, and gives it that one's baggage. `false` if
/// nobody records the span, or it has started.
#[cfg(feature = "agent")]
pub(crate) fn join(
    span: &tracing::Span,
    parent: TraceContext,
    state: &str,
    baggage: Vec<KeyValueMetadata>,
) -> bool {
    let state = state.parse().unwrap_or_default();
    let sender = remote(parent);
    let sender =
        SpanContext::new(sender.trace_id(), sender.span_id(), sender.trace_flags(), true, state);
    let context = Context::new().with_remote_span_context(sender).with_baggage(baggage);
    span.set_parent(context).is_ok()
}

fn valid_context(context: &SpanContext) -> TraceContext {
    if context.is_valid() { trace_context(context) } else { TraceContext::NONE }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_version_constant_matches_the_manifest() {
        let manifest = include_str!("../../Cargo.toml");
        let line = manifest
            .lines()
            .find(|line| line.starts_with("tracing-opentelemetry = "))
            .expect("a dependency");
        assert!(
            line.contains(&format!("version = \"{}.", super::TRACING_OPENTELEMETRY_VERSION)),
            "{line}"
        );
    }
}
