//! Replaces `tls.rs` in builds without TLS: accepts plaintext routes, and refuses `https` ones.

use crate::telemetry::otlp::settings::{InvalidSetting, Route};

pub(super) use {plaintext as grpc, plaintext as http};

pub(super) fn plaintext<B>(builder: B, route: &Route) -> Result<B, InvalidSetting> {
    if route.is_secure() || route.has_secure_proxy() {
        return Err(route.invalid("needs the feature otlp-tls: enable it, or use http://"));
    }
    Ok(builder)
}
