//! A sampler that keeps every election, for applications that build their own tracer provider.

use opentelemetry::trace::{Link, SpanKind, TraceContextExt, TraceId, TraceState};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::trace::{Sampler, SamplingDecision, SamplingResult, ShouldSample};

use super::keys::span;

/// A sampler that keeps the spans named `raft.*`, and delegates all others to another sampler.
///
/// It keeps them even below an unsampled parent, so `hustings why` answers as without sampling.
/// Elections are rare, so this is cheap. A member without this sampler may be missing from traces.
///
/// Only routine heartbeats (`raft.heartbeat`) can be dropped. The elector first picks the rounds to
/// trace ([`heartbeats_per_trace`](crate::elector::ElectorBuilder::heartbeats_per_trace)), and this
/// sampler then keeps the fraction of them that [`heartbeats`](Self::heartbeats) sets.
///
/// ```
/// use hustings::telemetry::ElectionSampler;
/// use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};
///
/// let others = Sampler::ParentBased(Box::new(Sampler::TraceIdRatioBased(0.01)));
/// let provider = SdkTracerProvider::builder().with_sampler(ElectionSampler::new(others)).build();
/// # drop(provider);
/// ```
#[derive(Debug, Clone)]
pub struct ElectionSampler<S> {
    others: S,
    heartbeats: Sampler,
}

impl<S: ShouldSample + Clone + 'static> ElectionSampler<S> {
    /// Creates a sampler that delegates all spans outside `raft.*` to `others`.
    pub fn new(others: S) -> Self {
        ElectionSampler { others, heartbeats: Sampler::AlwaysOn }
    }

    /// Sets the fraction of heartbeat traces to keep, from 0 to 1 (the default). The first
    /// heartbeat after a silence of more than two heartbeat intervals is always kept.
    #[must_use]
    pub fn heartbeats(mut self, share: f64) -> Self {
        self.heartbeats = Sampler::TraceIdRatioBased(share);
        self
    }
}

impl<S: ShouldSample + Clone + 'static> ShouldSample for ElectionSampler<S> {
    fn should_sample(
        &self,
        parent: Option<&Context>,
        trace: TraceId,
        name: &str,
        kind: &SpanKind,
        attributes: &[KeyValue],
        links: &[Link],
    ) -> SamplingResult {
        if !name.starts_with("raft.") {
            return self.others.should_sample(parent, trace, name, kind, attributes, links);
        }
        let parent = parent.filter(|parent| parent.has_active_span());
        if name.starts_with(span::HEARTBEAT) && !is_always_kept(parent, attributes) {
            // By the trace's id, so that leader and followers agree.
            return self.heartbeats.should_sample(parent, trace, name, kind, attributes, links);
        }
        let trace_state = match parent {
            Some(parent) => parent.span().span_context().trace_state().clone(),
            None => TraceState::default(),
        };
        SamplingResult {
            decision: SamplingDecision::RecordAndSample,
            attributes: Vec::new(),
            trace_state,
        }
    }
}

/// Whether a heartbeat's span ends a gap, or is a request of a round that this member has kept.
fn is_always_kept(parent: Option<&Context>, attributes: &[KeyValue]) -> bool {
    let is_kept_here = |parent: &Context| {
        let span = parent.span();
        span.span_context().is_sampled() && !span.span_context().is_remote()
    };
    attributes.iter().any(|it| it.key.as_str() == "raft.heartbeat.gap")
        || parent.is_some_and(is_kept_here)
}
