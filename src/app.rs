//! What an application builds on a member: `Service`, its settings, jobs, agents and a test cluster.
//!
//! It may import `raft`, `host`, `observe`, `net`, `telemetry` and `member`.
//!
//! Read `service.rs` first.

#[cfg(feature = "agent")]
pub mod agent;
#[cfg(feature = "jobs")]
pub mod jobs;
#[cfg(feature = "service")]
pub(crate) mod service;
pub mod settings;
#[cfg(feature = "testing")]
pub mod testing;
