//! Explains incidents: joins what all members tell, finds what broke, and says why and what to do.
//!
//! ```
//! use hustings::trace::Reader;
//! use hustings::trace::explain::{Histories, Wanted, explain};
//!
//! let (mut reader, mut histories) = (Reader::new(), Histories::default());
//! reader.read("planner.journal", &b""[..], &mut |read| {
//!     if let Ok(record) = read {
//!         histories.add(record);
//!     }
//! });
//! for history in histories.finish() {
//!     match explain(&history, Wanted::Newest) {
//!         Ok(explanation) => println!("{}", explanation.brief()),
//!         Err(reason) => println!("{reason}"),
//!     }
//! }
//! ```
//!
//! A cause that the evidence does not carry stays [unknown](Cause::Unknown).

mod account;
mod agent_state;
mod campaign;
mod cause;
mod diagnose;
mod eras;
mod history;
mod impasse;
mod incident;
mod moment;
mod scene;
mod slo;
mod spread;
mod state;
mod stats;

use super::{Ballot, Clocks, Evidence, Fact, Flaw, Name, Offsets, Reader, Record, Role, Source};
pub use account::{Explanation, Wanted, explain};
pub use agent_state::AgentState;
pub use cause::{Cause, Diagnosis};
pub use eras::{Era, eras};
pub use history::{Event, Histories, History};
pub use impasse::{Impasse, ImpasseKind, impasses};
pub use incident::{Incident, IncidentKind, incidents};
pub use moment::{Moment, spoken};
pub use slo::{Judged, Objective};
pub use spread::Spread;
pub use state::{MemberState, states};
pub use stats::{Stats, stats};
