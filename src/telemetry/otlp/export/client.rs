//! Makes one export attempt over gRPC or HTTP, and returns the collector's response.
//! `opentelemetry-otlp` reports neither a partial success nor whether a failure may be retried. For
//! HTTP, that crate builds the request, and `Post` sends it and reads the response. The crate has
//! no such hook for gRPC, so this module calls the generated gRPC clients directly.

use std::error::Error as _;
use std::pin::Pin;

use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use http::{HeaderMap, Request, Response, Uri};
use opentelemetry_http::{Bytes, HttpClient, HttpError};
use opentelemetry_otlp::{Compression, RetryPolicy, WithExportConfig, WithHttpConfig};
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::metrics::v1::metrics_service_client::MetricsServiceClient;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use opentelemetry_proto::transform::trace::tonic::group_spans_by_resource_and_scope;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::metrics::data::ResourceMetrics;
use opentelemetry_sdk::metrics::exporter::PushMetricExporter as _;
use opentelemetry_sdk::trace::{SpanData, SpanExporter as _};
use tonic::codec::CompressionEncoding::Gzip;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;

use super::channel::{CheckedChannel, Dial};
use super::response::{self, Accepted, ExportResult, Failure, FailureKind};
use super::split::split;
use super::{Destination, tls};
use crate::host::sync::{Arc, Mutex};
use crate::telemetry::otlp::settings::{InvalidSetting, Protocol, Route, Secret};

#[derive(Debug)]
pub(super) enum Transport {
    Grpc(Secret<Dial>),
    Http(Secret<reqwest::Client>),
}

impl Transport {
    pub(super) fn of(route: &Route) -> Result<Transport, InvalidSetting> {
        let invalid = |error: &(dyn std::error::Error + 'static)| {
            route.invalid(&format!(
                "cannot be used: {}",
                crate::raft::types::error_text::with_causes(error)
            ))
        };
        if route.protocol == Protocol::Grpc {
            return Ok(Transport::Grpc(Secret(tls::grpc(route)?)));
        }
        // A redirect would turn the POST into a GET, or take the headers to another host.
        let mut client =
            reqwest::Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none());
        if let Some(proxy) = &route.proxy {
            let proxy = reqwest::Proxy::all(&proxy.url.0);
            client = client.proxy(proxy.map_err(|error| invalid(&error.without_url()))?);
        }
        let client = tls::http(client, route)?.build().map_err(|error| invalid(&error))?;
        Ok(Transport::Http(Secret(client)))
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
    channel: Mutex<Option<Channel>>,
}

impl Client {
    pub(super) fn new(to: &Arc<Destination>) -> Client {
        Client { to: Arc::clone(to), channel: Mutex::default() }
    }

    pub(super) async fn spans(&self, resource: &Resource, spans: Vec<SpanData>) -> ExportResult {
        self.attempt(async {
            match &self.to.transport {
                Transport::Grpc(dial) => {
                    let mut client = TraceServiceClient::new(self.channel(&dial.0));
                    if self.to.route.gzip {
                        client = client.send_compressed(Gzip).accept_compressed(Gzip);
                    }

                    let resource_spans = group_spans_by_resource_and_scope(spans, &resource.into());
                    let request = self.request(ExportTraceServiceRequest { resource_spans });
                    let response = client.export(request).await.map_err(|e| self.failed(&e))?;
                    let partial = response.into_inner().partial_success.unwrap_or_default();
                    Ok(Accepted::partly(partial.rejected_spans, partial.error_message))
                }
                Transport::Http(client) => {
                    let builder = opentelemetry_otlp::SpanExporter::builder().with_http();
                    let (builder, post) = Post::install(builder, client, &self.to.route);
                    let mut exporter = builder.build().map_err(permanent)?;
                    exporter.set_resource(resource);
                    post.result(exporter.export(spans).await)
                }
            }
        })
        .await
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
            Transport::Http(client) => {
                let builder = opentelemetry_otlp::MetricExporter::builder().with_http();
                let (builder, post) = Post::install(builder, client, &self.to.route);
                let exporter = builder.build().map_err(permanent)?;
                self.attempt(async { post.result(exporter.export(metrics).await) }).await
            }
        }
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

        let response = client.export(self.request(request)).await.map_err(|e| self.failed(&e))?;
        let partial = response.into_inner().partial_success.unwrap_or_default();
        Ok(Accepted::partly(partial.rejected_data_points, partial.error_message))
    }

    /// Runs `export` within the route's timeout. After a timeout, the next gRPC export reconnects.
    async fn attempt(&self, export: impl Future<Output = ExportResult>) -> ExportResult {
        let limit = self.to.route.timeout;
        tokio::time::timeout(limit, export).await.unwrap_or_else(|_| {
            // The host may be gone without closing the connection.
            *self.channel.lock() = None;
            let reason = format!("no response in {} ms", limit.as_millis());
            Err(Failure { kind: FailureKind::Timeout, reason })
        })
    }

    /// Classifies a failed gRPC call. After an HTTP error, the next export reconnects.
    fn failed(&self, status: &tonic::Status) -> Failure {
        // A proxy may answer without reading the request. After a few such answers from HAProxy,
        // the next request on that connection stalls before its body is sent.
        if status.source().is_some_and(|source| source.is::<Failure>()) {
            *self.channel.lock() = None;
        }
        response::of_grpc(status)
    }

    fn channel(&self, dial: &Dial) -> CheckedChannel {
        CheckedChannel(self.channel.lock().get_or_insert_with(dial).clone())
    }

    fn request<T>(&self, message: T) -> tonic::Request<T> {
        let metadata = MetadataMap::from_headers(self.to.route.headers.0.clone());
        tonic::Request::from_parts(metadata, http::Extensions::new(), message)
    }
}

fn permanent(error: impl std::fmt::Display) -> Failure {
    Failure { kind: FailureKind::Permanent, reason: error.to_string() }
}

/// The HTTP client for one request of `opentelemetry-otlp`, which keeps the classified response. It
/// adds the address and headers itself, because that crate logs its endpoint and treats an empty
/// variable as set.
#[derive(Debug)]
struct Post {
    client: Secret<reqwest::Client>,
    uri: Secret<Uri>,
    headers: Secret<HeaderMap>,
    result: Mutex<Option<ExportResult>>,
}

impl Post {
    /// Makes `builder` send through a new `Post`. Returns both, so that the result can be read.
    fn install<B>(builder: B, client: &Secret<reqwest::Client>, route: &Route) -> (B, Arc<Post>)
    where
        B: WithExportConfig + WithHttpConfig,
    {
        let (client, uri, headers) = (client.clone(), route.uri.clone(), route.headers.clone());
        let post = Arc::new(Post { client, uri, headers, result: Mutex::default() });
        let builder = builder
            .with_endpoint("/")
            .with_protocol(match route.protocol {
                Protocol::HttpJson => opentelemetry_otlp::Protocol::HttpJson,
                _ => opentelemetry_otlp::Protocol::HttpBinary,
            })
            .with_retry_policy(RetryPolicy::disabled())
            .with_shared_http_client(Arc::clone(&post) as Arc<dyn HttpClient>);
        (if route.gzip { builder.with_compression(Compression::Gzip) } else { builder }, post)
    }

    /// Returns the result of the request. If none was stored, the request could not be encoded.
    fn result(&self, exported: OTelSdkResult) -> ExportResult {
        let result = self.result.lock().take();
        result.unwrap_or_else(|| exported.map(|()| Accepted::default()).map_err(permanent))
    }
}

impl HttpClient for Post {
    fn send_bytes<'life0, 'async_trait>(
        &'life0 self,
        mut request: Request<Bytes>,
    ) -> Pin<Box<dyn Future<Output = Result<Response<Bytes>, HttpError>> + Send + 'async_trait>>
    where
        'life0: 'async_trait,
        Self: 'async_trait,
    {
        *request.uri_mut() = self.uri.0.clone();

        // That crate also reads the header variables, and accepts entries that hustings ignores.
        for (name, value) in std::mem::take(request.headers_mut()).iter() {
            if [CONTENT_TYPE, CONTENT_ENCODING, http::header::USER_AGENT].contains(name) {
                request.headers_mut().insert(name, value.clone());
            }
        }
        request.headers_mut().extend(self.headers.0.clone());

        Box::pin(async move {
            let result = match self.client.0.send_bytes(request).await {
                Ok(response) => response::of_http(&response),
                Err(error) => Err(match error.downcast::<reqwest::Error>() {
                    Ok(error) => Failure::of_transport(&error.without_url()),
                    Err(other) => permanent(other),
                }),
            };
            *self.result.lock() = Some(result);
            // Report success: `opentelemetry-otlp` would log a loss although a retry follows.
            Ok(Response::default())
        })
    }
}
