//! What a member reports about itself: events for observers, the journal, conditions and its status.
//!
//! | part | job |
//! |---|---|
//! | `observer` | the hooks that receive events and notices, and the built-in log and explanations |
//! | `journal` | writes events and reports to a file |
//! | `conditions` | lasting problems, such as a lost quorum |
//! | `reports` | the declared records of liveness, peers, conditions and work |
//! | `gauges` | the live values that metrics read |
//! | `status` | the member's answer to an operator |
//! | `job_table`, `work_state` | the state of jobs and of the work, which those parts show |
//! | `clock_offset`, `telemetry_status` | values that several of those parts hold |
//!
//! It may import `raft` and `host`. The tables `conditions` and `reports` do no I/O.
//!
//! Read `observer.rs` first.

mod clock_offset;
pub(crate) mod code;
pub(crate) mod codes;
pub mod conditions;
pub(crate) mod gauges;
#[cfg_attr(not(feature = "jobs"), allow(dead_code, reason = "such a build only reads the table"))]
pub(crate) mod job_table;
pub mod journal;
pub(crate) mod observer;
#[cfg_attr(not(feature = "telemetry"), allow(dead_code, reason = "such a build has no spans"))]
pub(crate) mod reports;
pub mod status;
mod telemetry_status;
pub(crate) mod work_state;
