//! Exports metrics over OTLP, with retries. They need no queue: the next export repeats cumulative
//! values, and the SDK adds up new deltas for as long as an export is retried.
//!
//! A *delta* point has only the change since the last export, and is lost if its export fails. The
//! destination's `reporter` logs failures, and counts lost points in a metric of `OWN_SCOPE`.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::{Duration, Instant};

use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::metrics::data::{AggregatedMetrics, MetricData, ResourceMetrics};
use opentelemetry_sdk::metrics::exporter::PushMetricExporter;
use opentelemetry_sdk::metrics::{PeriodicReader, SdkMeterProvider, Temporality};
use tokio::runtime::Handle;

use super::client::{Client, Delivered};
use super::{Destination, ExportRuntime, OWN_SCOPE};
use crate::host::sync::{Arc, Mutex, PoisonError, RwLock};
use crate::telemetry::batch::outcome::{ExportResult, Failure, FailureKind, backoff};
use crate::telemetry::metrics::view;
use crate::telemetry::otlp::settings::Resolved;

const RETRIES: u32 = 3;

impl ExportRuntime {
    /// Builds a meter provider that exports to `to` in the background.
    pub(in crate::telemetry::otlp) fn meters(
        &self,
        to: &Arc<Destination>,
        resource: Resource,
        settings: &Resolved,
    ) -> SdkMeterProvider {
        let exporter = MetricsExporter {
            client: Client::new(to),
            runtime: self.handle.clone(),
            closed: Arc::clone(&self.closed),
            temporality: settings.temporality,
            throttle: Mutex::default(),
        };
        let reader = PeriodicReader::builder(exporter).with_interval(settings.metrics_every());
        let provider = SdkMeterProvider::builder().with_resource(resource).with_view(view);
        provider.with_reader(reader.build()).build()
    }
}

/// Exports one provider's metrics. They are borrowed, so the SDK's thread polls the export, inside
/// the export runtime's context.
#[derive(Debug)]
struct MetricsExporter {
    client: Client,
    runtime: Handle,
    /// Set when the export runtime shuts down.
    closed: Arc<RwLock<bool>>,
    temporality: Temporality,
    /// The end of the collector's throttle, and the failure that announced it.
    throttle: Mutex<Option<(Instant, Failure)>>,
}

impl MetricsExporter {
    /// Sends with retries. An export with delta points is retried until the shutdown, because no
    /// later export repeats them.
    async fn send(&self, metrics: &ResourceMetrics, deltas: usize) -> ExportResult {
        let (to, began) = (&self.client.to, Instant::now());
        let mut failures = 0_u32;
        let mut delivered = Delivered::default();
        loop {
            // Send nothing during the delay that the collector asked for (its throttle).
            if let Some((_, failure)) =
                self.throttle.lock().clone().filter(|it| Instant::now() < it.0)
            {
                return Err(failure);
            }

            let (throttle, failure) = match self.client.metrics(metrics, &mut delivered).await {
                Err(failure @ Failure { kind: FailureKind::Retryable(throttle), .. }) => {
                    (throttle, failure)
                }
                Err(failure @ Failure { kind: FailureKind::NotFound, .. }) => {
                    if self.takes_spans(metrics.resource()).await {
                        to.refusal.lock().refused(Instant::now());
                    }
                    return Err(failure);
                }
                result => return result,
            };
            *self.throttle.lock() = Some((Instant::now() + throttle, failure.clone()));

            failures = failures.saturating_add(1);
            let pause = backoff(failures).max(throttle);
            if failures <= RETRIES && began.elapsed() + pause <= to.route.timeout {
                tokio::time::sleep(pause).await;
            } else if deltas > 0 && !to.closing.is_cancelled() {
                // No point is lost yet, and `deltas` wait for the retry.
                to.reporter.failed(&failure.reason, 0, deltas);
                to.closing.run_until_cancelled(tokio::time::sleep(pause)).await;
            } else {
                return Err(failure);
            }
        }
    }

    /// Asks the same collector with an empty export of spans. A proxy that has lost its collector
    /// refuses those like the metrics.
    async fn takes_spans(&self, resource: &Resource) -> bool {
        let Destination { spans, closing, .. } = &*self.client.to;
        let Some(client) = spans.as_ref().map(Client::new) else { return false };

        let answer = closing.run_until_cancelled(client.spans(resource, Vec::new())).await;
        // Some collectors reject an empty request, but they too have that service.
        matches!(answer, Some(Ok(_) | Err(Failure { kind: FailureKind::Permanent, .. })))
    }

    /// Adds the loss counts in a failed export back to their counter, so that the next export has
    /// them. As deltas they would be lost too.
    fn restore_loss_counts(&self, metrics: &ResourceMetrics) {
        let own = metrics.scope_metrics().filter(|scope| scope.scope().name() == OWN_SCOPE);
        for metric in own.flat_map(|scope| scope.metrics()) {
            if let AggregatedMetrics::U64(MetricData::Sum(sum)) = metric.data()
                && sum.temporality() == Temporality::Delta
            {
                for point in sum.data_points() {
                    let attributes: Vec<_> = point.attributes().cloned().collect();
                    self.client.to.reporter.count_as(&attributes, point.value());
                }
            }
        }
    }
}

/// Returns the number of data points that are lost if this export fails.
fn delta_points(metrics: &ResourceMetrics) -> usize {
    fn count<T>(data: &MetricData<T>) -> usize {
        let (temporality, points) = match data {
            MetricData::Gauge(_) => return 0,
            MetricData::Sum(it) => (it.temporality(), it.data_points().count()),
            MetricData::Histogram(it) => (it.temporality(), it.data_points().count()),
            MetricData::ExponentialHistogram(it) => (it.temporality(), it.data_points().count()),
        };
        if temporality == Temporality::Delta { points } else { 0 }
    }
    let scopes = metrics.scope_metrics().filter(|scope| scope.scope().name() != OWN_SCOPE);
    let points = scopes.flat_map(|scope| scope.metrics()).map(|metric| match metric.data() {
        AggregatedMetrics::F64(data) => count(data),
        AggregatedMetrics::U64(data) => count(data),
        AggregatedMetrics::I64(data) => count(data),
    });
    points.sum()
}

impl PushMetricExporter for MetricsExporter {
    async fn export(&self, metrics: &ResourceMetrics) -> OTelSdkResult {
        let Destination { reporter, pending, refusal, spans, .. } = &*self.client.to;
        // This also skips the last export, at the shutdown.
        if refusal.lock().is_paused(Instant::now()) {
            return Ok(());
        }

        let deltas = delta_points(metrics);

        // Each poll holds the read lock, so that the runtime cannot shut down during it.
        let mut export = pin!(self.send(metrics, deltas));
        let result = poll_fn(|context| {
            let closed = self.closed.read().unwrap_or_else(PoisonError::into_inner);
            if *closed {
                return Poll::Ready(Err(OTelSdkError::AlreadyShutdown));
            }
            let _inside = self.runtime.enter();
            export.as_mut().poll(context).map(Ok)
        });

        // A shutdown that abandons this export reports the pending points as lost.
        let deltas = deltas as u64;
        pending.fetch_add(deltas, Ordering::Relaxed);
        let result = result.await;
        pending.fetch_sub(deltas, Ordering::Relaxed);

        match result? {
            Ok(mut accepted) => {
                refusal.lock().accepted(Instant::now());

                // Clamp the collector's count, so that sums cannot overflow.
                accepted.rejected = accepted.rejected.min(u32::MAX.into());
                reporter.count("data_point", accepted.rejected);
                reporter.accepted(&accepted);
            }
            Err(Failure { kind: FailureKind::NotFound, .. }) if spans.is_some() => {
                reporter.unsupported();
            }
            Err(Failure { kind, mut reason }) => {
                if kind == FailureKind::NotFound {
                    reason += "; to send no metrics, set OTEL_METRICS_EXPORTER=none";
                }
                self.restore_loss_counts(metrics);
                reporter.count("data_point", deltas);

                // `deltas` points are lost, and none waits.
                reporter.failed(&reason, deltas, 0);
                return Err(OTelSdkError::InternalFailure("the export failed".to_owned()));
            }
        }
        Ok(())
    }

    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }

    fn temporality(&self) -> Temporality {
        self.temporality
    }
}
