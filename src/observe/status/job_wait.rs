//! What a job waits for, as the leader's scheduler publishes it. It is not replicated.

use crate::observe::job_table::WallTime;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct JobWait {
    pub(crate) code: WaitCode,
    pub(crate) until: Option<WallTime>,
    /// Since when it has been due, if it is held although nobody ordered that.
    pub(crate) held_since: Option<WallTime>,
}

/// [`JobStatus::waits_for`](crate::status::JobStatus::waits_for) explains each.
#[derive(Debug, Clone, Copy, PartialEq)]
#[cfg_attr(not(feature = "jobs"), allow(dead_code))]
pub(crate) enum WaitCode {
    DueTime,
    Backoff,
    Resume,
    Commit,
    Handover,
    Move,
    Clock,
    Turn,
    Member,
    StuckAttempt,
    Lease,
    Table,
}

impl WaitCode {
    pub(crate) fn code(self) -> &'static str {
        match self {
            WaitCode::DueTime => "due_time",
            WaitCode::Backoff => "backoff",
            WaitCode::Resume => "resume",
            WaitCode::Commit => "commit",
            WaitCode::Handover => "handover",
            WaitCode::Move => "move",
            WaitCode::Clock => "clock",
            WaitCode::Turn => "turn",
            WaitCode::Member => "member",
            WaitCode::StuckAttempt => "stuck_attempt",
            WaitCode::Lease => "lease",
            WaitCode::Table => "table",
        }
    }
}
