//! Creates the gRPC channel to a collector.

use http::Uri;
use tonic::transport::{Channel, Endpoint};

use crate::host::error_text::with_causes;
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
