//! Gives the cause and the remedy of a failed TLS handshake with a collector.

use std::error::Error;
use std::io;

use tokio_rustls::rustls::{self, AlertDescription, CertificateError};

use crate::net::transport::crypto::rejection::explain_unnamed;

/// Returns `None` unless a TLS error is among the causes, and rustls' own words are of little help.
pub(in super::super) fn explain_failure(error: &(dyn Error + 'static)) -> Option<String> {
    match find_tls_error(error)? {
        rustls::Error::InvalidCertificate(error) => {
            Some(format!("the collector's certificate is refused: {}", of_collector(error)))
        }
        rustls::Error::AlertReceived(alert) => of_alert(*alert),
        rustls::Error::InvalidMessage(_) => {
            Some("the collector does not use TLS: check the endpoint's scheme and port".to_owned())
        }
        _ => None,
    }
}

/// Returns the TLS error that is `error` or one of its causes.
fn find_tls_error<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    // `io::Error::source` skips the wrapped error itself.
    let cause = match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        Some(inner) => Some(inner as &(dyn Error + 'static)),
        None => error.source(),
    };
    error.downcast_ref().or_else(|| find_tls_error(cause?))
}

fn of_collector(error: &CertificateError) -> String {
    match error {
        // A new CA often has the name of the former one, and then the signature is what fails.
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "it is signed by an unknown CA: set OTEL_EXPORTER_OTLP_CERTIFICATE to the file of its \
             CA, or let the collector send its intermediate certificates"
                .to_owned()
        }
        other => explain_unnamed(other).unwrap_or_else(|| other.to_string()),
    }
}

fn of_alert(alert: AlertDescription) -> Option<String> {
    let reason = match alert {
        AlertDescription::CertificateRequired => {
            "requires a client certificate: set OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and \
             OTEL_EXPORTER_OTLP_CLIENT_KEY"
        }
        AlertDescription::CertificateExpired => {
            "refuses the client certificate, which has expired: renew it"
        }
        AlertDescription::UnknownCA | AlertDescription::DecryptError => {
            "refuses the client certificate: issue it from a CA that the collector trusts"
        }
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::UnsupportedCertificate => {
            "refuses the client certificate, or requires one: the collector's log says why"
        }
        _ => return None,
    };
    Some(format!("the collector {reason} ({alert:?})"))
}
