//! Reads the journals and traces of [`hustings`] in your tests, and checks that the elections in
//! them kept the safety rules.
//!
//! Give each member a [journal](hustings::ElectorBuilder::journal), run your scenario, and shut the
//! members down. Then:
//!
//! ```no_run
//! hustings_trace::assert_trace_holds!("data/a/journal", "data/b/journal", "data/c/journal");
//! ```
//!
//! The page `properties` of the library's documentation lists the rules. This crate shares no code
//! with the election core, so its checks are independent of what they check.
//!
//! | to | use |
//! |---|---|
//! | fail a test unless the rules held | [`assert_trace_holds!`], with any [`Evidence`] |
//! | assert what a member did | a [`Reader`], which yields a [`Record`] for each [`Fact`] |
//! | see the verdict on each rule | a [`Checker`], and its [`Report`] for each group |
//! | assert what AI agents did | [`agents`] |
//! | check spans from the OpenTelemetry SDK's in-memory exporter | the feature `otel-sdk`: they are [`Evidence`], and `to_json` encodes them for a file |
//!
//! To explain or draw an incident, use the commands `hustings why` and `hustings render`.
//!
//! # Read records
//!
//! ```
//! use hustings_trace::{Fact, Reader};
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
//! # What can be read
//!
//! Recognised by content, freely mixed, each also compressed by gzip:
//! - journals, of both versions;
//! - OTLP as JSON, one export a line: what the collector's file exporter writes;
//! - responses of the Jaeger and Tempo APIs, and downloads from Jaeger's UI.
//!
//! Each may have gone through `jq` or a container's log. Other lines give [one flaw](Flaw::is_foreign).
//!
//! Records come in input order. Order a node's records by [`Record::sequence`], never by wall time.
//! Spans and journals hold different details, so many fields are optional. One event may yield
//! several records, and a span that was exported twice is read twice.
//!
//! Memory does not grow with the input: a record is emitted as soon as its cluster and its time are
//! known, and at the latest when its file ends.

#![warn(clippy::mod_module_files, clippy::too_many_lines)]

mod advice;
pub mod agents;
mod check;
mod clocks;
#[cfg(feature = "otel-sdk")]
mod collected_spans;
mod event;
mod explain;
mod fact;
mod folding;
mod founding;
mod ids;
mod input;
#[doc(hidden)]
pub mod internal;
mod jobs;
mod journal;
mod judge;
mod legacy;
mod moment;
mod name;
mod place;
mod processes;
mod render;
mod report;
mod snapshots;
mod sorting;
mod span;
mod span_reader;
mod spread;
mod time;
mod value;

use std::fmt;
use std::sync::Arc;

pub use check::{Alarm, Checker, Judgement, Missing, Outcome, Overall, Proof, Report, Verdict};
#[cfg(feature = "otel-sdk")]
pub use collected_spans::to_json;
pub use fact::{
    Ballot, Condition, Fact, JobAttempt, LogId, Peer, Progress, Role, SignOfLife, Timeout,
};
pub use founding::Founding;
pub use input::{Evidence, Reader};
pub use moment::Moment;
pub use name::Name;

use clocks::{Clocks, Offsets};
use name::{plain, printable};
use sorting::OrderBy;

/// A callback for each record or read error.
pub type Each<'e> = &'e mut dyn FnMut(Result<Record, Flaw>);

/// One event of one node, read from a journal or a span.
#[derive(Debug, Clone, PartialEq)]
pub struct Record {
    /// The process that recorded the event.
    pub who: Arc<Who>,
    /// The node's wall-clock time, in nanoseconds since 1970. `None` in a part of a journal
    /// whose events have no such time, and that lacks its `run` line.
    pub wall: Option<u64>,
    /// The node's monotonic time in nanoseconds, comparable within one process. A span may lack
    /// it, and `raft.job` always does.
    pub local: Option<u64>,
    /// The event's number in its process. Events that are not recorded also take a number.
    pub sequence: Option<u64>,
    /// The node's term after the event.
    pub term: Option<u64>,
    /// The node's role, leader and vote after the event. Journals only.
    pub state: Option<State>,
    /// The event.
    pub fact: Fact,
    /// The position in the input.
    pub source: Source,
}

/// The identity of one process of a node, in one group.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Who {
    /// The cluster.
    pub cluster: Name,
    /// The group's label, which is unique within the cluster: its name, or else its `founding`
    /// as text. Use it to show groups and to keep them apart.
    pub group: Name,
    /// The bootstrap, if the input has an earlier one of a group of the same name.
    pub founding: Option<Arc<Founding>>,
    /// The node.
    pub node: Name,
    /// The number of times that the node has started on its disk.
    pub incarnation: u64,
    /// The disk id. A span may lack it.
    pub disk: Option<u128>,
    /// A random process id, which differs even on a copy of the disk. A span may lack it.
    pub start: Option<u64>,
}

impl Who {
    /// Returns the group's name as its members know it, which all its bootstraps share.
    #[must_use]
    pub fn plain_group(&self) -> &Name {
        self.founding.as_ref().map_or(&self.group, |founding| &founding.group)
    }
}

/// Formats as `b#3`: node b, incarnation 3.
impl fmt::Display for Who {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.node, self.incarnation)
    }
}

/// A node's state after an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct State {
    /// Its role.
    pub role: Role,
    /// The leader that it knew.
    pub leader: Option<Name>,
    /// Its vote in the current term, which may not be durable yet.
    pub voted_for: Option<Name>,
}

/// The position of a record in the input.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    /// The file.
    pub file: Name,
    /// The line, from 1. For a multi-line document, its first line.
    pub line: u64,
    /// The trace id and span id, if the record came from a span. Both are 0 for a sign of life or a
    /// success that the analysis of a long history has folded and restored.
    pub span: Option<(u128, u64)>,
}

impl Source {
    fn known_span(&self) -> Option<(u128, u64)> {
        self.span.filter(|ids| *ids != (0, 0))
    }
}

/// `b.journal:812`, or `spans.json:3 trace 0af7... span b7ad...`.
impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.line)?;
        match self.known_span() {
            Some((trace, span)) => write!(f, " trace {trace:032x} span {span:016x}"),
            None => Ok(()),
        }
    }
}

/// A read error in one part of the input. Reading continues after it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Flaw {
    /// The file.
    pub file: Name,
    /// The line, from 1; 0 if the file could not be opened.
    pub line: u64,
    /// The error message.
    pub reason: String,
    /// Whether the line is truncated, as when its writer died.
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
