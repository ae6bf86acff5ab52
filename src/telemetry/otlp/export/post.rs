//! Sends one export over HTTP. `opentelemetry-otlp` builds a protobuf request, and `Post` sends it
//! and classifies the response. JSON is encoded here: that crate's feature for it would make JSON
//! the default of the application's own exporters.

use std::io::{self, Write as _};
use std::pin::Pin;

use flate2::write::GzEncoder;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE, USER_AGENT};
use http::{HeaderMap, Request, Response, Uri};
use opentelemetry_http::{Bytes, HttpClient, HttpError};
use opentelemetry_otlp::{Compression, RetryPolicy, WithExportConfig, WithHttpConfig};
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::transform::trace::tonic::group_spans_by_resource_and_scope;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::metrics::data::ResourceMetrics;
use opentelemetry_sdk::metrics::exporter::PushMetricExporter as _;
use opentelemetry_sdk::trace::{SpanData, SpanExporter as _};
use serde::Serialize;

use super::response::{self, Accepted, ExportResult, Failure, FailureKind};
use super::{NewBuilder, channel, tls};
use crate::host::error_text::with_causes;
use crate::host::sync::{Arc, Mutex};
use crate::telemetry::otlp::settings::{InvalidSetting, Protocol, Route, Secret};

/// Creates the HTTP clients of a route. Each client has connections of its own.
pub(super) struct Connector {
    builder: NewBuilder,
    proxy: Option<reqwest::Proxy>,
}

impl Connector {
    pub(super) fn of(route: &Route) -> Result<Connector, InvalidSetting> {
        let invalid = |error: reqwest::Error| {
            route.invalid(&format!("cannot be used: {}", with_causes(&error.without_url())))
        };
        let proxy = route.proxy.as_ref().map(|proxy| reqwest::Proxy::all(&proxy.url.0));
        let proxy = proxy.transpose().map_err(invalid)?;

        let connector = Connector { builder: tls::http(route)?, proxy };
        connector.client().map_err(invalid)?;
        Ok(connector)
    }

    pub(super) fn client(&self) -> reqwest::Result<reqwest::Client> {
        // A redirect would turn the POST into a GET, or take the headers to another host.
        let mut builder = (self.builder)().no_proxy().redirect(reqwest::redirect::Policy::none());
        if let Some(proxy) = &self.proxy {
            builder = builder.proxy(proxy.clone());
        }
        builder.build()
    }
}

/// One request. As the HTTP client of `opentelemetry-otlp`, it keeps the classified response. It
/// adds the address and headers itself, because that crate logs its endpoint and treats an empty
/// variable as set.
#[derive(Debug)]
pub(super) struct Post {
    client: Secret<reqwest::Client>,
    uri: Secret<Uri>,
    headers: Secret<HeaderMap>,
    protocol: Protocol,
    gzip: bool,
    result: Mutex<Option<ExportResult>>,
}

impl Post {
    pub(super) fn new(client: reqwest::Client, route: &Route) -> Post {
        Post {
            client: Secret(client),
            uri: route.uri.clone(),
            headers: route.headers.clone(),
            protocol: route.protocol,
            gzip: route.gzip,
            result: Mutex::default(),
        }
    }

    pub(super) async fn spans(self, resource: &Resource, spans: Vec<SpanData>) -> ExportResult {
        if self.protocol == Protocol::HttpJson {
            let resource_spans = group_spans_by_resource_and_scope(spans, &resource.into());
            return self.send_json(ExportTraceServiceRequest { resource_spans }).await;
        }

        let (builder, post) = self.install(opentelemetry_otlp::SpanExporter::builder().with_http());
        let mut exporter = builder.build().map_err(permanent)?;
        exporter.set_resource(resource);
        post.result(exporter.export(spans).await)
    }

    pub(super) async fn metrics(self, metrics: &ResourceMetrics) -> ExportResult {
        if self.protocol == Protocol::HttpJson {
            return self.send_json(ExportMetricsServiceRequest::from(metrics)).await;
        }

        let builder = opentelemetry_otlp::MetricExporter::builder().with_http();
        let (builder, post) = self.install(builder);
        let exporter = builder.build().map_err(permanent)?;
        post.result(exporter.export(metrics).await)
    }

    async fn send_json(&self, message: impl Serialize) -> ExportResult {
        let mut request = Request::post("/")
            .header(CONTENT_TYPE, "application/json")
            .header(USER_AGENT, channel::USER_AGENT);
        let mut body = serde_json::to_vec(&message).map_err(permanent)?;
        if self.gzip {
            request = request.header(CONTENT_ENCODING, "gzip");
            body = gzip(&body).map_err(permanent)?;
        }
        self.send(request.body(body.into()).map_err(permanent)?).await
    }

    /// Makes `builder` send through this `Post`. Returns both, so that the result can be read.
    fn install<B: WithExportConfig + WithHttpConfig>(self, builder: B) -> (B, Arc<Post>) {
        let post = Arc::new(self);
        let builder = builder
            .with_endpoint("/")
            .with_protocol(opentelemetry_otlp::Protocol::HttpBinary)
            .with_retry_policy(RetryPolicy::disabled())
            .with_shared_http_client(Arc::clone(&post) as Arc<dyn HttpClient>);
        (if post.gzip { builder.with_compression(Compression::Gzip) } else { builder }, post)
    }

    /// Returns the result of the request. If none was stored, the request could not be encoded.
    fn result(&self, exported: OTelSdkResult) -> ExportResult {
        let result = self.result.lock().take();
        result.unwrap_or_else(|| exported.map(|()| Accepted::default()).map_err(permanent))
    }

    async fn send(&self, mut request: Request<Bytes>) -> ExportResult {
        *request.uri_mut() = self.uri.0.clone();
        request.headers_mut().extend(self.headers.0.clone());

        match self.client.0.send_bytes(request).await {
            Ok(response) => response::of_http(&response),
            Err(error) => Err(match error.downcast::<reqwest::Error>() {
                Ok(error) => Failure::of_transport(&error.without_url()),
                Err(other) => permanent(other),
            }),
        }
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
        // That crate also reads the header variables, and accepts entries that hustings ignores.
        for (name, value) in std::mem::take(request.headers_mut()).iter() {
            if [CONTENT_TYPE, CONTENT_ENCODING, USER_AGENT].contains(name) {
                request.headers_mut().insert(name, value.clone());
            }
        }

        Box::pin(async move {
            let result = self.send(request).await;
            *self.result.lock() = Some(result);
            // Report success: `opentelemetry-otlp` would log a loss although a retry follows.
            Ok(Response::default())
        })
    }
}

fn gzip(body: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::default());
    encoder.write_all(body)?;
    encoder.finish()
}

fn permanent(error: impl std::fmt::Display) -> Failure {
    Failure { kind: FailureKind::Permanent, reason: error.to_string() }
}
