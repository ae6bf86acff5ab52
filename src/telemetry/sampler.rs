//! A sampler that keeps every election, for applications that build their own tracer provider.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use opentelemetry::trace::{Link, SpanKind, TraceContextExt, TraceId, TraceState};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::trace::{Sampler, SamplingDecision, SamplingResult, ShouldSample};

use super::batch::has_usage;
use super::keys::{self, span};
use super::setup_check::{HAS_SAMPLER, PROBE, PROBE_ANSWER};
use super::stamp;

/// A sampler that keeps the spans named `raft.*`, and delegates all others to another sampler.
///
/// It keeps them even below an unsampled parent, so `hustings why` answers as without sampling.
/// Elections are rare, so this is cheap. A member without this sampler may be missing from traces.
///
/// Only routine heartbeats (`raft.heartbeat`) can be dropped. The elector first picks the rounds to
/// trace ([`heartbeats_per_trace`](crate::elector::ElectorBuilder::heartbeats_per_trace)), and this
/// sampler then keeps the fraction of them that [`heartbeats`](Self::heartbeats) sets.
///
/// It also names the election and the job on the spans of a leader's work, and sets
/// `raft.sampling.partial` if the other sampler drops spans. Prefer
/// [`tracer_provider`](super::tracer_provider), which includes this sampler.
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
    pub(super) partial: PartialSampling,
}

/// Whether the application's sampler has dropped a span, so that totals may be too low.
#[derive(Debug, Clone, Default)]
pub(super) struct PartialSampling(Arc<AtomicBool>);

impl PartialSampling {
    pub(super) fn attribute(&self) -> Option<KeyValue> {
        self.0.load(Ordering::Relaxed).then(|| keys::flag("raft.sampling.partial", true))
    }

    fn record(&self, result: &SamplingResult) {
        if result.decision != SamplingDecision::RecordAndSample && !self.0.load(Ordering::Relaxed) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
}

impl<S: ShouldSample + Clone + 'static> ElectionSampler<S> {
    /// Creates a sampler that delegates all spans outside `raft.*` to `others`.
    pub fn new(others: S) -> Self {
        HAS_SAMPLER.store(true, Ordering::Relaxed);

        // Any ratio below 1 drops the highest trace id, so this detects sampling before any span.
        let partial = PartialSampling::default();
        let highest = TraceId::from(u128::MAX);
        let root = Context::new();
        partial.record(&others.should_sample(
            Some(&root),
            highest,
            PROBE,
            &SpanKind::Internal,
            &[],
            &[],
        ));

        ElectionSampler { others, heartbeats: Sampler::AlwaysOn, partial }
    }

    /// Sets the fraction of heartbeat traces to keep, from 0 to 1 (the default). The first
    /// heartbeat after a silence of more than two heartbeat intervals is always kept.
    #[must_use]
    pub fn heartbeats(mut self, share: f64) -> Self {
        self.heartbeats = Sampler::TraceIdRatioBased(share);
        self
    }

    /// Adds attributes to the other sampler's result for a span that starts with `existing`.
    fn stamp(
        &self,
        mut result: SamplingResult,
        parent: Option<&Context>,
        existing: &[KeyValue],
    ) -> SamplingResult {
        self.partial.record(&result);
        if result.decision == SamplingDecision::Drop {
            return result;
        }

        let stamp = parent.and_then(|parent| stamp::sample(parent, existing));
        let partial = self.partial.attribute().filter(|_| stamp.is_some() || has_usage(existing));
        let mut attributes = stamp.unwrap_or_default();
        attributes.append(&mut result.attributes);
        attributes.extend(partial);
        SamplingResult { attributes, ..result }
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
        // Drop the probe of `setup_check.rs`, and the span with invalid ids from `stamp/work.rs`.
        if name == PROBE || trace == TraceId::INVALID {
            let answer = (name == PROBE).then_some((PROBE_ANSWER, "1"));
            let trace_state = TraceState::from_key_value(answer).unwrap_or_default();
            return SamplingResult {
                decision: SamplingDecision::Drop,
                attributes: Vec::new(),
                trace_state,
            };
        }

        if !name.starts_with("raft.") {
            // A child of an invalid span is a root, but `ParentBased` sees an unsampled parent.
            let root = parent.filter(|parent| has_invalid_span(parent)).map(|_| Context::new());
            let cx = root.as_ref().or(parent);
            let result = self.others.should_sample(cx, trace, name, kind, attributes, links);
            return self.stamp(result, parent, attributes);
        }

        stamp::skip();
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
            attributes: Vec::from_iter(self.partial.attribute()),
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

fn has_invalid_span(context: &Context) -> bool {
    context.has_active_span() && !context.span().span_context().is_valid()
}
