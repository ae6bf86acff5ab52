//! Extracts node names from a certificate's subject alternative names.
//!
//! A certificate identifies a node by the DNS name `NODE`, by `NODE.DOMAIN` if `tls_domain` is set,
//! or by the URI `spiffe://TRUST-DOMAIN/CLUSTER/NODE`.

use std::collections::BTreeSet;
use std::fmt;

use tokio_rustls::rustls::pki_types::CertificateDer;
use webpki::EndEntityCert;

use crate::raft::types::{ClusterId, NodeId};

/// A member, with the settings by which a certificate names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Member {
    pub(super) node: NodeId,
    pub(super) domain: Option<String>,
    pub(super) cluster: Option<ClusterId>,
}

/// The subject alternative names of a certificate, and the nodes that they identify.
#[derive(Debug, Clone)]
pub(in crate::net::transport::grpc) struct CertificateNames {
    /// Named by DNS names, in which case does not matter.
    by_dns: BTreeSet<NodeId>,
    by_uri: BTreeSet<NodeId>,
    /// The unparsed names.
    dns_names: Vec<String>,
    uris: Vec<String>,
}

impl Member {
    /// Checks that the certificate names this member. The error lists the names found and needed.
    pub(super) fn check_name(&self, certificate: &[u8]) -> Result<(), String> {
        let named =
            CertificateNames::read(certificate, self.domain.as_deref(), self.cluster.as_ref())?;
        if named.identifies(&self.node) {
            return Ok(());
        }

        let node = self.node.as_str();
        let mut labels = named.dns_names.iter().filter_map(|name| name.split_once('.'));
        let hint = match labels.find(|(label, _)| *label == "*" || label.eq_ignore_ascii_case(node))
        {
            Some(("*", _)) => " (a wildcard names no member)".to_owned(),
            Some((_, domain)) => format!(", or set `tls_domain` to {domain:?} on every member"),
            None => " (the common name and IP addresses do not count)".to_owned(),
        };

        Err(format!(
            "it names {named}: issue one with the subject alternative name DNS:{node}{hint}"
        ))
    }
}

impl CertificateNames {
    pub(super) fn read(
        certificate: &[u8],
        domain: Option<&str>,
        cluster: Option<&ClusterId>,
    ) -> Result<CertificateNames, String> {
        let certificate = CertificateDer::from(certificate);
        let certificate = EndEntityCert::try_from(&certificate).map_err(|e| e.to_string())?;
        let dns_names: Vec<String> = certificate.valid_dns_names().map(str::to_owned).collect();
        let uris: Vec<String> = certificate.valid_uri_names().map(str::to_owned).collect();

        let labels = dns_names.iter().filter_map(|name| without_domain(name, domain?));
        let names = dns_names.iter().map(String::as_str).chain(labels);
        let by_dns = names.filter_map(|name| NodeId::new(name).ok()).collect();
        let by_uri = uris.iter().filter_map(|uri| of_spiffe(uri, cluster)).collect();
        Ok(CertificateNames { by_dns, by_uri, dns_names, uris })
    }

    pub(in crate::net::transport::grpc) fn identifies(&self, node: &NodeId) -> bool {
        let is_same = |named: &NodeId| named.as_str().eq_ignore_ascii_case(node.as_str());
        self.by_dns.iter().any(is_same) || self.by_uri.contains(node)
    }

    /// Whether the certificate has this whole DNS name or URI, which need not identify a node.
    pub(super) fn has_name(&self, name: &str) -> bool {
        self.dns_names.iter().any(|own| own.eq_ignore_ascii_case(name))
            || self.uris.iter().any(|own| own == name)
    }

    /// The alphabetically first node that the certificate identifies.
    pub(in crate::net::transport::grpc) fn first(&self) -> Option<&NodeId> {
        self.by_dns.iter().chain(&self.by_uri).min()
    }
}

fn without_domain<'a>(name: &'a str, domain: &str) -> Option<&'a str> {
    let (label, suffix) = name.split_at_checked(name.len().checked_sub(domain.len())?)?;
    if suffix.eq_ignore_ascii_case(domain) { label.strip_suffix('.') } else { None }
}

/// Parses `spiffe://TRUST-DOMAIN/CLUSTER/NODE`. Restricting the trust domain is left to the CAs.
fn of_spiffe(uri: &str, cluster: Option<&ClusterId>) -> Option<NodeId> {
    let (_, path) = uri.strip_prefix("spiffe://")?.split_once('/')?;
    let (named_cluster, node) = path.split_once('/')?;
    if named_cluster != cluster?.as_str() {
        return None;
    }
    NodeId::new(node).ok()
}

impl fmt::Display for CertificateNames {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> =
            self.dns_names.iter().chain(&self.uris).map(String::as_str).collect();
        if names.is_empty() {
            return f.write_str("nobody");
        }
        write!(f, "{}", names.join(", ").escape_debug())
    }
}
