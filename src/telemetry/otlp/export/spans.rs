//! Exports spans to an OpenTelemetry collector, in place of the SDK's batch processor. All tracer
//! providers share one queue, and a task per provider sends until the collector accepts or refuses.
//! Ending a span takes a short lock, and never waits for the network.
//!
//! A span stays in the `Queue` (`queue.rs`) while it is sent, and may be evicted at its memory
//! limit. The `reporter` (`reporter.rs`) logs failures and losses.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use opentelemetry::{Array, Context, StringValue, Value};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider, Span, SpanData, SpanProcessor};
use tokio::sync::Notify;

use super::client::Client;
use super::queue::{Batch, Queue};
use super::response::{Failure, FailureKind, backoff};
use super::{Destination, ExportRuntime};
use crate::host::sync::{Arc, Condvar, Mutex, PoisonError};
use crate::raft::types::GroupId;
use crate::telemetry::ElectionSampler;
use crate::telemetry::batch::Priority;
use crate::telemetry::metrics::Drops;
use crate::telemetry::otlp::settings::Tracing;
use crate::telemetry::provider;

const QUEUE_FULL: &str = "the export queue is full";
/// The longest backoff while a flush or the shutdown waits.
const FLUSH_BACKOFF_MAX: Duration = Duration::from_millis(250);
const FLUSH_LIMIT: Duration = Duration::from_secs(3);

/// The queued spans of all providers for one collector.
#[derive(Debug)]
pub(in crate::telemetry::otlp) struct Outbox {
    pub(in crate::telemetry::otlp) to: Arc<Destination>,
    settings: Tracing,
    /// Shared, so that the members' spans report that the application's are sampled.
    sampler: ElectionSampler<Sampler>,
    state: Mutex<State>,
    /// Wakes a flush when spans are *settled*: acknowledged, or counted as lost.
    settled: Condvar,
}

#[derive(Debug, Default)]
struct State {
    queue: Queue,
    senders: Vec<SenderState>,
    /// How many callers wait for the queue to drain.
    flushes: usize,
    closed: bool,
}

#[derive(Debug, Default)]
struct SenderState {
    wake: Arc<Notify>,
    /// The time at which the next batch is sent; `None` if no span is waiting.
    due: Option<Instant>,
    /// Spans that came since the last batch.
    fresh: usize,
    /// Spans that are neither acknowledged nor counted as lost.
    pending: usize,
    /// The counters of lost spans, by group id.
    drops: BTreeMap<String, Arc<Drops>>,
}

/// The span processor of one provider. A request holds one resource, so each provider has its own.
#[derive(Debug, Clone)]
pub(in crate::telemetry::otlp) struct SpanSender {
    outbox: Arc<Outbox>,
    /// The position of this sender in `State::senders`.
    index: usize,
}

impl Outbox {
    pub(in crate::telemetry::otlp) fn new(to: Arc<Destination>, settings: Tracing) -> Arc<Outbox> {
        let state = State { queue: Queue::new(settings.routine_max), ..State::default() };
        let sampler = ElectionSampler::new(settings.sampler());
        Arc::new(Outbox {
            to,
            settings,
            sampler,
            state: Mutex::new(state),
            settled: Condvar::new(),
        })
    }

    /// Builds a provider for this outbox.
    pub(in crate::telemetry::otlp) fn provider(
        self: &Arc<Self>,
        runtime: &ExportRuntime,
        resource: Resource,
    ) -> (SdkTracerProvider, SpanSender) {
        let mut state = self.state.lock();
        let sender = SpanSender { outbox: Arc::clone(self), index: state.senders.len() };
        state.senders.push(SenderState::default());
        drop(state);
        runtime.handle.spawn(sender.clone().deliver(resource.clone()));
        let provider = provider::builder(sender.clone(), self.sampler.clone())
            .with_resource(resource)
            .with_span_limits(self.settings.limits());
        (provider.build(), sender)
    }

    /// Describes the current export failure, with the numbers of queued and lost spans.
    pub(in crate::telemetry::otlp) fn problem(&self) -> Option<String> {
        let (problem, lost) = (self.to.reporter.problem()?, self.to.reporter.lost());
        Some(format!("{problem} ({} spans queued, {lost} lost)", self.state.lock().queue.len()))
    }

    /// Sends what is queued now, and returns whether all of it was settled within `limit`.
    pub(in crate::telemetry::otlp) fn flush(&self, limit: Duration) -> bool {
        let mut state = self.state.lock();
        state.flushes += 1;
        state.senders.iter().for_each(|sender| sender.wake.notify_one());
        let busy = |state: &mut State| state.senders.iter().any(|sender| sender.pending > 0);
        let waited = self.settled.wait_timeout_while(state, limit, busy);
        let (mut state, waited) = waited.unwrap_or_else(PoisonError::into_inner);
        state.flushes -= 1;
        !waited.timed_out()
    }

    /// Drops the remaining spans, and logs their number.
    pub(in crate::telemetry::otlp) fn close(&self) {
        let mut state = self.state.lock();
        state.closed = true;
        state.queue = Queue::default();
        state.senders.iter().for_each(|sender| sender.wake.notify_one());
        let left = state.senders.iter_mut().map(|sender| std::mem::take(&mut sender.pending));
        let left = left.sum::<usize>() as u64;
        drop(state);
        self.to.reporter.close(left);
    }

    /// Adds a lost span to `raft.telemetry.dropped`.
    fn count_lost_span(&self, sender: &SenderState, span: &SpanData) {
        let group = span.attributes.iter().find(|pair| pair.key.as_str() == "raft.group.id");
        match group.and_then(|group| sender.drops.get(&*group.value.as_str())) {
            Some(drops) => drop(drops.exports.fetch_add(1, Ordering::Relaxed)),
            None => self.to.reporter.count("export", 1),
        }
    }
}

impl SpanSender {
    pub(in crate::telemetry::otlp) fn set_drop_counter(&self, group: &GroupId, drops: Arc<Drops>) {
        self.outbox.state.lock().senders[self.index].drops.insert(group.as_str().to_owned(), drops);
    }

    /// Sends this provider's batches until the shutdown. The batch size halves if a request is too
    /// large or times out, and doubles again with each success.
    async fn deliver(self, resource: Resource) {
        let (client, reporter) = (Client::new(&self.outbox.to), &self.outbox.to.reporter);
        let size_max = self.outbox.settings.batch_max;
        let (mut size, mut failures) = (size_max, 0_u32);
        let mut retry = None;
        while let Some(batch) = self.next_batch(size, retry.take()).await {
            let spans = batch.iter().map(|(_, span)| SpanData::clone(span)).collect();
            let result = client.spans(&resource, spans).await;
            if self.outbox.state.lock().closed {
                return;
            }

            // Only the failures that are retried after a pause get past this `match`.
            let (throttle, reason) = match result {
                Ok(mut accepted) => {
                    accepted.rejected = accepted.rejected.min(batch.len() as u64);
                    self.settle(&batch, accepted.rejected, || reporter.accepted(&accepted));
                    (size, failures) = (size.saturating_mul(2).min(size_max), 0);
                    continue;
                }
                Err(Failure { kind: FailureKind::TooLarge, .. }) if batch.len() > 1 => {
                    size = batch.len() / 2;
                    self.release(batch);
                    continue;
                }
                Err(Failure { kind: FailureKind::Retryable(throttle), reason }) => {
                    (throttle, reason)
                }
                Err(Failure { kind: FailureKind::Timeout, reason }) => {
                    // A slow link may never carry this much in time.
                    size = batch.len().div_ceil(2);
                    (Duration::ZERO, reason)
                }
                Err(Failure { reason, .. }) => {
                    let lost = batch.len() as u64;
                    self.settle(&batch, lost, || reporter.failed(&reason, lost, 0));
                    continue;
                }
            };

            let waiting = self.release(batch);
            reporter.failed(&reason, 0, waiting);
            failures = failures.saturating_add(1);
            retry = Some(Retry { failed: Instant::now(), throttle, backoff: backoff(failures) });
        }
    }

    /// Waits until a batch is due. `None` after the shutdown.
    async fn next_batch(&self, size: usize, retry: Option<Retry>) -> Option<Batch> {
        loop {
            let (wake, at) = {
                let mut guard = self.outbox.state.lock();
                let State { queue, senders, flushes, closed } = &mut *guard;
                if *closed {
                    return None;
                }
                let (sender, now, is_flushing) =
                    (&mut senders[self.index], Instant::now(), *flushes > 0);
                let at = match retry {
                    Some(retry) => Some(retry.at(is_flushing)),
                    None => sender.due.map(|due| if is_flushing { now } else { due }),
                };

                if at.is_some_and(|at| at <= now) && sender.due.is_some() {
                    let (batch, more) = queue.batch(self.index, size);
                    (sender.due, sender.fresh) = (more.then_some(now), 0);
                    if !batch.is_empty() {
                        return Some(batch);
                    }
                }
                (Arc::clone(&sender.wake), at.filter(|_| sender.due.is_some()))
            };

            // Sleep until the batch is due, or until a new span, a flush or the shutdown.
            match at {
                Some(at) => drop(tokio::time::timeout_at(at.into(), wake.notified()).await),
                None => wake.notified().await,
            }
        }
    }

    /// Removes a batch after the collector's final response. The response does not name the
    /// rejected spans, so the first `lost` are counted. `report` runs before a flush can return.
    fn settle(&self, batch: &Batch, lost: u64, report: impl FnOnce()) {
        let mut state = self.outbox.state.lock();
        state.queue.settle(batch);
        for ((_, span), _) in batch.iter().zip(0..lost) {
            self.outbox.count_lost_span(&state.senders[self.index], span);
        }
        drop(state);
        report();
        let mut state = self.outbox.state.lock();
        let sender = &mut state.senders[self.index];
        sender.pending = sender.pending.saturating_sub(batch.len());
        self.outbox.settled.notify_all();
    }

    /// Requeues a batch for a retry, and returns the length of the queue.
    fn release(&self, batch: Batch) -> usize {
        let mut state = self.outbox.state.lock();
        if !state.closed {
            for (_, span) in state.queue.release(batch) {
                self.evict(&mut state.senders[self.index], &span);
            }
        }
        state.senders[self.index].due = Some(Instant::now());
        self.outbox.settled.notify_all();
        state.queue.len()
    }

    /// Counts a span that the queue has evicted as lost.
    fn evict(&self, sender: &mut SenderState, span: &SpanData) {
        sender.pending -= 1;
        self.outbox.count_lost_span(sender, span);
        self.outbox.to.reporter.record_loss(1, QUEUE_FULL);
    }
}

/// The timing of the next attempt after a failed export.
#[derive(Clone, Copy)]
struct Retry {
    failed: Instant,
    /// The delay that the collector asked for. It also applies during a flush.
    throttle: Duration,
    backoff: Duration,
}

impl Retry {
    fn at(self, is_flushing: bool) -> Instant {
        let backoff = if is_flushing { self.backoff.min(FLUSH_BACKOFF_MAX) } else { self.backoff };
        self.failed + backoff.max(self.throttle)
    }
}

impl SpanProcessor for SpanSender {
    fn on_start(&self, _: &mut Span, _: &Context) {}

    fn on_end(&self, mut span: SpanData) {
        let settings = &self.outbox.settings;
        if !span.span_context.is_sampled() {
            return;
        }
        if let Some(chars) = settings.value_length_max {
            truncate(&mut span, chars);
        }

        let (now, delay) = (Instant::now(), settings.delay(Priority::of(&span).is_urgent(&span)));
        let mut state = self.outbox.state.lock();
        if state.closed {
            return;
        }

        let sender = &mut state.senders[self.index];
        sender.pending += 1;
        sender.fresh += 1;
        // The queue limit `routine_max` may be smaller than a batch.
        let is_batch_full =
            sender.fresh >= settings.batch_max.min(settings.routine_max.unwrap_or(usize::MAX));
        let evicted = state.queue.push(self.index, span);

        // A full batch or an overflowing queue does not wait for the batching delay.
        let due = if is_batch_full || !evicted.is_empty() { now } else { now + delay };
        for (index, span) in &evicted {
            self.evict(&mut state.senders[*index], span);
        }

        let sender = &mut state.senders[self.index];
        if sender.due.is_none_or(|earlier| due < earlier) {
            sender.due = Some(due);
            sender.wake.notify_one();
        }
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.outbox.flush(FLUSH_LIMIT).then_some(()).ok_or(OTelSdkError::Timeout(FLUSH_LIMIT))
    }

    /// Queued spans outlive their provider.
    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
}

/// Applies the limit on the length of attribute values, which the SDK lacks.
fn truncate(span: &mut SpanData, chars: usize) {
    let cut = |text: &mut StringValue| {
        if let Some((end, _)) = text.as_str().char_indices().nth(chars) {
            *text = text.as_str()[..end].to_owned().into();
        }
    };
    let of_events = span.events.events.iter_mut().flat_map(|event| &mut event.attributes);
    let of_links = span.links.links.iter_mut().flat_map(|link| &mut link.attributes);
    for pair in span.attributes.iter_mut().chain(of_events).chain(of_links) {
        match &mut pair.value {
            Value::String(text) => cut(text),
            Value::Array(Array::String(texts)) => texts.iter_mut().for_each(cut),
            _ => {}
        }
    }
}
