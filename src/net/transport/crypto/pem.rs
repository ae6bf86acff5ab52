//! Reads PEM files, tolerating what editors, shells and YAML do to them. Each error is a phrase to
//! append to the file's name, with the cause and the remedy.

use std::fmt;

use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

const BEGIN: &str = "-----BEGIN ";
const DASHES: &str = "-----";
const CERTIFICATE: &str = "CERTIFICATE";
const KEYS: [&str; 4] =
    ["PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY", "ENCRYPTED PRIVATE KEY"];

/// The blocks of one PEM file.
pub(crate) struct PemFile {
    blocks: Vec<Block>,
    /// Whether the file starts like DER or PKCS#12.
    is_binary: bool,
}

struct Block {
    label: String,
    /// Without white space.
    body: String,
}

impl PemFile {
    pub(crate) fn parse(bytes: &[u8]) -> Result<PemFile, String> {
        // PEM is ASCII. Dropping all other bytes removes byte-order marks and decodes UTF-16 in
        // either byte order, also where files in different encodings were concatenated.
        let ascii = bytes.iter().filter(|byte| matches!(byte, 1..=127));
        let text: String = ascii.map(|byte| char::from(*byte)).collect();
        // Escaped line breaks, as in an environment variable or a JSON string.
        let text = text.replace("\\r", "\n").replace("\\n", "\n");

        let mut rest = text.as_str();
        let mut blocks = Vec::new();
        while let Some((before, after)) = rest.split_once(BEGIN) {
            rest = after;

            // A CA that was commented out must stay untrusted.
            let prefix = before.rsplit(['\n', '\r']).next().unwrap_or_default();
            if prefix.contains(|c: char| c.is_ascii_graphic() && c != '"' && c != '\'') {
                let line = rest.find(['\n', '\r']).unwrap_or(rest.len());
                rest = &rest[line..];
                continue;
            }

            let (block, after_block) = split_block(rest).ok_or_else(|| {
                format!("has no END line for PEM block {}: copy the whole file", blocks.len() + 1)
            })?;
            blocks.push(block);
            rest = after_block;
        }

        // A DER sequence with the length of an Ed25519 or P-256 key, or with a long-form length.
        let is_binary = matches!(bytes, [0x30, 0x2e | 0x77 | 0x80..=0x83, ..]);
        Ok(PemFile { blocks, is_binary })
    }

    /// Returns the certificates in file order. Fails if there is none.
    pub(crate) fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        let blocks = self.blocks.iter().filter(|block| block.label == CERTIFICATE);
        let found: Vec<_> = blocks.map(Block::decode).collect::<Result<_, _>>()?;
        if found.is_empty() {
            return Err(self.lacks("certificate", "x509"));
        }
        Ok(found)
    }

    /// The first private key: PKCS#8, PKCS#1 or SEC1.
    pub(crate) fn key(&self) -> Result<PrivateKeyDer<'static>, String> {
        let block = self.blocks.iter().find(|block| KEYS.contains(&block.label.as_str()));
        let block = block.ok_or_else(|| self.lacks("private key", "pkey"))?;
        if block.label.starts_with("ENCRYPTED") || block.body.starts_with("Proc-Type:") {
            return Err("is encrypted: remove the passphrase with `openssl pkey -in FILE`".into());
        }
        block.decode()
    }

    /// Returns the error for a file without `what`. `command` is the openssl command to convert it.
    fn lacks(&self, what: &str, command: &str) -> String {
        let label = what.to_uppercase();
        let hint = match self.blocks.first().map(|block| block.label.as_str()) {
            Some(found) if found == CERTIFICATE || KEYS.contains(&found) => String::new(),
            Some(found) => format!(": found BEGIN {found}, expected BEGIN {label}"),
            None if self.is_binary => format!(
                ": convert DER with `openssl {command} -inform der -in FILE`, PKCS#12 with \
                 `openssl pkcs12 -nodes -in FILE`"
            ),
            None => format!(": no line starts with {BEGIN}{label}{DASHES}"),
        };
        format!("holds no {what} in PEM{hint}")
    }
}

/// The block whose label `text` starts with, and the text after it.
fn split_block(text: &str) -> Option<(Block, &str)> {
    let (label, rest) = text.split_once(DASHES)?;
    let (body, rest) = rest.split_once(&format!("-----END {label}{DASHES}"))?;

    // Otherwise a truncated block would run on into the next one.
    if body.contains(BEGIN) || label.contains(char::is_control) {
        return None;
    }

    let body = body.split_whitespace().collect();
    Some((Block { label: label.to_owned(), body }, rest))
}

impl Block {
    fn decode<T: PemObject>(&self) -> Result<T, String> {
        T::from_pem_slice(self.to_string().as_bytes())
            .map_err(|_| format!("has a {} that is not base64: copy the file again", self.label))
    }
}

impl fmt::Display for Block {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Block { label, body } = self;
        writeln!(f, "{BEGIN}{label}{DASHES}\n{body}\n-----END {label}{DASHES}")
    }
}
