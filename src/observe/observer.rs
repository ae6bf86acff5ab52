//! Hooks for watching a node: an `Observer` receives its Raft events, and a `Propagator` supplies
//! the trace context of its requests.

use std::sync::Arc;
use std::time::Duration;

use crate::host::debug::debug_in_one_line;
use crate::raft::event::Event;
use crate::raft::message::{Identity, RequestId};
use crate::raft::types::{GroupId, NodeId, Term, Time, TraceContext};

mod collective;
mod command;
pub mod condition;
pub mod explain;
mod gauges;
pub(crate) mod job_wait;
mod jobs;
pub mod journal;
#[cfg(feature = "service")]
pub(crate) mod leader_log;
mod lifecycle;
pub mod log;
mod pace;
mod peers;
mod progress;
mod repeats;
pub(crate) mod report;
pub(crate) mod requests;
mod reservation;
mod sample;
mod work;

#[doc(no_inline)]
pub use crate::raft::message::{HandoverReason, STATUS_LEN_MAX};
pub(crate) use collective::Connection;
pub use collective::{CollectiveState, DiskState, MemberState};
pub use command::{UserCommand, UserCommandKind};
#[doc(no_inline)]
pub use condition::{
    Condition, ConditionKind, ConditionNews, ConditionStage, PeerCause, PeerState, Severity,
};
#[cfg(feature = "telemetry")]
pub(crate) use gauges::TelemetryProbe;
pub use gauges::{DriverGauges, Gauges, Lag, ObserverBacklog, Traffic};
pub(crate) use jobs::{JobProblem, JobSummary, StoredTable};
pub use lifecycle::{WorkFailure, WorkState};
pub use peers::{PeerGauges, Peers};
#[doc(hidden)]
pub use progress::Progress;
pub use report::{JobAttempt, MemberReport, PeerContact, ReportKind, SignOfLife};
pub use reservation::{Reservation, Reserver};
pub use sample::{ClockOffset, HeartbeatSample, SampleKind};
pub use work::RunningWork;
pub(crate) use work::{
    ApplicationFault, CommandSummary, FailedRun, Liveness, SilentWork, WorkSummary,
};

/// Receives every event of a node, in order. A closure `FnMut(&Event)` is an observer.
///
/// A member's observers share one thread, which has no Tokio runtime. An observer that blocks
/// delays the others, but no heartbeat. If thousands of notifications are queued, heartbeat samples
/// are dropped; at tens of thousands, events are too. [`ObserverBacklog`] counts both.
///
/// If a [`Propagator`] is set and [is tracing](Propagator::is_tracing), each outgoing request waits
/// until its `RequestSent` event has been observed, for at most a tenth of the election timeout.
/// The requests of an election do not wait under `telemetry::init` or `telemetry::tracer_provider`.
/// With a propagator, the other events of an election are delivered up to 5 ms late, so that
/// observers take no CPU time from the election.
pub trait Observer: Send + 'static {
    /// Receives an event.
    fn observe(&mut self, event: &Event);

    /// Receives a notice, which is anything other than a Raft event: gauges, sampled heartbeats,
    /// user commands, the group's state, conditions and liveness reports. Most observers need none
    /// of them.
    fn notice(&mut self, _notice: &Notice) {}

    /// Exports what a kill would lose with the open spans. Returns when to call it again.
    #[doc(hidden)]
    fn export_open_spans(&mut self, _now: Time) -> Time {
        Time::NEVER
    }
}

/// A notification to an observer that is not a Raft event.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Notice {
    /// The gauges of a group, which the driver keeps up to date. Comes once, before the first event
    /// of the group.
    Gauges(Arc<Gauges>),
    /// A sampled heartbeat: one round in many, the first of a leadership, or one that ends a gap.
    Heartbeat(HeartbeatSample),
    /// The application asked for a campaign or a transfer. The resulting events come next.
    Command(UserCommand),
    /// The state of the whole group as this node sees it. Comes right after `Established`, when a
    /// leader sees it change, and when the application sets another status; after the first, at
    /// most once a second.
    Collective(Box<CollectiveState>),
    /// A condition began, still lasts, or ended.
    Condition(Box<ConditionNews>),
    /// A liveness report, a peer that was lost or regained, or a change of a condition. An observer
    /// that wraps a [`Journal`](journal::Journal) or `Spans` must pass it on.
    Report(Box<MemberReport>),
    #[doc(hidden)]
    Routine(RoutineEvents),
    #[doc(hidden)]
    ElectionTrace(ElectionTrace),
    #[doc(hidden)]
    LateRequest(LateRequest),
    #[doc(hidden)]
    Addresses(UnlistedAddresses),
}

/// Announces a traced request that waited while this process was paused, ahead of its events.
#[doc(hidden)]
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
#[doc(hidden)]
#[derive(Clone)]
#[cfg_attr(not(feature = "telemetry"), allow(dead_code))]
pub struct UnlistedAddresses(pub(crate) Arc<AddressLookup>);

type AddressLookup = dyn Fn(&NodeId) -> Option<String> + Send + Sync;

debug_in_one_line!(UnlistedAddresses);

/// Announces the exported trace of a leader's election, ahead of `Established` or `LeaderChanged`.
#[doc(hidden)]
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
#[doc(hidden)]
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

impl<F: FnMut(&Event) + Send + 'static> Observer for F {
    fn observe(&mut self, event: &Event) {
        self(event);
    }
}

/// Supplies the trace context of outgoing requests. It is called on the observers' thread, after
/// they have seen the request's `RequestSent` event or heartbeat sample.
///
/// A request waits at most a tenth of the election timeout for its context (a heartbeat, 2 ms), and
/// is then sent without one. Later requests have none either, until the observers have caught up.
/// Only those of a handover wait again.
pub trait Propagator: Send + 'static {
    /// Returns the context of the request that a
    /// [`RequestSent`](crate::event::EventKind::RequestSent) event announced.
    fn request(&mut self, group: &GroupId, id: RequestId) -> TraceContext;

    /// The context of this node's newest election in the group. A leader sends it to its followers.
    fn election(&mut self, group: &GroupId) -> TraceContext;

    /// Whether requests of the group get a context at present. While this is `false` they leave
    /// at once, without one. The first requests of an election or a hand-over still wait, so that
    /// a propagator that has begun to trace misses none of it. Asked again for each request that
    /// an event or a heartbeat sample announces.
    fn is_tracing(&mut self, _group: &GroupId) -> bool {
        true
    }

    /// Returns the source of ids for elections. Called once, before the first event.
    #[doc(hidden)]
    fn reserver(&mut self) -> Option<Arc<dyn Reserver>> {
        None
    }

    /// Receives the ids of the group's election, before the event from which they apply.
    #[doc(hidden)]
    fn set_reservation(&mut self, _group: &GroupId, _ids: Option<Reservation>) {}
}
