//! Feeds the exporter that an application has given to `tracer_provider`, on a thread of its own.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread;
use std::time::{Duration, Instant};

use opentelemetry::Context;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::trace::{Span, SpanData, SpanExporter, SpanProcessor};

use super::outbox::{Batching, Outbox, SpanSender};
use super::outcome::{Accepted, ExportResult, Failure, FailureKind};
use super::reporter::{Reporter, Subject};
use crate::host::clock::block_on;
use crate::host::sync::{Arc, Mutex, Weak, mpsc};
use crate::telemetry::EXPORT_THREAD;

/// Three times the default timeout of an OTLP exporter.
const EXPORT_OVERDUE: Duration = Duration::from_secs(30);

static EXPORTS: Mutex<Vec<Weak<Export>>> = Mutex::new(Vec::new());

/// The span processor. Dropping it ends its thread.
#[derive(Debug)]
pub(in crate::telemetry) struct Batcher {
    export: Arc<Export>,
    /// Disconnects when the exporter has shut down.
    stopped: Mutex<mpsc::Receiver<()>>,
}

#[derive(Debug)]
struct Export {
    sender: SpanSender,
    /// A resource that the exporter has yet to be given.
    resource: Mutex<Option<Resource>>,
    /// When the call of the exporter that is in progress began.
    began: Mutex<Option<Instant>>,
}

/// Exports the queued spans of every provider from `tracer_provider`. Blocks for at most 3 s.
#[cfg(feature = "otlp")]
#[cfg_attr(not(feature = "service"), allow(dead_code))]
pub(crate) fn flush_own_providers() {
    let until = Instant::now() + super::outbox::FLUSH_LIMIT;
    for export in all_exports() {
        let outbox = &export.sender.outbox;
        if !outbox.flush(until.saturating_duration_since(Instant::now())) {
            let problem = outbox.problem().unwrap_or_else(|| "no response in time".to_owned());
            tracing::warn!(target: crate::telemetry::TARGET, "the last spans were not exported: {problem}");
        }
    }
}

#[cfg(feature = "otlp")]
pub(in crate::telemetry) fn has_own_provider() -> bool {
    !all_exports().is_empty()
}

/// Describes a failing exporter, without its error text, which may quote credentials.
pub(in crate::telemetry) fn export_problem() -> Option<String> {
    all_exports().iter().find_map(|export| export.problem())
}

fn all_exports() -> Vec<Arc<Export>> {
    EXPORTS.lock().iter().filter_map(Weak::upgrade).collect()
}

impl Batcher {
    pub(in crate::telemetry) fn start(exporter: impl SpanExporter + 'static) -> Batcher {
        let settings = Batching {
            delay: setting("OTEL_BSP_SCHEDULE_DELAY", 0).map(u64::from),
            batch_max: setting("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", 1).map(|size| size as usize),
            routine_max: setting("OTEL_BSP_MAX_QUEUE_SIZE", 1).map(|size| size as usize),
            value_length_max: None,
        };
        let subject =
            Subject { endpoint: "the application's exporter".into(), ..Subject::default() };
        let sender = Outbox::new(Arc::new(Reporter::new("spans", subject)), settings).sender();
        let export =
            Arc::new(Export { sender, resource: Mutex::default(), began: Mutex::default() });

        let (running, stopped) = mpsc::channel();
        let own = Arc::clone(&export);
        let thread = thread::Builder::new().name(EXPORT_THREAD.to_owned());
        let started = thread.spawn(move || {
            own.run(exporter);
            drop(running);
        });
        started.expect("cannot start the thread that exports spans");

        let mut exports = EXPORTS.lock();
        exports.retain(|export| export.strong_count() > 0);
        exports.push(Arc::downgrade(&export));
        Batcher { export, stopped: Mutex::new(stopped) }
    }
}

impl Drop for Batcher {
    fn drop(&mut self) {
        self.export.sender.outbox.close();
    }
}

impl SpanProcessor for Batcher {
    fn on_start(&self, _: &mut Span, _: &Context) {}

    fn on_end(&self, span: SpanData) {
        self.export.sender.on_end(span);
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.export.sender.force_flush()
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        let began = Instant::now();
        let outbox = &self.export.sender.outbox;
        outbox.flush(timeout);
        outbox.close();

        match self.stopped.lock().recv_timeout(timeout.saturating_sub(began.elapsed())) {
            Err(mpsc::RecvTimeoutError::Timeout) => Err(OTelSdkError::Timeout(timeout)),
            _ => Ok(()),
        }
    }

    fn set_resource(&mut self, resource: &Resource) {
        *self.export.resource.lock() = Some(resource.clone());
    }
}

impl Export {
    /// Delivers the spans until the outbox is closed, and then shuts the exporter down.
    ///
    /// An asynchronous client needs a running reactor, and a blocking one panics inside a task. A
    /// runtime's blocking thread suits both, so each call of the exporter runs on one.
    fn run<E: SpanExporter + 'static>(self: Arc<Self>, exporter: E) {
        let _untraced = Context::enter_telemetry_suppressed_scope();
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().thread_name(EXPORT_THREAD).build();
        let runtime = runtime.expect("cannot start the runtime that exports spans");

        let exporter = Arc::new(Mutex::new(exporter));
        let export = |spans| {
            let (own, exporter) = (Arc::clone(&self), Arc::clone(&exporter));
            let called = runtime.spawn_blocking(move || own.call(&mut *exporter.lock(), spans));
            async { called.await.unwrap_or_else(|error| Err(unknown(error.to_string()))) }
        };
        runtime.block_on(self.sender.clone().deliver(export));

        let shut_down = move || {
            let _untraced = Context::enter_telemetry_suppressed_scope();
            exporter.lock().shutdown()
        };
        drop(runtime.block_on(runtime.spawn_blocking(shut_down)));
    }

    fn call(&self, exporter: &mut impl SpanExporter, spans: Vec<SpanData>) -> ExportResult {
        let _untraced = Context::enter_telemetry_suppressed_scope();
        let resource = self.resource.lock().take();
        if let Some(resource) = resource {
            exporter.set_resource(&resource);
        }

        // Under Tokio's `block_on`, a blocking client would panic.
        *self.began.lock() = Some(Instant::now());
        let result = catch_unwind(AssertUnwindSafe(|| block_on(exporter.export(spans))));
        *self.began.lock() = None;

        match result {
            Ok(Ok(())) => Ok(Accepted::default()),
            Ok(Err(error)) => Err(unknown(error.to_string())),
            Err(_) => Err(unknown("it panicked".to_owned())),
        }
    }

    fn problem(&self) -> Option<String> {
        let outbox = &self.sender.outbox;
        let is_overdue = self.began.lock().is_some_and(|began| began.elapsed() > EXPORT_OVERDUE);
        let fault = match outbox.reporter.problem() {
            _ if outbox.is_closed() => return None,
            _ if is_overdue => "does not return",
            Some(_) => "fails",
            None => return None,
        };

        let counts = outbox.describe_counts();
        Some(format!(
            "the application's exporter {fault} ({counts}): see its log, and check the collector"
        ))
    }
}

fn unknown(reason: String) -> Failure {
    Failure { kind: FailureKind::Unknown, reason }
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
