//! Makes one export attempt over gRPC or HTTP, and returns the collector's response.
//!
//! The exporters of `opentelemetry-otlp` report neither a partial success nor whether a failure may be
//! retried. And each of their features changes the default protocol of the application's own
//! exporters. So this module sends OTLP's generated messages itself.

use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::metrics::v1::metrics_service_client::MetricsServiceClient;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use opentelemetry_proto::transform::trace::tonic::group_spans_by_resource_and_scope;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::metrics::data::ResourceMetrics;
use opentelemetry_sdk::trace::SpanData;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;

use super::channel::Dial;
use super::checked_channel::CheckedChannel;
use super::connect::{Connector, Link};
use super::post;
use super::response::{GZIP_HINT, of_grpc};
use super::split::split;
use super::{Destination, tls};
use crate::host::sync::{Arc, Mutex};
use crate::telemetry::batch::outcome::{Accepted, ExportResult, Failure, FailureKind};
use crate::telemetry::otlp::settings::{InvalidSetting, Protocol, Route, Secret};

#[derive(Debug)]
pub(super) enum Transport {
    Grpc(Secret<Dial>),
    Http(Secret<Box<Connector>>),
}

impl Transport {
    pub(super) fn of(route: &Route) -> Result<Transport, InvalidSetting> {
        Ok(match route.protocol {
            Protocol::Grpc => Transport::Grpc(Secret(tls::grpc(route)?)),
            _ => Transport::Http(Secret(Box::new(Connector::of(route)?))),
        })
    }
}

/// The accepted requests of one export of metrics. A retry skips them, or deltas would count twice.
#[derive(Debug, Default)]
pub(super) struct Delivered {
    requests: usize,
    accepted: Accepted,
}

impl Delivered {
    fn add(&mut self, Accepted { rejected, message }: Accepted) {
        self.requests += 1;
        self.accepted.rejected = self.accepted.rejected.saturating_add(rejected);
        if !message.is_empty() {
            self.accepted.message = message;
        }
    }
}

/// Sends one request at a time. Its futures must be polled within the export runtime.
#[derive(Debug)]
pub(super) struct Client {
    pub(super) to: Arc<Destination>,
    connection: Mutex<Secret<Connection>>,
}

/// The connection of the route's protocol, from its first use until an export fails.
#[derive(Default)]
struct Connection {
    grpc: Option<Channel>,
    http: Option<Link>,
}

impl Client {
    pub(super) fn new(to: &Arc<Destination>) -> Client {
        Client { to: Arc::clone(to), connection: Mutex::new(Secret(Connection::default())) }
    }

    pub(super) async fn spans(&self, resource: &Resource, spans: Vec<SpanData>) -> ExportResult {
        let resource_spans = group_spans_by_resource_and_scope(spans, &resource.into());
        let request = ExportTraceServiceRequest { resource_spans };
        match &self.to.transport {
            Transport::Grpc(dial) => self.attempt(self.spans_by_grpc(&dial.0, request)).await,
            Transport::Http(connector) => self.attempt(self.post(&connector.0, &request)).await,
        }
    }

    /// Sends the part of `metrics` that earlier attempts have not `delivered`.
    pub(super) async fn metrics(
        &self,
        metrics: &ResourceMetrics,
        delivered: &mut Delivered,
    ) -> ExportResult {
        match &self.to.transport {
            Transport::Grpc(dial) => {
                for request in split(metrics.into()).into_iter().skip(delivered.requests) {
                    delivered.add(self.attempt(self.metrics_by_grpc(&dial.0, request)).await?);
                }
                Ok(std::mem::take(&mut delivered.accepted))
            }
            Transport::Http(connector) => {
                let request = ExportMetricsServiceRequest::from(metrics);
                self.attempt(self.post(&connector.0, &request)).await
            }
        }
    }

    async fn spans_by_grpc(&self, dial: &Dial, request: ExportTraceServiceRequest) -> ExportResult {
        let mut client = TraceServiceClient::new(self.channel(dial));
        if self.to.route.gzip {
            client = client.send_compressed(Gzip).accept_compressed(Gzip);
        }

        let response = client.export(self.request(request)).await.map_err(|e| self.failure(&e))?;
        let partial = response.into_inner().partial_success.unwrap_or_default();
        Ok(Accepted::partly(partial.rejected_spans, partial.error_message))
    }

    async fn metrics_by_grpc(
        &self,
        dial: &Dial,
        request: ExportMetricsServiceRequest,
    ) -> ExportResult {
        let mut client = MetricsServiceClient::new(self.channel(dial));
        if self.to.route.gzip {
            client = client.send_compressed(Gzip).accept_compressed(Gzip);
        }

        let response = client.export(self.request(request)).await.map_err(|e| self.failure(&e))?;
        let partial = response.into_inner().partial_success.unwrap_or_default();
        Ok(Accepted::partly(partial.rejected_data_points, partial.error_message))
    }

    /// Runs `export` within the route's timeout. After any failure, the next export reconnects.
    async fn attempt(&self, export: impl Future<Output = ExportResult>) -> ExportResult {
        let limit = self.to.route.timeout;
        let result = tokio::time::timeout(limit, export).await.unwrap_or_else(|_| {
            let reason = format!("no response in {} ms", limit.as_millis());
            Err(Failure { kind: FailureKind::Timeout, reason })
        });

        // A balancer without backends keeps its connections open, also once the collector's name
        // leads elsewhere. A host may be gone without closing them, and a proxy that answers
        // without reading the request may stall the next one.
        if result.is_err() {
            self.connection.lock().0 = Connection::default();
        }
        result
    }

    /// A gRPC server answers `UNIMPLEMENTED` to a compression that it lacks.
    fn failure(&self, status: &tonic::Status) -> Failure {
        let may_be_gzip = self.to.route.gzip && status.code() == tonic::Code::Unimplemented;
        let failure = of_grpc(status);
        if may_be_gzip { failure.with_hint(GZIP_HINT) } else { failure }
    }

    fn channel(&self, dial: &Dial) -> CheckedChannel {
        CheckedChannel(self.connection.lock().0.grpc.get_or_insert_with(dial).clone())
    }

    async fn post(&self, connector: &Connector, message: &impl post::Message) -> ExportResult {
        let request = post::request(&self.to.route, message)?;

        let kept = self.connection.lock().0.http.take();
        let mut link =
            connector.link(kept).await.map_err(|error| Failure::of_transport(&*error))?;
        let result = post::send(&mut link, request).await;
        self.connection.lock().0.http = Some(link);
        result
    }

    fn request<T>(&self, message: T) -> tonic::Request<T> {
        let metadata = MetadataMap::from_headers(self.to.route.headers.0.clone());
        tonic::Request::from_parts(metadata, http::Extensions::new(), message)
    }
}
