//! Reads and validates the exporter's CAs, and its client certificate with the key.

use std::sync::Arc;

use tokio_rustls::rustls::RootCertStore;
use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::sign::CertifiedKey;
use webpki::EndEntityCert;

use crate::net::transport::crypto::pem;
use crate::net::transport::crypto::rejection::{UNUSABLE_KEY, explain};
use crate::telemetry::otlp::settings::{FileSetting, InvalidSetting, Route, check_system_cas};

const NO_SYSTEM_CAS: &str =
    "this system has no trusted CA certificates: set OTEL_EXPORTER_OTLP_CERTIFICATE to a CA file";

/// One version of the files.
#[derive(Debug)]
pub(super) struct Loaded {
    /// The certificates of the CA file; empty if the system's are trusted.
    authorities: Vec<CertificateDer<'static>>,
    pub(super) verifier: Arc<WebPkiServerVerifier>,
    pub(super) identity: Option<Arc<CertifiedKey>>,
}

impl Loaded {
    /// Reads the route's files. The system's CAs are read only if there is no `previous` version.
    pub(super) fn read(
        route: &Route,
        provider: &Arc<CryptoProvider>,
        previous: Option<&Loaded>,
    ) -> Result<Loaded, InvalidSetting> {
        let authorities = route.trusted.as_ref().map(certificates).transpose()?.unwrap_or_default();
        let verifier = match previous.filter(|previous| previous.authorities == authorities) {
            Some(previous) => Arc::clone(&previous.verifier),
            None => verifier(route, &authorities, provider)?,
        };
        Ok(Loaded { authorities, verifier, identity: identity(route, provider)? })
    }

    pub(super) fn has_certificates_of(&self, other: &Loaded) -> bool {
        self.authorities == other.authorities && self.chain() == other.chain()
    }

    fn chain(&self) -> Option<&[CertificateDer<'static>]> {
        self.identity.as_ref().map(|identity| identity.cert.as_slice())
    }
}

/// Returns a verifier that trusts `authorities`, or the system's CAs if the route has no CA file.
fn verifier(
    route: &Route,
    authorities: &[CertificateDer<'static>],
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<WebPkiServerVerifier>, InvalidSetting> {
    let mut roots = RootCertStore::empty();
    if let Some(setting) = &route.trusted {
        for certificate in authorities {
            let damaged = |_| setting.invalid("holds a damaged certificate: copy the file again");
            roots.add(certificate.clone()).map_err(damaged)?;
        }
    } else {
        check_system_cas().map_err(|problem| route.invalid(&problem))?;
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        if roots.is_empty() {
            return Err(route.invalid(NO_SYSTEM_CAS));
        }
    }

    let builder = WebPkiServerVerifier::builder_with_provider(roots.into(), Arc::clone(provider));
    builder.build().map_err(|error| route.invalid(&error.to_string()))
}

fn identity(
    route: &Route,
    provider: &CryptoProvider,
) -> Result<Option<Arc<CertifiedKey>>, InvalidSetting> {
    let Some(files) = &route.identity else { return Ok(None) };
    let chain = certificates(&files.certificate)?;
    let key = pem::key(&read(&files.key)?).map_err(|reason| files.key.invalid(reason))?;
    let key = provider.key_provider.load_private_key(key);
    let key = key.map_err(|_| files.key.invalid(UNUSABLE_KEY))?;

    // A file without certificates has been refused.
    let leaf = EndEntityCert::try_from(&chain[0])
        .map_err(|error| files.certificate.invalid(&format!("is refused: {}", explain(&error))))?;
    if key.public_key().is_some_and(|public| *public != *leaf.subject_public_key_info()) {
        let path = &files.certificate.path;
        return Err(files.key.invalid(&format!(
            "does not match the first certificate in {path}: replace both files together"
        )));
    }
    Ok(Some(Arc::new(CertifiedKey::new(chain, key))))
}

fn certificates(setting: &FileSetting) -> Result<Vec<CertificateDer<'static>>, InvalidSetting> {
    pem::certificates(&read(setting)?).map_err(|reason| setting.invalid(reason))
}

fn read(setting: &FileSetting) -> Result<Vec<u8>, InvalidSetting> {
    pem::read(&setting.path).map_err(|error| setting.invalid(&format!("cannot be read: {error}")))
}
