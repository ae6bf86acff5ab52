//! Reads and parses the PEM texts of the CAs, the certificate and the key.

use std::io;
use std::path::{Path, PathBuf};

use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::sign::CertifiedKey;
use webpki::EndEntityCert;

use super::chain::explain;
use super::{AUTHORITIES, CERTIFICATE, KEY, TlsError, pem_error};
use crate::host::secrets::without_passwords;
use crate::net::transport::crypto::pem;
use crate::net::transport::crypto::rejection::UNUSABLE_KEY;

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Pem {
    pub(super) authorities: Vec<u8>,
    pub(super) certificate: Vec<u8>,
    pub(super) key: Vec<u8>,
}

impl Pem {
    /// Reads `ca.crt`, `tls.crt` and `tls.key`. Without `tls.key`, the key may be in `tls.crt`.
    pub(super) fn read(directory: &Path) -> Result<Pem, TlsError> {
        let read = |name| {
            let path = directory.join(name);
            pem::read(&path).map_err(|source| TlsError::Read { path: masked(path), source })
        };

        let authorities = read("ca.crt")?;
        let certificate = read("tls.crt")?;
        let key = match read("tls.key") {
            Err(TlsError::Read { source, .. })
                if source.kind() == io::ErrorKind::NotFound && pem::key(&certificate).is_ok() =>
            {
                certificate.clone()
            }
            key => key?,
        };
        Ok(Pem { authorities, certificate, key })
    }

    pub(super) fn authorities(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        let found = pem::certificates(&self.authorities);
        found.map_err(|reason| pem_error(AUTHORITIES, &format_args!("ca.crt {reason}")))
    }

    /// The key with its chain. The key's own certificate comes first, wherever the file has it.
    pub(super) fn identity(&self, provider: &CryptoProvider) -> Result<CertifiedKey, TlsError> {
        let chain = pem::certificates(&self.certificate);
        let mut chain =
            chain.map_err(|reason| pem_error(CERTIFICATE, &format_args!("tls.crt {reason}")))?;

        let key = pem::key(&self.key);
        let key = key.map_err(|reason| pem_error(KEY, &format_args!("tls.key {reason}")))?;
        let key = provider.key_provider.load_private_key(key);
        let key = key.map_err(|_| pem_error(KEY, &format_args!("tls.key {UNUSABLE_KEY}")))?;

        if let Some(public) = key.public_key() {
            let own = position_of(&public, &chain)?;
            chain[..=own].rotate_right(1);
        }
        Ok(CertifiedKey::new(chain, key))
    }
}

/// Masks a path that is the key itself, pasted in place of its directory.
fn masked(path: PathBuf) -> PathBuf {
    path.to_str().map(without_passwords).map_or(path, PathBuf::from)
}

/// Returns the index of the certificate with this public key.
fn position_of(public: &[u8], chain: &[CertificateDer<'_>]) -> Result<usize, TlsError> {
    let mut unreadable = None;
    for (at, certificate) in chain.iter().enumerate() {
        match EndEntityCert::try_from(certificate) {
            Ok(parsed) if *parsed.subject_public_key_info() == *public => return Ok(at),
            Ok(_) => {}
            Err(error) => unreadable = unreadable.or(Some(error)),
        }
    }

    Err(match unreadable {
        Some(error) => pem_error(CERTIFICATE, &explain(&error)),
        None => pem_error(
            "the certificate and its key",
            &"tls.key does not match any certificate in tls.crt: replace both files together",
        ),
    })
}
