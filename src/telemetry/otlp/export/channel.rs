//! The gRPC channel to a collector, which checks the HTTP status before tonic decodes a response.
//! tonic reads a proxy's error page as a gRPC message, and would report only that it is malformed.

use std::task::{Context, Poll};

use http::{Request, Response, Uri};
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, StdError};
use tonic::transport::{Channel, Endpoint};

use super::response;
use crate::host::error_text::with_causes;
use crate::net::grpc_details::{CleanBody, without_malformed_details};
use crate::telemetry::otlp::settings::{InvalidSetting, Route};

pub(super) const USER_AGENT: &str = concat!("hustings/", env!("CARGO_PKG_VERSION"));

/// Creates a channel, which connects at its first call, and again after it has lost its connection.
pub(super) type Dial = Box<dyn Fn() -> Channel + Send + Sync>;

pub(super) fn plaintext(route: &Route) -> Result<Dial, InvalidSetting> {
    let endpoint = endpoint(route.uri.0.clone(), route)?.connect_timeout(route.timeout);
    Ok(Box::new(move || endpoint.connect_lazy()))
}

pub(super) fn endpoint(uri: Uri, route: &Route) -> Result<Endpoint, InvalidSetting> {
    let endpoint = Endpoint::from(uri).user_agent(USER_AGENT);
    endpoint.map_err(|error| route.invalid(&format!("cannot be used: {}", with_causes(&error))))
}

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
