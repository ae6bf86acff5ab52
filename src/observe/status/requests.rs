//! The part of a member's status that says whether it admits requests.

use serde::{Deserialize, Serialize};

/// Whether a leader with a [`Requests`](crate::guide::requests) admits
/// requests, and its *gap*: the present or last time of its term in which it admitted none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RequestsStatus {
    /// The term of the leadership. A follower reports the last one in which it led.
    pub term: u64,
    /// `admitted`, or why the member admits no requests:
    ///
    /// | code | meaning |
    /// |---|---|
    /// | `starting` | Its lease is not exclusive yet, or its first health check has not ended. |
    /// | `setting_up` | Its set-up runs. |
    /// | `check_failing` | Its health check fails. |
    /// | `check_flapping` | Its health check keeps changing its result, so it admits requests only at times. |
    /// | `stopping` | It waits for the open requests, in a handover or after a pause. |
    /// | `paused` | An operator has paused the job `requests`. |
    /// | `ended` | The job has ended, or has lost the lease. |
    pub state: String,
    /// The state that caused the gap.
    pub gap_cause: String,
    /// The error of the health check, if that caused the gap.
    pub error: Option<String>,
    /// The milliseconds since the gap began.
    pub gap_began_ago_ms: u64,
    /// The milliseconds since the gap ended; `None` while it lasts.
    pub gap_ended_ago_ms: Option<u64>,
}

/// What a member has seen of its `Requests` since it started, whether it leads or not.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OwnRequestsStatus {
    /// The number of requests that it has admitted.
    pub admitted: u64,
    /// The number of those that still hold their guard.
    pub open: u64,
    /// The number of those whose handler panicked while it held the guard.
    pub panicked: u64,
    /// The newest of those panics.
    pub last_panic: Option<String>,
    /// The error of its health check, while that fails.
    pub check_error: Option<String>,
}
