//! What TLS between members shares with TLS to a collector: the crypto provider, the PEM reader,
//! and the reasons for a rejected certificate.

use std::sync::Arc;

use tokio_rustls::rustls::crypto::CryptoProvider;

pub(crate) mod pem;
pub(crate) mod rejection;
#[cfg(any(feature = "tls", feature = "otlp-tls"))]
pub(crate) mod ring_provider;

/// The error text for when [`provider`] has none.
pub(crate) const NO_PROVIDER: &str = "no rustls crypto provider is installed: call \
    `rustls::crypto::aws_lc_rs::default_provider().install_default()` first, or use the feature \
    `tls` or `otlp-tls`, which bring ring";

/// The provider that the application has installed, or else ring if a feature brings it.
///
/// Never installs one, nor lets rustls choose: rustls panics unless exactly one is compiled in.
pub(crate) fn provider() -> Option<Arc<CryptoProvider>> {
    #[cfg(any(feature = "tls", feature = "otlp-tls"))]
    let ring = || Some(Arc::new(ring_provider::ring_provider()));
    #[cfg(not(any(feature = "tls", feature = "otlp-tls")))]
    let ring = || None;
    CryptoProvider::get_default().cloned().or_else(ring)
}
