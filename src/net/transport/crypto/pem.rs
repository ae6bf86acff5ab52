//! Reads PEM files with the parser of rustls. Each error is a phrase to append to the file's name,
//! with the cause and the remedy.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs_io::DecodeReaderBytes;
use tokio_rustls::rustls::pki_types::pem::{Error, PemObject};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// A bundle of all public CAs has a quarter of a MiB.
const FILE_BYTES_MAX: u64 = 16 << 20;

const NO_CERTIFICATE: &str = "holds no certificate in PEM: it needs a line with BEGIN CERTIFICATE; \
    convert DER with `openssl x509 -inform der -in FILE`";
const NO_KEY: &str = "holds no private key in PEM without a passphrase: convert DER, or remove \
    the passphrase, with `openssl pkey -in FILE`";
const NO_END: &str = "has no END line for a PEM block: copy the whole file";
const MISPLACED: &str =
    "has a PEM block that is indented or shares a line: give BEGIN and END lines of their own";
const DAMAGED: &str = "has a PEM block that is damaged or encrypted: copy the file again, or \
    remove the passphrase with `openssl pkey -in FILE`";

/// Returns the content of a PEM file, unless it is far too large to be one.
pub(crate) fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let mut file = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut file)?;
    if file.len() as u64 > FILE_BYTES_MAX {
        let limit = FILE_BYTES_MAX >> 20;
        let reason = format!("it is larger than {limit} MiB: replace it with the PEM file");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, reason));
    }
    Ok(file)
}

/// Returns the certificates in file order. Fails if there is none.
pub(crate) fn certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    Some(blocks(file)?).filter(|found| !found.is_empty()).ok_or(NO_CERTIFICATE)
}

/// Returns the first private key: PKCS#8, PKCS#1 or SEC1.
pub(crate) fn key(file: &[u8]) -> Result<PrivateKeyDer<'static>, &'static str> {
    blocks(file)?.into_iter().next().ok_or(NO_KEY)
}

fn blocks<T: PemObject>(file: &[u8]) -> Result<Vec<T>, &'static str> {
    let mut decoded = Vec::new();
    DecodeReaderBytes::new(file).read_to_end(&mut decoded).map_err(|_| DAMAGED)?;
    // Files that were concatenated have a byte order mark each.
    let text = String::from_utf8_lossy(&decoded).replace('\u{feff}', "");

    // rustls would skip such a block in silence, as it rightly skips one that is commented out.
    let is_misplaced = |line: &str| {
        let is_within = |mark| line.rfind(mark).is_some_and(|at| at > 0);
        line.trim_start().starts_with("-----")
            && (is_within("-----BEGIN ") || is_within("-----END "))
    };
    if text.split(['\n', '\r']).any(is_misplaced) {
        return Err(MISPLACED);
    }

    // The errors of rustls are not shown, because they may quote a key.
    T::pem_slice_iter(text.as_bytes()).collect::<Result<_, _>>().map_err(|error| match error {
        Error::MissingSectionEnd { .. } => NO_END,
        Error::IllegalSectionStart { .. } => MISPLACED,
        _ => DAMAGED,
    })
}
