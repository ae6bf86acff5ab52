//! Temporary certificates for exporting over TLS.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tempfile::TempDir;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};

/// Signs certificates for 127.0.0.1.
pub(crate) struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    folder: TempDir,
    issued: AtomicUsize,
    /// Edits each certificate for a collector, before it is signed.
    pub(crate) edit_server: fn(&mut CertificateParams),
}

impl Authority {
    pub(crate) fn new() -> Authority {
        let mut params = CertificateParams::new([]).expect("no names");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "an authority of a test");
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key"))
            .expect("an authority");

        let folder = tempfile::tempdir().expect("a temporary folder");
        fs::write(folder.path().join("ca.pem"), issuer.pem()).expect("it can be written");
        Authority { issuer, folder, issued: AtomicUsize::new(0), edit_server: |_| {} }
    }

    /// Returns the path of the CA certificate.
    pub(crate) fn file(&self) -> String {
        self.folder.path().join("ca.pem").display().to_string()
    }

    /// The files of a new certificate and its key.
    pub(crate) fn client(&self) -> [String; 2] {
        let (certificate, key) = self.issue(|_| {});
        let number = self.issued.fetch_add(1, Ordering::Relaxed);
        [("crt", certificate), ("key", key)].map(|(end, pem)| {
            let path = self.folder.path().join(format!("{number}.{end}"));
            fs::write(&path, pem).expect("it can be written");
            path.display().to_string()
        })
    }

    /// Returns a server configuration that requires a client certificate from this CA.
    pub(crate) fn server(&self, protocol: &[u8]) -> Arc<ServerConfig> {
        #[allow(deprecated, reason = "rustls deprecates ring, which the feature `tls` promises")]
        let provider = Arc::new(ring::default_provider());
        let mut roots = RootCertStore::empty();
        roots.add(self.issuer.der().clone()).expect("a certificate");
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider));

        let (certificate, key) = self.issue(self.edit_server);
        let certificate =
            CertificateDer::from_pem_slice(certificate.as_bytes()).expect("a certificate");
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).expect("a key");

        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("the default ones")
            .with_client_cert_verifier(verifier.build().expect("a verifier"))
            .with_single_cert(vec![certificate], key)
            .expect("they fit");
        config.alpn_protocols.push(protocol.to_vec());
        Arc::new(config)
    }

    fn issue(&self, edit: fn(&mut CertificateParams)) -> (String, String) {
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).expect("an address");
        edit(&mut params);
        (params.signed_by(&key, &self.issuer).expect("a signature").pem(), key.serialize_pem())
    }
}
