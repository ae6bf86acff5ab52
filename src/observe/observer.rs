//! Hooks for watching a node: an `Observer` receives its Raft events, and a `Propagator` supplies
//! the trace context of its requests.

use std::sync::Arc;

use crate::observe::conditions::ConditionNews;
use crate::raft::event::Event;
use crate::raft::message::RequestId;
use crate::raft::types::{GroupId, Time, TraceContext};

pub(crate) mod announcements;
mod collective;
pub(crate) mod command;
pub mod explain;
#[cfg(feature = "service")]
pub(crate) mod leader_log;
pub(crate) mod log;
pub(crate) mod repeats;
mod reservation;
pub(crate) mod sample;

pub use crate::observe::clock_offset::ClockOffset;
#[doc(no_inline)]
pub use crate::raft::message::{HandoverReason, STATUS_LEN_MAX};
pub(crate) use announcements::{
    ElectionTrace, InternalNotice, LateRequest, RoutineEvents, UnlistedAddresses,
};
pub(crate) use collective::Connection;
pub use collective::{CollectiveState, DiskState, MemberState};
pub(crate) use command::{UserCommand, UserCommandKind};
pub use reservation::{Reservation, Reserver};
pub(crate) use sample::{HeartbeatSample, SampleKind};

/// Receives every event of a node, in order. A closure `FnMut(&Event)` is an observer.
///
/// A member's observers share one thread, which has no Tokio runtime. An observer that blocks
/// delays the others, but no heartbeat. If thousands of notifications are queued, heartbeat samples
/// are dropped; at tens of thousands, events are too. The log and the metrics count both.
///
/// If a [`Propagator`] is set and [is tracing](Propagator::is_tracing), each outgoing request waits
/// until its `RequestSent` event has been observed, for at most a tenth of the election timeout.
/// The requests of an election do not wait under `telemetry::init` or `telemetry::tracer_provider`.
/// With a propagator, the other events of an election are delivered up to 5 ms late, so that
/// observers take no CPU time from the election.
pub trait Observer: Send + 'static {
    /// Receives an event.
    fn observe(&mut self, event: &Event);

    /// Receives a notice, which is anything other than a Raft event, such as the group's state or a
    /// condition. An observer that wraps a [`Journal`](crate::observe::journal::Journal) or `Spans` must pass on every
    /// notice, because those also record the [internal](Notice::Internal) ones.
    fn notice(&mut self, _notice: &Notice) {}

    /// Exports what a kill would lose with the open spans. Returns when to call it again. An
    /// observer that wraps `Spans` must pass this call on, and others need not implement it.
    fn export_open_spans(&mut self, _now: Time) -> Time {
        Time::NEVER
    }
}

/// A notification to an observer that is not a Raft event.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Notice {
    /// The state of the whole group as this node sees it. Comes right after `Established`, when a
    /// leader sees it change, and when the application sets another status; after the first, at
    /// most once a second.
    Collective(Box<CollectiveState>),
    /// A condition began, still lasts, or ended.
    Condition(Box<ConditionNews>),
    /// A notice for the built-in observers, such as the journal and `Spans`. Its content is not part
    /// of the API. Pass it on to an observer that yours wraps, and otherwise ignore it.
    Internal(InternalNotice),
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

    /// Returns the source of ids for elections, with which vote requests need not wait for the
    /// observers. Called once, before the first event.
    ///
    /// A propagator that wraps `Spans` passes on both this call and
    /// [`set_reservation`](Propagator::set_reservation). Others need implement neither.
    fn reserver(&mut self) -> Option<Arc<dyn Reserver>> {
        None
    }

    /// Receives the ids of the group's election, before the event from which they apply.
    fn set_reservation(&mut self, _group: &GroupId, _ids: Option<Reservation>) {}
}
