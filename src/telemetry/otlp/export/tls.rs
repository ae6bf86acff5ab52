//! Builds the TLS configuration for a collector: trusted CAs and the client certificate.

use std::fs;

use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

use crate::net::transport::crypto::pem::PemFile;
use crate::net::transport::crypto::{NO_PROVIDER, provider};
use crate::raft::types::error_text::with_causes;
use crate::telemetry::otlp::settings::{FileSetting, InvalidSetting, Route};

pub(super) fn grpc(endpoint: Endpoint, route: &Route) -> Result<Endpoint, InvalidSetting> {
    if !route.is_secure() {
        return Ok(endpoint);
    }
    endpoint.tls_config(configs(route)?.0).map_err(|error| route.invalid(&with_causes(&error)))
}

/// Configures TLS even for plaintext, because reqwest panics if it must find a crypto provider and
/// none is installed.
pub(super) fn http(
    client: reqwest::ClientBuilder,
    route: &Route,
) -> Result<reqwest::ClientBuilder, InvalidSetting> {
    Ok(client.tls_backend_preconfigured(configs(route)?.1))
}

/// Returns the same TLS settings in two forms: for gRPC (tonic), and for HTTP (rustls).
fn configs(route: &Route) -> Result<(ClientTlsConfig, ClientConfig), InvalidSetting> {
    let mut grpc = ClientTlsConfig::new();
    let mut roots = RootCertStore::empty();
    if let Some(setting) = &route.trusted {
        let pem = read(setting)?;
        for certificate in certificates(setting, &pem)? {
            roots.add(certificate).map_err(|error| setting.invalid(&error.to_string()))?;
        }
        grpc = grpc.ca_certificate(Certificate::from_pem(pem.to_string()));
    } else if route.is_secure() || route.has_secure_proxy() {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        if roots.is_empty() {
            return Err(route.invalid(
                "this system has no trusted CA certificates: set OTEL_EXPORTER_OTLP_CERTIFICATE to a CA file",
            ));
        }
        grpc = grpc.with_native_roots();
    }

    // tonic chooses its provider in the same order, but panics where there is none.
    let provider = provider().ok_or_else(|| route.invalid(NO_PROVIDER))?;
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| route.invalid(&error.to_string()))?
        .with_root_certificates(roots);
    let Some(identity) = &route.identity else {
        return Ok((grpc, config.with_no_client_auth()));
    };

    let certificate_pem = read(&identity.certificate)?;
    let key_pem = read(&identity.key)?;
    let key = key_pem.key().map_err(|reason| identity.key.invalid(&reason))?;
    let config = config
        .with_client_auth_cert(certificates(&identity.certificate, &certificate_pem)?, key)
        .map_err(|error| {
            identity.key.invalid(&format!("does not match {}: {error}", identity.certificate.path))
        })?;
    Ok((
        grpc.identity(Identity::from_pem(certificate_pem.to_string(), key_pem.to_string())),
        config,
    ))
}

fn read(setting: &FileSetting) -> Result<PemFile, InvalidSetting> {
    let bytes = fs::read(&setting.path).map_err(|error| format!("cannot be read: {error}"));
    bytes.and_then(|bytes| PemFile::parse(&bytes)).map_err(|reason| setting.invalid(&reason))
}

fn certificates(
    setting: &FileSetting,
    pem: &PemFile,
) -> Result<Vec<CertificateDer<'static>>, InvalidSetting> {
    pem.certificates().map_err(|reason| setting.invalid(&reason))
}
