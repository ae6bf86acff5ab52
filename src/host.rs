//! What a member needs from its machine: a clock, a disk, a log that cannot block, and the masking
//! of its environment's secrets.
//!
//! It may import `raft`.
//!
//! Read `storage.rs` first.

pub mod clock;
pub(crate) mod debug;
pub(crate) mod error_text;
pub(crate) mod heap;
pub mod logging;
pub(crate) mod panics;
pub(crate) mod private_files;
pub(crate) mod secrets;
pub mod storage;
pub(crate) mod sync;
