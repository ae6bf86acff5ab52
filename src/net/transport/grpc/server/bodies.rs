//! HTTP bodies that enforce the server's time and memory limits.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::time::Sleep;
use tonic::Status;
use tonic::codegen::StdError;

use super::client::{BytePermit, Client, RequestPermit};

/// The timeout for receiving a request, from its first header to its last byte.
pub(super) const ARRIVAL_MAX: Duration = Duration::from_secs(10);

/// A request body with a deadline and a byte limit.
#[derive(Debug)]
pub(super) struct Request {
    body: Incoming,
    bytes: BytePermit,
    /// Created lazily, since most bodies arrive at once.
    deadline: Option<Pin<Box<Sleep>>>,
}

impl Request {
    pub(super) fn new(body: Incoming, client: &Client) -> Request {
        Request { body, bytes: client.byte_permit(), deadline: None }
    }
}

impl Body for Request {
    type Data = bytes::Bytes;
    type Error = StdError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<bytes::Bytes>, StdError>>> {
        let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) else {
            let deadline =
                self.deadline.get_or_insert_with(|| Box::pin(tokio::time::sleep(ARRIVAL_MAX)));
            ready!(deadline.as_mut().poll(context));
            let status = Status::deadline_exceeded("the request body did not arrive in time");
            return Poll::Ready(Some(Err(status.into())));
        };

        let len = match &frame {
            Some(Ok(frame)) => frame.data_ref().map_or(0, bytes::Bytes::len),
            _ => 0,
        };
        if !self.bytes.take(len) {
            let full = Status::resource_exhausted("too many incomplete requests");
            return Poll::Ready(Some(Err(full.into())));
        }

        Poll::Ready(frame.map(|frame| frame.map_err(Into::into)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A response body that holds its request's permit until it has been sent.
#[derive(Debug)]
pub(super) struct Response {
    pub(super) body: tonic::body::Body,
    pub(super) _permit: Option<RequestPermit>,
}

impl Body for Response {
    type Data = bytes::Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<bytes::Bytes>, Status>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
