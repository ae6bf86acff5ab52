//! Resolves one signal's endpoint, protocol, headers and certificates.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use http::{HeaderMap, HeaderName, Uri};

use super::credentials::{self, Secret, redacted};
use super::environment::{Environment, InvalidSetting};
use super::proxy::{Proxy, proxy};
use super::signal::{Protocol, Signal};

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// The export settings of one signal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in super::super) struct Route {
    pub(in super::super) protocol: Protocol,
    /// For display: with the scheme, over HTTP with the full path, and without credentials.
    pub(in super::super) endpoint: String,
    /// For requests: with its query, and without user and password.
    pub(in super::super) uri: Secret<Uri>,
    /// Whether the endpoint is the general one, which all signals share.
    pub(super) shared: bool,
    /// Whether this is the localhost default, and no setting asks for this signal.
    pub(super) is_default: bool,
    /// The endpoint as written, if it is plaintext for lack of a scheme and that needs a warning.
    implicit_plaintext: Option<String>,
    pub(in super::super) proxy: Option<Proxy>,
    pub(in super::super) timeout: Duration,
    pub(in super::super) gzip: bool,
    pub(in super::super) headers: Secret<HeaderMap>,
    /// The credentials in the headers and the endpoint.
    pub(in super::super) secrets: Secret<Vec<String>>,
    /// The variable and path of a CA file, which replaces the system's certificates.
    pub(in super::super) trusted: Option<(String, String)>,
    /// The variable and path of the client certificate, and of its key.
    pub(in super::super) identity: Option<[(String, String); 2]>,
}

impl Route {
    /// Resolves the route of `signal`. A `given` endpoint overrides the environment's.
    pub(super) fn of(
        signal: Signal,
        given: Option<&str>,
        env: &mut Environment<'_>,
    ) -> Result<Route, InvalidSetting> {
        let (protocol, chosen) = protocol(signal, env);
        let trusted = env.of_signal(signal.name(), "CERTIFICATE");
        refuse_inline_pem(signal, env)?;
        let identity = identity(signal, env)?;
        let has_certificates = trusted.is_some() || identity.is_some();
        let Endpoint { uri, userinfo, shared, schemeless, insecure } =
            endpoint(signal, protocol, given, has_certificates, env)?;
        let secure = uri.scheme_str() == Some("https");
        let mut endpoint = redacted(&uri.to_string());
        if protocol == Protocol::Grpc && uri.path() == "/" {
            endpoint.truncate(endpoint.trim_end_matches('/').len());
        }
        if !chosen {
            hint_at_protocol(protocol, &endpoint, env);
        }
        let (timeout, gzip) = (timeout(signal, env), gzip(signal, env));
        let headers = credentials::headers(signal, userinfo.as_deref(), env);
        let (userinfo, query) = (userinfo.unwrap_or_default(), uri.query().unwrap_or_default());
        let warns = !secure && (insecure.is_none() || !headers.is_empty() || !query.is_empty());
        let mut route = Route {
            protocol,
            endpoint,
            shared,
            is_default: given.is_none()
                && env.of_signal(signal.name(), "ENDPOINT").is_none()
                && env.get(&format!("OTEL_{}_EXPORTER", signal.name())).is_none(),
            implicit_plaintext: schemeless.filter(|_| warns),
            proxy: proxy(&uri, protocol, env)?,
            timeout,
            gzip,
            secrets: Secret(credentials::secrets(&headers, &userinfo, query)),
            headers: Secret(headers),
            uri: Secret(uri),
            trusted,
            identity,
        };
        if !secure {
            route.forget_certificates(env);
        }
        Ok(route)
    }

    pub(in super::super) fn is_secure(&self) -> bool {
        self.endpoint.starts_with("https://")
    }

    pub(in super::super) fn has_secure_proxy(&self) -> bool {
        self.proxy.as_ref().is_some_and(|proxy| proxy.url.0.starts_with("https://"))
    }

    pub(in super::super) fn invalid(&self, reason: &str) -> InvalidSetting {
        let (name, value) = ("endpoint".to_owned(), self.endpoint.clone());
        InvalidSetting { name, value, reason: reason.to_owned() }
    }

    fn forget_certificates(&mut self, env: &mut Environment<'_>) {
        let identity = self.identity.take().into_iter().flatten();
        for (name, _) in self.trusted.take().into_iter().chain(identity) {
            env.note(format!("{name} is not used: {} is plaintext (use https://)", self.endpoint));
        }
    }
}

/// One warning for all endpoints that are plaintext because they have no scheme.
pub(super) fn plaintext_warning<'a>(routes: impl Iterator<Item = &'a Route>) -> Option<String> {
    let (mut endpoints, mut carried) = (BTreeSet::new(), BTreeSet::new());
    for route in routes {
        let Some(endpoint) = &route.implicit_plaintext else { continue };
        endpoints.insert(endpoint.as_str());
        carried.extend(route.headers.0.keys().map(|name| format!("header {name}")));
        carried.extend(route.uri.0.query().map(|_| "the query".to_owned()));
    }
    let endpoints = Vec::from_iter(endpoints).join(" and ");
    let carried = match Vec::from_iter(carried).join(", ") {
        none if none.is_empty() => none,
        list => format!(", and so are its credentials ({list})"),
    };
    (!endpoints.is_empty()).then(|| {
        format!(
            "{endpoints} has no scheme, so the export is plaintext{carried}: for TLS write https:// or \
             set OTEL_EXPORTER_OTLP_INSECURE=false; to keep plaintext write http://"
        )
    })
}

/// Returns the protocol, and whether it was set explicitly.
fn protocol(signal: Signal, env: &mut Environment<'_>) -> (Protocol, bool) {
    let Some((name, value)) = env.of_signal(signal.name(), "PROTOCOL") else {
        return (Protocol::Grpc, false);
    };
    match value.to_ascii_lowercase().as_str() {
        "grpc" => (Protocol::Grpc, true),
        "http/protobuf" => (Protocol::Http, true),
        "http/json" => (Protocol::HttpJson, true),
        _ => {
            env.note(format!(
                "{name}={value} is not supported (use grpc, http/protobuf or http/json): grpc is used"
            ));
            (Protocol::Grpc, false)
        }
    }
}

/// Refuses PEM text in place of a file name, so that no key reaches an error message.
fn refuse_inline_pem(signal: Signal, env: &Environment<'_>) -> Result<(), InvalidSetting> {
    let files = ["CERTIFICATE", "CLIENT_CERTIFICATE", "CLIENT_KEY"];
    let mut files = files.into_iter().filter_map(|suffix| env.of_signal(signal.name(), suffix));
    files.find(|(_, value)| value.contains("-----BEGIN")).map_or(Ok(()), |(name, _)| {
        let reason = "holds PEM text: the name of a file works".to_owned();
        Err(InvalidSetting { name, value: "***".to_owned(), reason })
    })
}

fn identity(
    signal: Signal,
    env: &Environment<'_>,
) -> Result<Option<[(String, String); 2]>, InvalidSetting> {
    let certificate = env.of_signal(signal.name(), "CLIENT_CERTIFICATE");
    let key = env.of_signal(signal.name(), "CLIENT_KEY");
    let alone = |(name, value): (String, String), other: &str| {
        Err(InvalidSetting {
            name,
            value,
            reason: format!("works only together with OTEL_EXPORTER_OTLP_{other}"),
        })
    };
    match (certificate, key) {
        (Some(certificate), Some(key)) => Ok(Some([certificate, key])),
        (None, None) => Ok(None),
        (Some(certificate), None) => alone(certificate, "CLIENT_KEY"),
        (None, Some(key)) => alone(key, "CLIENT_CERTIFICATE"),
    }
}

struct Endpoint {
    uri: Uri,
    userinfo: Option<String>,
    shared: bool,
    /// The setting without credentials, if it has no scheme.
    schemeless: Option<String>,
    /// `OTEL_EXPORTER_OTLP_INSECURE`.
    insecure: Option<bool>,
}

fn endpoint(
    signal: Signal,
    protocol: Protocol,
    given: Option<&str>,
    has_certificates: bool,
    env: &mut Environment<'_>,
) -> Result<Endpoint, InvalidSetting> {
    let own = format!("OTEL_EXPORTER_OTLP_{}_ENDPOINT", signal.name());
    let found = match given {
        Some(given) => Some(("endpoint".to_owned(), given.trim().to_owned())),
        None => env.of_signal(signal.name(), "ENDPOINT"),
    };
    let (name, value) = found.unwrap_or_else(|| {
        let port = if protocol == Protocol::Grpc { 4317 } else { 4318 };
        ("endpoint".to_owned(), format!("http://localhost:{port}"))
    });
    let invalid = |reason: &str| InvalidSetting {
        name: name.clone(),
        value: redacted(&value),
        reason: format!("{reason}: use http://HOST:PORT or https://HOST:PORT"),
    };
    let insecure =
        env.of_signal(signal.name(), "INSECURE").and_then(|(name, _)| env.boolean(&name));
    // A value without a scheme is `host:port`.
    let written = value.split_once("://").filter(|(scheme, _)| !scheme.contains([':', '/', '?']));
    let implied = if insecure.unwrap_or(!has_certificates) { "http" } else { "https" };
    let (scheme, rest) = written.unwrap_or((implied, &value));
    let scheme = scheme.to_ascii_lowercase();
    if !scheme.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return Err(invalid("is not an address"));
    }
    if !["http", "https"].contains(&scheme.as_str()) {
        return Err(invalid(&format!("has the unsupported scheme {scheme}://")));
    }
    let (authority, rest) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let (userinfo, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (path, query) = rest.split_at(rest.find(['?', '#']).unwrap_or(rest.len()));
    // A signal's variable holds the full address. The general one is a base for the signal's path.
    let shared = name != own;
    let address = if protocol != Protocol::Grpc && shared && !host.is_empty() {
        format!("{scheme}://{host}{}/{}{query}", path.trim_end_matches('/'), signal.path())
    } else {
        format!("{scheme}://{host}{rest}")
    };
    let uri: Uri = address.parse().map_err(|_| invalid("is not an address"))?;
    if uri.host().is_none_or(str::is_empty) {
        return Err(invalid("has no host"));
    }
    // The parser accepts an invalid port after the host's colon.
    let authority = uri.authority().map_or("", |authority| authority.as_str());
    if uri.port_u16().is_none() && !authority.ends_with(uri.host().unwrap_or_default()) {
        return Err(invalid("has no valid port after the colon"));
    }
    let userinfo = Some(userinfo.to_owned()).filter(|userinfo| !userinfo.is_empty());
    let schemeless = written.is_none().then(|| redacted(&value));
    Ok(Endpoint { uri, userinfo, shared, schemeless, insecure })
}

/// Adds a note if gRPC is used by default, but the endpoint looks like one for HTTP.
fn hint_at_protocol(protocol: Protocol, endpoint: &str, env: &mut Environment<'_>) {
    let Ok(uri) = endpoint.parse::<Uri>() else { return };
    let why = match uri.port_u16() {
        _ if protocol != Protocol::Grpc => return,
        Some(4318) => "4318 is the port of OTLP over HTTP",
        _ if uri.path().len() > 1 => "gRPC does not use a path",
        _ => return,
    };
    env.note(format!(
        "{endpoint}: {why} (for HTTP, set OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf)"
    ));
}

fn timeout(signal: Signal, env: &mut Environment<'_>) -> Duration {
    let of_batches =
        || Some("OTEL_BSP_EXPORT_TIMEOUT".to_owned()).filter(|_| signal == Signal::Traces);
    let name = env.of_signal(signal.name(), "TIMEOUT").map(|(name, _)| name);
    let Some(name) = name.or_else(of_batches) else { return TIMEOUT_DEFAULT };
    match env.number(&name, "a number of milliseconds", 10_000) {
        Some(0) => {
            env.note(format!("{name}=0 would make every export time out: 10000 is used"));
            TIMEOUT_DEFAULT
        }
        milliseconds => milliseconds.map_or(TIMEOUT_DEFAULT, Duration::from_millis),
    }
}

fn gzip(signal: Signal, env: &mut Environment<'_>) -> bool {
    match env.of_signal(signal.name(), "COMPRESSION") {
        Some((_, value)) if value.eq_ignore_ascii_case("gzip") => true,
        None => false,
        Some((_, value)) if value.eq_ignore_ascii_case("none") => false,
        Some((name, value)) => {
            env.note(format!("{name}={value} is not supported (use gzip or none): none is used"));
            false
        }
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.protocol {
            Protocol::Grpc => "OTLP over gRPC",
            Protocol::Http => "OTLP over HTTP",
            Protocol::HttpJson => "OTLP over HTTP, JSON",
        })?;
        if self.gzip {
            f.write_str(", gzip")?;
        }
        if self.timeout != TIMEOUT_DEFAULT {
            write!(f, ", at most {} ms", self.timeout.as_millis())?;
        }
        if !self.headers.0.is_empty() {
            let names: Vec<_> = self.headers.0.keys().map(HeaderName::as_str).collect();
            write!(f, ", headers {}", names.join(" "))?;
        }
        if let Some(proxy) = &self.proxy {
            write!(f, ", through the proxy {}", proxy.shown)?;
        }
        if let Some((_, file)) = &self.trusted {
            write!(f, ", trusts {file}")?;
        }
        if let Some([(_, certificate), _]) = &self.identity {
            write!(f, ", client certificate {certificate}")?;
        }
        Ok(())
    }
}
