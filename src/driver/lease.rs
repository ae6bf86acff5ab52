//! The leader's lease as the application sees it, and the watchdog that stops its work in time.

pub(super) mod guard;
pub(super) mod lease_cell;
#[cfg(feature = "telemetry")]
mod open_spans;
pub(super) mod session;
pub(crate) mod takeover;
pub(super) mod waiter;
pub(super) mod watchdog;
