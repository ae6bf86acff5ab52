//! Builds the HTTP responses of the members' port.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Response, StatusCode, header};

pub(super) const JSON: &str = "application/json";
pub(super) const TEXT: &str = "text/plain; charset=utf-8";
const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";
pub(super) const NO_GROUP: &str = "no such group is here, or this member is starting or leaving";

pub(super) fn text_response(status: StatusCode, text: impl Into<String>) -> Response<Body> {
    respond(status, TEXT, text.into())
}

pub(super) fn metrics_response(page: Bytes) -> Response<Body> {
    respond(StatusCode::OK, PROMETHEUS, String::new()).map(|_| Body::new(SharedBody(Some(page))))
}

pub(super) fn respond(status: StatusCode, kind: &'static str, text: String) -> Response<Body> {
    let mut response = Response::new(Body::new(text));
    *response.status_mut() = status;
    for (name, value) in [
        (header::CONTENT_TYPE, kind),
        (header::CACHE_CONTROL, "no-store"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

/// A body that concurrent responses share, so that none holds a copy.
struct SharedBody(Option<Bytes>);

impl hyper::body::Body for SharedBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Poll::Ready(self.0.take().map(|bytes| Ok(Frame::data(bytes))))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.0.as_ref().map_or(0, |bytes| bytes.len() as u64))
    }
}
