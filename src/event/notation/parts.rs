//! Parts of sentences.

use std::fmt;

use crate::event::{LastContact, PersistCause, Revocation};
use crate::record::RecordId;
use crate::types::{Millis, NodeId, Term, Time, TraceContext};

/// How long ago, or when if the present is unknown. `last heard` takes an *ago*, a duration does
/// not.
pub(super) struct Ago {
    pub(super) what: &'static str,
    pub(super) then: Time,
    pub(super) now: Option<Time>,
}

impl fmt::Display for Ago {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(now) = self.now else {
            return write!(f, "{} at {}", self.what, self.then);
        };
        let ago = if self.what == "last heard" { " ago" } else { "" };
        write!(f, "{} {}{ago}", self.what, Millis(now.since(self.then)))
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

/// What the user asked for is told by what follows.
pub(super) struct InvoluntaryCause(pub(super) Revocation);

impl fmt::Display for InvoluntaryCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Revocation::Resigning | Revocation::Transferring | Revocation::ShuttingDown => Ok(()),
            cause => write!(f, ": {cause}"),
        }
    }
}

/// `record 2 of T3`: its index, and the term in which it was created.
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

/// Whose acknowledgements were missing, and since when.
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
                    write!(f, " ({})", Ago { what: "last heard", then: *then, now: self.now })?;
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

/// Text of the outside, with line breaks and control characters escaped: an event stays one line.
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
