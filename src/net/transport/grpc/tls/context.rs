//! The rustls configurations for one set of certificates. Only TLS 1.3 is used. Sessions are never
//! resumed, so every connection is verified against the current certificates.

use std::error::Error;
use std::io;
use std::sync::{Arc, OnceLock};

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use tokio_rustls::rustls::crypto::{
    CryptoProvider, verify_tls12_signature, verify_tls13_signature,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{
    self, AlertDescription, CertificateError, ClientConfig, ClientConnection, Connection,
    DigitallySignedStruct, ServerConfig, ServerConnection, SignatureScheme,
};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};
use webpki::KeyUsage;

use super::chain::{Authorities, Expiry};
use super::files::Pem;
use super::names::Member;
use super::{AUTHORITIES, CERTIFICATE, TlsError, pem_error};
use crate::net::transport::crypto;
use crate::net::transport::crypto::rejection::explain_unnamed;

/// One version of the certificates, with the client and server configurations built from it.
pub(in crate::net::transport::grpc) struct TlsContext {
    /// The contents of the CA, certificate and key files.
    pub(super) pem: Pem,
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
    /// This node's certificate chain and private key.
    own: Arc<CertifiedKey>,
    /// The trusted CAs.
    authorities: Arc<Authorities>,
    /// Set by the first successful `validate`.
    expiry: OnceLock<Expiry>,
}

impl TlsContext {
    pub(super) fn new(pem: Pem) -> Result<TlsContext, TlsError> {
        let provider = crypto::provider().ok_or(TlsError::NoProvider)?;
        let algorithms = provider.signature_verification_algorithms;
        let authorities = Arc::new(Authorities::new(pem.authorities()?, algorithms)?);
        let own = Arc::new(pem.identity(&provider)?);

        let server = Arc::new(server(&provider, &authorities, &own)?);
        let client = Arc::new(client(&provider, &authorities, &own)?);
        Ok(TlsContext { pem, client, server, own, authorities, expiry: OnceLock::new() })
    }

    /// Checks all that a peer with the same CAs will check, whichever side dials. Start and reload
    /// both use it.
    pub(super) fn validate(&self, member: &Member) -> Result<(), TlsError> {
        let own = |reason| TlsError::Own { node: member.node.clone(), reason };

        for usage in [KeyUsage::server_auth(), KeyUsage::client_auth()] {
            self.authorities.verify(&self.own.cert, usage).map_err(own)?;
        }
        member.check_name(&self.own.cert[0]).map_err(own)?;
        self.test_handshake()
            .map_err(|error| own(format!("a test handshake with it failed: {error}")))?;

        self.expiry.get_or_init(|| self.authorities.expiry(&self.own.cert));
        Ok(())
    }

    /// The part of [`TlsContext::validate`] that applies to a non-member client.
    pub(super) fn validate_client(&self) -> Result<(), TlsError> {
        let verified = self.authorities.verify(&self.own.cert, KeyUsage::client_auth());
        verified.map_err(|reason| pem_error(CERTIFICATE, &reason))
    }

    /// Runs an in-memory handshake with itself, to find faults that the chain does not show, such
    /// as a key that cannot sign in TLS 1.3.
    fn test_handshake(&self) -> Result<(), Box<dyn Error>> {
        let client = ClientConnection::new(self.client.clone(), "localhost".try_into()?)?;
        let mut from = Connection::from(client);
        let mut to = Connection::from(ServerConnection::new(self.server.clone())?);

        // The two sides take turns, until one has nothing more to send.
        while from.wants_write() {
            let mut flight = Vec::new();
            while from.wants_write() {
                from.write_tls(&mut flight)?;
            }

            let mut flight = flight.as_slice();
            while !flight.is_empty() {
                to.read_tls(&mut flight)?;
                to.process_new_packets()?;
            }
            std::mem::swap(&mut from, &mut to);
        }
        Ok(())
    }

    /// Whether these certificates still work, and neither they nor `new` trust the other's CA.
    /// reload.rs then holds `new` back: it would cut this node off from peers with the old CA.
    pub(super) fn has_unrelated_ca(&self, new: &TlsContext) -> bool {
        self.trusts(self) && !self.trusts(new) && !new.trusts(self)
    }

    /// Whether these CAs accept the certificate of `other`.
    fn trusts(&self, other: &TlsContext) -> bool {
        self.authorities.verify(&other.own.cert, KeyUsage::client_auth()).is_ok()
    }

    /// The expiry of the chain, known after [`TlsContext::validate`].
    pub(super) fn expiry(&self) -> Expiry {
        self.expiry.get().cloned().unwrap_or_default()
    }

    /// Runs the client handshake. `host` is only sent as SNI, for proxies.
    pub(in crate::net::transport::grpc) async fn connect<S>(
        &self,
        host: &str,
        stream: S,
    ) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let handshake = TlsConnector::from(self.client.clone()).connect(name, stream).await;
        handshake.map(Into::into).map_err(|error| TlsFailure::wrap(&error))
    }

    pub(in crate::net::transport::grpc) async fn accept<S>(
        &self,
        stream: S,
    ) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let handshake = TlsAcceptor::from(self.server.clone()).accept(stream).await;
        handshake.map(Into::into).map_err(|error| TlsFailure::wrap(&error))
    }
}

fn server(
    provider: &Arc<CryptoProvider>,
    authorities: &Authorities,
    own: &Arc<CertifiedKey>,
) -> Result<ServerConfig, TlsError> {
    let roots = Arc::new(authorities.roots.clone());
    let members = WebPkiClientVerifier::builder_with_provider(roots, provider.clone())
        .build()
        .map_err(|error| pem_error(AUTHORITIES, &error))?;

    let mut server = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[&TLS13])
        .map_err(|error| pem_error(CERTIFICATE, &error))?
        .with_client_cert_verifier(members)
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(own.clone())));

    server.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec(), b"http/1.0".to_vec()];
    server.send_tls13_tickets = 0;
    Ok(server)
}

fn client(
    provider: &Arc<CryptoProvider>,
    authorities: &Arc<Authorities>,
    own: &Arc<CertifiedKey>,
) -> Result<ClientConfig, TlsError> {
    let mut client = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[&TLS13])
        .map_err(|error| pem_error(CERTIFICATE, &error))?
        .dangerous()
        .with_custom_certificate_verifier(authorities.clone())
        .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own.clone())));

    client.alpn_protocols = vec![b"h2".to_vec()];
    client.resumption = Resumption::disabled();
    Ok(client)
}

/// Verifies the chain but not the host name. The node name is checked after the handshake, because
/// a member is dialled by address but identified by name.
impl ServerCertVerifier for Authorities {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let certificate = ParsedCertificate::try_from(certificate)?;
        let roots = &self.roots;
        let algorithms = self.algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&certificate, roots, others, now, algorithms)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// The reason for a failed TLS handshake, worded for operators.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(in crate::net::transport::grpc) struct TlsFailure(pub(in crate::net::transport::grpc) String);

impl TlsFailure {
    /// Keeps the error's kind, so that a reset connection is still recognized as one.
    fn wrap(error: &io::Error) -> io::Error {
        let reason = TlsFailure::find(error).unwrap_or_else(|| error.to_string());
        io::Error::new(error.kind(), TlsFailure(reason))
    }

    /// Returns the reason if `error` or one of its causes is a TLS error.
    pub(in crate::net::transport::grpc) fn find(error: &(dyn Error + 'static)) -> Option<String> {
        if let Some(TlsFailure(reason)) = error.downcast_ref() {
            return Some(reason.clone());
        }
        if let Some(error) = error.downcast_ref::<rustls::Error>() {
            return Some(describe(error));
        }

        // `io::Error::source` skips the wrapped error itself.
        let inner = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        let inner = inner.map(|inner| inner as &(dyn Error + 'static));
        inner.or_else(|| error.source()).and_then(TlsFailure::find)
    }
}

/// The alerts that refuse a certificate without a more exact reason.
const CERTIFICATE_ALERTS: [AlertDescription; 3] = [
    AlertDescription::BadCertificate,
    AlertDescription::CertificateUnknown,
    AlertDescription::UnsupportedCertificate,
];

fn describe(error: &rustls::Error) -> String {
    use rustls::Error::{AlertReceived, InvalidCertificate, InvalidMessage};
    let known = match error {
        InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. }) => {
            "its certificate has expired"
        }
        InvalidCertificate(
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. },
        ) => "its certificate is not valid yet, or a clock is wrong",
        // A new CA often has the name of the former one, so that only the signature differs.
        InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            "its certificate is signed by an unknown CA"
        }
        InvalidCertificate(other) => {
            let Some(reason) = explain_unnamed(other) else { return error.to_string() };
            return format!("its certificate is refused: {reason}");
        }
        AlertReceived(AlertDescription::CertificateExpired) => {
            "it refuses the certificate of this node, which has expired"
        }
        AlertReceived(AlertDescription::UnknownCA) => {
            "it refuses the certificate of this node, whose CA it does not trust"
        }
        // A new CA often has the name of the former one.
        AlertReceived(AlertDescription::DecryptError) => {
            "it refuses the certificate of this node, whose signature it cannot verify"
        }
        AlertReceived(alert) if CERTIFICATE_ALERTS.contains(alert) => {
            return format!("it refuses the certificate of this node ({alert:?})");
        }
        InvalidMessage(_) => "it does not use TLS",
        _ => return error.to_string(),
    };
    known.to_owned()
}
