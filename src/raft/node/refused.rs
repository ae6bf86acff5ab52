//! The errors for refused handovers and membership changes.

/// The reason why a leadership transfer cannot begin. Nothing was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TransferRefused {
    /// This node does not lead, or has not yet committed an entry in its term.
    #[error("this node does not lead")]
    NotLeader,
    /// The leader is already handing over or resigning.
    #[error("a handover is already in progress")]
    InProgress,
    /// The successor is not a voter, or is this node.
    #[error("the successor is not another voter")]
    NotAVoter,
    /// No successor is in contact.
    #[error("no successor is in contact")]
    NoSuccessor,
    /// The successor still runs work from a former term, so it could not start new work.
    #[error("the successor still runs work from an earlier term")]
    WorkRunning,
}

/// The reason why a membership change cannot begin. Nothing was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MembershipRefused {
    /// This node does not lead, or has not yet committed an entry in its term: ask the leader.
    #[error("this node does not lead")]
    NotLeader,
    /// A former leader's lease has not expired yet: retry shortly.
    #[error("the leader is still waiting for the former leader's lease to expire")]
    NotExclusive,
    /// Another change is under way, or leadership is being given up.
    #[error("another membership change or a handover is in progress")]
    InProgress,
    /// The members keep no state on disk (volatile), and rebuild the membership from their
    /// configuration.
    #[error(
        "members of a volatile cluster cannot be changed: change the peer list of every member instead"
    )]
    Volatile,
    /// The node is already a voter.
    #[error("the node is a member already")]
    AlreadyMember,
    /// The node is not a member.
    #[error("the node is not a member")]
    NotAMember,
    /// There would be too many members.
    #[error("the cluster has the maximum number of members")]
    TooMany,
    /// The node is the leader itself: hand over first, and ask the new leader.
    #[error("the leader cannot remove itself: hand over first")]
    IsLeader,
    /// Too few of the remaining voters are in contact to form a quorum and keep a leader.
    #[error("too few of the remaining voters are in contact")]
    WouldLoseQuorum,
}

impl MembershipRefused {
    /// Returns a stable, machine-readable code, such as `not_leader`.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            MembershipRefused::NotLeader => "not_leader",
            MembershipRefused::NotExclusive => "not_exclusive",
            MembershipRefused::InProgress => "in_progress",
            MembershipRefused::Volatile => "volatile",
            MembershipRefused::AlreadyMember => "already_member",
            MembershipRefused::NotAMember => "not_a_member",
            MembershipRefused::TooMany => "too_many",
            MembershipRefused::IsLeader => "is_leader",
            MembershipRefused::WouldLoseQuorum => "would_lose_quorum",
        }
    }
}
