//! Parses a journal: a node's events as JSON lines. A *run* is one process lifetime of a node.

use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use super::{JOURNAL_VERSION, JournalError, Repeated, version_1};
use crate::host::clock::Anchor;
use crate::raft::event::Event;
use crate::raft::message::Identity;
use crate::raft::types::{
    ClusterHash, ClusterId, DiskId, GroupId, Incarnation, NodeId, Time, nanos,
};

/// The longest line that is read, in bytes: twice an event that names all members at the maximum
/// name length. Bounds memory, as a parsed list of short names takes up to four times its text.
pub(super) const LINE_MAX: u64 = 128 * 1024;

/// A line of a journal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Line {
    /// A header: a node started in a group, read its clocks again, or made a report.
    Run(Run),
    /// An event.
    Event(Box<Event>),
    /// A count of repeated events that were not written.
    Repeated(Repeated),
    /// The number of events and reports that are missing here.
    Dropped(u64),
}

/// A header that identifies the node whose events follow, and maps its clock to wall-clock time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The library version that wrote the journal.
    pub library: String,
    /// The protocol version that it speaks.
    pub protocol: u16,
    /// The cluster.
    pub cluster: ClusterId,
    /// The hash of the cluster's first record; 0 while none is known.
    pub cluster_hash: ClusterHash,
    /// The group.
    pub group: GroupId,
    /// The node.
    pub node: NodeId,
    /// The node's disk id.
    pub disk: DiskId,
    /// How many times the node has started on that disk.
    pub incarnation: Incarnation,
    /// The wall clock, in nanoseconds since 1970.
    pub wall_unix_ns: u64,
    /// The node's clock at that moment.
    pub at: Time,
}

impl Run {
    pub(super) fn new(who: &Identity, anchor: Anchor) -> Run {
        let wall = anchor.wall.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Run {
            library: env!("CARGO_PKG_VERSION").to_owned(),
            protocol: who.version,
            cluster: who.cluster.clone(),
            cluster_hash: who.cluster_hash,
            group: who.group.clone(),
            node: who.node.clone(),
            disk: who.disk,
            incarnation: who.incarnation,
            wall_unix_ns: nanos(wall),
            at: anchor.at,
        }
    }

    /// Returns this header's paired clock readings, which convert event times to wall-clock time.
    #[must_use]
    pub fn anchor(&self) -> Anchor {
        let wall = SystemTime::UNIX_EPOCH.checked_add(Duration::from_nanos(self.wall_unix_ns));
        Anchor { wall: wall.unwrap_or(SystemTime::UNIX_EPOCH), at: self.at }
    }
}

/// Opens the journal at `path`, and returns an iterator over its lines. A malformed line yields an
/// `Err`, and the iterator continues with the next line.
///
/// # Errors
/// [`JournalError::Open`].
pub fn read(path: impl AsRef<Path>) -> Result<Reader<BufReader<File>>, JournalError> {
    let file = path.as_ref().display().to_string();
    match File::open(path) {
        Ok(opened) => Ok(read_from(file, BufReader::new(opened))),
        Err(source) => Err(JournalError::Open { file, source }),
    }
}

/// Reads a journal from any buffered reader; `file` names it in errors.
pub fn read_from<R: BufRead>(file: impl Into<String>, from: R) -> Reader<R> {
    Reader { file: file.into(), from, line: 0, is_done: false, bytes: Vec::new() }
}

/// An iterator over the lines of a journal.
#[derive(Debug)]
pub struct Reader<R> {
    file: String,
    from: R,
    line: u64,
    is_done: bool,
    bytes: Vec<u8>,
}

impl<R: BufRead> Iterator for Reader<R> {
    type Item = Result<Line, JournalError>;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.is_done {
            self.line += 1;
            self.bytes.clear();
            let (file, line) = (self.file.clone(), self.line);
            match self.from.by_ref().take(LINE_MAX).read_until(b'\n', &mut self.bytes) {
                Ok(0) => self.is_done = true,
                Ok(_) if self.bytes.trim_ascii().is_empty() => {}
                Ok(read) if read as u64 == LINE_MAX && !self.bytes.ends_with(b"\n") => {
                    self.is_done = true;
                    let reason = format!("is longer than {LINE_MAX} bytes: not a journal");
                    return Some(Err(JournalError::Malformed { file, line, reason }));
                }
                Ok(_) => return Some(parse(&self.bytes).map_err(|error| error.at(file, line))),
                Err(source) => {
                    self.is_done = true;
                    return Some(Err(JournalError::Read { file, line, source }));
                }
            }
        }
        None
    }
}

#[derive(Deserialize)]
struct Head {
    v: Option<u64>,
}

/// The content of a line. Unknown fields are ignored, here and in the event.
#[derive(Deserialize)]
struct Body {
    run: Option<Run>,
    event: Option<Box<Event>>,
    repeated: Option<Repeated>,
    dropped: Option<u64>,
}

enum ParseError {
    Torn(usize),
    Version(u64),
    Malformed(String),
}

impl ParseError {
    fn at(self, file: String, line: u64) -> JournalError {
        match self {
            ParseError::Torn(len) => JournalError::Torn { file, line, len },
            ParseError::Version(found) => JournalError::Version { file, line, found },
            ParseError::Malformed(reason) => JournalError::Malformed { file, line, reason },
        }
    }
}

fn parse(bytes: &[u8]) -> Result<Line, ParseError> {
    let text = bytes.trim_ascii();
    let invalid = |error: serde_json::Error| {
        // Incomplete JSON is an interrupted write. Other invalid JSON was never a journal line.
        if error.is_eof() {
            ParseError::Torn(text.len())
        } else {
            ParseError::Malformed(format!("is not a journal line: {error}"))
        }
    };

    let head: Head = serde_json::from_slice(text).map_err(invalid)?;
    let body: Body = match head.v {
        Some(JOURNAL_VERSION) => serde_json::from_slice(text).map_err(invalid)?,
        Some(version_1::VERSION) => {
            let mut line = serde_json::from_slice(text).map_err(invalid)?;
            version_1::upgrade(&mut line);
            serde_json::from_value(line).map_err(invalid)?
        }
        Some(found) => return Err(ParseError::Version(found)),
        None => return Err(ParseError::Malformed("has no version: not a journal line".to_owned())),
    };

    match body {
        Body { run: Some(run), .. } => Ok(Line::Run(run)),
        Body { event: Some(event), .. } => Ok(Line::Event(event)),
        Body { repeated: Some(repeated), .. } => Ok(Line::Repeated(repeated)),
        Body { dropped: Some(dropped), .. } => Ok(Line::Dropped(dropped)),
        Body { .. } => {
            Err(ParseError::Malformed("is not a known kind of journal entry".to_owned()))
        }
    }
}
