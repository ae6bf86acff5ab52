//! Trace and span ids reserved as an election starts, so that its vote requests need not wait for the
//! observers' thread. The OpenTelemetry API accepts no ids, so this needs our id generator.

use crate::raft::event::Event;
use crate::raft::message::RequestId;
use crate::raft::types::TraceContext;

/// The part of a [`Propagator`](super::Propagator) that the member's event loop calls. It never
/// waits for the observers. `Spans` supplies the only implementation.
pub trait Reserver: Send + Sync {
    /// Returns ids for the election that has `started`, if the tracer provider accepts them.
    fn reserve(&self, started: &Event) -> Option<Reservation>;

    /// Whether an election beyond the rate limit is traced after all, as the term has `advanced`.
    fn samples_term(&self, advanced: &Event) -> bool;

    /// Resets the rate limit, which is meant for campaigns that elect nobody.
    fn record_leader(&self, changed: &Event);

    /// Reports a vote request that had no reserved ids, and left without a context.
    fn warn_of_missed_context(&self);
}

/// The trace and span ids reserved for an election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reservation {
    pub(crate) trace_id: u128,
    /// False while the election is beyond the rate limit.
    pub(crate) is_sampled: bool,
}

impl Reservation {
    pub(crate) fn election(self) -> TraceContext {
        self.span(0)
    }

    pub(crate) fn request(self, id: RequestId) -> TraceContext {
        self.span(id.0.wrapping_add(1))
    }

    fn span(self, number: u64) -> TraceContext {
        // Multiplying by an odd factor is a bijection, so each number gets a distinct id.
        let span_id = ((self.trace_id >> 64) as u64 ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        TraceContext {
            trace_id: self.trace_id,
            span_id: span_id.max(1),
            flags: self.is_sampled.into(),
        }
    }
}
