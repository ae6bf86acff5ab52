//! How connections are protected, at both of their ends.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use tonic::Status;

use super::address::Address;
use super::net::Stream;
#[cfg(feature = "tls-no-provider")]
use super::tls::{CertificateNames, Tls};
use crate::transport::TransportError;
use crate::types::NodeId;

#[cfg(feature = "tls-no-provider")]
const NO_CERTIFICATE: &str =
    "this member requires TLS: present a client certificate signed by its CA";
const NO_ADMIN: &str = "this member runs with `insecure` and cannot authenticate callers, so it refuses admin commands from every address: use TLS with an operator certificate, or set `local_admin` to accept them from its own host";
const NOT_LOCAL: &str = "this member accepts admin commands from 127.0.0.1 and ::1 only: run the command on its host, or through a forwarded port";

/// How connections are protected.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub enum Security {
    /// Plaintext between addresses of this machine; anything beyond loopback is refused.
    #[default]
    Loopback,
    /// Plaintext everywhere: anyone who reaches the port can vote.
    Insecure,
    /// Mutual TLS: only who has a certificate can ask anything but health.
    #[cfg(feature = "tls-no-provider")]
    Tls(Tls),
    /// As [`Security::Insecure`], and callers at `127.0.0.1` or `::1` may send admin commands. A proxy
    /// or sidecar that connects from there extends this to all of its clients.
    InsecureLocalAdmin,
}

/// Who is at the other end of a connection that came in.
pub(super) enum Caller {
    /// Whoever it says that it is.
    Unverified,
    /// Somebody without a certificate, who may ask for health alone.
    #[cfg(feature = "tls-no-provider")]
    Anonymous,
    /// The owner of a certificate.
    #[cfg(feature = "tls-no-provider")]
    Certified(CertificateNames),
}

/// What somebody may do who has connected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Rights {
    /// To get a yes or no from the probes. Says why not more.
    Probe(&'static str),
    /// To ask how the members are. Says why not more.
    Read(&'static str),
    /// To give orders, too. Holds the operator's name, for the log.
    Admin(Arc<str>),
}

impl Rights {
    pub(super) fn check_read(&self) -> Result<(), &'static str> {
        match self {
            Rights::Probe(reason) => Err(reason),
            Rights::Read(_) | Rights::Admin(_) => Ok(()),
        }
    }

    /// Returns the operator.
    pub(super) fn check_admin(&self) -> Result<&str, &'static str> {
        match self {
            Rights::Probe(reason) | Rights::Read(reason) => Err(reason),
            Rights::Admin(operator) => Ok(operator),
        }
    }
}

impl Security {
    /// Parses an address, and checks that a member may be there.
    pub(super) fn parse_address(&self, text: &str) -> Result<Address, TransportError> {
        let address = Address::parse(text)?;
        self.check(text, address.is_loopback())?;
        Ok(address)
    }

    /// Checks an address as the transport will when it starts.
    pub(crate) fn check_address(&self, text: &str) -> Result<(), TransportError> {
        self.parse_address(text).map(drop)
    }

    /// Whether members may be at that address.
    pub(super) fn check(&self, address: &str, is_loopback: bool) -> Result<(), TransportError> {
        match self {
            Security::Loopback if !is_loopback => {
                Err(TransportError::Insecure { address: address.to_owned() })
            }
            _ => Ok(()),
        }
    }

    /// Greets the member that was dialled, and makes sure that it is that one.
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

    /// Greets whichever member was dialled.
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

    /// What that caller may do beside what members do.
    pub(super) fn rights(&self, caller: &Caller, from: Option<IpAddr>) -> Rights {
        // Not all of 127.0.0.0/8: Istio's sidecar passes remote callers on from 127.0.0.6.
        let is_local =
            from.is_some_and(|ip| ip == Ipv4Addr::LOCALHOST || ip == Ipv6Addr::LOCALHOST);
        match (self, caller) {
            (Security::Loopback, _) => Rights::Admin("(loopback client)".into()),
            (Security::Insecure, _) => Rights::Read(NO_ADMIN),
            (Security::InsecureLocalAdmin, _) if is_local => {
                Rights::Admin("(loopback client)".into())
            }
            (Security::InsecureLocalAdmin, _) => Rights::Read(NOT_LOCAL),
            #[cfg(feature = "tls-no-provider")]
            (Security::Tls(tls), Caller::Certified(names)) => match tls.operator(names) {
                Some(operator) => Rights::Admin(operator.into()),
                None => Rights::Read(
                    "this certificate is not authorized for admin commands: list its name in Tls::operators",
                ),
            },
            #[cfg(feature = "tls-no-provider")]
            (Security::Tls(_), Caller::Anonymous | Caller::Unverified) => {
                Rights::Probe(NO_CERTIFICATE)
            }
        }
    }

    /// Greets whoever has connected.
    pub(super) async fn accept(&self, stream: Stream) -> io::Result<(Stream, Caller)> {
        #[cfg(feature = "tls-no-provider")]
        if let Security::Tls(tls) = self {
            if stream.is_plaintext().await? {
                let is_accepted = tls.accepts_plaintext();
                return Ok((
                    stream,
                    if is_accepted { Caller::Unverified } else { Caller::Anonymous },
                ));
            }
            let (stream, names) = tls.accept(stream).await?;
            return Ok((stream, Caller::Certified(names)));
        }
        Ok((stream, Caller::Unverified))
    }
}

impl Caller {
    /// Whether it is one of those nodes. `None` if it is whoever it says.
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

    /// Who sends a request that claims to be of that node. `None` if nobody knows better.
    ///
    /// # Errors
    /// The status for somebody who may send none.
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
            // The node refuses whoever poses as another, and raises an alarm.
            #[cfg(feature = "tls-no-provider")]
            Caller::Certified(names) => match names.first() {
                Some(node) => Ok(Some(node.clone())),
                None => Err(Status::unauthenticated("the certificate names no node")),
            },
        }
    }
}
