//! The words that events use: roles, triggers, causes and outcomes, each with the code that traces,
//! journals and metrics carry.

use serde::{Deserialize, Serialize};

use super::CallId;
use crate::codes::codes;
use crate::message::RequestKind;

codes! {
    /// The part a node plays (paper §5.1).
    Role {
        /// Follows a leader, or waits for one.
        Follower "follower",
        /// Asks whether it would be elected (dissertation §9.6).
        PreCandidate "pre_candidate",
        /// Asks for votes.
        Candidate "candidate",
        /// Leads.
        Leader "leader",
        /// Has left for good; a restart is a new incarnation.
        Stopped "stopped",
    }
}

codes! {
    /// Why a leader's guard was revoked while it still led.
    Revocation {
        /// The user asked to resign.
        Resigning "resigning",
        /// The user asked to hand over.
        Transferring "transferring",
        /// The user asked to shut down.
        ShuttingDown "shutting_down",
        /// No quorum acknowledged in time: work was told so, and what is acknowledged later cannot
        /// take it back.
        LeaseLapsed "lease_lapsed",
        /// The work came to its end.
        WorkEnded "work_ended",
        /// The work had said nothing for longer than the user gives it.
        WorkStalled "work_stalled",
        /// A write has been under way for too long, and a member with a sound disk is in contact.
        StorageStalled "storage_stalled",
    }
}

codes! {
    /// What a round asks of the voters.
    Ballot {
        /// Whether they would vote (dissertation §9.6). Costs nobody anything (S9).
        PreVote "pre_vote",
        /// To vote, in this term.
        Vote "vote",
    }
}

impl Ballot {
    /// The kind of request that asks for it.
    #[must_use]
    pub fn kind(self) -> RequestKind {
        match self {
            Ballot::PreVote => RequestKind::PreVote,
            Ballot::Vote => RequestKind::RequestVote,
        }
    }

    /// What a request of that kind asks; `None` if it asks for no vote.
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
    /// How a round was decided.
    RoundOutcome {
        /// A quorum granted.
        Won "won",
        /// No quorum granted, or the round ended before one could.
        NotWon "not_won",
    }
}

codes! {
    /// Whether a reply counts.
    Counted {
        /// It does.
        Yes "yes",
        /// It came too late, or from a disk that has no vote.
        No "no",
    }
}

codes! {
    /// Why a node campaigns.
    Trigger {
        /// No leader was heard for the election timeout.
        ElectionTimeout "election_timeout",
        /// The connection to the leader closed and a reconnect failed.
        ConnectionLost "connection_lost",
        /// The leader resigned.
        LeaderResigned "leader_resigned",
        /// The leader handed over.
        Transfer "transfer",
        /// The node never knew a leader since its start.
        Startup "startup",
        /// The user asked.
        Manual "manual",
    }
}

codes! {
    /// How an election ended, for the node that campaigned.
    Outcome {
        /// It was elected, and its no-op was committed.
        Won "won",
        /// It was elected, and its leadership ended before its no-op was committed.
        NotEstablished "not_established",
        /// A quorum can no longer grant: another candidate has it, or may have it, or too many
        /// refused.
        Lost "lost",
        /// The votes went to several candidates, and none of them can have a quorum.
        SplitVote "split_vote",
        /// Voters that would have made the quorum granted the pre-vote, and did not vote in time.
        VotesLate "votes_late",
        /// A higher term was seen.
        HigherTerm "higher_term",
        /// A quorum would not vote for it.
        PreVoteRefused "pre_vote_refused",
        /// Too few answered.
        QuorumUnreachable "quorum_unreachable",
        /// A leader appeared before any vote was asked for, or this node voted for another.
        Superseded "superseded",
        /// The node stopped or lost its disk.
        Cancelled "cancelled",
    }
}

codes! {
    /// Why a leadership ended.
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
        /// It handed over.
        Transferred "transferred",
        /// A write failed, or was under way for too long.
        StorageStalled "storage_stalled",
        /// The process or its driver stood still past the lease.
        Paused "paused",
        /// It is no longer a member, or a later start of its disk is known.
        Removed "removed",
        /// It shut down.
        Shutdown "shutdown",
    }
}

codes! {
    /// Why a node has stopped for good.
    StopCause {
        /// It was asked to leave.
        Shutdown "shutdown",
        /// Another process runs on a copy of its disk, and started later. Started again, this one
        /// would only make that one stop: a person must give each a disk of its own.
        DuplicateNode "duplicate_node",
    }
}

codes! {
    /// Why a node no longer knows a leader.
    LossOfLeader {
        /// It was not heard for the election timeout.
        Timeout "timeout",
        /// The connection to it closed and a reconnect failed.
        ConnectionLost "connection_lost",
        /// It resigned.
        Resigned "resigned",
        /// A higher term was seen.
        HigherTerm "higher_term",
        /// This node led, and does no longer.
        SteppedDown "stepped_down",
        /// This node campaigns by order.
        Campaign "campaign",
    }
}

codes! {
    /// Why a leader transfers leadership. This set is closed;
    /// [`HandoverReason`](crate::observer::HandoverReason) is more precise.
    TransferCause {
        /// The caller of the core asked: for the user, for a failback or for a removal.
        Api "api",
        /// The node shuts down.
        Shutdown "shutdown",
        /// The application says that it is not fit to lead, or its work has failed.
        Unfit "unfit",
        /// Nobody works under this leader, and somebody would under another one.
        Idle "idle",
    }
}

/// What journals mean that do not tell it.
impl Default for TransferCause {
    fn default() -> Self {
        TransferCause::Api
    }
}

codes! {
    /// How a transfer ended.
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
    /// Something that an operator must know.
    Alarm {
        /// A message whose term is out of all proportion was refused.
        AbsurdTerm "absurd_term",
        /// A message of another cluster or group was refused.
        WrongCluster "wrong_cluster",
        /// A newer start of this node's own disk is running: this one stops.
        DuplicateNode "duplicate_node",
        /// A node speaks as an earlier start of its disk than one that is known: an older image of
        /// it was restored, or two processes run on copies of it. What it says counts for nothing
        /// until it has a new disk id, or has stopped.
        Outlived "outlived",
        /// A node that is not a member was refused.
        UnknownNode "unknown_node",
        /// A record was refused that no member listed here knows: of a stranger, or of members that
        /// this node cannot know any more. It then takes no part until it gets a new disk and the
        /// present list.
        ForeignRecord "foreign_record",
        /// A member with another timing was refused.
        DifferentTiming "different_timing",
        /// A member with a protocol version that is not understood was refused.
        UnsupportedVersion "unsupported_version",
        /// This node's disk is not the one that the record lists.
        Amnesiac "amnesiac",
        /// Two leaders of one term, or two contents of one record, were seen.
        Equivocation "equivocation",
        /// Too few members with their disks are left to admit a new disk: a person must decide.
        DiskAdmissionImpossible "disk_admission_impossible",
        /// The terms are used up.
        TermExhausted "term_exhausted",
        /// This node is not, or no longer, a member: it takes no part until a leader adds it.
        NotAMember "not_a_member",
        /// A member of this cluster asked here for another node: an address is wrong in its list.
        Misaddressed "misaddressed",
        /// A message of another cluster with the same name was refused: the two were bootstrapped
        /// separately.
        OtherBootstrap "other_bootstrap",
    }
}

/// Why the hard state is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(tag = "cause", rename_all = "snake_case")]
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
    /// A record that was learned before leading.
    Adoption,
    /// The cluster's first record.
    Bootstrap,
    /// This disk may vote from now on.
    DiskAdmission,
    /// A write failed before, or the disk got a new id: the storage starts over.
    StorageRestart,
    /// A longer promise may be given.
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
    /// Why a leader created a record.
    RecordCause {
        /// The first of its term: commits what came before (paper §8).
        NoOp "no_op",
        /// The user proclaimed a value.
        Proclaim "proclaim",
        /// A member's new disk may vote.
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
    /// What is done to the members.
    Change {
        /// A node becomes a voter.
        Add "add",
        /// A member is one no longer.
        Remove "remove",
    }
}

codes! {
    /// How a change of the members ended, for the leader that made it.
    ChangeOutcome {
        /// It is committed.
        Completed "completed",
        /// The newcomer did not answer, or was not brought up to date in time. It may be a member
        /// without a vote: adding it again goes on from there, and removing it is possible.
        TimedOut "timed_out",
        /// Leadership ended. A record of the change that was out may still be committed by a later
        /// leader.
        LeadershipEnded "leadership_ended",
    }
}
