//! What a member needs from its machine: a clock, a disk, and a log that cannot block.
//!
//! It may import `raft`.
//!
//! Read `storage.rs` first.

pub mod clock;
pub(crate) mod debug;
pub(crate) mod heap;
pub mod logging;
pub(crate) mod panics;
pub(crate) mod private_files;
pub mod storage;
pub(crate) mod sync;
