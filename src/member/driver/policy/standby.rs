//! Members on standby, which vote but never run the application's work: those that an operator has
//! drained, and witnesses. Also how the leader recognises them.

use std::fmt;
use std::sync::Arc;

use crate::observe::observer::{HandoverReason, MemberState};
use crate::raft::message::{STATUS_LEN_MAX, Willingness};
use crate::raft::types::truncated;

/// Why a member runs no work, whatever its application wants.
///
/// The leader learns it from the member's [`Willingness`]. Release 0.1.0 uses `Idle`
/// and a status text that begins with a mark, such as `[drained]`, so that is still supported.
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
    pub(crate) fn of(member: &MemberState) -> Option<Standby> {
        Standby::read(member.willingness, member.status.as_deref())
    }

    /// Recognises a standby from the willingness and the status text that a member has sent.
    pub(crate) fn read(willingness: Option<Willingness>, status: Option<&str>) -> Option<Standby> {
        match willingness? {
            Willingness::Drained => Some(Standby::Drained),
            Willingness::Witness => Some(Standby::Witness),
            Willingness::Idle => Standby::marked_in(status?),
            _ => None,
        }
    }

    fn marked_in(status: &str) -> Option<Standby> {
        let (code, _) = status.strip_prefix('[')?.split_once(']')?;
        [Standby::Drained, Standby::Witness].into_iter().find(|standby| standby.code() == code)
    }

    /// Returns the status text to send, given the application's `own`. On standby it begins with
    /// the mark. Otherwise, an `own` text that looks like a mark gets a leading space.
    pub(crate) fn status(standby: Option<Standby>, own: Option<&Arc<str>>) -> Option<Arc<str>> {
        let text = match (standby, own) {
            (Some(standby), _) => format!("[{}] {}", standby.code(), own.map_or("", |own| own)),
            (None, Some(own)) if Standby::marked_in(own).is_some() => format!(" {own}"),
            (None, _) => return own.cloned(),
        };
        Some(truncated(&text, STATUS_LEN_MAX).trim_end().into())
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

    fn code(self) -> &'static str {
        self.willingness().code()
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
