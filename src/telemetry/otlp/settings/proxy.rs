//! Selects a proxy from `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY`, `NO_PROXY` or their lower case.

use std::net::IpAddr;

use http::{HeaderValue, Uri};
use hyper_util::client::proxy::matcher::Matcher;

use super::credentials::{self, Secret};
use super::environment::{Environment, InvalidSetting};
use super::signal::Protocol;
use crate::raft::types::passwords::redacted;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(in super::super) struct Proxy {
    pub(super) variable: String,
    /// The URL with its scheme and credentials. `shown` is the URL without credentials.
    url: Secret<String>,
    pub(super) shown: String,
    /// Only its scheme, host and port.
    pub(in super::super) address: Uri,
    pub(in super::super) authorization: Secret<Option<HeaderValue>>,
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

    // Programs disagree on which spelling wins, so a host is exempt if either lists it.
    let lists = ["NO_PROXY", "no_proxy"].map(|name| env.get(name).unwrap_or_default());
    if is_exempt(collector, &lists.join(",")) {
        return Ok(None);
    }

    let url = if value.contains("://") { value.clone() } else { format!("http://{value}") };
    let parsed = parse(&url);
    // A proxy on another host cannot reach this host's loopback interface.
    let is_proxy_local = parsed.as_ref().is_some_and(|(address, _)| is_loopback(address.host()));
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
    let Some((address, userinfo)) = parsed else {
        let reason = "is not an HTTP proxy: use http://HOST:PORT, or list the server in NO_PROXY";
        return Err(InvalidSetting { name, value: redacted(&value), reason: reason.to_owned() });
    };
    let authorization = Secret(userinfo.and_then(credentials::basic));
    let shown = redacted(&url);
    Ok(Some(Proxy { variable: name, shown, address, authorization, url: Secret(url.clone()) }))
}

/// Returns the scheme, host and port of an HTTP proxy, and its `user:password` if it has one.
fn parse(url: &str) -> Option<(Uri, Option<&str>)> {
    let (scheme, rest) = url.split_once("://")?;
    let authority = rest.split(['/', '?', '#']).next()?;
    let (userinfo, host) = match authority.rsplit_once('@') {
        Some((userinfo, host)) => (Some(userinfo), host),
        None => (None, authority),
    };

    let address: Uri = format!("{}://{host}", scheme.to_ascii_lowercase()).parse().ok()?;
    let has_valid_port = address.port().is_some() || address.host() == Some(host);
    let is_http = matches!(address.scheme_str(), Some("http" | "https"));
    (is_http && has_valid_port).then_some((address, userinfo))
}

/// Whether the list of `NO_PROXY` names the server. Beyond what curl reads, an entry may begin with
/// `*.` or end with a port, as in Go and Node.
fn is_exempt(server: &Uri, list: &str) -> bool {
    let default_port = if server.scheme_str() == Some("https") { 443 } else { 80 };
    let port = format!(":{}", server.port_u16().unwrap_or(default_port));

    let mut hosts = Vec::new();
    for entry in list.split(|c: char| c == ',' || c.is_whitespace()).filter(|it| !it.is_empty()) {
        // An IPv6 address has a port only after brackets.
        let is_address = entry.parse::<IpAddr>().is_ok();
        let host = if is_address { entry } else { entry.strip_suffix(&port).unwrap_or(entry) };
        let host = host.strip_prefix("*.").unwrap_or(host);
        hosts.push(host.trim_matches(['[', ']']));
    }

    // The matcher only evaluates the list, so its proxy address is a placeholder.
    let matcher = Matcher::builder().all("http://proxy").no(hosts.join(",")).build_lossy();
    matcher.intercept(server).is_none()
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
