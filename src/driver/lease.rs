//! The lease as the application's work sees it, and the watchdog that ends the work with it.

pub(super) mod guard;
pub(super) mod lease_cell;
#[cfg(feature = "telemetry")]
mod open_spans;
pub(super) mod session;
pub(crate) mod takeover;
pub(super) mod waiter;
pub(super) mod watchdog;
