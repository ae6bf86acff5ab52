//! The part of a member's status that says whether it admits requests.

use serde::{Deserialize, Serialize};

use crate::observe::code::Code;
use crate::observe::codes::RequestsCode;

/// Whether a leader with a [`Requests`](crate::guide::requests) admits
/// requests, and its *gap*: the present or last time of its term in which it admitted none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RequestsStatus {
    /// The term of the leadership. A follower reports the last one in which it led.
    pub term: u64,
    /// Whether the member admits requests, and if not, why.
    pub state: Code<RequestsCode>,
    /// The state that caused the gap.
    pub gap_cause: Code<RequestsCode>,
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
