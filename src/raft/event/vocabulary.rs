//! The enums in events (roles, triggers, causes, outcomes), each with its stable code.

use serde::{Deserialize, Serialize};

use super::CallId;
use crate::raft::codes::codes;
use crate::raft::message::RequestKind;

codes! {
    /// A node's Raft role (paper §5.1).
    Role {
        /// Follows a leader, or waits for one.
        Follower "follower",
        /// Asks whether it would be elected (dissertation §9.6).
        PreCandidate "pre_candidate",
        /// Asks for votes.
        Candidate "candidate",
        /// Sends heartbeats and replicates the record.
        Leader "leader",
        /// Has stopped permanently; a restart is a new incarnation.
        Stopped "stopped",
    }
}

codes! {
    /// Why a node that was still leader revoked its application's permission to act as leader.
    #[non_exhaustive]
    Revocation {
        /// The user asked to resign.
        Resigning "resigning",
        /// The user asked to hand over.
        Transferring "transferring",
        /// The user asked to shut down.
        ShuttingDown "shutting_down",
        /// No quorum acknowledged in time. The work was notified; later acknowledgements cannot
        /// undo that.
        LeaseLapsed "lease_lapsed",
        /// The work ended.
        WorkEnded "work_ended",
        /// The work reported no progress within the limit that the user set.
        WorkStalled "work_stalled",
        /// A write has stalled, and a member with a healthy disk is in contact.
        StorageStalled "storage_stalled",
    }
}

codes! {
    /// The kind of a round: pre-vote or vote.
    Ballot {
        /// Asks whether the voters would vote (dissertation §9.6). Changes no node's state.
        PreVote "pre_vote",
        /// Asks for votes in the current term.
        Vote "vote",
    }
}

impl Ballot {
    /// Returns the request kind a candidate sends in this round: `PreVote` or `RequestVote`.
    #[must_use]
    pub fn kind(self) -> RequestKind {
        match self {
            Ballot::PreVote => RequestKind::PreVote,
            Ballot::Vote => RequestKind::RequestVote,
        }
    }

    /// Returns the ballot for a kind of request; `None` unless it is a pre-vote or a vote.
    #[must_use]
    pub fn of(kind: RequestKind) -> Option<Ballot> {
        match kind {
            RequestKind::PreVote => Some(Ballot::PreVote),
            RequestKind::RequestVote => Some(Ballot::Vote),
            RequestKind::AppendEntries | RequestKind::TimeoutNow | RequestKind::Resign => None,
        }
    }
}

codes! {
    /// The outcome of a round of pre-votes or votes.
    RoundOutcome {
        /// A quorum granted.
        Won "won",
        /// No quorum granted, or the round ended before one could.
        NotWon "not_won",
    }
}

codes! {
    /// Whether a reply was counted towards a quorum.
    Counted {
        /// The reply was counted.
        Yes "yes",
        /// The reply came too late, repeated a granted vote, or came from an outdated start.
        No "no",
    }
}

codes! {
    /// Why a node campaigns.
    #[non_exhaustive]
    Trigger {
        /// No leader was heard for the election timeout.
        ElectionTimeout "election_timeout",
        /// The connection to the leader closed and a reconnect failed.
        ConnectionLost "connection_lost",
        /// The leader resigned.
        LeaderResigned "leader_resigned",
        /// The leader handed over.
        Transfer "transfer",
        /// The node has known no leader since it started.
        Startup "startup",
        /// The user requested a campaign.
        Manual "manual",
    }
}

codes! {
    /// The outcome of an election, for the node that campaigned.
    #[non_exhaustive]
    Outcome {
        /// The node was elected, and its no-op was committed.
        Won "won",
        /// The node was elected, and its leadership ended before its no-op was committed.
        NotEstablished "not_established",
        /// A quorum is no longer possible: another candidate has or may have one, or too many
        /// voters refused.
        Lost "lost",
        /// The votes went to several candidates, and none of them can have a quorum.
        SplitVote "split_vote",
        /// Voters that would have made the quorum granted the pre-vote, and did not vote in time.
        VotesLate "votes_late",
        /// A higher term was seen.
        HigherTerm "higher_term",
        /// The pre-vote showed that no quorum would vote for the node.
        PreVoteRefused "pre_vote_refused",
        /// Too few voters answered.
        QuorumUnreachable "quorum_unreachable",
        /// A leader appeared before any vote was asked for, or this node voted for another.
        Superseded "superseded",
        /// The node stopped or lost its disk.
        Cancelled "cancelled",
    }
}

codes! {
    /// Why a leadership ended.
    #[non_exhaustive]
    LeadershipEnd {
        /// No quorum acknowledged in time.
        #[serde(alias = "quorum_lost")]
        LeaseLapsed "lease_lapsed",
        /// The no-op was not committed within an election timeout.
        NotEstablished "not_established",
        /// A higher term was seen.
        HigherTerm "higher_term",
        /// The user resigned.
        Resigned "resigned",
        /// The leader transferred leadership.
        Transferred "transferred",
        /// A write failed or stalled.
        StorageStalled "storage_stalled",
        /// The process or its driver was paused until after the lease expired.
        Paused "paused",
        /// The node is no longer a member, or runs on an outdated copy of its disk.
        Removed "removed",
        /// The node shut down.
        Shutdown "shutdown",
    }
}

codes! {
    /// Why a node has stopped for good.
    StopCause {
        /// The node was asked to shut down.
        Shutdown "shutdown",
        /// Another process started later on a copy of this node's disk. Restarting this node would
        /// only stop the other one: an operator must give each its own disk.
        DuplicateNode "duplicate_node",
    }
}

codes! {
    /// Why a node no longer knows a leader.
    #[non_exhaustive]
    LossOfLeader {
        /// The leader was not heard from for the election timeout.
        Timeout "timeout",
        /// The connection to the leader closed and a reconnect failed.
        ConnectionLost "connection_lost",
        /// The leader resigned.
        Resigned "resigned",
        /// A higher term was seen.
        HigherTerm "higher_term",
        /// This node was the leader, and stepped down.
        SteppedDown "stepped_down",
        /// This node was told to campaign.
        Campaign "campaign",
    }
}

codes! {
    /// Why a leader transfers leadership. This set is closed;
    /// [`HandoverReason`](crate::observer::HandoverReason) is more precise.
    #[non_exhaustive]
    TransferCause {
        /// The state machine's caller requested it: for the user, for a failback or for a removal.
        Api "api",
        /// The node shuts down.
        Shutdown "shutdown",
        /// The application says that it is not fit to lead, or its work has failed.
        Unfit "unfit",
        /// This leader runs no work, and another member would.
        Idle "idle",
    }
}

/// The cause assumed for journals that do not record one.
impl Default for TransferCause {
    fn default() -> Self {
        TransferCause::Api
    }
}

codes! {
    /// The outcome of a leadership transfer.
    #[non_exhaustive]
    TransferOutcome {
        /// Another node leads.
        Completed "completed",
        /// The successor could not be brought up to date in time; this node still leads.
        CalledOff "called_off",
        /// The successor did not take over; this node has resigned.
        Failed "failed",
    }
}

codes! {
    /// A fault that an operator must know about.
    #[non_exhaustive]
    Alarm {
        /// A message with an implausibly high term was refused.
        AbsurdTerm "absurd_term",
        /// A message of another cluster or group was refused.
        WrongCluster "wrong_cluster",
        /// Another process started later on a copy of this node's disk, and still runs: this one
        /// stops.
        DuplicateNode "duplicate_node",
        /// A node runs on an outdated copy of its disk: an older image was restored, or two
        /// processes run on copies of the disk. Its messages are refused until it has a new disk
        /// id, or has stopped. A node also raises this for a disk that the record has replaced.
        Outlived "outlived",
        /// A node that is not a member was refused.
        UnknownNode "unknown_node",
        /// A record was refused that is invalid, or that no member known to this node confirms.
        /// Either the sender is not a member, or the membership has changed too much for this node
        /// to verify. In that case the node takes no part until it gets a new disk and the current
        /// member list.
        ForeignRecord "foreign_record",
        /// A member with another timing was refused.
        DifferentTiming "different_timing",
        /// A member with a protocol version that is not understood was refused.
        UnsupportedVersion "unsupported_version",
        /// This node's disk is not the one that the record lists.
        Amnesiac "amnesiac",
        /// Two leaders of one term, or two contents of one record, were seen.
        Equivocation "equivocation",
        /// Too few members still have their disks to admit a new disk: an operator must intervene.
        DiskAdmissionImpossible "disk_admission_impossible",
        /// The term has reached its maximum.
        TermExhausted "term_exhausted",
        /// This node is not, or no longer, a member: it takes no part until a leader adds it.
        NotAMember "not_a_member",
        /// A message meant for another node of this cluster arrived here: a peer address is wrong.
        Misaddressed "misaddressed",
        /// A message of another cluster with the same name was refused: the two were bootstrapped
        /// separately.
        OtherBootstrap "other_bootstrap",
    }
}

/// Why a node writes its persistent state (term, vote and membership record) to disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(tag = "cause", rename_all = "snake_case")]
#[non_exhaustive]
pub enum PersistCause {
    /// A vote that this inbound call waits for.
    Vote {
        /// The call.
        call: CallId,
    },
    /// The candidate's own vote.
    OwnVote,
    /// A record that this inbound call waits for.
    Record {
        /// The call.
        call: CallId,
    },
    /// The leader's own copy of a record that it created.
    OwnRecord,
    /// A newer record adopted from a voter before leading.
    Adoption,
    /// The cluster's first record.
    Bootstrap,
    /// The admission of this disk, which may vote from now on.
    DiskAdmission,
    /// The storage is rewritten, after a failed write or because the disk got a new id.
    StorageRestart,
    /// A change of the longest lease grant that this node may give.
    PromiseMax,
    /// A higher term was seen.
    Term,
}

impl PersistCause {
    /// The stable name, as in traces.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            PersistCause::Vote { .. } => "vote",
            PersistCause::OwnVote => "own_vote",
            PersistCause::Record { .. } => "record",
            PersistCause::OwnRecord => "own_record",
            PersistCause::Adoption => "adoption",
            PersistCause::Bootstrap => "bootstrap",
            PersistCause::DiskAdmission => "disk_admission",
            PersistCause::StorageRestart => "storage_restart",
            PersistCause::PromiseMax => "promise_max",
            PersistCause::Term => "term",
        }
    }
}

codes! {
    /// Why a leader created a membership record, the single entry of the replicated log.
    #[non_exhaustive]
    RecordCause {
        /// The no-op that begins a term, and commits earlier records (paper §8).
        NoOp "no_op",
        /// The user proclaimed a value.
        Proclaim "proclaim",
        /// A member's new disk is admitted, so that it may vote.
        DiskAdmission "disk_admission",
        /// A node becomes a member without a vote.
        AddNonVoter "add_non_voter",
        /// A member without a vote becomes a voter.
        AddVoter "add_voter",
        /// A member is removed.
        Remove "remove",
    }
}

codes! {
    /// The kind of a membership change.
    Change {
        /// Adds a node as a voter.
        Add "add",
        /// Removes a member.
        Remove "remove",
    }
}

codes! {
    /// The result of a membership change, as seen by the leader that made it.
    #[non_exhaustive]
    ChangeOutcome {
        /// The change is committed.
        Completed "completed",
        /// The new node did not answer, or did not catch up in time. It may remain a non-voting
        /// member: add it again to resume, or remove it.
        TimedOut "timed_out",
        /// Leadership ended. A later leader may still commit a record of the change that was
        /// already sent.
        LeadershipEnded "leadership_ended",
    }
}
