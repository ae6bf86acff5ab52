//! Sends one export over HTTP, as protobuf or as JSON.

use std::io::{self, Write as _};

use bytes::Bytes;
use flate2::write::GzEncoder;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE, USER_AGENT};
use http::{HeaderValue, Request, Response};
use http_body_util::{BodyExt as _, Full, Limited};

use super::connect::Link;
use super::{channel, response};
use crate::telemetry::batch::outcome::{ExportResult, Failure, FailureKind};
use crate::telemetry::otlp::settings::{Protocol, Route};

/// OTLP's limit on a response.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

const PATH_HINT: &str = "check the path: /v1/traces or /v1/metrics is appended to \
    OTEL_EXPORTER_OTLP_ENDPOINT, but not to the endpoint of one signal";

/// An export request of OTLP.
pub(super) trait Message: prost::Message + serde::Serialize {}

impl<T: prost::Message + serde::Serialize> Message for T {}

pub(super) fn request(
    route: &Route,
    message: &impl Message,
) -> Result<Request<Full<Bytes>>, Failure> {
    let (content_type, mut body) = match route.protocol {
        Protocol::HttpJson => ("application/json", serde_json::to_vec(message).map_err(permanent)?),
        _ => ("application/x-protobuf", message.encode_to_vec()),
    };

    let mut request = Request::post(route.uri.0.clone())
        .header(CONTENT_TYPE, content_type)
        .header(USER_AGENT, channel::USER_AGENT);
    if route.gzip {
        request = request.header(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        body = gzip(&body).map_err(permanent)?;
    }

    let mut request = request.body(Full::from(body)).map_err(permanent)?;
    request.headers_mut().extend(route.headers.0.clone());
    Ok(request)
}

/// Follows no redirect, which would turn the POST into a GET, or take the headers to another host.
pub(super) async fn send(link: &mut Link, request: Request<Full<Bytes>>) -> ExportResult {
    let is_compressed = request.headers().contains_key(CONTENT_ENCODING);
    let response = link.send(request).await.map_err(|error| Failure::of_transport(&*error))?;

    let (head, body) = response.into_parts();
    let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
    let body = body.map_err(|error| Failure::of_transport(&*error))?;

    let status = head.status.as_u16();
    response::of_http(&Response::from_parts(head, body.to_bytes())).map_err(
        |failure| match status {
            400 | 415 if is_compressed => failure.with_hint(response::GZIP_HINT),
            404 => failure.with_hint(PATH_HINT),
            _ => failure,
        },
    )
}

fn gzip(body: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::default());
    encoder.write_all(body)?;
    encoder.finish()
}

fn permanent(error: impl std::fmt::Display) -> Failure {
    Failure { kind: FailureKind::Permanent, reason: error.to_string() }
}
