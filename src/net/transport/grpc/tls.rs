//! Mutual TLS between members. Each side presents a certificate, and the sender that a message
//! claims must be a node that the certificate names.
//!
//! A certificate names a node by a DNS name that is the node's, or the node's followed by the
//! [domain](Tls::domain), or by the URI `spiffe://TRUST-DOMAIN/CLUSTER/NODE`. It needs both
//! extended key usages, `serverAuth` and `clientAuth`, or none. Case does not matter in DNS names.
//!
//! One self-signed certificate may name all members, and be their only trusted CA. Whoever holds
//! its key can then act as any of them. TLS also no longer catches a repeated name or swapped
//! addresses, which the protocol reports as `wrong_address` instead. A CLI with that
//! certificate counts as a member for the limits on connections.
//!
//! ```no_run
//! use hustings::Elector;
//! use hustings::transport::grpc::Tls;
//!
//! # async fn start() -> Result<(), Box<dyn std::error::Error>> {
//! let elector = Elector::builder()
//!     .cluster("planner")
//!     .node("planner-0")
//!     .listen("0.0.0.0:7300")
//!     .peers((0..3).map(|n| (format!("planner-{n}"), format!("planner-{n}.planner:7300"))))
//!     .data_dir("/var/lib/planner")
//!     .tls(Tls::from_directory("/etc/planner/tls")?)
//!     .tolerate_pauses(std::time::Duration::from_secs(2))
//!     .start()
//!     .await?;
//! # drop(elector); Ok(()) }
//! ```

mod chain;
mod context;
mod files;
mod names;
mod reload;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use tokio_rustls::TlsStream;

pub(super) use self::context::TlsFailure;
use self::files::Pem;
pub(super) use self::names::CertificateNames;
use self::names::Member;
use self::reload::Store;
use super::net::Stream;
use crate::net::transport::crypto;
use crate::observe::gauges::DriverGauges;
use crate::raft::types::{ClusterId, NodeId};

const AUTHORITIES: &str = "the CA certificates";
const CERTIFICATE: &str = "the certificate";
const KEY: &str = "the key";

/// A node's TLS configuration: its certificate, key and trusted CAs. Clones share the certificates.
#[derive(Clone)]
pub struct Tls {
    domain: Option<String>,
    cluster: Option<ClusterId>,
    operators: Vec<String>,
    plaintext: Plaintext,
    store: Arc<Store>,
}

/// The treatment of members that do not use TLS yet. Three rolling restarts migrate a plaintext
/// cluster without downtime: with [`Spoken`](Plaintext::Spoken), then with
/// [`Accepted`](Plaintext::Accepted), then with the default.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum Plaintext {
    /// Refuses plaintext from members. Plaintext health probes are still answered.
    #[default]
    Refused,
    /// Dials with TLS, but accepts plaintext without authentication from any client.
    Accepted,
    /// Dials in plaintext, and accepts both plaintext and TLS.
    Spoken,
}

/// Why certificates cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// A certificate or key is missing from its PEM text, or is invalid.
    #[error("{what}: {reason}")]
    Pem {
        /// The faulty input: the CA certificates, the certificate, or the key.
        what: &'static str,
        /// The cause and the remedy.
        reason: String,
    },
    /// No other member would accept the certificate of this node.
    #[error("the certificate of {node} cannot be used: {reason}")]
    Own {
        /// This node.
        node: NodeId,
        /// The cause and the remedy.
        reason: String,
    },
    /// The feature `tls-no-provider` is used without `tls`, and no rustls provider is installed.
    #[error("{}", crypto::NO_PROVIDER)]
    NoProvider,
}

fn pem_error(what: &'static str, error: &dyn fmt::Display) -> TlsError {
    TlsError::Pem { what, reason: error.to_string() }
}

impl Tls {
    /// Creates a configuration from PEM texts: the trusted CA certificates, this node's certificate
    /// with its intermediates, and its private key.
    ///
    /// # Errors
    /// [`TlsError::Pem`], [`TlsError::NoProvider`].
    pub fn from_pem(
        authorities: impl Into<Vec<u8>>,
        certificate: impl Into<Vec<u8>>,
        key: impl Into<Vec<u8>>,
    ) -> Result<Tls, TlsError> {
        let pem = Pem {
            authorities: authorities.into(),
            certificate: certificate.into(),
            key: key.into(),
        };
        Tls::new(None, pem)
    }

    /// Loads `ca.crt`, `tls.crt` and `tls.key` from a directory, such as a Kubernetes TLS secret.
    ///
    /// Changed files are reloaded within a second, without a restart or an election. If they fail
    /// the checks made at startup, the previous ones stay in use and the member reports the
    /// condition `certificate_rejected`. See [the guide](crate::guide::encryption).
    ///
    /// The files may have a byte order mark and Windows' line ends. Each `BEGIN` and `END` needs a
    /// line of its own, without indentation. A block that is commented out with `#` is ignored.
    ///
    /// # Errors
    /// [`TlsError::Read`], [`TlsError::Pem`], [`TlsError::NoProvider`].
    pub fn from_directory(directory: impl AsRef<Path>) -> Result<Tls, TlsError> {
        let directory = directory.as_ref().to_owned();
        let pem = Pem::read(&directory)?;
        Tls::new(Some(directory), pem)
    }

    fn new(directory: Option<PathBuf>, pem: Pem) -> Result<Tls, TlsError> {
        Ok(Tls {
            domain: None,
            cluster: None,
            operators: Vec::new(),
            plaintext: Plaintext::default(),
            store: Arc::new(Store::new(directory, pem)?),
        })
    }

    /// Sets a DNS suffix, so that a certificate for `planner-0.DOMAIN` also names node `planner-0`.
    #[must_use]
    pub fn domain(mut self, domain: impl Into<String>) -> Tls {
        self.domain = Some(domain.into().trim_matches('.').to_owned());
        self
    }

    /// Sets the `CLUSTER` that a certificate's URI `spiffe://TRUST-DOMAIN/CLUSTER/NODE` must have
    /// to identify a node. An `Elector` sets this automatically.
    #[must_use]
    pub fn cluster(mut self, cluster: ClusterId) -> Tls {
        self.cluster = Some(cluster);
        self
    }

    /// Sets the DNS names and URIs whose certificates may send [admin
    /// commands](crate::status::Order). Default: none. Any trusted certificate may read the
    /// [status](crate::status).
    #[must_use]
    pub fn operators(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Tls {
        self.operators = names.into_iter().map(Into::into).collect();
        self
    }

    /// Returns the operator that a certificate names, if any.
    pub(super) fn operator(&self, names: &CertificateNames) -> Option<&str> {
        self.operators.iter().map(String::as_str).find(|name| names.has_name(name))
    }

    /// Sets the treatment of members that do not use TLS yet. Default: [`Plaintext::Refused`].
    #[must_use]
    pub fn plaintext(mut self, plaintext: Plaintext) -> Tls {
        self.plaintext = plaintext;
        self
    }

    pub(super) fn accepts_plaintext(&self) -> bool {
        self.plaintext != Plaintext::Refused
    }

    pub(super) fn speaks_plaintext(&self) -> bool {
        self.plaintext == Plaintext::Spoken
    }

    /// Checks that other members would accept this node's certificate, now and at each reload.
    pub(crate) fn check(&self, node: &NodeId) -> Result<(), TlsError> {
        let domain = self.domain.clone();
        let cluster = self.cluster.clone();
        self.store.start(Member { node: node.clone(), domain, cluster })
    }

    /// Reloads the files, and reports rejected files and a near expiry. Open connections are kept.
    pub(super) async fn watch(self, gauges: Arc<DriverGauges>) {
        self.store.watch(gauges).await;
    }

    /// Runs the client handshake, and verifies that the server's certificate names `peer`.
    pub(super) async fn connect(
        &self,
        host: &str,
        stream: Stream,
        peer: &NodeId,
    ) -> io::Result<Stream> {
        let context = self.store.context_for(peer);
        let stream = context.connect(host, stream).await.inspect_err(|error| {
            if error.kind() == io::ErrorKind::InvalidData {
                self.store.record_mismatch(peer, &context);
            }
        })?;

        let names = self.certified(&stream)?;
        if !names.identifies(peer) {
            let reason = format!("the certificate there names {names}, and not {peer}");
            return Err(io::Error::other(TlsFailure(reason)));
        }

        self.store.record_match(&context);
        Ok(Stream::Tls(Box::new(stream)))
    }

    /// Runs the client handshake with any member. Reloads first: a client has no reload task.
    pub(super) async fn connect_any(&self, host: &str, stream: Stream) -> io::Result<Stream> {
        self.store.reload_if_due();
        Ok(Stream::Tls(Box::new(self.store.context().connect(host, stream).await?)))
    }

    pub(super) async fn accept(&self, stream: Stream) -> io::Result<(Stream, CertificateNames)> {
        let stream = self.store.context().accept(stream).await?;
        let names = self.certified(&stream)?;
        Ok((Stream::Tls(Box::new(stream)), names))
    }

    /// The nodes that the certificate of the other end names.
    fn certified(&self, stream: &TlsStream<Stream>) -> io::Result<CertificateNames> {
        let leaf = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
        let leaf = leaf.ok_or_else(|| "it presented no certificate".to_owned());

        let domain = self.domain.as_deref();
        let cluster = self.cluster.as_ref();
        let names =
            leaf.and_then(|certificate| CertificateNames::read(certificate, domain, cluster));
        names.map_err(|reason| io::Error::other(TlsFailure(reason)))
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Never print the key.
        f.debug_struct("Tls")
            .field("directory", &self.store.directory)
            .field("domain", &self.domain)
            .field("plaintext", &self.plaintext)
            .finish_non_exhaustive()
    }
}
