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
        let Record { who, term, source, fact, .. } = &self.record;
        json!({
            "at": self.at.to_string(),
            "at_unix_ns": self.at.0,
            "cluster": &*who.cluster,
            "group": &*who.group,
            "node": &*who.node,
            "incarnation": who.incarnation,
            "term": term,
            "says": fact.told(*term),
            "source": source.to_string(),
        })
    }
}

/// `11:13:59.593  a#1  campaigns: connection to the leader lost`
impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Record { who, term, fact, .. } = &self.record;
        write!(f, "{}  {who}  {}", self.at.clock(), fact.told(*term))
    }
}
