//! Members on standby, which vote but never run the application's work: those that an operator has
//! drained, and witnesses. Also how the leader recognises them.

use std::fmt;

use crate::observe::observer::HandoverReason;
use crate::raft::message::Willingness;

/// Why a member runs no work, whatever its application wants.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standby {
    Drained,
    Witness,
}

/// Why a leader runs no work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NoWork {
    Standby(Standby),
    /// Its work has finished, and it keeps leadership.
    Finished,
    /// No call waits for leadership.
    Unwanted,
}

impl Standby {
    /// Recognises a standby from the willingness that a member has sent.
    pub(crate) fn of(willingness: Option<Willingness>) -> Option<Standby> {
        match willingness? {
            Willingness::Drained => Some(Standby::Drained),
            Willingness::Witness => Some(Standby::Witness),
            _ => None,
        }
    }

    pub(crate) fn willingness(self) -> Willingness {
        match self {
            Standby::Drained => Willingness::Drained,
            Standby::Witness => Willingness::Witness,
        }
    }

    pub(crate) fn reason(self) -> HandoverReason {
        match self {
            Standby::Drained => HandoverReason::Drain,
            Standby::Witness => HandoverReason::Witness,
        }
    }
}

/// Completes the phrase "it is".
impl fmt::Display for Standby {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Standby::Drained => "drained",
            Standby::Witness => "a witness",
        })
    }
}
