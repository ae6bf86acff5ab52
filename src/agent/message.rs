//! What a message between agents carries: the work that it is part of, and the leader behind it.

use opentelemetry::baggage::KeyValueMetadata;
use tracing::Span;

use crate::elector::carrier::{self, BAGGAGE_LEN_MAX};
use crate::elector::{Carrier, Fence, LinkOutcome};
use crate::telemetry;
use crate::types::{ClusterId, GroupId, TraceContext};

/// Adds a span to a message, so that the receiver's is its child: `traceparent`, `tracestate` and
/// the span's baggage. What else the message carries stays. A leader adds its fence by
/// [`Leadership::inject`](crate::elector::Leadership::inject), before or after: a fence that is
/// already in the message is never replaced by one that the span inherited from its [`Sender`].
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
    let (context, state, baggage) = telemetry::outgoing(span);
    if let Some(parent) = context.to_traceparent() {
        into.set("traceparent", parent);
        if !state.is_empty() {
            into.set("tracestate", state);
        }
    }
    let there = into.get("baggage").unwrap_or_default();
    let own: Vec<(String, String)> = baggage
        .split(',')
        .filter_map(|member| member.split_once('='))
        .filter(|(key, _)| !carrier::has_fence_for(&there, key))
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect();
    if !own.is_empty() {
        into.set("baggage", carrier::merged(&there, &own));
    }
}

/// Whoever sent a message, by the message's own word: good for a trace, and proof of nothing.
#[derive(Debug, Clone, Default)]
pub struct Sender {
    context: TraceContext,
    state: String,
    baggage: String,
}

impl Sender {
    /// Reads HTTP headers, the attributes of a queue's message, or `_meta` of the Model Context
    /// Protocol. What is malformed, or longer than W3C allows, is as if it were not there.
    pub fn of(message: &impl Carrier) -> Sender {
        let text = |name| message.get(name).unwrap_or_default();
        let baggage = Some(text("baggage")).filter(|text| text.len() <= BAGGAGE_LEN_MAX);
        Sender {
            context: TraceContext::from_traceparent(&text("traceparent")).unwrap_or_default(),
            state: text("tracestate"),
            baggage: baggage.unwrap_or_default(),
        }
    }

    /// The sender's span: for [`AgentSpan::relate`](super::AgentSpan::relate), and for whoever keeps
    /// it with the work.
    #[must_use]
    pub fn context(&self) -> TraceContext {
        self.context
    }

    /// Makes the span a child of the sender's, with its `tracestate` and its baggage. Before the span
    /// is entered. `false` if nothing came of it: no span was named, or nobody records this one.
    pub fn parents(&self, span: &Span) -> bool {
        self.context.is_valid()
            && telemetry::join(span, self.context, &self.state, self.members().collect())
    }

    /// Links the span to the election that made the sender, or whoever is behind it, the leader of a
    /// group: what [`Leadership::inject`](crate::elector::Leadership::inject) has added. A resource
    /// that must obey the newest leader reads the fence by [`Fence::from_carrier`].
    pub fn authorizes(&self, span: &Span, cluster: &str, group: &str) -> LinkOutcome {
        let fence = Fence::from_carrier(cluster, group, [("baggage", &self.baggage)]);
        let names = (ClusterId::new(cluster), GroupId::new(group));
        let (Ok(fence), (Ok(cluster_id), Ok(group_id))) = (fence, names) else {
            return LinkOutcome::NoElection;
        };
        let election = carrier::election(cluster, group, &self.baggage).unwrap_or_default();
        telemetry::authorize(span, election, (&cluster_id, &group_id), fence.term())
    }

    fn members(&self) -> impl Iterator<Item = KeyValueMetadata> {
        self.baggage.split(',').filter_map(|member| {
            let (member, properties) = member.split_once(';').unwrap_or((member, ""));
            let (key, value) = member.split_once('=')?;
            let value = carrier::decode(value.trim())?;
            Some(KeyValueMetadata::new(key.trim().to_owned(), value, properties.trim()))
        })
    }
}
