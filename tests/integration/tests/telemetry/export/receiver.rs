//! A fake OTLP collector for HTTP or gRPC, in plaintext or with mutual TLS.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io::Read as _;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use flate2::read::GzDecoder;
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTracePartialSuccess, ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::AnyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::metrics::v1::NumberDataPoint;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::number_data_point::Value::AsInt;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

use super::certificates::Authority;

/// The metadata of a received request.
#[derive(Debug, Clone)]
pub(crate) struct Post {
    pub(crate) path: String,
    pub(crate) host: String,
    pub(crate) content_type: String,
    pub(crate) uri: String,
    pub(crate) headers: hyper::HeaderMap,
    pub(crate) of_metrics: bool,
    pub(crate) at: Instant,
    /// The certificate with which the client opened the connection.
    pub(crate) client: Option<CertificateDer<'static>>,
    /// The number of the connection, from 0 in the order of their opening.
    pub(crate) connection: usize,
}

/// The receiver's response to export requests.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) enum Mode {
    #[default]
    Up,
    /// Asks for a retry after this many seconds.
    Unavailable(u64),
    /// Never answers.
    Hanging,
    /// Reports a partial success that rejects this many items of each request.
    Rejecting(i64),
    /// Refuses span requests larger than this many bytes.
    Limited(usize),
    /// Asks for a retry of every second request, and has the default size limit of gRPC.
    Busy,
    /// Refuses every request with a non-retryable error and a reason.
    Invalid,
    /// Answers every request with HTTP 404, or gRPC `UNIMPLEMENTED`.
    NotFound,
    /// Answers only metrics in that way.
    OnlySpans,
    /// Answers every request like a proxy in front of the collector.
    Page(Page),
}

/// An HTTP response without trailers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Page {
    pub(crate) status: u16,
    pub(crate) headers: &'static [(&'static str, &'static str)],
    pub(crate) content_type: &'static str,
    pub(crate) body: &'static [u8],
}

impl Page {
    fn response(self) -> Response<ResponseBody> {
        let mut response = Response::builder().status(self.status);
        for (name, value) in self.headers.iter().chain(&[("content-type", self.content_type)]) {
            response = response.header(*name, *value);
        }
        response.body(ResponseBody::of(None, self.body.to_vec())).expect("a response")
    }
}

/// The error for a signal (spans or metrics) that the receiver does not accept.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Refusal {
    /// HTTP 404, or gRPC `UNIMPLEMENTED`.
    Unknown,
    /// HTTP 401, or gRPC `UNAUTHENTICATED`.
    Unauthorized,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Signal {
    Spans,
    Metrics,
}

#[derive(Default)]
struct State {
    tls: Option<TlsAcceptor>,
    /// Closes the connections that are open.
    hang_up: CancellationToken,
    refusal: Option<(Signal, Refusal)>,
    mode: Mode,
    /// The number of connections so far.
    connections: usize,
    /// The connections below this number answer in `old_mode`.
    old_connections: usize,
    old_mode: Mode,
    posts: Vec<Post>,
    whole_spans: Vec<Span>,
    /// Service and name.
    spans: Vec<(String, String)>,
    metrics: Vec<String>,
    /// The newest count of spans that could not be exported, by group; "" for the application.
    lost: BTreeMap<String, i64>,
    /// All values of each counter, added up.
    sums: BTreeMap<String, i64>,
    /// The text attributes of the newest resource of spans.
    resource: BTreeMap<String, String>,
}

type Store = Arc<Mutex<State>>;

pub(crate) struct Receiver {
    address: SocketAddr,
    grpc: bool,
    store: Store,
    _runtime: tokio::runtime::Runtime,
}

impl Receiver {
    pub(crate) fn http(authority: Option<&Authority>) -> Receiver {
        Receiver::start(false, authority)
    }

    pub(crate) fn grpc(authority: Option<&Authority>) -> Receiver {
        Receiver::start(true, authority)
    }

    /// Starts a plaintext receiver that refuses metrics.
    pub(crate) fn without_metrics(grpc: bool, refusal: Refusal) -> Receiver {
        Receiver::refusing(grpc, Signal::Metrics, refusal)
    }

    /// Starts a plaintext receiver that refuses spans.
    pub(crate) fn without_spans(grpc: bool) -> Receiver {
        Receiver::refusing(grpc, Signal::Spans, Refusal::Unauthorized)
    }

    fn refusing(grpc: bool, signal: Signal, refusal: Refusal) -> Receiver {
        let receiver = Receiver::start(grpc, None);
        lock(&receiver.store).refusal = Some((signal, refusal));
        receiver
    }

    pub(crate) fn set(&self, mode: Mode) {
        lock(&self.store).mode = mode;
    }

    /// Accepts exports on new connections. Those that are open go on answering as they did.
    pub(crate) fn recover_for_new_connections(&self) {
        let mut state = lock(&self.store);
        state.old_connections = state.connections;
        state.old_mode = std::mem::take(&mut state.mode);
    }

    /// Closes all connections.
    pub(crate) fn hang_up(&self) {
        std::mem::take(&mut lock(&self.store).hang_up).cancel();
    }

    /// Uses certificates of `authority` for new connections, and requires such of its clients.
    pub(crate) fn switch_to(&self, authority: &Authority) {
        lock(&self.store).tls = Some(acceptor(self.grpc, authority));
    }

    pub(crate) fn whole_spans(&self) -> Vec<Span> {
        lock(&self.store).whole_spans.clone()
    }

    pub(crate) fn address(&self) -> String {
        self.address.to_string()
    }

    pub(crate) fn posts(&self) -> Vec<Post> {
        lock(&self.store).posts.clone()
    }

    pub(crate) fn spans(&self) -> Vec<(String, String)> {
        lock(&self.store).spans.clone()
    }

    pub(crate) fn metrics(&self) -> Vec<String> {
        lock(&self.store).metrics.clone()
    }

    /// The spans that each group counted as lost in exports.
    pub(crate) fn lost(&self) -> BTreeMap<String, i64> {
        lock(&self.store).lost.clone()
    }

    /// All values of a counter, added up: its total, if they are deltas.
    pub(crate) fn sum(&self, counter: &str) -> i64 {
        lock(&self.store).sums.get(counter).copied().unwrap_or_default()
    }

    pub(crate) fn resource(&self) -> BTreeMap<String, String> {
        lock(&self.store).resource.clone()
    }

    fn start(grpc: bool, authority: Option<&Authority>) -> Receiver {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        Receiver::on(listener, grpc, authority)
    }

    pub(crate) fn on(
        listener: std::net::TcpListener,
        grpc: bool,
        authority: Option<&Authority>,
    ) -> Receiver {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime");

        let store = Store::default();
        lock(&store).tls = authority.map(|authority| acceptor(grpc, authority));
        let address = listener.local_addr().expect("bound");
        listener.set_nonblocking(true).expect("a socket");
        let kept = Arc::clone(&store);
        runtime.spawn(async move {
            let listener = TcpListener::from_std(listener).expect("a runtime");
            while let Ok((stream, _)) = listener.accept().await {
                let hang_up = lock(&kept).hang_up.clone();
                let served = accept(grpc, stream, Arc::clone(&kept));
                tokio::spawn(hang_up.run_until_cancelled_owned(served));
            }
        });

        Receiver { address, grpc, store, _runtime: runtime }
    }
}

fn lock(store: &Store) -> MutexGuard<'_, State> {
    store.lock().unwrap_or_else(PoisonError::into_inner)
}

fn acceptor(grpc: bool, authority: &Authority) -> TlsAcceptor {
    TlsAcceptor::from(authority.server(if grpc { b"h2" } else { b"http/1.1" }))
}

async fn accept(grpc: bool, stream: TcpStream, store: Store) -> Option<()> {
    let tls = lock(&store).tls.clone();
    let Some(tls) = tls else { return serve(grpc, stream, None, store).await };

    let stream = tls.accept(stream).await.ok()?;
    let client = stream.get_ref().1.peer_certificates().map(|chain| chain[0].clone().into_owned());
    serve(grpc, stream, client, store).await
}

async fn serve(
    grpc: bool,
    io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    client: Option<CertificateDer<'static>>,
    store: Store,
) -> Option<()> {
    let connection = {
        let mut state = lock(&store);
        state.connections += 1;
        state.connections - 1
    };
    let service = service_fn(move |request: Request<Incoming>| {
        handle_export(grpc, request, client.clone(), connection, Arc::clone(&store))
    });
    let io = TokioIo::new(io);
    if grpc {
        http2::Builder::new(TokioExecutor::new()).serve_connection(io, service).await.ok()
    } else {
        http1::Builder::new().serve_connection(io, service).await.ok()
    }
}

async fn handle_export(
    grpc: bool,
    request: Request<Incoming>,
    client: Option<CertificateDer<'static>>,
    connection: usize,
    store: Store,
) -> Result<Response<ResponseBody>, Infallible> {
    let header = |name: &str| {
        let value = request.headers().get(name).and_then(|value| value.to_str().ok());
        value.unwrap_or_default().to_owned()
    };
    let path = request.uri().path().to_owned();
    let of_metrics = path.ends_with("metrics") || path.ends_with("MetricsService/Export");
    let json = header("content-type") == "application/json";
    let is_gzip = header("content-encoding") == "gzip";
    let post = Post {
        path,
        host: header("host"),
        content_type: header("content-type"),
        uri: request.uri().to_string(),
        headers: request.headers().clone(),
        of_metrics,
        at: Instant::now(),
        client,
        connection,
    };

    let Ok(body) = request.into_body().collect().await else {
        return Ok(Response::new(ResponseBody::of(None, Vec::new())));
    };
    let body = if is_gzip { unzipped(&body.to_bytes()) } else { body.to_bytes() };
    // A gRPC message follows a compression flag and a four-byte length.
    let message = &match (grpc, body.first()) {
        (true, Some(1)) => unzipped(&body[5..]),
        (true, Some(_)) => body.slice(5..),
        _ => body,
    }[..];

    let signal = if of_metrics { Signal::Metrics } else { Signal::Spans };
    let late = !of_metrics && lock(&store).refusal.is_some();
    if late {
        // Keep the span export in flight while the metrics are refused.
        tokio::time::sleep(Duration::from_millis(200)).await;
    }

    let (mode, number) = {
        let mut state = lock(&store);
        state.posts.push(post);
        let is_old = connection < state.old_connections;
        (if is_old { state.old_mode } else { state.mode }, state.posts.len())
    };
    match mode {
        Mode::Hanging => std::future::pending().await,
        Mode::Unavailable(seconds) => return Ok(unavailable(grpc, seconds)),
        Mode::Limited(bytes) if !of_metrics && message.len() > bytes => {
            let status = Status::resource_exhausted("grpc: received message larger than max");
            return Ok(failure(grpc, &status, Response::builder().status(413)));
        }
        Mode::Busy if grpc && message.len() > 4 << 20 => return Ok(invalid(grpc)),
        Mode::Busy if number % 2 == 0 => return Ok(unavailable(grpc, 0)),
        Mode::Invalid => return Ok(invalid(grpc)),
        Mode::Page(page) => return Ok(page.response()),
        Mode::OnlySpans if !of_metrics => {}
        Mode::NotFound | Mode::OnlySpans => {
            return Ok(failure(grpc, &Status::unimplemented(""), Response::builder().status(404)));
        }
        _ => {}
    }

    let mut state = lock(&store);
    let kind = if grpc { "application/grpc" } else { "application/x-protobuf" };
    let response = Response::builder().header("content-type", kind);
    if let Some((_, refusal)) = state.refusal.filter(|(refused, _)| *refused == signal) {
        let (by_http, by_grpc) = match refusal {
            Refusal::Unknown => (404, "12"),
            Refusal::Unauthorized => (401, "16"),
        };
        let answer = response.status(if grpc { 200 } else { by_http });
        return Ok(answer
            .body(ResponseBody::of(grpc.then_some(by_grpc), Vec::new()))
            .expect("a response"));
    }

    match (of_metrics, json) {
        (true, true) => state.record_metrics(&serde_json::from_slice(message).expect("metrics")),
        (true, false) => {
            state.record_metrics(&ExportMetricsServiceRequest::decode(message).expect("metrics"));
        }
        (false, true) => state.trace(serde_json::from_slice(message).expect("spans")),
        (false, false) => state.trace(ExportTraceServiceRequest::decode(message).expect("spans")),
    }

    let answer =
        if let Mode::Rejecting(count) = mode { rejection(count, json) } else { Vec::new() };
    drop(state);
    Ok(response.body(ResponseBody::of(grpc.then_some("0"), answer)).expect("a response"))
}

fn unzipped(body: &[u8]) -> Bytes {
    let mut plain = Vec::new();
    GzDecoder::new(body).read_to_end(&mut plain).expect("gzip");
    plain.into()
}

/// Encodes a partial success that quotes a credential, as some servers do. The protobuf also serves
/// for metrics, whose field numbers are the same.
fn rejection(rejected_spans: i64, json: bool) -> Vec<u8> {
    let error_message = "too old\nfor s3cret".to_owned();
    if json {
        let partial = serde_json::json!({"rejectedSpans": rejected_spans.to_string(), "errorMessage": error_message});
        return serde_json::json!({"partialSuccess": partial}).to_string().into_bytes();
    }
    let partial_success = Some(ExportTracePartialSuccess { rejected_spans, error_message });
    ExportTraceServiceResponse { partial_success }.encode_to_vec()
}

fn unavailable(grpc: bool, seconds: u64) -> Response<ResponseBody> {
    let details = ErrorDetails::with_retry_info(Some(Duration::from_secs(seconds)));
    let status = Status::with_error_details(Code::Unavailable, "restarting", details);
    failure(grpc, &status, Response::builder().status(503).header("retry-after", seconds))
}

fn invalid(grpc: bool) -> Response<ResponseBody> {
    const REASON: &str = "the project is unknown";
    if grpc {
        return failure(grpc, &Status::invalid_argument(REASON), Response::builder());
    }
    let status = tonic_types::Status { code: 3, message: REASON.to_owned(), details: Vec::new() };
    let response = Response::builder().status(400).header("content-type", "application/x-protobuf");
    response.body(ResponseBody::of(None, status.encode_to_vec())).expect("a response")
}

fn failure(
    grpc: bool,
    by_grpc: &Status,
    by_http: hyper::http::response::Builder,
) -> Response<ResponseBody> {
    let empty = ResponseBody::of(None, Vec::new());
    if grpc {
        by_grpc.clone().into_http::<()>().map(|()| empty)
    } else {
        by_http.body(empty).expect("a response")
    }
}

impl State {
    fn trace(&mut self, request: ExportTraceServiceRequest) {
        for resource in request.resource_spans {
            let attributes =
                resource.resource.map(|resource| resource.attributes).unwrap_or_default();
            let texts = attributes.into_iter().filter_map(|pair| match pair.value?.value? {
                Value::StringValue(text) => Some((pair.key, text)),
                _ => None,
            });
            self.resource = texts.collect();

            let service = self.resource["service.name"].clone();
            let spans = resource.scope_spans.into_iter().flat_map(|scope| scope.spans);
            for span in spans {
                self.spans.push((service.clone(), span.name.clone()));
                self.whole_spans.push(span);
            }
        }
    }

    fn record_metrics(&mut self, request: &ExportMetricsServiceRequest) {
        let scopes = request.resource_metrics.iter().flat_map(|resource| &resource.scope_metrics);
        for metric in scopes.flat_map(|scope| &scope.metrics) {
            self.metrics.push(metric.name.clone());
            let Some(Data::Sum(sum)) = &metric.data else { continue };
            for point in &sum.data_points {
                if let Some(AsInt(value)) = point.value {
                    *self.sums.entry(metric.name.clone()).or_default() += value;
                }
                if metric.name == "raft.telemetry.dropped" {
                    self.record_dropped(point);
                }
            }
        }
    }

    fn record_dropped(&mut self, point: &NumberDataPoint) {
        let text = |key: &str| match &point.attributes.iter().find(|pair| pair.key == key)?.value {
            Some(AnyValue { value: Some(Value::StringValue(text)) }) => Some(text.clone()),
            other => panic!("{key} is a text: {other:?}"),
        };
        let item = text("raft.telemetry.item");
        let group = text("raft.group.id");
        if let (Some("export"), Some(AsInt(count))) = (item.as_deref(), point.value) {
            self.lost.insert(group.unwrap_or_default(), count);
        }
    }
}

/// A response body, followed for gRPC by a `grpc-status` trailer.
struct ResponseBody {
    body: Full<Bytes>,
    status: Option<&'static str>,
}

impl ResponseBody {
    fn of(status: Option<&'static str>, message: Vec<u8>) -> ResponseBody {
        let mut bytes = Vec::new();
        if status == Some("0") {
            bytes.push(0);
            bytes.extend(u32::try_from(message.len()).expect("a short answer").to_be_bytes());
        }
        bytes.extend(message);
        ResponseBody { body: Full::new(Bytes::from(bytes)), status }
    }
}

impl hyper::body::Body for ResponseBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: std::pin::Pin<&mut Self>,
        context: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Option<Result<hyper::body::Frame<Bytes>, Infallible>>> {
        let frame = std::task::ready!(std::pin::Pin::new(&mut self.body).poll_frame(context));
        if let Some(status) = self.status.take_if(|_| frame.is_none()) {
            let mut trailers = hyper::HeaderMap::new();
            trailers.insert("grpc-status", hyper::header::HeaderValue::from_static(status));
            return std::task::Poll::Ready(Some(Ok(hyper::body::Frame::trailers(trailers))));
        }
        std::task::Poll::Ready(frame)
    }
}
