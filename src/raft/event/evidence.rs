//! The details in events that explain an election's outcome, or the end of a leadership.

use serde::{Deserialize, Serialize};

use super::LossOfLeader;
use crate::raft::message::{CallError, Reason};
use crate::raft::types::{NodeId, Term, Time};

/// A leader that this node no longer recognizes, with its term, the last contact and the cause.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LostLeader {
    /// The former leader.
    pub leader: NodeId,
    /// The term that it led.
    pub term: Term,
    /// The time of the last accepted contact with it.
    pub last_contact: Time,
    /// The reason why it was lost.
    pub cause: LossOfLeader,
}

/// The context of an election for one candidate: the previous leader, the votes, and who beat it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct ElectionEvidence {
    /// The previous leader.
    pub lost: Option<LostLeader>,
    /// The other voters' answers in the last round.
    pub votes: Vec<Vote>,
    /// The node that won the term instead, if known.
    pub lost_to: Option<NodeId>,
}

/// One voter's answer to a candidate.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Vote {
    /// The voter.
    pub voter: NodeId,
    /// Its answer.
    pub answer: VoterAnswer,
}

/// A voter's answer, or the reason why there was none.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum VoterAnswer {
    /// The voter granted the request.
    Granted,
    /// The voter refused the request.
    Refused {
        /// The reason for the refusal.
        reason: Reason,
        /// The candidate that it voted for, if that is the reason and the reply named one.
        voted_for: Option<NodeId>,
    },
    /// The voter answered the pre-vote, but not the vote request.
    Late,
    /// The call failed.
    Failed {
        /// The reason for the failure.
        error: CallError,
    },
    /// No reply arrived.
    Missing,
}

/// A leader's last contact with a voter.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LastContact {
    /// The voter.
    pub voter: NodeId,
    /// The send time of the newest heartbeat that the voter acknowledged; `None` if there was none.
    pub at: Option<Time>,
}
