//! Selects a proxy from `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY`, `NO_PROXY` or their lower case.

use std::net::IpAddr;

use http::Uri;
use hyper_util::client::proxy::matcher::Matcher;

use super::credentials::Secret;
use super::environment::{Environment, InvalidSetting};
use super::signal::Protocol;
use crate::raft::types::passwords::redacted;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(in super::super) struct Proxy {
    variable: String,
    /// The URL with its scheme and credentials. `shown` is the URL without credentials.
    pub(in super::super) url: Secret<String>,
    pub(super) shown: String,
}

/// The proxy through which `collector` is reached.
pub(super) fn proxy(
    collector: &Uri,
    protocol: Protocol,
    env: &mut Environment<'_>,
) -> Result<Option<Proxy>, InvalidSetting> {
    let first_set = |names: &[&str]| {
        let mut names = names.iter().flat_map(|name| [(*name).to_owned(), name.to_lowercase()]);
        names.find_map(|name| env.get(&name).map(|value| (name, value)))
    };
    let names: &[&str] = match (protocol, collector.scheme_str()) {
        // gRPC uses no proxy here, but other clients read these, so any of them gets a warning.
        (Protocol::Grpc, _) => &["HTTPS_PROXY", "HTTP_PROXY", "ALL_PROXY"],
        (_, Some("https")) => &["HTTPS_PROXY", "ALL_PROXY"],
        _ => &["HTTP_PROXY", "ALL_PROXY"],
    };
    let Some((name, value)) = first_set(names) else { return Ok(None) };

    // The matcher only evaluates `NO_PROXY`, so its proxy address is a placeholder.
    let exempt = first_set(&["NO_PROXY"]).map(|(_, list)| list).unwrap_or_default();
    let matcher = Matcher::builder().all("http://proxy").no(exempt.as_str()).build_lossy();
    if matcher.intercept(collector).is_none() {
        return Ok(None);
    }

    let url = if value.contains("://") { value.clone() } else { format!("http://{value}") };
    let parsed = reqwest::Url::parse(&url).ok();
    let parsed = parsed.filter(|url| ["http", "https"].contains(&url.scheme()));
    // A proxy on another host cannot reach this host's loopback interface.
    let is_proxy_local = parsed.as_ref().is_some_and(|url| is_loopback(url.host_str()));
    if is_loopback(collector.host()) && !is_proxy_local {
        return Ok(None);
    }

    if protocol == Protocol::Grpc {
        env.note(format!(
            "{name} is not used: OTLP over gRPC connects directly \
             (OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf uses the proxy; \
             listing the collector in NO_PROXY ends this warning)"
        ));
        return Ok(None);
    }
    let Some(parsed) = parsed else {
        let reason = "is not an HTTP proxy: use http://HOST:PORT, or list the server in NO_PROXY";
        return Err(InvalidSetting { name, value: redacted(&value), reason: reason.to_owned() });
    };
    Ok(Some(Proxy { variable: name, shown: redacted(&url), url: Secret(parsed.into()) }))
}

/// Returns the variable and the URL of the proxy through which Jaeger or Tempo is reached. `variable`
/// reads the environment.
///
/// # Errors
/// The variable that applies names no HTTP proxy.
pub fn backend_proxy(
    backend: &Uri,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Result<Option<(String, String)>, String> {
    if is_loopback(backend.host()) {
        return Ok(None);
    }

    let found = proxy(backend, Protocol::Http, &mut Environment::new(variable));
    let found = found.map_err(|InvalidSetting { name, reason, .. }| format!("{name} {reason}"))?;
    Ok(found.map(|proxy| (proxy.variable, proxy.url.0)))
}

pub(super) fn is_loopback(host: Option<&str>) -> bool {
    let host = host.unwrap_or_default().trim_matches(['[', ']']);
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}
