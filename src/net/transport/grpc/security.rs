//! The security modes: their handshakes, and the identity and rights of callers.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use tonic::Status;

use super::address::Address;
use super::net::Stream;
#[cfg(feature = "tls-no-provider")]
use super::tls::{CertificateNames, Tls};
use crate::net::transport::TransportError;
use crate::observe::status::Reader;
use crate::raft::types::NodeId;

/// Callers of every release tell this refusal from others by its whole text.
pub(super) const NO_CERTIFICATE: &str =
    "this member requires TLS: present a client certificate signed by its CA";
const NO_ADMIN: &str = "this member runs with `insecure` and cannot authenticate callers, so it refuses admin commands from every address: use TLS with an operator certificate, or set `local_admin` to accept them from its own host";
const NOT_LOCAL: &str = "this member accepts admin commands from 127.0.0.1 and ::1 only: run the command on its host, or through a forwarded port";
/// Stands for the name of an operator who needs no certificate.
pub(super) const LOOPBACK_OPERATOR: &str = "(loopback client)";

/// The encryption and authentication of connections between members.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub enum Security {
    /// Plaintext between addresses of this machine; anything beyond loopback is refused. On Linux,
    /// only this process's user and root may send admin commands, or read the journal and the
    /// status's error texts.
    #[default]
    Loopback,
    /// Plaintext everywhere: anyone who reaches the port can vote.
    Insecure,
    /// Mutual TLS. A client without a certificate can only query health.
    #[cfg(feature = "tls-no-provider")]
    Tls(Tls),
    /// As [`Security::Insecure`], and callers at `127.0.0.1` or `::1` may send admin commands. A
    /// proxy or sidecar that connects from there extends this to all of its clients.
    InsecureLocalAdmin,
    /// As [`Security::Loopback`], and every process of this machine may send admin commands.
    LoopbackLocalAdmin,
}

/// The identity of the client of an inbound connection.
pub(super) enum Caller {
    /// A plaintext client whose claimed identity is trusted.
    Unverified,
    /// A plaintext client of a TLS member, which may only query health.
    #[cfg(feature = "tls-no-provider")]
    Anonymous,
    /// The owner of a certificate.
    #[cfg(feature = "tls-no-provider")]
    Certified(CertificateNames),
}

/// The HTTP routes that a caller may use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Rights {
    /// May get a yes or no from the health probes. Holds the message for refusing more.
    Probe(&'static str),
    /// May also read the metrics, and the status without its error texts. Holds the message for
    /// refusing more.
    Status(&'static str),
    /// May also read those texts and the journal. Holds the message for refusing more.
    Read(&'static str),
    /// May also send admin commands. Holds the operator's name, for the log.
    Admin(Arc<str>),
}

impl Rights {
    pub(super) fn check_read(&self) -> Result<(), &'static str> {
        match self {
            Rights::Probe(reason) => Err(reason),
            Rights::Status(_) | Rights::Read(_) | Rights::Admin(_) => Ok(()),
        }
    }

    pub(super) fn reader(&self) -> Reader {
        match self {
            Rights::Probe(_) | Rights::Status(_) => Reader::OtherUser,
            Rights::Read(_) | Rights::Admin(_) => Reader::Trusted,
        }
    }

    pub(super) fn check_journal(&self) -> Result<(), &'static str> {
        match self {
            Rights::Status(reason) => Err(reason),
            other => other.check_read(),
        }
    }

    /// Returns the operator's name, or the refusal message.
    pub(super) fn check_admin(&self) -> Result<&str, &'static str> {
        match self {
            Rights::Probe(reason) | Rights::Status(reason) | Rights::Read(reason) => Err(reason),
            Rights::Admin(operator) => Ok(operator),
        }
    }
}

impl Security {
    /// Parses an address, and checks that this mode allows it.
    pub(super) fn parse_address(&self, text: &str) -> Result<Address, TransportError> {
        let address = Address::parse(text)?;
        self.check(text, address.is_loopback())?;
        Ok(address)
    }

    /// Checks an address as the transport will when it starts.
    pub(crate) fn check_address(&self, text: &str) -> Result<(), TransportError> {
        self.parse_address(text).map(drop)
    }

    /// Checks an address likewise, and returns its port.
    pub(crate) fn port_of(&self, text: &str) -> Result<u16, TransportError> {
        Ok(self.parse_address(text)?.port)
    }

    pub(super) fn is_loopback(&self) -> bool {
        matches!(self, Security::Loopback | Security::LoopbackLocalAdmin)
    }

    pub(super) fn check(&self, address: &str, is_loopback: bool) -> Result<(), TransportError> {
        match self {
            _ if self.is_loopback() && !is_loopback => {
                Err(TransportError::Insecure { address: address.to_owned() })
            }
            _ => Ok(()),
        }
    }

    /// Runs the client's TLS handshake, if any, and verifies that the server is `node`.
    pub(super) async fn connect(
        &self,
        stream: Stream,
        address: &Address,
        node: &NodeId,
    ) -> io::Result<Stream> {
        #[cfg(feature = "tls-no-provider")]
        if let Security::Tls(tls) = self
            && !tls.speaks_plaintext()
        {
            return tls.connect(&address.host, stream, node).await;
        }
        let _ = (address, node);
        Ok(stream)
    }

    /// Runs the client's TLS handshake, if any, and accepts any member as the server.
    pub(super) async fn connect_any(
        &self,
        stream: Stream,
        address: &Address,
    ) -> io::Result<Stream> {
        #[cfg(feature = "tls-no-provider")]
        if let Security::Tls(tls) = self {
            return tls.connect_any(&address.host, stream).await;
        }
        let _ = address;
        Ok(stream)
    }

    /// Returns the caller's rights on the HTTP routes. `routes::rights` narrows them for a request.
    pub(super) fn rights(&self, caller: &Caller, from: Option<IpAddr>) -> Rights {
        // Not all of 127.0.0.0/8: Istio's sidecar passes remote callers on from 127.0.0.6.
        let is_local =
            from.is_some_and(|ip| ip == Ipv4Addr::LOCALHOST || ip == Ipv6Addr::LOCALHOST);

        match (self, caller) {
            (Security::Loopback | Security::LoopbackLocalAdmin, _) => {
                Rights::Admin(LOOPBACK_OPERATOR.into())
            }
            (Security::Insecure, _) => Rights::Read(NO_ADMIN),
            (Security::InsecureLocalAdmin, _) if is_local => {
                Rights::Admin(LOOPBACK_OPERATOR.into())
            }
            (Security::InsecureLocalAdmin, _) => Rights::Read(NOT_LOCAL),
            #[cfg(feature = "tls-no-provider")]
            (Security::Tls(tls), Caller::Certified(names)) => match tls.operator(names) {
                Some(operator) => Rights::Admin(operator.into()),
                None => Rights::Read(
                    "this certificate is not authorized for admin commands: list its name in the member's `operators`",
                ),
            },
            #[cfg(feature = "tls-no-provider")]
            (Security::Tls(_), Caller::Anonymous | Caller::Unverified) => {
                Rights::Probe(NO_CERTIFICATE)
            }
        }
    }

    /// Runs the server's TLS handshake, if any, and identifies the caller.
    pub(super) async fn accept(&self, stream: Stream) -> io::Result<(Stream, Caller)> {
        #[cfg(feature = "tls-no-provider")]
        if let Security::Tls(tls) = self {
            if stream.is_plaintext().await? {
                let caller =
                    if tls.accepts_plaintext() { Caller::Unverified } else { Caller::Anonymous };
                return Ok((stream, caller));
            }

            let (stream, names) = tls.accept(stream).await?;
            return Ok((stream, Caller::Certified(names)));
        }
        Ok((stream, Caller::Unverified))
    }
}

impl Caller {
    /// Whether the caller is one of `nodes`; `None` if its identity is unverified.
    pub(super) fn is_one_of<'a>(&self, nodes: impl Iterator<Item = &'a NodeId>) -> Option<bool> {
        let mut nodes = nodes;
        #[cfg(not(feature = "tls-no-provider"))]
        let _ = &mut nodes;
        match self {
            Caller::Unverified => None,
            #[cfg(feature = "tls-no-provider")]
            Caller::Anonymous => Some(false),
            #[cfg(feature = "tls-no-provider")]
            Caller::Certified(names) => Some(nodes.any(|node| names.identifies(node))),
        }
    }

    /// Returns the authenticated sender of a request that claims to be from `claimed`, or `None` if
    /// the caller is unverified. Fails if the caller may not send election requests.
    pub(super) fn authenticate(&self, claimed: &NodeId) -> Result<Option<NodeId>, Status> {
        #[cfg(not(feature = "tls-no-provider"))]
        let _ = claimed;
        match self {
            Caller::Unverified => Ok(None),
            #[cfg(feature = "tls-no-provider")]
            Caller::Anonymous => {
                Err(Status::unauthenticated("this member requires TLS from its peers"))
            }
            #[cfg(feature = "tls-no-provider")]
            Caller::Certified(names) if names.identifies(claimed) => Ok(Some(claimed.clone())),
            // The core refuses a sender that impersonates another node, and raises an alarm.
            #[cfg(feature = "tls-no-provider")]
            Caller::Certified(names) => match names.first() {
                Some(node) => Ok(Some(node.clone())),
                None => Err(Status::unauthenticated("the certificate names no node")),
            },
        }
    }
}
