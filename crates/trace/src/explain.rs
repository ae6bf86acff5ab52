//! Explains incidents: merges the records of all members, lists the facts, and names the causes.
//!
//! ```
//! use hustings_trace::Reader;
//! use hustings_trace::internal::explain::{Histories, Wanted, review};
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
//! Every command reads a [`History`]. It lists the terms that had a leader ([eras](History::eras)),
//! the times when the group was led, leaderless or unobserved ([intervals](History::intervals)),
//! and the leader changes and member faults ([incidents](History::incidents)). A cause is inferred
//! from the records, and can be wrong. If they fit several causes, it is [unknown](Cause::Unknown).

mod diagnosis;
mod report;
mod timeline;

pub use crate::agents::worker_states::WorkerStates;
pub use crate::event::Event;
pub use crate::judge::Status;
pub use crate::moment::{Moment, spoken};
pub use crate::spread::Spread;
pub use diagnosis::cause::Cause;
pub use diagnosis::health::Health;
pub use diagnosis::impasse::{Impasse, ImpasseKind, impasses};
pub use diagnosis::workers::WorkerState;
pub use report::explanation::{Explanation, Wanted};
pub use report::finding::{Diagnosis, Finding};
pub(super) use report::lines::Form;
pub(super) use report::review::Reviewer;
pub use report::review::{Review, explain, review};
pub use report::slo::{Judged, Objective, ObjectiveVerdict};
pub use report::stats::{Stats, stats};
pub use report::task_stats::TaskStats;
pub(super) use report::words::named_jobs;
pub use report::wrap::wrapped;
pub use timeline::agent_state::AgentState;
pub(super) use timeline::campaign::{Answer, Campaign, Round, Vote, campaigns};
pub(super) use timeline::codes::{
    ElectionOutcome, JobOutcome, OrderAction, Problem, Reason, Trigger,
};
pub use timeline::eras::Era;
pub(super) use timeline::gaps::Gap;
pub use timeline::histories::Histories;
pub use timeline::history::{History, eras, incidents};
pub use timeline::incident::{Incident, IncidentKind};
pub use timeline::intervals::{Interval, IntervalKind, Outage};
pub(super) use timeline::members::CLOCK_ERROR;
pub(super) use timeline::phases::phases;
pub use timeline::state::{MemberState, states};
pub(super) use timeline::work::Work;
