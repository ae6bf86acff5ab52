//! Explains incidents: merges the records of all members, finds the cause, and gives advice. *The
//! evidence* is all records that were read. An *era* is a term that had a leader.
//!
//! ```
//! use hustings::trace::Reader;
//! use hustings::trace::explain::{Histories, Wanted, review};
//!
//! let (mut reader, mut histories) = (Reader::new(), Histories::default());
//! reader.read("planner.journal", &b""[..], &mut |read| {
//!     if let Ok(record) = read {
//!         histories.add(record);
//!     }
//! });
//! for history in histories.finish() {
//!     match review(&history, Wanted::Newest) {
//!         Ok(review) => println!("{}", review.brief()),
//!         Err(reason) => println!("{reason}"),
//!     }
//! }
//! ```
//!
//! A [`History`] is the one model under every command: its [eras](History::eras),
//! [intervals](History::intervals) and [incidents](History::incidents). A cause is named only where
//! the evidence excludes its rivals; otherwise it is [unknown](Cause::Unknown), with the candidates.

mod agent_state;
mod applications;
mod campaign;
mod cause;
mod context;
mod diagnose;
mod dropped;
mod eras;
mod event;
mod explanation;
mod health;
mod history;
mod impasse;
mod incident;
mod intervals;
mod jobs;
mod links;
mod member_faults;
mod members;
mod moment;
mod pauses;
mod phases;
mod review;
mod runs;
mod slo;
mod spread;
mod state;
mod stats;
mod subject;
mod work;
mod work_causes;
mod workers;

use super::name::plain;
use super::{
    Ballot, Clocks, Evidence, Fact, Flaw, Name, Offsets, Reader, Record, Role, SignOfLife, Source,
};
pub use agent_state::AgentState;
pub(super) use campaign::{Answer, Campaign, Round, Vote, campaigns};
pub use cause::{Cause, Diagnosis, Finding};
pub use eras::Era;
pub use event::Event;
pub use explanation::{Explanation, Wanted};
pub use health::{Health, Status};
pub use history::{Histories, History, eras};
pub use impasse::{Impasse, ImpasseKind, impasses};
pub use incident::{Incident, IncidentKind, incidents};
pub use intervals::{Interval, IntervalKind, Outage};
pub use moment::{Moment, spoken};
pub(super) use phases::phases;
pub use review::{Review, explain, review};
pub use slo::{Judged, Objective, ObjectiveVerdict};
pub use spread::Spread;
pub use state::{MemberState, states};
pub use stats::{Stats, stats};
pub(super) use work::Work;
pub use workers::{WorkerState, WorkerStates};
