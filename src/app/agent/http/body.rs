//! A request body that can be cut off, for the fencing middleware in `agent/http.rs`.
//!
//! A leader may freeze halfway through sending a request, and the handler would keep waiting for
//! the rest. So the middleware fails the body when a newer leader supersedes the sender, or the
//! client is gone.

use std::any::Any;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use axum_core::body::Body;
use bytes::Bytes;
use http_body::{Body as _, Frame, SizeHint};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

struct Cancellable {
    inner: Body,
    cancelled: Pin<Box<WaitForCancellationFutureOwned>>,
    has_failed: Arc<AtomicBool>,
}

/// Makes `body` fail once `token` is cancelled; the flag says whether it did. Only axum's body can be
/// wrapped without changing its type, so any other stays as it is.
pub(super) fn fail_on(token: &CancellationToken, body: &mut dyn Any) -> Arc<AtomicBool> {
    let has_failed = Arc::default();
    if let Some(body) = body.downcast_mut::<Body>().filter(|body| !body.is_end_stream()) {
        *body = Body::new(Cancellable {
            inner: std::mem::take(body),
            cancelled: Box::pin(token.clone().cancelled_owned()),
            has_failed: Arc::clone(&has_failed),
        });
    }
    has_failed
}

impl http_body::Body for Cancellable {
    type Data = Bytes;
    type Error = axum_core::BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        if !self.inner.is_end_stream() && self.cancelled.as_mut().poll(context).is_ready() {
            self.has_failed.store(true, Ordering::Relaxed);
            return Poll::Ready(Some(Err("the sender is outdated or has disconnected".into())));
        }
        // Unwrapped, since axum finds a body's length limit by the type of its error.
        Pin::new(&mut self.inner).poll_frame(context).map_err(axum_core::Error::into_inner)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
