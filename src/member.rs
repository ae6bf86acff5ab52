//! A running member. `driver` is the event loop that connects the state machine to the disk, the
//! network and the observers. `elector` is the application's handle to that loop. `work`
//! is the application's code that runs while the member leads, with the lease that permits it.
//!
//! It may import `raft`, `host`, `observe`, `net` and `telemetry`.
//!
//! Read `driver/step.rs` first, and then `elector/leadership.rs`.

pub(crate) mod driver;
pub mod elector;
pub(crate) mod work;
