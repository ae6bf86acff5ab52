//! Resolves the OTLP endpoint, protocol, headers and certificates of one signal (traces or metrics)
//! from the `OTEL_*` variables.

use std::fmt;
use std::time::Duration;

use http::{HeaderMap, HeaderName, Uri};
use opentelemetry_otlp::{
    OTEL_EXPORTER_OTLP_PROTOCOL, OTEL_EXPORTER_OTLP_PROTOCOL_GRPC,
    OTEL_EXPORTER_OTLP_PROTOCOL_HTTP_JSON, OTEL_EXPORTER_OTLP_PROTOCOL_HTTP_PROTOBUF,
    OTEL_EXPORTER_OTLP_TIMEOUT_DEFAULT as TIMEOUT_DEFAULT,
};

use super::credentials::{self, Secret};
use super::environment::{Environment, InvalidSetting};
use super::proxy::{Proxy, is_loopback, proxy};
use super::signal::{Protocol, Signal};
use crate::host::secrets::Secrets;
use crate::raft::types::passwords::redacted;
use crate::telemetry::batch::reporter::Subject;

const GRPC_PORT: u16 = 4317;
const HTTP_PORT: u16 = 4318;

/// The export settings of one signal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in super::super) struct Route {
    pub(in super::super) protocol: Protocol,
    /// The variable that sets the protocol, or would.
    protocol_variable: String,
    /// For the application: with the scheme, over HTTP with the full path, and without credentials.
    pub(super) endpoint: String,
    /// For messages: the same, without a path that may be a secret.
    pub(in super::super) shown: String,
    /// For requests: with its query, and without user and password.
    pub(in super::super) uri: Secret<Uri>,
    /// Whether the endpoint is the general one, which all signals share.
    pub(super) shared: bool,
    /// Whether this is the localhost default, and no setting asks for this signal.
    pub(super) is_default: bool,
    pub(in super::super) proxy: Option<Proxy>,
    pub(in super::super) timeout: Duration,
    pub(in super::super) gzip: bool,
    pub(in super::super) headers: Secret<HeaderMap>,
    /// The credentials in the headers and the endpoint.
    secrets: Secrets,
    /// The CA file, which replaces the system's certificates.
    pub(in super::super) trusted: Option<FileSetting>,
    pub(in super::super) identity: Option<ClientIdentity>,
}

/// The path of a PEM file, with the environment variable that holds it, for messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in super::super) struct FileSetting {
    variable: String,
    pub(in super::super) path: String,
}

/// The files with which the exporter authenticates itself in mutual TLS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in super::super) struct ClientIdentity {
    pub(in super::super) certificate: FileSetting,
    pub(in super::super) key: FileSetting,
}

impl FileSetting {
    fn of(signal: Signal, suffix: &str, env: &Environment<'_>) -> Option<FileSetting> {
        let (variable, path) = env.of_signal(signal.name(), suffix)?;
        Some(FileSetting { variable, path })
    }

    pub(in super::super) fn invalid(&self, reason: &str) -> InvalidSetting {
        InvalidSetting {
            name: self.variable.clone(),
            value: self.path.clone(),
            reason: reason.to_owned(),
        }
    }
}

impl Route {
    /// Resolves the route of `signal`. A `given` endpoint overrides the environment's.
    pub(super) fn of(
        signal: Signal,
        given: Option<&str>,
        env: &mut Environment<'_>,
    ) -> Result<Route, InvalidSetting> {
        let trusted = FileSetting::of(signal, "CERTIFICATE", env);
        refuse_inline_pem(signal, env)?;
        let identity = identity(signal, env)?;
        let has_certificates = trusted.is_some() || identity.is_some();

        let Endpoint { uri, protocol, userinfo, shared, implicit_plaintext } =
            endpoint(signal, given, has_certificates, env)?;
        let secure = uri.scheme_str() == Some("https");
        let mut endpoint = redacted(&uri.to_string());
        if protocol == Protocol::Grpc && uri.path() == "/" {
            endpoint.truncate(endpoint.trim_end_matches('/').len());
        }
        if protocol == Protocol::Grpc && uri.path().len() > 1 {
            let name = OTEL_EXPORTER_OTLP_PROTOCOL;
            env.note(format!(
                "gRPC does not use the endpoint's path (for HTTP, set {name}=http/protobuf)"
            ));
        }

        let timeout = timeout(signal, env);
        let gzip = gzip(signal, env);
        let headers = credentials::headers(signal, userinfo.as_deref(), env);
        let query = uri.query().unwrap_or_default();

        if let Some(setting) = implicit_plaintext {
            setting.check(&headers, query, env)?;
        }

        let proxy = proxy(&uri, protocol, env)?;
        let proxy_login = proxy.as_ref().and_then(|proxy| proxy.authorization.0.as_ref());
        let protocol_variable = env.of_signal(signal.name(), "PROTOCOL").map(|(name, _)| name);
        let mut route = Route {
            protocol,
            protocol_variable: protocol_variable.unwrap_or(OTEL_EXPORTER_OTLP_PROTOCOL.to_owned()),
            shown: credentials::shown(&endpoint),
            secrets: credentials::secrets(&headers, proxy_login, &uri),
            endpoint,
            shared,
            is_default: given.is_none()
                && env.of_signal(signal.name(), "ENDPOINT").is_none()
                && env.get(&format!("OTEL_{}_EXPORTER", signal.name())).is_none(),
            proxy,
            timeout,
            gzip,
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
        self.proxy.as_ref().is_some_and(|proxy| proxy.address.scheme_str() == Some("https"))
    }

    pub(in super::super) fn invalid(&self, reason: &str) -> InvalidSetting {
        InvalidSetting {
            name: "endpoint".to_owned(),
            value: self.shown.clone(),
            reason: reason.to_owned(),
        }
    }

    /// Describes this route for the messages about a failed export.
    pub(in super::super) fn subject(&self) -> Subject {
        let (protocol, variable) = (keyword(self.protocol), &self.protocol_variable);
        let other = if self.protocol == Protocol::Grpc { Protocol::Http } else { Protocol::Grpc };
        let other = keyword(other);
        let encoding = format!("the protocol is {protocol}, which {variable}={other} changes");

        let proxy = self.proxy.as_ref().map(|Proxy { shown, variable, .. }| {
            format!("it goes through the proxy {shown}, from {variable}, unless NO_PROXY lists it")
        });
        let (endpoint, secrets) = (self.shown.clone(), self.secrets.clone());
        Subject { endpoint, secrets, encoding: Some(encoding), proxy }
    }

    /// Drops the certificates of a plaintext route, with a note for each.
    fn forget_certificates(&mut self, env: &mut Environment<'_>) {
        let mut unused = Vec::from_iter(self.trusted.take());
        if let Some(ClientIdentity { certificate, key }) = self.identity.take() {
            unused.extend([certificate, key]);
        }

        for FileSetting { variable, .. } in unused {
            env.note(format!("{variable} is not used: {} is plaintext (use https://)", self.shown));
        }
    }
}

/// An endpoint on another host that is plaintext only because it has no scheme.
struct ImplicitPlaintext {
    variable: String,
    /// The setting without credentials.
    value: String,
}

impl ImplicitPlaintext {
    /// Refuses the endpoint if requests would carry credentials, and otherwise warns. Any header
    /// may be one. TLS as the default would lose the traces of every plaintext collector instead.
    fn check(
        self,
        headers: &HeaderMap,
        query: &str,
        env: &mut Environment<'_>,
    ) -> Result<(), InvalidSetting> {
        const REMEDY: &str = "begin it with https:// for TLS, or with http:// for plaintext";
        let ImplicitPlaintext { variable, value } = self;

        let mut credentials = Vec::from_iter(headers.keys().map(|name| format!("header {name}")));
        if !query.is_empty() {
            credentials.push("the query".to_owned());
        }
        if credentials.is_empty() {
            env.note(format!("{value} has no scheme, so the export is plaintext: {REMEDY}"));
            return Ok(());
        }

        let credentials = credentials.join(", ");
        let reason = format!(
            "has no scheme, so credentials ({credentials}) would be sent in plaintext: {REMEDY}"
        );
        Err(InvalidSetting { name: variable, value, reason })
    }
}

/// Returns the protocol that the environment sets, or else the one that the endpoint implies.
fn protocol(signal: Signal, endpoint: Option<&Uri>, env: &mut Environment<'_>) -> Protocol {
    let implied = endpoint.map_or(Protocol::Grpc, implied_protocol);
    let Some((name, value)) = env.of_signal(signal.name(), "PROTOCOL") else { return implied };

    match value.to_ascii_lowercase().as_str() {
        OTEL_EXPORTER_OTLP_PROTOCOL_GRPC => Protocol::Grpc,
        OTEL_EXPORTER_OTLP_PROTOCOL_HTTP_PROTOBUF => Protocol::Http,
        OTEL_EXPORTER_OTLP_PROTOCOL_HTTP_JSON => Protocol::HttpJson,
        _ => {
            let used = keyword(implied);
            env.note(format!(
                "{name}={value} is not supported (use grpc, http/protobuf or http/json): {used} is used"
            ));
            implied
        }
    }
}

fn keyword(protocol: Protocol) -> &'static str {
    match protocol {
        Protocol::Grpc => OTEL_EXPORTER_OTLP_PROTOCOL_GRPC,
        Protocol::Http => OTEL_EXPORTER_OTLP_PROTOCOL_HTTP_PROTOBUF,
        Protocol::HttpJson => OTEL_EXPORTER_OTLP_PROTOCOL_HTTP_JSON,
    }
}

/// OTLP has a standard port for each protocol. On any other port, only HTTP has a use for a path.
fn implied_protocol(endpoint: &Uri) -> Protocol {
    match endpoint.port_u16() {
        Some(GRPC_PORT) => Protocol::Grpc,
        Some(HTTP_PORT) => Protocol::Http,
        _ if endpoint.path().len() > 1 => Protocol::Http,
        _ => Protocol::Grpc,
    }
}

/// Refuses PEM text in place of a file name, so that no key reaches an error message.
fn refuse_inline_pem(signal: Signal, env: &Environment<'_>) -> Result<(), InvalidSetting> {
    for suffix in ["CERTIFICATE", "CLIENT_CERTIFICATE", "CLIENT_KEY"] {
        if let Some((name, value)) = env.of_signal(signal.name(), suffix)
            && value.contains("-----BEGIN")
        {
            let reason = "holds PEM text: the name of a file works".to_owned();
            return Err(InvalidSetting { name, value: "***".to_owned(), reason });
        }
    }
    Ok(())
}

fn identity(
    signal: Signal,
    env: &Environment<'_>,
) -> Result<Option<ClientIdentity>, InvalidSetting> {
    let certificate = FileSetting::of(signal, "CLIENT_CERTIFICATE", env);
    let key = FileSetting::of(signal, "CLIENT_KEY", env);

    match (certificate, key) {
        (Some(certificate), Some(key)) => Ok(Some(ClientIdentity { certificate, key })),
        (None, None) => Ok(None),
        (Some(certificate), None) => {
            Err(certificate.invalid("works only together with OTEL_EXPORTER_OTLP_CLIENT_KEY"))
        }
        (None, Some(key)) => {
            Err(key.invalid("works only together with OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE"))
        }
    }
}

/// A parsed endpoint setting.
struct Endpoint {
    uri: Uri,
    protocol: Protocol,
    /// The `user:password` that was removed from `uri`.
    userinfo: Option<String>,
    /// See [`Route::shared`].
    shared: bool,
    implicit_plaintext: Option<ImplicitPlaintext>,
}

/// Parses the `given` endpoint, or else the environment's, or else the localhost default. Without a
/// scheme, `INSECURE` decides on TLS. If that is unset too, TLS is used only with certificates.
fn endpoint(
    signal: Signal,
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
        let is_grpc = protocol(signal, None, env) == Protocol::Grpc;
        let port = if is_grpc { GRPC_PORT } else { HTTP_PORT };
        ("endpoint".to_owned(), format!("http://localhost:{port}"))
    });
    let invalid = |reason: &str| InvalidSetting {
        name: name.clone(),
        value: credentials::shown(&value),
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

    let parse = |address: String| address.parse::<Uri>().map_err(|_| invalid("is not an address"));
    let mut uri = parse(format!("{scheme}://{host}{rest}"))?;
    if uri.host().is_none_or(str::is_empty) {
        return Err(invalid("has no host"));
    }
    // The parser accepts an invalid port after the host's colon.
    let authority = uri.authority().map_or("", |authority| authority.as_str());
    if uri.port_u16().is_none() && !authority.ends_with(uri.host().unwrap_or_default()) {
        return Err(invalid("has no valid port after the colon"));
    }

    // A signal's variable holds the full address. The general one is a base for the signal's path.
    let protocol = protocol(signal, Some(&uri), env);
    let shared = name != own;
    if protocol != Protocol::Grpc && shared {
        let base = path.trim_end_matches('/');
        uri = parse(format!("{scheme}://{host}{base}/{}{query}", signal.path()))?;
    }

    let is_chosen = written.is_some() || insecure.is_some() || has_certificates;
    let implicit_plaintext = (!is_chosen && !is_loopback(uri.host()))
        .then(|| ImplicitPlaintext { variable: name, value: credentials::shown(&value) });
    let userinfo = if userinfo.is_empty() { None } else { Some(userinfo.to_owned()) };
    Ok(Endpoint { uri, protocol, userinfo, shared, implicit_plaintext })
}

fn timeout(signal: Signal, env: &mut Environment<'_>) -> Duration {
    let name = match env.of_signal(signal.name(), "TIMEOUT") {
        Some((name, _)) => name,
        // Spans fall back to the timeout of the batch span processor.
        None if signal == Signal::Traces => "OTEL_BSP_EXPORT_TIMEOUT".to_owned(),
        None => return TIMEOUT_DEFAULT,
    };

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
        None => true,
        Some((_, value)) if value.eq_ignore_ascii_case("none") => false,
        Some((name, value)) => {
            env.note(format!("{name}={value} is not supported (use gzip or none): gzip is used"));
            true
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

        if !self.gzip {
            f.write_str(", uncompressed")?;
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
        if let Some(file) = &self.trusted {
            write!(f, ", trusts {}", file.path)?;
        }
        if let Some(identity) = &self.identity {
            write!(f, ", client certificate {}", identity.certificate.path)?;
        }
        Ok(())
    }
}
