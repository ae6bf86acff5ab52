//! Batches spans for an application's exporter. The SDK's batch processor has one queue and one
//! delay, so on a busy service an election would wait behind other spans, or be dropped for them.

mod backlog;
mod priority;

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread;
use std::time::{Duration, Instant};

use opentelemetry::Context;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::trace::{Span, SpanData, SpanExporter, SpanProcessor};

use self::backlog::Backlog;
pub(super) use self::priority::{Priority, ROUTINE_DELAY, URGENT_DELAY, has_usage};
use super::{EXPORT_THREAD, TARGET};
use crate::host::clock::block_on;
use crate::host::secrets::without_passwords;
use crate::host::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};

const FLUSH_LIMIT: Duration = Duration::from_secs(3);
/// Three times the default timeout of an OTLP exporter.
const EXPORT_OVERDUE: Duration = Duration::from_secs(30);
const WARNING_INTERVAL: Duration = Duration::from_mins(1);
/// Each priority above `Routine` has room for at least this many spans.
const URGENT_QUEUE_MIN: usize = 4096;

static QUEUES: Mutex<Vec<Weak<Queue>>> = Mutex::new(Vec::new());

/// The span processor. Dropping it ends its thread, once the queued spans are exported.
#[derive(Debug)]
pub(super) struct Batcher(Arc<Queue>);

#[derive(Debug)]
struct Queue {
    state: Mutex<State>,
    /// Wakes the exporting thread, and the callers that wait for it.
    changed: Condvar,
    delay: Duration,
    queue_max: usize,
    batch_max: usize,
}

#[derive(Debug, Default)]
struct State {
    /// By priority, each span with its number in order of arrival.
    spans: [VecDeque<(u64, SpanData)>; Priority::Routine as usize + 1],
    arrived: u64,
    /// The lowest number among the spans that are being exported.
    in_flight: Option<u64>,
    /// When the export that is in progress began.
    exporting_since: Option<Instant>,
    /// The time at which the next batch is sent; `None` if no span is waiting.
    due: Option<Instant>,
    /// A resource that the exporter has yet to be given.
    resource: Option<Resource>,
    lost: usize,
    /// The newest export has failed.
    is_failing: bool,
    /// Why spans were delayed or lost most recently.
    failure: String,
    warned: Option<Instant>,
    is_closed: bool,
    has_stopped: bool,
}

/// Exports the queued spans of every provider from `tracer_provider`. Blocks for at most 3 s.
#[cfg(feature = "otlp")]
#[cfg_attr(not(feature = "service"), allow(dead_code))]
pub(crate) fn flush_own_providers() {
    let until = Instant::now() + FLUSH_LIMIT;
    let queues = QUEUES.lock().clone();
    for queue in queues.iter().filter_map(Weak::upgrade) {
        if let Err(error) = queue.flush(until.saturating_duration_since(Instant::now())) {
            tracing::warn!(target: TARGET, "the last spans were not exported: {error}");
        }
    }
}

#[cfg(feature = "otlp")]
pub(crate) fn has_own_provider() -> bool {
    QUEUES.lock().iter().any(|queue| queue.strong_count() > 0)
}

/// Describes a failing exporter, without its error text, which may quote credentials.
pub(super) fn export_problem() -> Option<String> {
    let queues = QUEUES.lock().clone();
    let mut queues = queues.iter().filter_map(Weak::upgrade);
    queues.find_map(|queue| queue.state.lock().problem(Instant::now()))
}

impl Batcher {
    pub(super) fn start(exporter: impl SpanExporter + 'static) -> Batcher {
        let delay = setting("OTEL_BSP_SCHEDULE_DELAY", 0);
        let queue_max = setting("OTEL_BSP_MAX_QUEUE_SIZE", 1).unwrap_or(2048);
        let batch_max = setting("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", 1).unwrap_or(512);
        let queue = Arc::new(Queue {
            state: Mutex::default(),
            changed: Condvar::new(),
            delay: delay.map_or(ROUTINE_DELAY, |millis| Duration::from_millis(millis.into())),
            queue_max: queue_max as usize,
            batch_max: batch_max.min(queue_max) as usize,
        });

        // An asynchronous client needs a running reactor, and a blocking one panics inside a task.
        // A runtime's blocking thread suits both.
        let exported = Arc::clone(&queue);
        let run = move || {
            let _untraced = Context::enter_telemetry_suppressed_scope();
            let export = move || exported.export_all(exporter);
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            match runtime.enable_all().thread_name(EXPORT_THREAD).build() {
                Ok(runtime) => drop(runtime.block_on(runtime.spawn_blocking(export))),
                Err(_) => export(),
            }
        };
        let thread = thread::Builder::new().name(EXPORT_THREAD.to_owned());
        thread.spawn(run).expect("cannot start the thread that exports spans");

        let mut queues = QUEUES.lock();
        queues.retain(|queue| queue.strong_count() > 0);
        queues.push(Arc::downgrade(&queue));
        Batcher(queue)
    }

    fn close(&self) {
        self.0.state.lock().is_closed = true;
        self.0.changed.notify_all();
    }
}

impl Drop for Batcher {
    fn drop(&mut self) {
        self.close();
    }
}

impl SpanProcessor for Batcher {
    fn on_start(&self, _: &mut Span, _: &Context) {}

    fn on_end(&self, span: SpanData) {
        if span.span_context.is_sampled() {
            self.0.push(span);
        }
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.0.flush(FLUSH_LIMIT)
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.close();
        self.0.wait_while(self.0.state.lock(), timeout, |state| !state.has_stopped).map(drop)
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.0.state.lock().resource = Some(resource.clone());
    }
}

impl Queue {
    fn push(&self, span: SpanData) {
        let priority = Priority::of(&span);
        let is_urgent = priority.is_urgent(&span);
        let capacity = match priority {
            Priority::Routine => self.queue_max,
            _ => self.queue_max.max(URGENT_QUEUE_MIN),
        };

        let state = &mut *self.state.lock();
        let spans = &mut state.spans[priority as usize];
        if spans.len() >= capacity {
            return state.lose(1, "the export queue is full: raise OTEL_BSP_MAX_QUEUE_SIZE");
        }
        spans.push_back((state.arrived, span));
        state.arrived += 1;

        if spans.len() >= self.batch_max {
            self.send_within(state, Duration::ZERO);
        } else if is_urgent {
            self.send_within(state, URGENT_DELAY.min(self.delay));
        } else if state.due.is_none() {
            self.send_within(state, self.delay);
        }
    }

    fn send_within(&self, state: &mut State, delay: Duration) {
        let due = Instant::now() + delay;
        if state.due.is_none_or(|earlier| due < earlier) {
            state.due = Some(due);
            self.changed.notify_all();
        }
    }

    /// Exports the spans that are queued now. It does not wait for later ones, which may never end.
    fn flush(&self, limit: Duration) -> OTelSdkResult {
        let mut state = self.state.lock();
        let State { arrived, lost, .. } = *state;
        self.send_within(&mut state, Duration::ZERO);

        let state = self.wait_while(state, limit, |state| {
            let oldest = state.spans.iter().filter_map(|spans| Some(spans.front()?.0));
            oldest.chain(state.in_flight).any(|number| number < arrived)
        })?;
        if state.lost > lost || state.is_failing {
            return Err(OTelSdkError::InternalFailure(state.failure.clone()));
        }
        Ok(())
    }

    fn wait_while<'a>(
        &self,
        state: MutexGuard<'a, State>,
        limit: Duration,
        is_busy: impl FnMut(&mut State) -> bool,
    ) -> Result<MutexGuard<'a, State>, OTelSdkError> {
        let waited = self.changed.wait_timeout_while(state, limit, is_busy);
        let (state, waited) = waited.unwrap_or_else(PoisonError::into_inner);
        if waited.timed_out() { Err(OTelSdkError::Timeout(limit)) } else { Ok(state) }
    }

    fn export_all(&self, mut exporter: impl SpanExporter) {
        let _untraced = Context::enter_telemetry_suppressed_scope();
        let mut backlog = Backlog::default();
        while let Some(batch) = self.next_batch() {
            let resource = self.state.lock().resource.take();
            if let Some(resource) = resource {
                exporter.set_resource(&resource);
            }

            self.state.lock().exporting_since = Some(Instant::now());
            self.export_batch(&exporter, batch, &mut backlog);

            let mut state = self.state.lock();
            state.exporting_since = None;
            state.in_flight = None;
            self.changed.notify_all();
        }

        let _ = exporter.shutdown();
        let mut state = self.state.lock();
        state.lose(backlog.len(), "the provider was shut down while its exporter failed");
        state.has_stopped = true;
        self.changed.notify_all();
    }

    /// Exports the batch and then the backlog, or else adds to the backlog.
    fn export_batch(
        &self,
        exporter: &impl SpanExporter,
        batch: Vec<SpanData>,
        backlog: &mut Backlog,
    ) {
        let retriable = Backlog::select(&batch);
        let routine = batch.len() - retriable.len();

        let Err(reason) = export(exporter, batch) else {
            let rejected = backlog.resend(self.batch_max, |batch| export(exporter, batch).is_ok());
            let mut state = self.state.lock();
            state.is_failing = false;
            return state.lose(rejected, "the exporter keeps failing for them, but not for others");
        };

        let displaced = backlog.keep(retriable);
        let mut state = self.state.lock();
        state.is_failing = true;
        state.lost += routine + displaced;
        state.warn(&reason);
    }

    /// Waits until a batch is due. Returns `None` once the queue is closed and empty.
    fn next_batch(&self) -> Option<Vec<SpanData>> {
        let mut state = self.state.lock();
        loop {
            let now = Instant::now();
            let wait = state.due.map_or(Duration::MAX, |due| due.saturating_duration_since(now));
            if !wait.is_zero() && !state.is_closed {
                let waited = self.changed.wait_timeout(state, wait);
                state = waited.unwrap_or_else(PoisonError::into_inner).0;
                continue;
            }

            let batch = state.take_batch(self.batch_max);
            if !batch.is_empty() {
                return Some(batch);
            }
            if state.is_closed {
                return None;
            }
        }
    }
}

impl State {
    fn problem(&self, now: Instant) -> Option<String> {
        let is_overdue = self.exporting_since.is_some_and(|since| now > since + EXPORT_OVERDUE);
        let fault = match self {
            State { is_closed: true, .. } => return None,
            _ if is_overdue => "does not return",
            State { is_failing: true, .. } => "fails",
            _ => return None,
        };

        let lost = self.lost;
        Some(format!(
            "the application's exporter {fault} ({lost} spans lost): see its log, and check the \
             collector"
        ))
    }

    fn take_batch(&mut self, batch_max: usize) -> Vec<SpanData> {
        let queued: usize = self.spans.iter().map(VecDeque::len).sum();
        if queued <= batch_max {
            self.due = None;
        }

        let mut batch = Vec::with_capacity(queued.min(batch_max));
        for spans in &mut self.spans {
            for (number, span) in spans.drain(..spans.len().min(batch_max - batch.len())) {
                self.in_flight = Some(self.in_flight.map_or(number, |lowest| lowest.min(number)));
                batch.push(span);
            }
        }
        batch
    }

    fn lose(&mut self, spans: usize, reason: &str) {
        if spans > 0 {
            self.lost += spans;
            self.warn(reason);
        }
    }

    /// Warns at most once a minute.
    fn warn(&mut self, reason: &str) {
        reason.clone_into(&mut self.failure);

        if self.warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            self.warned = Some(Instant::now());
            let line = format!("spans do not arrive ({} lost so far), because {reason}", self.lost);
            crate::host::logging::defer(move || tracing::warn!(target: TARGET, "{line}"));
        }
    }
}

fn setting(name: &str, min: u32) -> Option<u32> {
    let text = std::env::var(name).ok().filter(|text| !text.trim().is_empty())?;
    let number = text.trim().parse().ok().filter(|number| *number >= min);
    if number.is_none() {
        let warning = format!("{name}={text} is ignored: use a whole number from {min}");
        crate::host::logging::warn_at_start(&warning);
    }
    number
}

/// Exports on this thread. Under Tokio's `block_on`, a blocking client would panic.
fn export(exporter: &impl SpanExporter, batch: Vec<SpanData>) -> Result<(), String> {
    match catch_unwind(AssertUnwindSafe(|| block_on(exporter.export(batch)))) {
        Ok(result) => {
            result.map_err(|error| without_passwords(&format!("the exporter failed: {error}")))
        }
        Err(_) => Err("the exporter panicked".to_owned()),
    }
}
