//! Logs warnings at start about settings that weaken a guarantee.

use std::time::Duration;

use crate::raft::config::{Config, TOLERANCE_RECOMMENDED};

pub(super) fn risky_settings(config: &Config) {
    if config.trust_connection_refused {
        tracing::warn!(
            target: "hustings::election", node = %config.node,
            "trust_connection_refused is set: if a proxy, sidecar, published port or firewall refuses connections \
             for a running leader, two leaders work at once. Remove the option unless members connect directly"
        );
    }
    if config.members.len() == 2 {
        tracing::warn!(
            target: "hustings::election", node = %config.node,
            "the member list has two voters: a quorum needs both, so there is no leader while either is down or \
             restarts. Add a third member, which may be a witness"
        );
    }
}

/// Logs the grace period that the platform must allow, if that is more than with the defaults.
pub(super) fn time_to_stop(drain_limit: Duration, tolerance: Option<Duration>) {
    // The margin covers an unanswered handover, a hung disk, and a stuck collector or log.
    let longer_pauses = tolerance.unwrap_or_default().saturating_sub(TOLERANCE_RECOMMENDED);
    let needed = drain_limit.saturating_add(Duration::from_secs(20) + longer_pauses * 3);

    // `hustings run --schedule` adds a second to the default drain limit.
    if needed > Duration::from_secs(31) {
        tracing::info!(
            target: "hustings::service",
            "allow this member {} s between SIGTERM and SIGKILL, or a handover can become a crash",
            needed.as_secs_f64().ceil()
        );
    }
}

pub(super) fn ignored_port(config: &Config, settings: &[String]) {
    if !settings.is_empty() {
        tracing::warn!(
            target: "hustings::election", node = %config.node,
            "ignored {}: a member with a custom transport opens no port. To serve the probes, the status and admin \
             commands, add .serve_admin() (feature `grpc`)",
            settings.join(" and ")
        );
    }
}

/// Warns if two peers have the same address. This is not an error: one DNS name that resolves to
/// every member works, after some failed attempts.
pub(super) fn shared_address(config: &Config, peers: &[(String, Option<String>)]) {
    for (at, (second, address)) in peers.iter().enumerate() {
        let Some(address) = address else { continue };
        let earlier = peers[..at].iter().find(|(_, other)| other.as_ref() == Some(address));
        let Some((first, _)) = earlier else { continue };

        tracing::warn!(
            target: "hustings::election", node = %config.node,
            "the peers {first} and {second} have the same address, {address:?}: give each member its own"
        );
        return;
    }
}
