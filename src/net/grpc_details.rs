//! Removes malformed error details from a gRPC response, because tonic panics if they are not
//! base64. The status code and the message stay.

use std::pin::Pin;
use std::task::{Context, Poll};

use http::{HeaderMap, HeaderName, Response};
use hyper::body::{Body, Frame, SizeHint};
use tonic::metadata::MetadataMap;

const DETAILS: &str = "grpc-status-details-bin";

/// Cleans the response's headers now, and its trailers when they arrive.
pub(crate) fn without_malformed_details<B>(mut response: Response<B>) -> Response<CleanBody<B>> {
    remove_if_malformed(response.headers_mut());
    response.map(CleanBody)
}

fn remove_if_malformed(fields: &mut HeaderMap) {
    let Some(details) = fields.get(DETAILS) else { return };

    // Metadata uses the same decoder, and returns its error.
    let field = (HeaderName::from_static(DETAILS), details.clone());
    let metadata = MetadataMap::from_headers(HeaderMap::from_iter([field]));
    if metadata.get_bin(DETAILS).is_some_and(|details| details.to_bytes().is_err()) {
        fields.remove(DETAILS);
    }
}

/// A response body whose trailers have no malformed details.
#[derive(Debug)]
pub(crate) struct CleanBody<B>(B);

impl<B: Body + Unpin> Body for CleanBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        Pin::new(&mut self.0).poll_frame(context).map_ok(|mut frame| {
            if let Some(trailers) = frame.trailers_mut() {
                remove_if_malformed(trailers);
            }
            frame
        })
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}
