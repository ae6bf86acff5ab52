//! Warns at start of settings that weaken a guarantee.

use crate::config::Config;

pub(super) fn log(config: &Config) {
    if config.trust_connection_refused {
        tracing::warn!(
            target: "hustings::election", node = %config.node,
            "trust_connection_refused is set: if a proxy, sidecar, published port or firewall refuses connections \
             for a running leader, two leaders work at once. Remove the option unless members connect directly"
        );
    }
}
