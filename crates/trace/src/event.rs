//! A record with its time on the corrected clock.

use std::fmt;

use serde_json::{Value, json};

use crate::moment::Moment;
use crate::{Fact, Name, Record};

/// A record with its time, corrected for clock offsets.
#[derive(Debug, Clone)]
pub struct Event {
    /// The corrected time.
    pub at: Moment,
    /// The record.
    pub record: Record,
}

impl Event {
    /// Returns the node that recorded it.
    #[must_use]
    pub fn node(&self) -> &Name {
        &self.record.who.node
    }

    /// A start that failed belongs to no process.
    pub(crate) fn has_process(&self) -> bool {
        !matches!(self.record.fact, Fact::StartFailed { .. })
    }

    /// Returns the JSON representation.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let Record { who, term, source, .. } = &self.record;
        json!({
            "at": self.at.to_string(),
            "at_unix_ns": self.at.0,
            "cluster": &*who.cluster,
            "group": &*who.group,
            "node": &*who.node,
            "incarnation": who.incarnation,
            "term": term,
            "says": self.describe(),
            "source": source.to_string(),
        })
    }

    /// Describes the fact, with the details that a chart has no room for.
    fn describe(&self) -> String {
        let Record { term, fact, .. } = &self.record;
        let told = fact.told(*term);
        match fact {
            Fact::Condition(it) if it.holds => format!("{told} (severity: {})", it.severity.code()),
            Fact::PeerLost { error: Some(error), .. } => format!("{told} (error: {error})"),
            Fact::LeaderKnown { trace_id: Some(id), .. } => {
                format!("{told} (election trace: {:032x})", **id)
            }
            _ => told,
        }
    }
}

/// `11:13:59.593  a#1  campaigns: connection to the leader lost`
impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}  {}  {}", self.at.clock(), self.record.who, self.describe())
    }
}
