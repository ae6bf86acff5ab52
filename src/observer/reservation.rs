//! Trace and span ids reserved before an election, so that its vote requests need not wait for the
//! observers' thread. The OpenTelemetry API accepts no ids, so this needs our id generator.

use crate::message::RequestId;
use crate::types::TraceContext;

/// The trace and span ids reserved for a node's next election.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reservation {
    pub(crate) trace_id: u128,
    /// The sequence number of the previous `ElectionStarted`, or 0. Detects a stale reservation.
    pub(crate) after: u64,
}

impl Reservation {
    pub(crate) fn election(self) -> TraceContext {
        self.span(0)
    }

    /// Returns the context of one of the requests that open a round of the election.
    pub(crate) fn request(self, id: RequestId) -> TraceContext {
        self.span(id.0.wrapping_add(1))
    }

    fn span(self, number: u64) -> TraceContext {
        // Multiplying by an odd factor is a bijection, so each number gets a distinct id.
        let span_id = ((self.trace_id >> 64) as u64 ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        TraceContext { trace_id: self.trace_id, span_id: span_id.max(1), flags: 1 }
    }
}
