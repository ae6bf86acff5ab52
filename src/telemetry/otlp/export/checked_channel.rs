//! A gRPC channel that checks the HTTP status before tonic decodes a response.
//! tonic reads a proxy's error page as a gRPC message, and would report only that it is malformed.

use std::task::{Context, Poll};

use http::{Request, Response};
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, StdError};
use tonic::transport::Channel;

use super::response;
use crate::net::grpc_details::{CleanBody, without_malformed_details};

/// Fails a call that gets an HTTP error. The call's `Status` then has the `Failure` as its source.
#[derive(Debug)]
pub(super) struct CheckedChannel(pub(super) Channel);

impl Service<Request<Body>> for CheckedChannel {
    type Response = Response<CleanBody<Body>>;
    type Error = StdError;
    type Future = BoxFuture<Response<CleanBody<Body>>, StdError>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        self.0.poll_ready(context).map_err(StdError::from)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let sent = self.0.call(request);
        Box::pin(async move {
            let response = without_malformed_details(sent.await?);
            response::check_grpc_head(response.status(), response.headers())?;
            Ok(response)
        })
    }
}
