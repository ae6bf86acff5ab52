//! Why a leader hands over, as its events record it and as its requests tell the followers.

use serde::{Deserialize, Serialize};

use crate::raft::codes::codes;

codes! {
    /// The reason for which a leader gives up leadership that it could have kept.
    #[non_exhaustive]
    HandoverReason {
        /// Its work failed or stalled.
        Failure "failure",
        /// Its work ended without an error, or its `Leadership` was dropped.
        Finished "finished",
        /// An operator drained the leader: told it to run no work.
        Drain "drain",
        /// The leader is a witness: a member that votes, and never runs work.
        Witness "witness",
        /// A member with a higher priority is back.
        Failback "failback",
        /// The leader is about to be removed from the cluster.
        Removal "removal",
        /// The leader is shutting down.
        Shutdown "shutdown",
        /// An operator or the application asked for a transfer or a resignation.
        Request "request",
        /// The application is not waiting to lead on this member, but is on another.
        Idle "idle",
        /// The application reports that it is not healthy enough to lead.
        Unfit "unfit",
        /// A write to its storage hangs.
        Storage "storage",
        /// The member leads more than its share of the groups.
        Balance "balance",
        /// A client of the socket of `hustings run` left unasked, as a recycled worker does.
        Released "released",
        /// Its records do not reach the voters, although its heartbeats do.
        CommitStalled "commit_stalled",
    }
}

impl HandoverReason {
    #[cfg(feature = "telemetry")]
    pub(crate) const CODES: [&str; Self::ALL.len()] = {
        let mut codes = [""; Self::ALL.len()];
        let mut at = 0;
        while at < codes.len() {
            codes[at] = Self::ALL[at].code();
            at += 1;
        }
        codes
    };
}

/// The reason for a handover, as a leader sends it to its followers. They record it, so that it is
/// known when the leader's own journal is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HandoverNote {
    /// The leader's reason.
    pub reason: HandoverReason,
    /// Whether the failure was a stall.
    pub has_stalled: bool,
}

impl HandoverNote {
    const STALL: &str = "stall";

    pub(crate) fn code(self) -> &'static str {
        if self.has_stalled { Self::STALL } else { self.reason.code() }
    }

    /// Returns `None` for an unknown code, which a later release may send.
    pub(crate) fn parse(code: &[u8]) -> Option<HandoverNote> {
        let plain = HandoverReason::ALL.iter().map(|reason| (*reason, false));
        let mut notes = plain
            .chain([(HandoverReason::Failure, true)])
            .map(|(reason, has_stalled)| HandoverNote { reason, has_stalled });
        notes.find(|note| note.code().as_bytes() == code)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_handover_code_is_parsed_and_unknown_ones_are_not() {
        let parsed = |code: &str| HandoverNote::parse(code.as_bytes()).map(HandoverNote::code);
        for code in HandoverReason::ALL.iter().map(|reason| reason.code()).chain(["stall"]) {
            assert_eq!(parsed(code), Some(code));
        }
        assert_eq!(parsed("later"), None);
    }
}
