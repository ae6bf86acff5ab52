//! The heartbeats that observers see: one round in many, a leader's first, and those after a gap.

use std::sync::Arc;
use std::time::Duration;

use crate::observe::clock_offset::ClockOffset;
use crate::raft::message::{CallError, Identity, RequestId, Verdict};
use crate::raft::types::{NodeId, Term, Time, TraceContext};

/// One step, such as a request or a reply, of a heartbeat round. Observers receive these steps only
/// for a sample of the rounds; the other rounds cost nothing to observe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeartbeatSample {
    /// The time, on the node's clock.
    pub at: Time,
    /// The reporting node.
    pub who: Arc<Identity>,
    /// The term.
    pub term: Term,
    /// The step.
    pub kind: SampleKind,
}

/// The steps of a sampled heartbeat round.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum SampleKind {
    /// As leader: a round is about to be sent. Its requests follow.
    Round {
        /// The number of the round within this leadership, from 1.
        number: u64,
        /// The longest preceding silence of a follower, if one was silent for more than two
        /// heartbeats and has just been heard again.
        gap: Option<Duration>,
    },
    /// A request of the round is about to be sent.
    Sent {
        /// The request.
        id: RequestId,
        /// The recipient.
        to: NodeId,
    },
    /// A follower replied.
    Answered {
        /// The request.
        id: RequestId,
        /// The follower.
        from: NodeId,
        /// The verdict.
        verdict: Verdict,
        /// The follower's processing time, on its own clock.
        processing_time: Duration,
        /// The time from the request to the reply.
        round_trip: Duration,
        /// The offset of the follower's wall clock from this node's, if it reported its time.
        clock_offset: Option<ClockOffset>,
    },
    /// A request got no reply.
    Failed {
        /// The request.
        id: RequestId,
        /// The recipient.
        to: NodeId,
        /// The error.
        error: CallError,
    },
    /// As follower: a heartbeat was answered.
    Received {
        /// The leader.
        from: NodeId,
        /// The request.
        id: RequestId,
        /// Its trace context; none if the leader did not sample it.
        context: TraceContext,
        /// This node's verdict.
        verdict: Verdict,
        /// The time since the previous heartbeat of this leader and term; `None` for the first.
        interval: Option<Duration>,
        /// Whether `interval` exceeds two heartbeat intervals.
        ends_gap: bool,
    },
}
