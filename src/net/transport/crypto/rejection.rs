//! The cause and the remedy of a rejected certificate or key, in words that name no file.

use tokio_rustls::rustls::CertificateError;
use webpki::Error;

/// The phrase to append to the name of a key file that the crypto provider cannot load.
pub(crate) const UNUSABLE_KEY: &str = "is damaged or of an unsupported type: use ECDSA with the \
    named curve P-256 or P-384, Ed25519, or RSA with 2048 to 4096 bits";

/// Explains an error for which rustls has no name, and prints `Other(OtherError(..))`.
pub(crate) fn explain_unnamed(error: &CertificateError) -> Option<String> {
    let CertificateError::Other(other) = error else { return None };
    other.0.downcast_ref().map(explain)
}

/// Describes a fault in the form of a certificate or its chain.
pub(crate) fn explain(error: &Error) -> String {
    let text = match error {
        Error::CaUsedAsEndEntity => {
            "it is a CA certificate: issue one with basicConstraints CA:FALSE"
        }
        Error::EndEntityUsedAsCa | Error::PathLenConstraintViolated => {
            "the basicConstraints of an intermediate certificate do not allow this chain: reissue \
             it with CA:TRUE and a sufficient pathlen"
        }
        Error::NameConstraintViolation => {
            "it has a name that the nameConstraints of its CA exclude: reissue it with allowed names"
        }
        Error::UnsupportedCertVersion => {
            "it is not X.509 version 3: reissue it with a DNS subject alternative name \
             (`openssl x509 -req` needs `-copy_extensions copy`)"
        }
        Error::UnsupportedCriticalExtension => {
            "its chain has an unknown critical extension: reissue it without"
        }
        other => return format!("it is damaged or malformed ({other}): copy or issue it again"),
    };
    text.to_owned()
}
