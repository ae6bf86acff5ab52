//! Names the part of a trace to draw, and the reasons why there may be no such part.

use crate::time::When;

/// The part of a trace to draw.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// Everything.
    All,
    /// The election of a term.
    Term(u64),
    /// A time, with every election that overlaps it.
    At(When),
}

/// The error when there is nothing to draw.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Nothing {
    /// The input has no election events.
    #[error("there are no election events")]
    Empty,
    /// No record has a wall time, because the journals' first lines are missing.
    #[error("no event has a time: the journal's first line, which records the time, is missing")]
    Untimed,
    /// Nobody campaigned in that term.
    #[error("there is no election of term {term}{}", other_terms(.known.as_ref()))]
    Term {
        /// The requested term.
        term: u64,
        /// The terms that have an election: the first and the last.
        known: Option<(u64, u64)>,
    },
    /// The requested time is outside the trace.
    #[error("no events at that time: the trace covers {known}")]
    At {
        /// The time range of the trace, as text.
        known: String,
    },
}

/// The end of the message for a term without an election, which names the `known` terms.
fn other_terms(known: Option<&(u64, u64)>) -> String {
    match known {
        Some((first, last)) => format!(": there are terms {first} to {last}"),
        None => ", nor of any other".to_owned(),
    }
}
