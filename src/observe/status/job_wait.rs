//! What a job waits for, as the leader's scheduler publishes it. It is not replicated.

use crate::observe::codes::WaitCode;
use crate::observe::job_table::WallTime;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct JobWait {
    pub(crate) code: WaitCode,
    pub(crate) until: Option<WallTime>,
    /// Since when it has been due, if it is held although nobody ordered that.
    pub(crate) held_since: Option<WallTime>,
}
