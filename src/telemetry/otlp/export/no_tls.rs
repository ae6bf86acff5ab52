//! Replaces `tls.rs` in builds without TLS: accepts plaintext routes, and refuses `https` ones.

use std::error::Error;

use http::Uri;
use tonic::codegen::StdError;

use super::channel::{self, Dial, Stream};
use crate::telemetry::otlp::settings::{InvalidSetting, Route};

pub(super) enum Tls {}

impl Tls {
    pub(super) async fn connect(&self, _: &Uri, _: Stream) -> Result<Stream, StdError> {
        match *self {}
    }
}

pub(super) fn grpc(route: &Route) -> Result<Dial, InvalidSetting> {
    require_plaintext(route)?;
    channel::plaintext(route)
}

pub(super) fn http(route: &Route) -> Result<Option<Tls>, InvalidSetting> {
    require_plaintext(route)?;
    Ok(None)
}

pub(super) fn explain_failure(_: &(dyn Error + 'static)) -> Option<String> {
    None
}

fn require_plaintext(route: &Route) -> Result<(), InvalidSetting> {
    if route.is_secure() || route.has_secure_proxy() {
        return Err(route.invalid("needs the feature otlp-tls: enable it, or use http://"));
    }
    Ok(())
}
