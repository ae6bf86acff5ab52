//! Reads the exported spans of AI agents as [`Act`]s, and groups those into [`Request`]s.
//! [`Cascades`] finds where their errors and slowdowns began.
//!
//! ```
//! use hustings_trace::Reader;
//! use hustings_trace::agents::requests;
//!
//! let mut reader = Reader::new().with_acts();
//! reader.read("nothing", &b""[..], &mut |_| {});
//! let acts = reader.take_acts();
//! assert!(requests(&acts).is_empty());
//! ```

mod act;
mod ancestors;
mod ancestry;
mod awards;
mod bounded;
mod cascades;
mod collector;
mod conventions;
pub(super) mod costs;
pub(super) mod details;
mod election_id;
mod error_types;
pub(super) mod graph;
mod grouping;
mod intervals;
pub(super) mod losses;
mod lost_steps;
pub(super) mod notes;
mod repeated;
mod request;
mod sampling;
mod shares;
mod spool;
mod takeovers;
mod usage;
pub(super) mod worker_states;
mod workflows;

pub use act::{Act, Kind, Link};
pub(super) use act::{Relation, SpanKey};
pub(super) use ancestors::Ancestors;
pub use cascades::Cascades;
pub(super) use collector::Collector;
pub(super) use costs::Cost;
pub(super) use graph::{Edge, Graph};
pub(super) use losses::Loss;
pub(super) use notes::Notes;
pub use repeated::RepeatedStep;
pub use request::{Request, requests};
pub use shares::Shares;

/// The longest parent chain that is followed. A corrupt trace may contain a cycle.
const DEPTH_MAX: usize = 256;

/// The placeholder in reports for a name that no span records.
const UNKNOWN: &str = "(unknown)";

/// Formats a name for a report.
fn name_or_unknown(name: Option<&crate::Name>) -> String {
    name.map_or_else(|| UNKNOWN.to_owned(), ToString::to_string)
}
