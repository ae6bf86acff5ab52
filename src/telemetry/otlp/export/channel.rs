//! Creates the gRPC channel to a collector, and the TCP connections of the other routes.

use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::codegen::{Service as _, StdError};
use tonic::transport::{Channel, Endpoint};

use crate::host::error_text::with_causes;
use crate::telemetry::otlp::settings::{InvalidSetting, Route};

pub(super) const USER_AGENT: &str = concat!("hustings/", env!("CARGO_PKG_VERSION"));

/// Creates a channel, which connects at its first call, and again after it has lost its connection.
pub(super) type Dial = Box<dyn Fn() -> Channel + Send + Sync>;

/// A connection, with or without TLS and a tunnel.
pub(super) type Stream = Box<dyn Io>;

pub(super) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// Looks a name up, and connects to the first of its addresses that answers.
#[derive(Clone)]
pub(super) struct Tcp(HttpConnector);

impl Tcp {
    pub(super) fn new(route: &Route) -> Tcp {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(route.timeout));
        Tcp(tcp)
    }

    pub(super) async fn connect(&self, address: &Uri) -> Result<Stream, StdError> {
        let mut tcp = self.0.clone();
        std::future::poll_fn(|context| tcp.poll_ready(context)).await?;
        Ok(Box::new(tcp.call(address.clone()).await?.into_inner()))
    }
}

pub(super) fn plaintext(route: &Route) -> Result<Dial, InvalidSetting> {
    let endpoint = endpoint(route.uri.0.clone(), route)?.connect_timeout(route.timeout);
    Ok(Box::new(move || endpoint.connect_lazy()))
}

pub(super) fn endpoint(uri: Uri, route: &Route) -> Result<Endpoint, InvalidSetting> {
    let endpoint = Endpoint::from(uri).user_agent(USER_AGENT);
    endpoint.map_err(|error| route.invalid(&format!("cannot be used: {}", with_causes(&error))))
}
