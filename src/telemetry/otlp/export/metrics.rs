//! Exports metrics. They are not queued: with cumulative temporality the next export has it all.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, PoisonError, RwLock};
use std::task::Poll;
use std::time::{Duration, Instant};

use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::metrics::data::ResourceMetrics;
use opentelemetry_sdk::metrics::exporter::PushMetricExporter;
use opentelemetry_sdk::metrics::{PeriodicReader, SdkMeterProvider, Temporality};
use tokio::runtime::Handle;

use super::answer::{Answer, Failure, Kind, backoff};
use super::client::Client;
use super::{Courier, Destination};
use crate::telemetry::otlp::settings::Resolved;

const RETRIES: u32 = 3;

impl Courier {
    /// A meter provider that exports there in the background.
    pub(in crate::telemetry::otlp) fn meters(
        &self,
        to: &Arc<Destination>,
        resource: Resource,
        settings: &Resolved,
    ) -> SdkMeterProvider {
        let exporter = Measurements {
            client: Client::new(to),
            runtime: self.handle.clone(),
            closed: Arc::clone(&self.closed),
            temporality: settings.temporality,
            optional: settings.metrics_follow_traces(),
        };
        let reader = PeriodicReader::builder(exporter).with_interval(settings.metrics_every());
        SdkMeterProvider::builder().with_resource(resource).with_reader(reader.build()).build()
    }
}

/// Measurements are borrowed, so the SDK's thread polls their export, within the courier's runtime.
#[derive(Debug)]
struct Measurements {
    client: Client,
    runtime: Handle,
    closed: Arc<RwLock<bool>>,
    temporality: Temporality,
    /// Whether the collector may be one for traces only.
    optional: bool,
}

impl Measurements {
    async fn send(&self, metrics: &ResourceMetrics) -> Answer {
        let began = Instant::now();
        let mut failures = 0;
        loop {
            let answer = self.client.metrics(metrics).await;
            let Err(Failure { kind: Kind::Retryable(throttle), .. }) = answer else {
                return answer;
            };
            failures += 1;
            let pause = backoff(failures).max(throttle);
            if failures > RETRIES || began.elapsed() + pause > self.client.to.route.timeout {
                return answer;
            }
            tokio::time::sleep(pause).await;
        }
    }
}

impl PushMetricExporter for Measurements {
    async fn export(&self, metrics: &ResourceMetrics) -> OTelSdkResult {
        let mut export = pin!(self.send(metrics));
        let answer = poll_fn(|context| {
            let closed = self.closed.read().unwrap_or_else(PoisonError::into_inner);
            if *closed {
                return Poll::Ready(Err(OTelSdkError::AlreadyShutdown));
            }
            let _inside = self.runtime.enter();
            export.as_mut().poll(context).map(Ok)
        });
        let news = &self.client.to.news;
        match answer.await? {
            Ok(mut accepted) => {
                // No request has more, and sums must not overflow.
                accepted.rejected = accepted.rejected.min(u32::MAX.into());
                news.count("data_point", accepted.rejected);
                news.accepted(&accepted);
            }
            Err(Failure { kind: Kind::NotFound, .. }) if self.optional => news.not_taken(),
            Err(Failure { kind, mut reason }) => {
                if kind == Kind::NotFound {
                    reason += "; check the endpoint and its path (usually /v1/metrics over HTTP), \
                        or set OTEL_METRICS_EXPORTER=none";
                }
                news.failed(&reason, 0, 0);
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
