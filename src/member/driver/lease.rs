//! The leader's lease as the application sees it, and the watchdog that stops its work in time.
//!
//! `lease_cell` holds one term's lease. API calls wait for it as a `waiter`, and share the term's
//! `guard`, whose drop tells the driver that the work has ended. A `session` is one run of the
//! work. `takeover` and `open_spans` serve telemetry.

pub(super) mod fenced_databases;
pub(super) mod fences;
pub(super) mod guard;
pub(super) mod lease_cell;
#[cfg(feature = "telemetry")]
mod open_spans;
pub(super) mod session;
pub(crate) mod takeover;
pub(super) mod waiter;
pub(super) mod watchdog;
