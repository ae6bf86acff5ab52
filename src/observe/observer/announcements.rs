//! The notices that only the built-in observers read.

use std::sync::Arc;
use std::time::Duration;

use super::command::UserCommand;
use super::sample::HeartbeatSample;
use crate::host::debug::debug_in_one_line;
use crate::observe::gauges::Gauges;
use crate::observe::reports::MemberReport;
use crate::raft::event::Event;
use crate::raft::message::{Identity, RequestId};
use crate::raft::types::{GroupId, NodeId, Term, TraceContext};

/// A notice for the built-in observers.
#[derive(Debug, Clone)]
pub enum InternalNotice {
    /// The gauges of a group, which the driver keeps up to date. Comes once, before the first event
    /// of the group.
    Gauges(Arc<Gauges>),
    /// A sampled heartbeat: one round in many, the first of a leadership, or one that ends a gap.
    Heartbeat(HeartbeatSample),
    /// The application asked for a campaign or a transfer. The resulting events come next.
    Command(UserCommand),
    /// A liveness report, a peer that was lost or regained, or a change of a condition.
    Report(Box<MemberReport>),
    /// The next events belong to a routine commit.
    Routine(RoutineEvents),
    /// The next event names a leader whose election was exported.
    ElectionTrace(ElectionTrace),
    /// The next events belong to a request that waited while this process was paused.
    LateRequest(LateRequest),
    /// The addresses that differ from the configured list.
    Addresses(UnlistedAddresses),
}

/// Announces a traced request that waited while this process was paused, ahead of its events.
#[derive(Debug, Clone)]
#[cfg_attr(not(feature = "telemetry"), allow(dead_code))]
pub struct LateRequest {
    pub(crate) group: GroupId,
    pub(crate) id: RequestId,
    pub(crate) context: TraceContext,
    /// The time since the request was sent, by the two members' wall clocks.
    pub(crate) age: Duration,
}

/// Announces the members' addresses that are not, or no longer, those of the configured list.
#[derive(Clone)]
#[cfg_attr(not(feature = "telemetry"), allow(dead_code))]
pub struct UnlistedAddresses(pub(crate) Arc<AddressLookup>);

type AddressLookup = dyn Fn(&NodeId) -> Option<String> + Send + Sync;

debug_in_one_line!(UnlistedAddresses);

/// Announces the exported trace of a leader's election, ahead of `Established` or `LeaderChanged`.
#[derive(Debug, Clone)]
pub struct ElectionTrace {
    pub(crate) group: GroupId,
    pub(crate) term: Term,
    pub(crate) trace_id: u128,
}

impl ElectionTrace {
    /// Returns the trace id as backends write it, if this is the election of `term`.
    pub(crate) fn id_in(&self, term: Term) -> Option<String> {
        (self.term == term).then(|| format!("{:032x}", self.trace_id))
    }
}

/// Announces that a member's next events belong to a routine commit of the job table. Journals and
/// spans summarize them. Other observers, such as metrics, need every event.
#[derive(Debug, Clone)]
pub struct RoutineEvents {
    pub(crate) who: Arc<Identity>,
    /// The sequence number of the last of them.
    pub(crate) last: u64,
}

impl RoutineEvents {
    pub(crate) fn contains(&self, event: &Event) -> bool {
        event.sequence <= self.last && event.who == self.who
    }
}
