//! Propagates trace context, baggage and the leader's fencing token between agents.

use opentelemetry::Context;
use opentelemetry::baggage::{BaggageExt, KeyValueMetadata};
use opentelemetry::trace::TraceState;
use percent_encoding::percent_decode_str;
use tracing::Span;
use tracing_opentelemetry::{OpenTelemetrySpanExt, get_otel_context};

use super::measurement::registered;
use crate::host::debug::debug_in_one_line;
use crate::member::elector::carrier::{self, baggage};
use crate::member::elector::{Carrier, Fence, LinkOutcome};
use crate::raft::types::{ClusterId, GroupId, TraceContext};
use crate::telemetry;

/// Writes a span's `traceparent`, `tracestate` and baggage into a message, so that the receiver's
/// span can be its child. Other headers stay. A leader can add its fencing token before or after
/// this call, with [`Leadership::inject`](crate::elector::Leadership::inject): a token in the
/// message is never replaced by one that the span inherited from its [`Sender`].
///
/// ```
/// use hustings::agent::{Agent, Sender, inject};
///
/// let mut headers = std::collections::HashMap::new();
/// inject(&Agent::new("writer").call(), &mut headers);
/// // And where it arrives:
/// let span = Agent::new("writer").invoke();
/// Sender::of(&headers).parents(&span);
/// ```
pub fn inject(span: &Span, into: &mut impl Carrier) {
    Sender::of_span(span).inject(into);
}

/// The trace context and baggage of a received message. Unauthenticated: use it only for tracing.
#[derive(Clone, Default)]
pub struct Sender {
    context: TraceContext,
    state: String,
    baggage: String,
}

debug_in_one_line!(Sender, |it| context: it.context);

impl Sender {
    /// Reads the trace context and baggage from HTTP headers, a queue message's attributes, or
    /// `_meta` of the Model Context Protocol. The values of a repeated header are joined by commas.
    /// Entries of `tracestate` and `baggage` that are invalid or beyond W3C's limits are left out,
    /// and so is a `tracestate` without a valid `traceparent`.
    pub fn of(message: &impl Carrier) -> Sender {
        let text = |name| message.get(name).unwrap_or_default();
        let context = TraceContext::from_traceparent(&text("traceparent")).unwrap_or_default();
        Sender {
            context,
            state: if context.is_valid() {
                valid_state(&text("tracestate"))
            } else {
                String::new()
            },
            baggage: baggage::header(text("baggage").split(',')),
        }
    }

    /// Returns the context that a span propagates. This starts the span.
    pub(super) fn of_span(span: &Span) -> Sender {
        let (context, state, baggage) = telemetry::outgoing(span);
        Sender { context, state, baggage }
    }

    /// Removes the leadership baggage, because a stored fence would be outdated when it is sent.
    pub(super) fn without_fences(self) -> Sender {
        let others = self.baggage.split(',').filter(|member| !baggage::is_leadership(member));
        Sender { baggage: baggage::header(others), ..self }
    }

    pub(super) fn inject(&self, into: &mut impl Carrier) {
        carrier::set_parent(into, self.context, &self.state);
        carrier::add_baggage(into, &self.baggage);
    }

    /// The sender's span as a parent, also for a span that is not one of `tracing`.
    pub(super) fn remote(&self) -> Context {
        telemetry::remote(self.context, &self.state, self.members())
    }

    /// Returns the trace context of the sender's span. Store it, or link another span to it with
    /// [`AgentSpan::relate`](super::AgentSpan::relate).
    #[must_use]
    pub fn context(&self) -> TraceContext {
        self.context
    }

    /// Makes `span` a child of the sender's span, with its `tracestate` and baggage. Call it before
    /// the span is entered. Returns `false` if the message has no valid `traceparent`, or `span` is
    /// not recorded. Baggage without a `traceparent` is still added, and the span stays below the
    /// span that it was created in.
    pub fn parents(&self, span: &Span) -> bool {
        if self.context.is_valid() {
            return telemetry::join(span, self.remote());
        }
        if !self.baggage.is_empty() {
            let local = local_parent(span);
            let inherited = local.baggage().iter().map(|(key, (value, properties))| {
                KeyValueMetadata::new(key.clone(), value.clone(), properties.clone())
            });
            let all: Vec<_> = inherited.chain(self.members()).collect();
            // This fails only for an unrecorded span, which would not propagate baggage anyway.
            let _ = span.set_parent(local.with_baggage(all));
        }
        false
    }

    pub(super) fn has_only_baggage(&self) -> bool {
        !self.context.is_valid() && !self.baggage.is_empty()
    }

    /// Links `span` to the trace of the election that made the message's sender leader of `group`
    /// in `cluster`, as written by [`Leadership::inject`](crate::elector::Leadership::inject). This
    /// checks no permission. To refuse former leaders, check [`Fence::from_carrier`]'s token.
    pub fn authorizes(&self, span: &Span, cluster: &str, group: &str) -> LinkOutcome {
        let fence = Fence::from_carrier(cluster, group, [("baggage", &self.baggage)]);
        let names = (ClusterId::new(cluster), GroupId::new(group));
        let (Ok(fence), (Ok(cluster_id), Ok(group_id))) = (fence, names) else {
            return LinkOutcome::NoElection;
        };
        let election = carrier::election(cluster, group, &self.baggage).unwrap_or_default();
        telemetry::authorize(span, election, &cluster_id, &group_id, fence.term())
    }

    /// Parses the baggage into its entries, which W3C calls members.
    fn members(&self) -> Vec<KeyValueMetadata> {
        let members = self.baggage.split(',').filter_map(|member| {
            let (member, properties) = member.split_once(';').unwrap_or((member, ""));
            let (key, value) = member.split_once('=')?;
            // As W3C Baggage says, what is not UTF-8 becomes U+FFFD.
            Some((key, percent_decode_str(value).decode_utf8_lossy().into_owned(), properties))
        });
        let members: Vec<_> = members.collect();
        // OpenTelemetry keeps one value for a key, which would make two different fences a valid one.
        let contradicts = |key: &str, value: &str| {
            baggage::is_leadership(key) && members.iter().any(|(k, v, _)| *k == key && v != value)
        };
        let kept = members.iter().filter(|(key, value, _)| !contradicts(key, value));
        kept.map(|(key, value, more)| {
            KeyValueMetadata::new((*key).to_owned(), value.clone(), *more)
        })
        .collect()
    }
}

/// The context that a span was created in. Asking the span itself would start it.
fn local_parent(span: &Span) -> Context {
    let found = span.with_subscriber(|(id, subscriber)| {
        let parent = registered(id, subscriber)?.parent().map(|parent| parent.id());
        match parent {
            Some(parent) => get_otel_context(&parent, subscriber),
            // It was created with `parent: None`.
            None => subscriber.current_span().id().map(|_| Context::new()),
        }
    });
    found.flatten().unwrap_or_else(Context::current)
}

/// The first 32 valid members of a `tracestate`, each key once. OpenTelemetry's parser drops all
/// members for one that is invalid, and accepts control characters.
fn valid_state(header: &str) -> String {
    let mut kept: Vec<(&str, &str)> = Vec::new();
    for (key, value) in header.split(',').filter_map(|member| member.trim().split_once('=')) {
        let is_valid = !key.is_empty()
            && !value.is_empty()
            && value.bytes().all(|byte| matches!(byte, b' '..=b'~'))
            && TraceState::from_key_value([(key, value)]).is_ok();
        if is_valid && kept.len() < 32 && kept.iter().all(|(known, _)| *known != key) {
            kept.push((key, value));
        }
    }
    TraceState::from_key_value(kept).unwrap_or_default().header()
}
