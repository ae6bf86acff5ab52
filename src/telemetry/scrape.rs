//! The Prometheus page that `hustings run` and `Service` serve as `/metrics`.
//!
//! The page has its own meter provider, so that no setting or outage of the OTLP export affects it.
//! It is rendered on its own thread, because the server's thread also sends the heartbeats.

use std::collections::HashMap;
use std::error::Error;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use opentelemetry_sdk::metrics::SdkMeterProvider;
use prometheus::{Registry, TextEncoder};
use tokio::sync::oneshot;

use super::{Metrics, SCOPE};

/// The pause after each rendering. It bounds the CPU time that any number of scrapers can use.
const RENDER_PAUSE: Duration = Duration::from_millis(20);

/// A member's metrics in Prometheus's text format. Its thread ends when it is dropped.
#[derive(Debug)]
pub(crate) struct MetricsPage {
    metrics: Metrics,
    requests: mpsc::Sender<oneshot::Sender<Bytes>>,
}

impl MetricsPage {
    pub(crate) fn start() -> Result<MetricsPage, Box<dyn Error>> {
        // The shipped queries tell scraped series from pushed ones by this label. The exporter's
        // other scope labels would double the page, and begin new series with each release.
        let scope = HashMap::from([("otel_scope_name".to_owned(), SCOPE.to_owned())]);
        let registry = Registry::new_custom(None, Some(scope))?;
        let reader = opentelemetry_prometheus::exporter()
            .with_registry(registry.clone())
            .scope_info_enabled(false)
            .without_target_info()
            .build()?;
        let provider = SdkMeterProvider::builder().with_reader(reader).build();

        let (requests, received) = mpsc::channel();
        thread::Builder::new()
            .name("hustings-scrape".to_owned())
            .spawn(move || serve(&registry, &received))?;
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

/// Answers all waiting requests with one rendering. If that fails, their channels close.
fn serve(registry: &Registry, requests: &mpsc::Receiver<oneshot::Sender<Bytes>>) {
    while let Ok(first) = requests.recv() {
        let waiting: Vec<_> = std::iter::once(first).chain(requests.try_iter()).collect();

        if let Ok(text) = TextEncoder::new().encode_to_string(&registry.gather()) {
            let page = Bytes::from(text);
            for reply in waiting {
                let _ = reply.send(page.clone());
            }
        }
        thread::sleep(RENDER_PAUSE);
    }
}
