//! Trace and span ids that are agreed before an election, so that its vote requests need not wait for
//! the observers' thread. The OpenTelemetry API takes no ids: this needs a provider whose id generator
//! is ours.

use crate::message::RequestId;
use crate::types::TraceContext;

/// The ids of a node's next election.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reservation {
    pub(crate) trace_id: u128,
    /// The sequence number of the `ElectionStarted` before it, or 0. An older reservation is void.
    pub(crate) after: u64,
}

impl Reservation {
    pub(crate) fn election(self) -> TraceContext {
        self.span(0)
    }

    /// Of a request that a round of the election begins with.
    pub(crate) fn request(self, id: RequestId) -> TraceContext {
        self.span(id.0.wrapping_add(1))
    }

    fn span(self, number: u64) -> TraceContext {
        // An odd factor gives each number an id of its own.
        let span_id = ((self.trace_id >> 64) as u64 ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        TraceContext { trace_id: self.trace_id, span_id: span_id.max(1), flags: 1 }
    }
}
