//! Former names of this module's items.

use super::{
    DriverGauges, Gauges, HeartbeatSample, Propagator, SampleKind, UserCommand, UserCommandKind,
};
use crate::raft::message::RequestId;
use crate::raft::types::{GroupId, TraceContext};

/// The former name of `observer::explain`.
#[doc(hidden)]
#[deprecated(note = "use `observer::explain`")]
pub mod recent {
    pub use crate::observe::observer::explain::{
        Answered, Asked, CAPACITY, Campaign, Decided, ElectionSummary, Establishing,
        GivenAnswer as Given, Perspective as Part, Phase, PhaseName, Question, Recent, Round,
    };
}

/// A propagator that sends no trace context.
#[deprecated(note = "set no propagator instead")]
#[derive(Debug, Clone, Copy, Default)]
pub struct NoPropagator;

impl Propagator for NoPropagator {
    fn request(&mut self, _: &GroupId, _: RequestId) -> TraceContext {
        TraceContext::NONE
    }

    fn election(&mut self, _: &GroupId) -> TraceContext {
        TraceContext::NONE
    }
}

/// The former name of `Gauges`.
#[doc(hidden)]
#[deprecated(note = "use `Gauges`")]
pub type Vitals = Gauges;

/// The former name of `DriverGauges`.
#[doc(hidden)]
#[deprecated(note = "use `DriverGauges`")]
pub type Workload = DriverGauges;

/// The former name of `HeartbeatSample`.
#[doc(hidden)]
#[deprecated(note = "use `HeartbeatSample`")]
pub type Beat = HeartbeatSample;

/// The former name of `SampleKind`.
#[doc(hidden)]
#[deprecated(note = "use `SampleKind`")]
pub type BeatKind = SampleKind;

/// The former name of `UserCommand`.
#[doc(hidden)]
#[deprecated(note = "use `UserCommand`")]
pub type Order = UserCommand;

/// The former name of `UserCommandKind`.
#[doc(hidden)]
#[deprecated(note = "use `UserCommandKind`")]
pub type OrderKind = UserCommandKind;
