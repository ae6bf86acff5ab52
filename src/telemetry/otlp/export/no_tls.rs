//! Replaces `tls.rs` in builds without TLS: accepts plaintext routes, and refuses `https` ones.

use std::error::Error;

use super::NewBuilder;
use super::channel::{self, Dial};
use crate::telemetry::otlp::settings::{InvalidSetting, Route};

pub(super) fn grpc(route: &Route) -> Result<Dial, InvalidSetting> {
    require_plaintext(route)?;
    channel::plaintext(route)
}

pub(super) fn http(route: &Route) -> Result<NewBuilder, InvalidSetting> {
    require_plaintext(route)?;
    Ok(Box::new(reqwest::Client::builder))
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
