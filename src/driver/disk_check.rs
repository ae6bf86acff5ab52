//! The writer thread's reports on storage calls that no core has requested.

use std::time::Duration;

/// A report that concerns all groups.
#[derive(Debug, Clone, Copy)]
pub(crate) enum DiskCheck {
    /// The periodic check took this long.
    Took(Duration),
    /// A call has not returned within this time.
    Hangs(Duration),
    /// The call that hung has returned.
    Resumed,
}
