//! The first stage: what happened. It orders the records, and reconstructs from them the processes,
//! leaderships and runs of the work. It names no cause.

pub(super) mod agent_state;
pub(super) mod campaign;
pub(super) mod codes;
pub(super) mod conditions;
pub(super) mod contact;
pub(super) mod eras;
pub(super) mod gaps;
pub(super) mod histories;
pub(super) mod history;
pub(super) mod incident;
pub(super) mod intervals;
pub(super) mod job_failures;
pub(super) mod job_gaps;
pub(super) mod leaderships;
pub(super) mod lost_runs;
pub(super) mod members;
pub(super) mod order;
pub(super) mod phases;
pub(super) mod process;
pub(super) mod range_index;
mod replaced;
pub(super) mod requests;
pub(super) mod runs;
pub(super) mod series;
pub(super) mod state;
pub(super) mod thinned;
pub(super) mod work;

// For the later stages. Within this one, import from the file, so that a cycle shows.
pub(super) use crate::event::Event;
pub(super) use crate::moment::{Moment, iso, spoken};
pub(super) use crate::spread::{AvailabilityBounds, Spread};
pub(super) use agent_state::AgentState;
pub(super) use campaign::{Answer, Campaign, campaigns};
pub(super) use codes::{
    ElectionOutcome, JobOutcome, OrderAction, Problem, Reason, RequestsState, Trigger, Wait,
};
pub(super) use conditions::Reported;
pub(super) use contact::PendingRequests;
pub(super) use eras::Era;
pub(super) use gaps::Gap;
pub(super) use history::History;
pub(super) use incident::{Incident, IncidentKind};
pub(super) use intervals::{Interval, IntervalKind, Outage};
pub(super) use job_failures::BACKOFF_MAX;
pub(super) use lost_runs::LostRuns;
pub(super) use members::{CLOCK_ERROR, Maintenance, Members, Standby, TIMEOUT_DEFAULT};
pub(super) use phases::{
    DETECTION, ESTABLISHMENT, FORMER_LEASE, TOLERATE_PAUSES, VOTES_ON_DISK, phases, tolerated_since,
};
pub(super) use process::{Process, SILENCE_MAX};
pub(super) use range_index::RangeIndex;
pub(super) use requests::{REFUSAL_MIN, Serving};
pub(super) use runs::{End, Run};
pub(super) use series::STREAK_WITHIN;
pub(super) use state::states;
pub(super) use work::{Stretch, Work};
