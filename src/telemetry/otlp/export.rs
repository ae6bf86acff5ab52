//! Exports spans and metrics over gRPC or HTTP, from a background thread.
//!
//! This file has what spans and metrics share: the type of their destinations, and the runtime.
//! `telemetry/batch` sends the spans through `export/client.rs`, and `export/metrics.rs` the metrics.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, PoisonError, RwLock};
use std::thread::{self, JoinHandle};

use opentelemetry_sdk::Resource;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::settings::{InvalidSetting, Route};
use crate::host::sync::Mutex;
use crate::telemetry::batch::outbox::{Outbox, SpanSender};
use crate::telemetry::batch::reporter::Reporter;

mod channel;
mod checked_channel;
mod client;
mod connect;
mod metrics;
mod post;
mod refusal;
mod response;
mod split;
#[cfg_attr(not(feature = "otlp-tls-no-provider"), path = "export/no_tls.rs")]
mod tls;

use client::{Client, Transport};
use refusal::Refusal;

/// The instrumentation scope of the exporter's own count of losses.
pub(super) const OWN_SCOPE: &str = "hustings.exporter";

/// The destination of one signal, with its certificates loaded.
#[derive(Debug)]
pub(super) struct Destination {
    /// The endpoint, protocol and other settings of this signal.
    pub(super) route: Route,
    /// Logs failed exports, and counts the lost items.
    pub(super) reporter: Arc<Reporter>,
    /// Cancelled when the shutdown begins: metrics then get their last attempt.
    pub(super) closing: CancellationToken,
    /// The number of metric points with delta temporality in exports that are in flight. Unlike
    /// cumulative points, no later export makes up for them.
    pub(super) pending: AtomicU64,
    /// Shared by all providers of metrics, so that one refusal pauses them all.
    refusal: Mutex<Refusal>,
    /// For metrics, the destination of spans at the same collector. That one may take only spans.
    spans: Option<Arc<Destination>>,
    transport: Transport,
}

impl Destination {
    /// `signal` is the signal's name in log lines.
    pub(super) fn of(
        signal: &'static str,
        route: Route,
        spans: Option<Arc<Destination>>,
    ) -> Result<Arc<Destination>, InvalidSetting> {
        let transport = Transport::of(&route)?;
        let reporter = Arc::new(Reporter::new(signal, route.subject()));
        let (closing, pending, refusal) = Default::default();
        Ok(Arc::new(Destination { route, reporter, closing, pending, refusal, spans, transport }))
    }
}

/// The runtime of the exporter's connections. It has its own thread, so that exports work whether
/// the application's runtime is busy or absent.
#[derive(Debug)]
pub(super) struct ExportRuntime {
    handle: Handle,
    /// Whether the runtime has shut down. Read-locked while another thread polls a future in it,
    /// because its timers panic after the shutdown.
    closed: Arc<RwLock<bool>>,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl ExportRuntime {
    pub(super) fn start() -> std::io::Result<ExportRuntime> {
        let (stop, stopped) = oneshot::channel::<()>();
        let (handle, thread) = crate::host::clock::spawn_runtime("hustings-otlp", |runtime| {
            let _ = runtime.block_on(stopped);
            // A call that hangs must not keep the thread.
            runtime.shutdown_background();
        })?;
        Ok(ExportRuntime { handle, closed: Arc::default(), stop: Some(stop), thread: Some(thread) })
    }

    /// Adds a sender to the outbox, whose spans go to `to` under that resource.
    pub(super) fn sender(
        &self,
        outbox: &Arc<Outbox>,
        to: &Arc<Destination>,
        resource: Resource,
    ) -> SpanSender {
        let (sender, client) = (outbox.sender(), Client::new(to));
        let delivering = sender.clone();
        self.handle.spawn(async move {
            delivering.deliver(|spans| client.spans(&resource, spans)).await;
        });
        sender
    }
}

impl Drop for ExportRuntime {
    fn drop(&mut self) {
        *self.closed.write().unwrap_or_else(PoisonError::into_inner) = true;
        drop(self.stop.take());
        // The last owner may be a task on that very thread, which cannot join itself.
        if let Some(thread) =
            self.thread.take().filter(|thread| thread.thread().id() != thread::current().id())
        {
            let _ = thread.join();
        }
    }
}
