//! Connects to a collector over TLS, with the certificates that their files hold at that moment.
//!
//! tonic and reqwest replace a lost connection by themselves. So the files are read in their
//! connectors, and an open connection is never closed for the sake of new files.

use std::sync::Arc;
use std::task::{Context, Poll};

use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{ClientConfig, ConfigBuilder, RootCertStore, WantsVerifier};
use tonic::codegen::{BoxFuture, Service, StdError};

use super::NewBuilder;
use super::channel::{self, Dial};
use crate::net::transport::crypto::{NO_PROVIDER, provider};
use crate::telemetry::otlp::settings::{InvalidSetting, Route};

mod certificates;
mod failure;
mod files;

pub(super) use failure::explain_failure;

use certificates::Certificates;

const ALPN_HTTP2: &[u8] = b"h2";

pub(super) fn grpc(route: &Route) -> Result<Dial, InvalidSetting> {
    if !route.is_secure() {
        return channel::plaintext(route);
    }

    let (mut config, certificates) = config(route)?;
    config.alpn_protocols.push(ALPN_HTTP2.to_vec());
    let connector = Reloading { certificates, inner: GrpcConnector::new(config, route)? };

    // For an `https` address, tonic would add its own TLS, whose certificates are fixed. The
    // connector ignores this address, and requests carry the origin.
    let endpoint = channel::endpoint(Uri::from_static("http://unused"), route)?;
    let endpoint = endpoint.origin(route.uri.0.clone());
    Ok(Box::new(move || endpoint.connect_with_connector_lazy(connector.clone())))
}

pub(super) fn http(route: &Route) -> Result<NewBuilder, InvalidSetting> {
    let with = |config: ClientConfig| reqwest::Client::builder().tls_backend_preconfigured(config);

    // Even for plaintext, reqwest panics if it must find a crypto provider and none is installed.
    if !route.is_secure() && !route.has_secure_proxy() {
        let config = builder(route)?.0.with_root_certificates(RootCertStore::empty());
        let config = config.with_no_client_auth();
        return Ok(Box::new(move || with(config.clone())));
    }

    let (config, certificates) = config(route)?;
    let reloading = move |inner| Reloading { certificates: Arc::clone(&certificates), inner };
    let layer = tower_layer::layer_fn(reloading);
    Ok(Box::new(move || with(config.clone()).connector_layer(layer.clone())))
}

/// Returns a configuration whose handshakes use the current `Certificates`.
fn config(route: &Route) -> Result<(ClientConfig, Arc<Certificates>), InvalidSetting> {
    let (builder, provider) = builder(route)?;
    let certificates = Arc::new(Certificates::load(route, provider)?);

    // `Certificates` passes every check on to the standard verifier.
    let builder = builder.dangerous().with_custom_certificate_verifier(certificates.clone());
    let mut config = builder.with_client_cert_resolver(certificates.clone());

    // A resumed session would keep the certificates of the handshake that began it.
    config.resumption = Resumption::disabled();
    Ok((config, certificates))
}

fn builder(
    route: &Route,
) -> Result<(ConfigBuilder<ClientConfig, WantsVerifier>, Arc<CryptoProvider>), InvalidSetting> {
    let provider = provider().ok_or_else(|| route.invalid(NO_PROVIDER))?;
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .map_err(|error| route.invalid(&error.to_string()))?;
    Ok((builder, provider))
}

/// A connector that reloads the certificates before each connection.
#[derive(Clone)]
struct Reloading<S> {
    certificates: Arc<Certificates>,
    inner: S,
}

impl<S, Address> Service<Address> for Reloading<S>
where
    S: Service<Address, Future: Send> + Clone + Send + 'static,
    Address: Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = BoxFuture<S::Response, S::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, address: Address) -> Self::Future {
        // The connector that was polled is the ready one, and its clone need not be.
        let clone = self.clone();
        let Reloading { certificates, mut inner } = std::mem::replace(self, clone);
        Box::pin(async move {
            certificates.reload().await;
            inner.call(address).await
        })
    }
}

/// Opens a TLS connection to the route's collector, for HTTP/2.
#[derive(Clone)]
struct GrpcConnector {
    tcp: HttpConnector,
    tls: TlsConnector,
    uri: Uri,
    name: ServerName<'static>,
}

impl GrpcConnector {
    fn new(config: ClientConfig, route: &Route) -> Result<GrpcConnector, InvalidSetting> {
        let uri = route.uri.0.clone();
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let name = ServerName::try_from(host).map_err(|error| route.invalid(&error.to_string()))?;

        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(route.timeout));
        Ok(GrpcConnector { tcp, tls: TlsConnector::from(Arc::new(config)), uri, name })
    }
}

impl Service<Uri> for GrpcConnector {
    type Response = TokioIo<TlsStream<TcpStream>>;
    type Error = StdError;
    type Future = BoxFuture<Self::Response, StdError>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        self.tcp.poll_ready(context).map_err(StdError::from)
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let connecting = self.tcp.call(self.uri.clone());
        let (tls, name) = (self.tls.clone(), self.name.clone());
        Box::pin(async move {
            let stream = tls.connect(name, connecting.await?.into_inner()).await?;
            if stream.get_ref().1.alpn_protocol() != Some(ALPN_HTTP2) {
                return Err("HTTP/2 was not negotiated".into());
            }
            Ok(TokioIo::new(stream))
        })
    }
}
