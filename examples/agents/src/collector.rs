//! A minimal OTLP/HTTP collector that keeps the traces of child processes in memory.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use hustings::BoxError;
use hustings_trace::Reader;
use hustings_trace::agents::Act;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message;
use tokio::net::TcpListener;
use tower_http::decompression::RequestDecompressionLayer;

use crate::processes::Processes;

/// A running collector. Clones share the received traces.
#[derive(Debug, Clone)]
pub struct Collector {
    address: String,
    received: Received,
}

type Received = Arc<Mutex<Vec<ExportTraceServiceRequest>>>;

impl Collector {
    /// Listens on a free port, as long as this runtime lives.
    pub async fn start() -> Result<Collector, BoxError> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        let received = Received::default();
        let router = Router::new()
            .route("/v1/traces", post(receive_traces))
            .route("/v1/metrics", post(async || StatusCode::OK))
            .layer(RequestDecompressionLayer::new())
            .with_state(Arc::clone(&received));
        tokio::spawn(async { axum::serve(listener, router).await });
        Ok(Collector { address, received })
    }

    /// Returns the environment variables that make a process export to this collector. Metrics are
    /// discarded, unless `OTEL_EXPORTER_OTLP_METRICS_ENDPOINT` sends them elsewhere.
    #[must_use]
    pub fn variables(&self) -> [(&'static str, String); 3] {
        let endpoint = format!("http://{}", self.address);
        [
            ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", format!("{endpoint}/v1/traces")),
            ("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint),
            ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf".to_owned()),
        ]
    }

    /// Makes processes that start from now on export to this collector.
    pub fn attach(&self, processes: &mut Processes) {
        for (name, value) in self.variables() {
            processes.set_env(name, value);
        }
    }

    /// All spans that have arrived, each with the name of its service.
    #[must_use]
    pub fn spans(&self) -> Vec<(String, Span)> {
        let mut spans = Vec::new();
        for batch in self.received().iter().flat_map(|request| &request.resource_spans) {
            let pairs = batch.resource.iter().flat_map(|resource| &resource.attributes);
            let name = pairs.filter(|pair| pair.key == "service.name").find_map(|pair| {
                let value = serde_json::to_value(pair.value.as_ref()?).ok()?;
                Some(value["stringValue"].as_str()?.to_owned())
            });
            let name = name.unwrap_or_default();

            let batch_spans = batch.scope_spans.iter().flat_map(|scope| &scope.spans);
            spans.extend(batch_spans.map(|span| (name.clone(), span.clone())));
        }
        spans
    }

    /// Parses the received spans into agent activities, such as calls, work and waits.
    pub fn acts(&self) -> Result<Vec<Act>, BoxError> {
        let mut reader = Reader::new().with_acts();
        reader.read("the collector", &self.json_lines()?[..], &mut |_| {});
        Ok(reader.take_acts())
    }

    /// Writes the received traces to a file that the `hustings` CLI can read.
    pub fn save(&self, path: &Path) -> Result<(), BoxError> {
        Ok(std::fs::write(path, self.json_lines()?)?)
    }

    /// Encodes the traces as the OpenTelemetry Collector does: one JSON export request per line.
    fn json_lines(&self) -> Result<Vec<u8>, BoxError> {
        let mut json_lines = Vec::new();
        for request in self.received().iter() {
            serde_json::to_writer(&mut json_lines, request).map_err(io::Error::from)?;
            json_lines.push(b'\n');
        }
        Ok(json_lines)
    }

    fn received(&self) -> MutexGuard<'_, Vec<ExportTraceServiceRequest>> {
        self.received.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn receive_traces(State(received): State<Received>, body: Bytes) -> StatusCode {
    let Ok(request) = ExportTraceServiceRequest::decode(body) else {
        return StatusCode::BAD_REQUEST;
    };
    received.lock().unwrap_or_else(PoisonError::into_inner).push(request);
    StatusCode::OK
}
