//! Takes the ended spans of tracer providers, and hands them to `delivery.rs` in batches. Ending a
//! span takes a short lock, and never waits for the network.
//!
//! A span stays in the queue while it is sent, and may be evicted at its limit on memory.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use opentelemetry::{Array, Context, StringValue, Value};
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::trace::{Span, SpanData, SpanProcessor};
use tokio::sync::Notify;

use super::priority::Priority;
use super::queue::{BATCH_BYTES_MAX, Batch, Queue};
use super::reporter::Reporter;
use crate::host::sync::{Arc, Condvar, Mutex, PoisonError};
use crate::raft::types::GroupId;
use crate::telemetry::metrics::Drops;

pub(super) const FLUSH_LIMIT: Duration = Duration::from_secs(3);
const QUEUE_FULL: &str = "the export queue is full";
const URGENT_DELAY: Duration = Duration::from_millis(100);
const ROUTINE_DELAY: Duration = Duration::from_secs(5);
const DELAY_MAX: Duration = Duration::from_hours(24);
const BATCH_DEFAULT: usize = 512;
/// The longest backoff while a flush or the shutdown waits.
const FLUSH_BACKOFF_MAX: Duration = Duration::from_millis(250);

/// The values of the `OTEL_*` variables for the queue, where they are set.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::telemetry) struct Batching {
    /// `OTEL_BSP_SCHEDULE_DELAY`, in milliseconds.
    pub(in crate::telemetry) delay: Option<u64>,
    /// `OTEL_BSP_MAX_EXPORT_BATCH_SIZE`.
    pub(in crate::telemetry) batch_max: Option<usize>,
    /// The most queued heartbeat and application spans: `OTEL_BSP_MAX_QUEUE_SIZE`.
    pub(in crate::telemetry) routine_max: Option<usize>,
    /// The length limit of an attribute value, in characters.
    pub(in crate::telemetry) value_length_max: Option<usize>,
}

/// The queued spans of all providers for one destination.
#[derive(Debug)]
pub(in crate::telemetry) struct Outbox {
    pub(in crate::telemetry) reporter: Arc<Reporter>,
    pub(super) settings: Batching,
    state: Mutex<State>,
    /// Wakes a flush when an export has ended.
    exported: Condvar,
}

#[derive(Debug, Default)]
struct State {
    queue: Queue,
    senders: Vec<SenderState>,
    /// How many callers wait for the queue to drain.
    flushes: usize,
    /// The number of exports that have failed for an unknown reason.
    unknown_failures: u64,
    closed: bool,
}

#[derive(Debug, Default)]
struct SenderState {
    wake: Arc<Notify>,
    /// The time at which the next batch is sent; `None` if no span is waiting.
    due: Option<Instant>,
    /// The spans that came since the last batch, and their bytes.
    fresh: usize,
    fresh_bytes: u64,
    /// Spans that are neither acknowledged nor counted as lost.
    pending: usize,
    /// The counters of lost spans, by group id.
    drops: BTreeMap<String, Arc<Drops>>,
}

/// The span processor of one provider. A request holds one resource, so each provider has its own.
#[derive(Debug, Clone)]
pub(in crate::telemetry) struct SpanSender {
    pub(super) outbox: Arc<Outbox>,
    /// The position of this sender in `State::senders`.
    index: usize,
}

/// The timing of the next attempt after a failed export.
#[derive(Clone, Copy)]
pub(super) struct Retry {
    pub(super) failed: Instant,
    /// The delay that the collector asked for. It also applies during a flush.
    pub(super) throttle: Duration,
    pub(super) backoff: Duration,
}

impl Batching {
    /// The time for which a span waits for others. No setting delays an urgent one, which a kill
    /// would then lose.
    pub(in crate::telemetry) fn delay(&self, is_urgent: bool) -> Duration {
        let delay = self.delay.map_or(ROUTINE_DELAY, Duration::from_millis);
        delay.min(if is_urgent { URGENT_DELAY } else { DELAY_MAX })
    }

    pub(super) fn batch_max(&self) -> usize {
        self.batch_max.unwrap_or(BATCH_DEFAULT)
    }
}

impl Outbox {
    pub(in crate::telemetry) fn new(reporter: Arc<Reporter>, settings: Batching) -> Arc<Outbox> {
        let state = State { queue: Queue::new(settings.routine_max), ..State::default() };
        Arc::new(Outbox { reporter, settings, state: Mutex::new(state), exported: Condvar::new() })
    }

    /// Adds a sender. Its spans leave only while its `deliver` runs.
    pub(in crate::telemetry) fn sender(self: &Arc<Self>) -> SpanSender {
        let mut state = self.state.lock();
        state.senders.push(SenderState::default());
        SpanSender { outbox: Arc::clone(self), index: state.senders.len() - 1 }
    }

    /// Describes the current export failure, with the numbers of queued and lost spans.
    pub(in crate::telemetry) fn problem(&self) -> Option<String> {
        let problem = self.reporter.problem()?;
        Some(format!("{problem} ({})", self.describe_counts()))
    }

    pub(super) fn describe_counts(&self) -> String {
        let lost = self.reporter.lost();
        format!("{} spans queued, {lost} lost", self.state.lock().queue.len())
    }

    /// Sends what is queued now, and returns whether all of it was acknowledged or counted as lost
    /// within `limit`. It waits neither for later spans, which may never end, nor for more than one
    /// retry of an export that fails for an unknown reason.
    pub(in crate::telemetry) fn flush(&self, limit: Duration) -> bool {
        let mut state = self.state.lock();
        let (newest, failures) = (state.queue.arrived(), state.unknown_failures);
        state.flushes += 1;
        state.senders.iter().for_each(|sender| sender.wake.notify_one());

        let is_busy = |state: &mut State| {
            let awaits_retry =
                state.unknown_failures == failures && state.queue.holds(newest, true);
            awaits_retry || state.queue.holds(newest, false)
        };
        let waited = self.exported.wait_timeout_while(state, limit, is_busy);
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);

        state.flushes -= 1;
        !state.queue.holds(newest, true) && !state.queue.holds(newest, false)
    }

    /// Drops the remaining spans, and logs their number.
    pub(in crate::telemetry) fn close(&self) {
        let mut state = self.state.lock();
        state.closed = true;
        state.queue = Queue::default();
        state.senders.iter().for_each(|sender| sender.wake.notify_one());
        let left = state.senders.iter_mut().map(|sender| std::mem::take(&mut sender.pending));
        let left = left.sum::<usize>() as u64;
        drop(state);

        self.exported.notify_all();
        self.reporter.close(left);
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().closed
    }

    /// Adds a lost span to `raft.telemetry.dropped`.
    fn count_lost_span(&self, sender: &SenderState, span: &SpanData) {
        let group = span.attributes.iter().find(|pair| pair.key.as_str() == "raft.group.id");
        match group.and_then(|group| sender.drops.get(&*group.value.as_str())) {
            Some(drops) => drop(drops.exports.fetch_add(1, Ordering::Relaxed)),
            None => self.reporter.count("export", 1),
        }
    }
}

impl SpanSender {
    pub(in crate::telemetry) fn set_drop_counter(&self, group: &GroupId, drops: Arc<Drops>) {
        self.outbox.state.lock().senders[self.index].drops.insert(group.as_str().to_owned(), drops);
    }

    /// Waits until a batch is due, and returns it with whether it consists of suspects. `None` after
    /// the shutdown.
    pub(super) async fn next_batch(
        &self,
        size: usize,
        retry: Option<Retry>,
        prefers_suspects: bool,
    ) -> Option<(Batch, bool)> {
        loop {
            let (wake, at) = {
                let mut guard = self.outbox.state.lock();
                let State { queue, senders, flushes, closed, .. } = &mut *guard;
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
                    (sender.due, sender.fresh, sender.fresh_bytes) = (None, 0, 0);
                    for suspects in [prefers_suspects, !prefers_suspects] {
                        let (batch, has_more) = queue.batch(self.index, size, suspects);
                        if !batch.is_empty() {
                            sender.due = has_more.then_some(now);
                            return Some((batch, suspects));
                        }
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

    /// Removes a batch after its final result. That does not name the rejected spans, so the first
    /// `lost` are counted. Report the result first, because a flush may return after this.
    pub(super) fn settle(&self, batch: &Batch, lost: u64) {
        let mut state = self.outbox.state.lock();
        state.queue.settle(batch);

        let sender = &mut state.senders[self.index];
        for ((_, span), _) in batch.iter().zip(0..lost) {
            self.outbox.count_lost_span(sender, span);
        }
        sender.pending = sender.pending.saturating_sub(batch.len());
        self.outbox.exported.notify_all();
    }

    /// Requeues a batch for a retry.
    pub(super) fn release(&self, batch: Batch) {
        let mut state = self.outbox.state.lock();
        if !state.closed {
            for (_, span) in state.queue.release(batch) {
                self.evict(&mut state.senders[self.index], &span);
            }
        }
        state.senders[self.index].due = Some(Instant::now());
        self.outbox.exported.notify_all();
    }

    /// Records that the batch has failed for an unknown reason.
    pub(super) fn suspect(&self, batch: &Batch) {
        let mut state = self.outbox.state.lock();
        state.queue.suspect(batch);
        state.unknown_failures += 1;
    }

    pub(super) fn queued(&self) -> usize {
        self.outbox.state.lock().queue.len()
    }

    /// Counts a span that the queue has evicted as lost.
    fn evict(&self, sender: &mut SenderState, span: &SpanData) {
        sender.pending -= 1;
        self.outbox.count_lost_span(sender, span);
        self.outbox.reporter.record_loss(1, QUEUE_FULL);
    }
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
        let mut guard = self.outbox.state.lock();
        let State { queue, senders, closed: false, .. } = &mut *guard else { return };

        let bytes_before = queue.arrived_bytes();
        let evicted = queue.push(self.index, span);
        let sender = &mut senders[self.index];
        sender.pending += 1;
        sender.fresh += 1;
        sender.fresh_bytes += queue.arrived_bytes() - bytes_before;

        // A full batch or an overflowing queue does not wait for the batching delay. The queue's
        // limit `routine_max` may be smaller than a batch.
        let spans_max = settings.batch_max().min(settings.routine_max.unwrap_or(usize::MAX));
        let is_full = sender.fresh >= spans_max || sender.fresh_bytes >= BATCH_BYTES_MAX as u64;
        let due = if is_full || !evicted.is_empty() { now } else { now + delay };
        if sender.due.is_none_or(|earlier| due < earlier) {
            sender.due = Some(due);
            sender.wake.notify_one();
        }

        for (index, span) in &evicted {
            self.evict(&mut senders[*index], span);
        }
    }

    fn force_flush(&self) -> OTelSdkResult {
        let lost_before = self.outbox.reporter.lost();
        if self.outbox.flush(FLUSH_LIMIT) && self.outbox.reporter.lost() == lost_before {
            return Ok(());
        }
        Err(match self.outbox.problem() {
            Some(problem) => OTelSdkError::InternalFailure(problem),
            None if self.outbox.reporter.lost() > lost_before => {
                OTelSdkError::InternalFailure("spans were lost: see the log".to_owned())
            }
            None => OTelSdkError::Timeout(FLUSH_LIMIT),
        })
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
