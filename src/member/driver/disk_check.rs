//! The writer thread's reports on the health of the disk.
//!
//! A stable group writes nothing, so a slow or hung disk would go unnoticed until the next vote. An
//! idle writer (`writer.rs`) therefore calls `Storage::verify` periodically. The Raft core times
//! only its own writes, so such calls are reported to the driver's loop with this type.

use std::time::Duration;

/// A report that concerns all groups.
#[derive(Debug, Clone, Copy)]
pub(crate) enum DiskCheck {
    /// The periodic check took this long.
    Took(Duration),
    /// A call has not returned within this time. The watchdog thread sends this for the writer.
    Hangs(Duration),
    /// The call that hung has returned.
    Resumed,
}
