//! The Prometheus page that `hustings run` and `Service` serve as `/metrics`.
//!
//! The page has its own meter provider, so that no setting or outage of the OTLP export affects it.
//! It is rendered on its own thread, because the server's thread also sends the heartbeats.

use std::collections::HashMap;
use std::error::Error;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, mpsc};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use opentelemetry_sdk::metrics::SdkMeterProvider;
use prometheus::{Registry, TextEncoder};
use tokio::sync::oneshot;

use super::setup_check::METRICS_PAGES;
use super::{Metrics, SCOPE};

/// The pause after each rendering. It bounds the CPU time that any number of scrapers can use.
const RENDER_PAUSE: Duration = Duration::from_millis(20);

/// The metrics of agents. They belong to the process and not to a member, so every page shows them.
static AGENTS: OnceLock<Source> = OnceLock::new();

/// A member's metrics in Prometheus's text format. Its thread ends when it is dropped.
#[derive(Debug)]
pub(crate) struct MetricsPage {
    metrics: Metrics,
    requests: mpsc::Sender<oneshot::Sender<Bytes>>,
}

/// A meter provider, and the registry from which its metrics are read.
struct Source {
    registry: Registry,
    provider: SdkMeterProvider,
}

impl MetricsPage {
    pub(crate) fn start() -> Result<MetricsPage, Box<dyn Error>> {
        let Source { registry, provider } = Source::new()?;
        if AGENTS.get().is_none() {
            let _ = AGENTS.set(Source::new()?);
        }

        let (requests, received) = mpsc::channel();
        crate::host::clock::spawn_thread("hustings-scrape", move || serve(&registry, &received))?;
        METRICS_PAGES.fetch_add(1, Ordering::Relaxed);
        Ok(MetricsPage { metrics: Metrics::scraped(Arc::new(provider)), requests })
    }

    /// Returns the observer that feeds the page.
    pub(crate) fn metrics(&self) -> Metrics {
        self.metrics.clone()
    }

    /// Asks for the page, without waiting. Its values are never older than this call.
    pub(crate) fn request(&self) -> oneshot::Receiver<Bytes> {
        let (reply, page) = oneshot::channel();
        let _ = self.requests.send(reply);
        page
    }
}

impl Drop for MetricsPage {
    fn drop(&mut self) {
        METRICS_PAGES.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Source {
    fn new() -> Result<Source, Box<dyn Error>> {
        // The shipped queries tell scraped series from pushed ones by this label. The exporter's
        // other scope labels would double the page, and begin new series with each release.
        let scope = HashMap::from([("otel_scope_name".to_owned(), SCOPE.to_owned())]);
        let registry = Registry::new_custom(None, Some(scope))?;
        let reader = opentelemetry_prometheus::exporter()
            .with_registry(registry.clone())
            .scope_info_enabled(false)
            .without_target_info()
            .build()?;
        let provider =
            SdkMeterProvider::builder().with_reader(reader).with_view(super::metrics::view);
        Ok(Source { registry, provider: provider.build() })
    }
}

/// Returns the provider that puts the metrics of agents on every page. `None` if no page has been
/// started, or if `global` is the application's own provider, which then gets them alone.
#[cfg(feature = "agent")]
pub(crate) fn scraped_agent_provider(
    global: &super::metrics::Provider,
) -> Option<&'static SdkMeterProvider> {
    let agents = AGENTS.get()?;
    (!super::metrics::is_of_application(global)).then_some(&agents.provider)
}

/// Answers all waiting requests with one rendering. If that fails, their channels close.
fn serve(registry: &Registry, requests: &mpsc::Receiver<oneshot::Sender<Bytes>>) {
    while let Ok(first) = requests.recv() {
        let waiting: Vec<_> = std::iter::once(first).chain(requests.try_iter()).collect();

        let mut metrics = registry.gather();
        metrics.extend(AGENTS.get().into_iter().flat_map(|agents| agents.registry.gather()));

        if let Ok(text) = TextEncoder::new().encode_to_string(&metrics) {
            let page = Bytes::from(text);
            for reply in waiting {
                let _ = reply.send(page.clone());
            }
        }
        thread::sleep(RENDER_PAUSE);
    }
}
