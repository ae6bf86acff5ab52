//! Builds the request headers, and keeps credentials out of printed text.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderName, HeaderValue, Uri};
use percent_encoding::percent_decode_str;

use super::environment::Environment;
use super::signal::Signal;
use crate::host::secrets::Secrets;
use crate::raft::types::passwords::redacted;

/// A value that `Debug` does not show.
#[derive(Clone, PartialEq, Eq)]
pub(in super::super) struct Secret<T>(pub(in super::super) T);

impl<T> fmt::Debug for Secret<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// Parses `OTEL_EXPORTER_OTLP_HEADERS`, or its variant for `signal` (traces or metrics). Adds
/// `userinfo`, the endpoint's `user:password`, as Basic authorization. Problems are noted in `env`.
pub(super) fn headers(
    signal: Signal,
    userinfo: Option<&str>,
    env: &mut Environment<'_>,
) -> HeaderMap {
    let mut headers = HeaderMap::new();
    let (name, list) = env.of_signal(signal.name(), "HEADERS").unwrap_or_default();
    for (at, entry) in list.split(',').enumerate().filter(|(_, entry)| !entry.trim().is_empty()) {
        let header = entry.split_once('=').and_then(|(key, value)| {
            let key = HeaderName::try_from(key.trim()).ok()?;
            let value: Vec<u8> = percent_decode_str(value.trim()).collect();
            // A bare token in base64 ends with `=` or `==`, and must not pass for a name.
            let has_value = value.iter().any(|byte| *byte != b'=');
            Some((key, sensitive(&value).filter(|_| has_value)?))
        });
        if header.is_none_or(|(key, value)| headers.try_insert(key, value).is_err()) {
            // Its text may be a secret.
            let entry = at + 1;
            env.note(format!("{name}: entry {entry} is not of the form key=value, and is ignored"));
        }
    }

    if let Some(userinfo) = userinfo {
        if headers.contains_key(AUTHORIZATION) {
            env.note(format!(
                "the endpoint's user and password are not used: {name} sets authorization"
            ));
            return headers;
        }
        headers.extend(basic(userinfo).map(|value| (AUTHORIZATION, value)));
    }
    headers
}

/// Returns the Basic authorization for the `user:password` of a URL.
pub(super) fn basic(userinfo: &str) -> Option<HeaderValue> {
    let colon = if userinfo.contains(':') { "" } else { ":" };
    let pair: Vec<u8> = percent_decode_str(userinfo).chain(colon.bytes()).collect();
    sensitive(format!("Basic {}", STANDARD.encode(pair)).as_bytes())
}

fn sensitive(value: &[u8]) -> Option<HeaderValue> {
    let mut value = HeaderValue::from_bytes(value).ok()?;
    value.set_sensitive(true);
    Some(value)
}

/// Returns the credentials to hide if a collector's error quotes them.
pub(super) fn secrets(headers: &HeaderMap, proxy: Option<&HeaderValue>, uri: &Uri) -> Secrets {
    let mut secrets = Secrets::default();
    if !is_standard(uri.path()) {
        secrets.add_quote(uri.path().to_owned(), "/***".to_owned());
    }
    for value in headers.values().chain(proxy) {
        secrets.add_credential(&String::from_utf8_lossy(value.as_bytes()));
    }
    for pair in uri.query().unwrap_or_default().split('&') {
        secrets.add_credential(pair.split_once('=').map_or(pair, |(_, value)| value));
    }
    secrets
}

/// Returns an endpoint for messages. Some collectors take their token in the path, so a path is
/// shown only if it consists of OTLP's own segments, such as the mistake `/v1/traces/v1/traces`.
pub(super) fn shown(endpoint: &str) -> String {
    let endpoint = redacted(endpoint);
    let host_at = endpoint.find("://").map_or(0, |at| at + 3);
    let path_at = endpoint[host_at..].find('/').map_or(endpoint.len(), |at| host_at + at);

    let (origin, path) = endpoint.split_at(path_at);
    format!("{origin}{}", if is_standard(path) { path } else { "/***" })
}

fn is_standard(path: &str) -> bool {
    path.split('/')
        .all(|segment| ["", "otlp", "v1", "traces", "metrics", "logs"].contains(&segment))
}
