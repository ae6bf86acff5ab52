//! `Display` helpers for the fragments of an event's description.

use std::fmt;

use crate::raft::event::{LastContact, PersistCause, Revocation};
use crate::raft::record::RecordId;
use crate::raft::types::{Millis, NodeId, Term, Time, TraceContext};

/// The words around a past time, and around the duration since then.
#[derive(Clone, Copy)]
pub(super) struct Phrase {
    before_time: &'static str,
    around_duration: [&'static str; 2],
}

impl Phrase {
    pub(super) const FOR: Phrase = Phrase { before_time: "since", around_duration: ["for", ""] };
    pub(super) const LAST_HEARD: Phrase =
        Phrase { before_time: "last heard at", around_duration: ["last heard", " ago"] };
    pub(super) const LEADERLESS: Phrase =
        Phrase { before_time: "leaderless since", around_duration: ["leaderless", ""] };
    pub(super) const LED: Phrase =
        Phrase { before_time: "led since", around_duration: ["led for", ""] };
}

/// Displays `what` with the time since `then`, or with `then` itself if `now` is unknown.
pub(super) struct Ago {
    pub(super) what: Phrase,
    pub(super) then: Time,
    pub(super) now: Option<Time>,
}

impl fmt::Display for Ago {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Phrase { before_time, around_duration: [before, after] } = self.what;
        match self.now {
            Some(now) => write!(f, "{before} {}{after}", Millis(now.since(self.then))),
            None => write!(f, "{before_time} {}", self.then),
        }
    }
}

pub(super) struct OfTerm(pub(super) Option<Term>);

impl fmt::Display for OfTerm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.map_or(Ok(()), |term| write!(f, " of {term}"))
    }
}

pub(super) struct UnderTerm(pub(super) Option<Term>);

impl fmt::Display for UnderTerm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.map_or(Ok(()), |term| write!(f, " under {term}"))
    }
}

pub(super) struct WorkRunning(pub(super) bool);

impl fmt::Display for WorkRunning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0 { ", work still runs" } else { "" })
    }
}

/// Displays a revocation's cause, unless the user requested it: the following events show that.
pub(super) struct InvoluntaryCause(pub(super) Revocation);

impl fmt::Display for InvoluntaryCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Revocation::Resigning | Revocation::Transferring | Revocation::ShuttingDown => Ok(()),
            cause => write!(f, ": {cause}"),
        }
    }
}

/// Displays a record's index and term: `record 2 of T3`.
pub(super) struct Record(pub(super) RecordId);

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "record {} of {}", self.0.index, self.0.term)
    }
}

pub(super) struct LastRecord(pub(super) Option<RecordId>);

impl fmt::Display for LastRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(record) => write!(f, ", last {}", Record(record)),
            None => f.write_str(", no record"),
        }
    }
}

pub(super) struct TraceId<'a>(pub(super) &'a TraceContext);

impl fmt::Display for TraceId<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_valid() { write!(f, " trace {:032x}", self.0.trace_id) } else { Ok(()) }
    }
}

pub(super) struct NodeList<'a>(pub(super) &'a [NodeId]);

impl fmt::Display for NodeList<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_list(f, self.0, " ")
    }
}

pub(super) struct CauseList<'a>(pub(super) &'a [PersistCause]);

impl fmt::Display for CauseList<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_list(f, self.0, ", ")
    }
}

/// Displays the voters that did not acknowledge, each with its last contact.
pub(super) struct MissingAcks<'a> {
    pub(super) voters: &'a [LastContact],
    pub(super) now: Option<Time>,
}

impl fmt::Display for MissingAcks<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, LastContact { voter, at: contact }) in self.voters.iter().enumerate() {
            write!(f, "{}{voter}", if at == 0 { ", not acknowledged by " } else { ", " })?;
            match contact {
                Some(then) => {
                    write!(
                        f,
                        " ({})",
                        Ago { what: Phrase::LAST_HEARD, then: *then, now: self.now }
                    )?;
                }
                None => f.write_str(" (never heard)")?,
            }
        }
        Ok(())
    }
}

pub(super) fn write_list<T: fmt::Display>(
    f: &mut fmt::Formatter<'_>,
    items: &[T],
    separator: &str,
) -> fmt::Result {
    for (at, item) in items.iter().enumerate() {
        if at > 0 {
            f.write_str(separator)?;
        }
        write!(f, "{item}")?;
    }
    Ok(())
}

/// Displays untrusted text with control characters escaped, so that an event stays on one line.
pub(super) struct OneLine<'a>(pub(super) &'a str);

impl fmt::Display for OneLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for c in self.0.chars() {
            if c.is_control() {
                write!(f, "{}", c.escape_default())?;
            } else {
                write!(f, "{c}")?;
            }
        }
        Ok(())
    }
}

/// Describes the time before the election of `term`, for a node that has lost no leader. Any term
/// but the first may follow a leader from before the node's start.
pub(super) fn no_former_leader(term: Option<Term>) -> &'static str {
    if term == Some(Term(1)) { "no leader before" } else { "no leader since its start" }
}
