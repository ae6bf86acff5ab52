//! Warns of a host name that resolves to loopback, as `/etc/hosts` has it on Debian and Ubuntu.

use std::net::SocketAddr;

use super::GrpcConfig;
use super::address::Address;
use super::net::Net;

/// Returns `None` unless a name other than `localhost` has made this member listen on loopback.
/// The future then looks up the peers, and warns unless they are on loopback as well.
pub(super) fn warning(
    config: &GrpcConfig,
    bound: SocketAddr,
    net: &Net,
) -> Option<impl Future<Output = ()> + use<>> {
    let own = Address::parse(&config.listen).ok()?;
    if own.is_loopback() || !bound.ip().is_loopback() {
        return None;
    }

    let others = config.peers.iter().filter(|(node, _)| *node != config.node);
    let peers: Vec<Address> = others.flat_map(|(_, address)| Address::parse(address)).collect();
    let net = net.clone();

    Some(async move {
        for peer in peers {
            if !resolves_to_loopback(&peer, &net).await {
                return crate::host::logging::defer(move || {
                    tracing::warn!(
                        target: "hustings::transport",
                        "{} resolves to the loopback address {} on this host, so this member listens only \
                         there, and {} cannot reach it from another host. Set --listen 0.0.0.0:{}, or \
                         correct /etc/hosts",
                        own.host, bound.ip(), peer.host, bound.port()
                    );
                });
            }
        }
    })
}

/// Whether the lookup succeeds, and finds only loopback addresses.
async fn resolves_to_loopback(peer: &Address, net: &Net) -> bool {
    let Ok(addresses) = net.look_up(&peer.host, peer.port).await else { return false };
    addresses.iter().all(|address| address.ip().is_loopback())
}
