//! Exported traces, read back: what a journal, a collector's file, Jaeger or Tempo prove about
//! elections, in one form.
//!
//! Everything here stands alone. It shares no code with the machine whose traces it reads, and a
//! test holds it to that: a checker that shared code with the accused would prove nothing.
//!
//! ```
//! use hustings::trace::{Fact, Reader};
//!
//! let journal = r#"{"v":2,"event":{"at":7,"sequence":1,"who":{"cluster":"planner","group":"main","node":"b",
//!     "incarnation":3},"term":4,"role":"leader","leader":"b","voted_for":"b",
//!     "kind":{"event":"elected","barrier":{"secs":0,"nanos":0}}},"wall_unix_ns":1800000000000000000}"#.replace('\n', "");
//! let mut leaders = Vec::new();
//! Reader::new().read("planner.journal", journal.as_bytes(), &mut |read| match read {
//!     Ok(record) if matches!(record.fact, Fact::Elected { .. }) => leaders.push((record.term, record.who)),
//!     Ok(_) => {}
//!     Err(flaw) => panic!("{flaw}"),
//! });
//! assert_eq!(leaders[0].0, Some(4));
//! assert_eq!(leaders[0].1.node, "b");
//! ```
//!
//! [`render`] draws what was read, for people.
//!
//! # What can be read
//!
//! Recognised by content, freely mixed, each also compressed by gzip:
//! - journals, of both versions;
//! - OTLP as JSON, one export a line: what the collector's file exporter writes;
//! - what the APIs of Jaeger and Tempo answer, and what Jaeger's page downloads.
//!
//! Each may have gone through `jq` or a container's log. Other lines give [one flaw](Flaw::is_foreign).
//!
//! Records come in the order of the input. That of a node is [`Record::sequence`]; wall clocks
//! order nothing. Spans and journals differ in what they tell, so that many fields are optional;
//! the same event may be told by several records, and one that was exported twice comes twice.
//!
//! Memory does not grow with the input: a record is given away as soon as its cluster and its time
//! are known, and at the latest when its file ends.

pub mod agents;
mod check;
mod clocks;
pub mod explain;
mod fact;
mod input;
mod journal;
mod name;
mod place;
mod processes;
pub mod render;
mod report;
mod span;
mod span_reader;
mod time;
mod value;

use std::fmt;
use std::sync::Arc;

pub use check::{
    Alarm, BallotCast, Ballots, Checker, Format, Judgement, Missing, Outcome, Overall, Proof,
    Report, Verdict,
};
pub use clocks::{Clocks, Offset, Offsets};
pub use fact::{Ballot, Fact, LogId, Peer, Role, SignOfLife, Timeout};
pub use input::{Evidence, Reader};
pub use name::{Name, printable};

/// Whoever takes what is read.
pub type Each<'e> = &'e mut dyn FnMut(Result<Record, Flaw>);

/// One thing that a trace tells of one node.
#[derive(Debug, Clone, PartialEq)]
pub struct Record {
    /// The start of the node that tells it.
    pub who: Arc<Who>,
    /// When, by the wall clock of the node: nanoseconds since 1970. `None` in a part of an older
    /// journal that lacks its `run` line.
    pub wall: Option<u64>,
    /// When, by the node's own clock, in nanoseconds: journals only. It is never set, and comparable
    /// within one start of the node.
    pub local: Option<u64>,
    /// Rises by one with each event of a start of a node, whether it is told or not.
    pub sequence: Option<u64>,
    /// The term of the node after it.
    pub term: Option<u64>,
    /// What else the node was after it: journals only.
    pub state: Option<State>,
    /// What happened.
    pub fact: Fact,
    /// Where it was read.
    pub source: Source,
}

/// A start of a node in a group.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Who {
    /// The cluster.
    pub cluster: Name,
    /// The group.
    pub group: Name,
    /// The node.
    pub node: Name,
    /// Counts the starts of the node on its disk.
    pub incarnation: u64,
    /// The disk. Older spans name none.
    pub disk: Option<u128>,
    /// A random number that tells this start from any other, also from one on a copy of the disk.
    /// Older spans name none.
    pub start: Option<u64>,
}

/// `b#3`: the third start of b.
impl fmt::Display for Who {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.node, self.incarnation)
    }
}

/// What a node was after an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct State {
    /// Its role.
    pub role: Role,
    /// The leader that it knew.
    pub leader: Option<Name>,
    /// Its vote in the term, as decided in memory.
    pub voted_for: Option<Name>,
}

/// Where a record was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    /// The file.
    pub file: Name,
    /// The line, from 1; where the whole file is one document, that of its beginning.
    pub line: u64,
    /// The trace and the span that tell it.
    pub span: Option<(u128, u64)>,
}

/// `b.journal:812`, or `spans.json:3 trace 0af7... span b7ad...`.
impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.line)?;
        match self.span {
            Some((trace, span)) => write!(f, " trace {trace:032x} span {span:016x}"),
            None => Ok(()),
        }
    }
}

/// A part of the input that cannot be used. The rest is read all the same.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Flaw {
    /// The file.
    pub file: Name,
    /// The line, from 1; 0 if the file could not be opened.
    pub line: u64,
    /// What is wrong with it.
    pub reason: String,
    /// The line breaks off: it was being written when its writer died.
    pub torn: bool,
}

impl fmt::Display for Flaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => write!(f, "{}: {}", self.file, self.reason),
            line => write!(f, "{}:{line}: {}", self.file, self.reason),
        }
    }
}

impl std::error::Error for Flaw {}
