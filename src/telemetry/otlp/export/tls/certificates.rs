//! Holds the exporter's current certificates for rustls, and replaces them with those in the files.

use std::sync::Arc;
use std::time::Duration;

use tokio_rustls::rustls::client::ResolvesClientCert;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::{DigitallySignedStruct, Error, SignatureScheme};

use super::files::Loaded;
use crate::host::sync::Mutex;
use crate::telemetry::TARGET;
use crate::telemetry::otlp::error::InitError;
use crate::telemetry::otlp::settings::{InvalidSetting, Route};

/// The longest time for which a stalled read of the files delays a connection.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// The certificates of one signal's connections.
#[derive(Debug)]
pub(super) struct Certificates {
    route: Route,
    provider: Arc<CryptoProvider>,
    current: Mutex<Arc<Loaded>>,
    /// Why the files were last rejected; `None` once they are usable again.
    rejected: Mutex<Option<String>>,
    /// Held while the files are read, so that a stalled file system blocks only one thread.
    reading: Arc<tokio::sync::Mutex<()>>,
}

impl Certificates {
    pub(super) fn load(
        route: &Route,
        provider: Arc<CryptoProvider>,
    ) -> Result<Certificates, InvalidSetting> {
        let current = Mutex::new(Arc::new(Loaded::read(route, &provider, None)?));
        let (rejected, reading) = Default::default();
        Ok(Certificates { route: route.clone(), provider, current, rejected, reading })
    }

    /// Reads the files, and adopts all of them or none.
    pub(super) async fn reload(self: Arc<Certificates>) {
        if self.route.trusted.is_none() && self.route.identity.is_none() {
            return;
        }

        let limit = READ_TIMEOUT.min(self.route.timeout / 2);
        match tokio::time::timeout(limit, Arc::clone(&self).read()).await {
            Ok(Ok(loaded)) => self.adopt(loaded),
            Ok(Err(reason)) => self.reject(&reason),
            Err(_) => self.reject(&format!("the files were not read in {} ms", limit.as_millis())),
        }
    }

    async fn read(self: Arc<Certificates>) -> Result<Loaded, String> {
        let reading = Arc::clone(&self.reading).lock_owned().await;
        let read = tokio::task::spawn_blocking(move || {
            let _reading = reading;
            Loaded::read(&self.route, &self.provider, Some(&self.current()))
        });

        let loaded = read.await.map_err(|error| error.to_string())?;
        loaded.map_err(|invalid| InitError::from(invalid).to_string())
    }

    fn adopt(&self, loaded: Loaded) {
        let is_new = !loaded.has_certificates_of(&self.current());
        *self.current.lock() = Arc::new(loaded);
        *self.rejected.lock() = None;

        if is_new {
            let endpoint = &self.route.shown;
            tracing::info!(
                name: "raft.telemetry.setting",
                target: TARGET,
                "new certificates for {endpoint} are in use"
            );
        }
    }

    /// Warns, unless the previous reload failed for the same reason.
    fn reject(&self, reason: &str) {
        let previous = self.rejected.lock().replace(reason.to_owned());
        if previous.as_deref() != Some(reason) {
            let endpoint = &self.route.shown;
            tracing::warn!(
                name: "raft.telemetry.setting",
                target: TARGET,
                "keeping the previous certificates for {endpoint}: {reason}"
            );
        }
    }

    fn current(&self) -> Arc<Loaded> {
        Arc::clone(&self.current.lock())
    }
}

impl ResolvesClientCert for Certificates {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.current().identity.clone()
    }

    fn has_certs(&self) -> bool {
        self.route.identity.is_some()
    }
}

impl ServerCertVerifier for Certificates {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.current().verifier.verify_server_cert(certificate, intermediates, name, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.current().verifier.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.current().verifier.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.current().verifier.supported_verify_schemes()
    }
}
