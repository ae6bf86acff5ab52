//! Readiness, conditions, status and telemetry. Monitors only read the core and the peer table.

pub(super) mod backlog;
pub(super) mod diagnosis;
pub(super) mod heartbeats;
pub(super) mod lost_followers;
pub(super) mod members;
pub(super) mod observers;
mod routine;
pub(super) mod stalls;
pub(super) mod view;
