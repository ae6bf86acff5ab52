//! TLS to a collector: whom to trust, and what to show.

use std::fs;
use std::sync::Arc;

use opentelemetry_http::HttpError;
use opentelemetry_otlp::WithTonicConfig;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};
use tonic::transport::{Certificate, ClientTlsConfig, Identity};

use super::stream::Stream;
use crate::telemetry::otlp::settings::{Route, Unusable};
use crate::transport::crypto::pem::PemFile;
use crate::transport::crypto::{NO_PROVIDER, provider};

/// The certificates of one route, read once.
pub(in crate::telemetry::otlp) struct Trust {
    grpc: ClientTlsConfig,
    http: Arc<ClientConfig>,
}

impl Trust {
    /// What that route needs; `None` where it goes in the clear.
    pub(in crate::telemetry::otlp) fn of(route: &Route) -> Result<Option<Trust>, Unusable> {
        if !route.is_secure() {
            return Ok(None);
        }
        let mut grpc = ClientTlsConfig::new();
        let mut roots = RootCertStore::empty();
        if let Some(setting) = &route.trusted {
            let pem = read(setting)?;
            for certificate in certificates(setting, &pem)? {
                roots.add(certificate).map_err(|error| unusable(setting, &error.to_string()))?;
            }
            grpc = grpc.ca_certificate(Certificate::from_pem(pem.to_string()));
        } else {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            if roots.is_empty() {
                let setting = ("endpoint".to_owned(), route.endpoint.clone());
                let reason = "this system has no certificates to trust: OTEL_EXPORTER_OTLP_CERTIFICATE names a file";
                return Err(unusable(&setting, reason));
            }
            grpc = grpc.with_native_roots();
        }
        // tonic chooses its provider in the same order, but panics where there is none.
        let endpoint = ("endpoint".to_owned(), route.endpoint.clone());
        let provider = provider().ok_or_else(|| unusable(&endpoint, NO_PROVIDER))?;
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| unusable(&endpoint, &error.to_string()))?
            .with_root_certificates(roots);
        let config = match &route.identity {
            None => config.with_no_client_auth(),
            Some([shown, secret]) => {
                let (certificate_pem, key_pem) = (read(shown)?, read(secret)?);
                let key = key_pem.key().map_err(|reason| unusable(secret, &reason))?;
                let config = config
                    .with_client_auth_cert(certificates(shown, &certificate_pem)?, key)
                    .map_err(|error| {
                        unusable(secret, &format!("does not fit {}: {error}", shown.1))
                    })?;
                grpc = grpc
                    .identity(Identity::from_pem(certificate_pem.to_string(), key_pem.to_string()));
                config
            }
        };
        Ok(Some(Trust { grpc, http: Arc::new(config) }))
    }

    /// A builder of a gRPC exporter, with these certificates.
    pub(super) fn equip<B: WithTonicConfig>(&self, builder: B) -> B {
        builder.with_tls_config(self.grpc.clone())
    }

    /// The handshake with that host.
    pub(super) async fn greet(
        &self,
        host: &str,
        stream: TcpStream,
    ) -> Result<Box<dyn Stream>, HttpError> {
        let name = ServerName::try_from(host.to_owned())?;
        Ok(Box::new(TlsConnector::from(Arc::clone(&self.http)).connect(name, stream).await?))
    }
}

type Setting = (String, String);

fn read(setting: &Setting) -> Result<PemFile, Unusable> {
    let bytes = fs::read(&setting.1).map_err(|error| format!("cannot be read: {error}"));
    bytes.and_then(|bytes| PemFile::parse(&bytes)).map_err(|reason| unusable(setting, &reason))
}

fn certificates(
    setting: &Setting,
    pem: &PemFile,
) -> Result<Vec<CertificateDer<'static>>, Unusable> {
    pem.certificates().map_err(|reason| unusable(setting, &reason))
}

fn unusable((name, value): &Setting, reason: &str) -> Unusable {
    Unusable { name: name.clone(), value: value.clone(), reason: reason.to_owned() }
}
