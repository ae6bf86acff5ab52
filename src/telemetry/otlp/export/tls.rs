//! Connects to a collector over TLS, with the certificates that their files hold at that moment.
//!
//! The files are read for each new connection, and an open one is never closed for their sake.

use std::sync::Arc;
use std::task::{Context, Poll};

use http::Uri;
use hyper_util::rt::TokioIo;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::pki_types::ServerName;
use tonic::codegen::{BoxFuture, Service, StdError};

use super::channel::{self, Dial, Stream, Tcp};
use crate::net::transport::crypto::{NO_PROVIDER, provider};
use crate::telemetry::otlp::settings::{InvalidSetting, Route};

mod certificates;
mod failure;
mod files;

pub(super) use failure::explain_failure;

use certificates::Certificates;

const ALPN_HTTP2: &[u8] = b"h2";

#[derive(Clone)]
pub(super) struct Tls {
    connector: TlsConnector,
    certificates: Arc<Certificates>,
    /// The protocol that the server must agree to, if any.
    alpn: Option<&'static [u8]>,
}

/// Opens a TLS connection to the route's collector, for tonic.
#[derive(Clone)]
struct GrpcConnector {
    tcp: Tcp,
    tls: Tls,
    collector: Uri,
}

pub(super) fn grpc(route: &Route) -> Result<Dial, InvalidSetting> {
    if !route.is_secure() {
        return channel::plaintext(route);
    }

    let tls = Tls::new(route, Some(ALPN_HTTP2))?;
    let connector = GrpcConnector { tcp: Tcp::new(route), tls, collector: route.uri.0.clone() };

    // For an `https` address, tonic would add its own TLS, whose certificates are fixed. The
    // connector ignores this address, and requests carry the origin.
    let endpoint = channel::endpoint(Uri::from_static("http://unused"), route)?;
    let endpoint = endpoint.origin(route.uri.0.clone());
    Ok(Box::new(move || endpoint.connect_with_connector_lazy(connector.clone())))
}

/// `None` if neither the collector nor the proxy uses TLS.
pub(super) fn http(route: &Route) -> Result<Option<Tls>, InvalidSetting> {
    (route.is_secure() || route.has_secure_proxy()).then(|| Tls::new(route, None)).transpose()
}

impl Tls {
    fn new(route: &Route, alpn: Option<&'static [u8]>) -> Result<Tls, InvalidSetting> {
        server_name(&route.uri.0).map_err(|error| route.invalid(&error.to_string()))?;
        let provider = provider().ok_or_else(|| route.invalid(NO_PROVIDER))?;
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(|error| route.invalid(&error.to_string()))?;

        // `Certificates` passes every check on to the standard verifier.
        let certificates = Arc::new(Certificates::load(route, provider)?);
        let builder = builder.dangerous().with_custom_certificate_verifier(certificates.clone());
        let mut config = builder.with_client_cert_resolver(certificates.clone());

        // A resumed session would keep the certificates of the handshake that began it.
        config.resumption = Resumption::disabled();
        config.alpn_protocols.extend(alpn.map(<[u8]>::to_vec));
        Ok(Tls { connector: TlsConnector::from(Arc::new(config)), certificates, alpn })
    }

    pub(super) async fn connect(&self, address: &Uri, stream: Stream) -> Result<Stream, StdError> {
        Arc::clone(&self.certificates).reload().await;

        let stream = self.connector.connect(server_name(address)?, stream).await?;
        if stream.get_ref().1.alpn_protocol() != self.alpn {
            return Err("HTTP/2 was not negotiated".into());
        }
        Ok(Box::new(stream))
    }
}

impl Service<Uri> for GrpcConnector {
    type Response = TokioIo<Stream>;
    type Error = StdError;
    type Future = BoxFuture<Self::Response, StdError>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let GrpcConnector { tcp, tls, collector } = self.clone();
        Box::pin(async move {
            let stream = tcp.connect(&collector).await?;
            Ok(TokioIo::new(tls.connect(&collector, stream).await?))
        })
    }
}

fn server_name(address: &Uri) -> Result<ServerName<'static>, StdError> {
    let host = address.host().unwrap_or_default().trim_matches(['[', ']']);
    Ok(ServerName::try_from(host.to_owned())?)
}
