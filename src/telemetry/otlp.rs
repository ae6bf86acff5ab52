//! The built-in OTLP exporter, for programs that have no OpenTelemetry set-up of their own.

mod error;
mod export;
mod index;
mod init;
mod live;
mod providers;
mod settings;
mod subscriber;

pub use error::InitError;
pub use init::{Exporter, Init, init};
pub(crate) use init::{flush_service_exporter, init_if_needed};
pub(crate) use live::default_spans;
pub use settings::Resolved;
pub use settings::{backend_proxy, check_system_cas};

/// Fuzzes OTLP settings (`variable` reads the environment). Panics on an unusable or empty result.
#[cfg(feature = "_internals")]
pub fn check_settings(endpoint: Option<&str>, variable: impl Fn(&str) -> Option<String>) {
    let service = settings::Service::new("fuzz");
    let resolved = match Resolved::from(service, endpoint, variable) {
        Ok(resolved) => resolved,
        Err(refused) => {
            assert!(!refused.name.is_empty() && !refused.reason.is_empty(), "{refused:?}");
            return;
        }
    };
    assert!(!resolved.to_string().is_empty() && !resolved.service().is_empty());
    if let Some(endpoint) = resolved.endpoint() {
        assert!(endpoint.contains("://"), "{endpoint}");
    }
}
