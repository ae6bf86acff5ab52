//! The errors of the elector's API: one enum for each operation.

use crate::host::error_text;
use crate::host::panics::panic_message;
use crate::host::secrets::without_passwords;
use crate::host::storage::StorageError;
use crate::member::work::loss_cause::LossCause;
use crate::member::work::poll::BoxError;
use crate::net::transport::TransportError;
use crate::observe::conditions::PeerState;
use crate::observe::journal::JournalError;
use crate::raft::codes::codes;
use crate::raft::config::ConfigError;
use crate::raft::node::{MembershipRefused, TransferRefused};
use crate::raft::types::error_marker::GivenUp;
use crate::raft::types::{GroupId, NameError, NodeId};

/// A `main` that returns an error prints its `Debug`, so that shows the message and its advice.
macro_rules! debug_as_display {
    ($($error:ident)*) => {$(
        impl std::fmt::Debug for $error {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Display::fmt(self, f)
            }
        }
    )*};
}

debug_as_display!(StartError LeadError ResignError StatusError TransferError ProclaimError MembershipError);

/// Returns the end of a "does not lead" message, which names the leader.
pub(crate) fn leader_hint(leader: &Option<NodeId>) -> String {
    match leader {
        Some(leader) => format!(": the leader is {leader}"),
        None => ", and no leader is known".to_owned(),
    }
}

/// The error of starting an elector. After it, no election runs and no port is open.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A required setting is missing.
    #[error("{what} is missing: {advice}")]
    Missing {
        /// The setting.
        what: &'static str,
        /// Advice on how to set it.
        advice: &'static str,
    },
    /// A name cannot be used.
    #[error("{what}: {source}")]
    Name {
        /// The kind of name: cluster, group, node or peer.
        what: &'static str,
        /// The reason why the name is invalid.
        source: NameError,
    },
    /// Two groups of a member have the same name. Nothing was started.
    #[error("the group {0} is named twice")]
    GroupTwice(GroupId),
    /// The value of a setting exceeds its length limit.
    #[error("{what}: {len} bytes exceed the maximum of {max}")]
    TooLong {
        /// The setting.
        what: &'static str,
        /// Its length, in bytes.
        len: usize,
        /// The limit, in bytes.
        max: usize,
    },
    /// The configuration contradicts itself.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The stored state cannot be read or written. The stored count of starts may have been raised.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The transport failed to listen. The stored count of starts (the incarnation) was raised.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// The journal cannot be written. Nothing was started.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// A thread or the async runtime of the election loop failed to start.
    #[error("the driver could not be started: {0}")]
    Driver(String),
    /// The member list does not have the size that `expect_members` demands. No state was written.
    #[error(
        "expect_members is {expected}, but the member list is {listed:?}: list the same {expected} members on every \
         replica, this one included. A member that is added to an existing cluster needs .join_existing()"
    )]
    MemberCount {
        /// The expected number of members.
        expected: usize,
        /// The member list.
        listed: Vec<NodeId>,
    },
    /// The member list names only this member, which has no stored cluster. It has started none.
    #[error(
        "the member list names only this member, {node}, which has no stored cluster. Each replica with such a list \
         would start a cluster of its own, and all would lead. List all members, or set expect_members to 1 if one \
         member is intended"
    )]
    OnlyMember {
        /// This member.
        node: NodeId,
    },
    /// This member's name is not that of a pod of its `StatefulSet`. No state was written.
    #[error(
        "{name:?} is not the name of a pod, NAME-ORDINAL with an ordinal from {first_ordinal} on: set \
         .first_ordinal(..) to the StatefulSet's ordinals.start, and HOSTNAME or .node(..) to the pod's name"
    )]
    NotAPod {
        /// The name from `HOSTNAME` or `node`.
        name: String,
        /// The lowest ordinal of the set.
        first_ordinal: u32,
    },
}

codes! {
    impl StartError {
        Missing => "missing_setting",
        Name => "bad_name",
        GroupTwice => "group_twice",
        TooLong => "too_long",
        Config(error) => error.code(),
        Storage(error) => error.code(),
        Transport => "transport",
        Journal(error) => error.code(),
        Driver => "driver",
        MemberCount => "member_count",
        OnlyMember => "only_member",
        NotAPod => "not_a_pod",
    }
}

impl StartError {
    pub(super) fn from_spawn_error(error: &std::io::Error) -> StartError {
        StartError::Driver(error.to_string())
    }

    pub(super) fn from_panic(panic: &(dyn std::any::Any + Send)) -> StartError {
        StartError::Driver(without_passwords(&panic_message(panic)))
    }
}

/// Wraps an error after which the work must not be restarted:
/// [`Elector::while_leader_until`](crate::elector::Elector::while_leader_until) leaves the cluster
/// and returns the inner error. In a scheduled job it ends only that run, without a retry.
///
/// ```
/// # use hustings::elector::{BoxError, GiveUp};
/// # fn migrate() -> Result<(), std::io::Error> { Ok(()) }
/// fn work() -> Result<(), BoxError> {
///     migrate().map_err(GiveUp::new)?; // no other member would do better
///     Ok(())
/// }
/// # work().unwrap();
/// ```
///
/// It also works inside an `anyhow` or `eyre` error, or as a variant of your own error.
pub struct GiveUp(GivenUp);

impl GiveUp {
    /// Marks `error` as fatal, so that the work that returns it is not restarted.
    pub fn new(error: impl Into<BoxError>) -> GiveUp {
        GiveUp(GivenUp(error.into()))
    }

    /// Returns the wrapped error.
    #[must_use]
    pub fn into_inner(self) -> BoxError {
        self.0.0
    }
}

impl std::fmt::Debug for GiveUp {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("GiveUp").field(&self.0.0).finish()
    }
}

impl std::fmt::Display for GiveUp {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.0.fmt(f)
    }
}

impl std::error::Error for GiveUp {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&self.0)
    }
}

/// An error from waiting for leadership, or from the application's work.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum LeadError {
    /// The work failed while this node led. It has resigned.
    #[error("the work failed: {}", error_text::with_causes(.0.as_ref()))]
    Work(BoxError),
    /// The elector has stopped. This node leads nothing.
    #[error("the elector has stopped")]
    Stopped,
}

codes! {
    impl LeadError {
        Work => "work",
        Stopped => "stopped",
    }
}

/// The error of a request to resign, that is, to give up leadership.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ResignError {
    /// This node does not lead. Nothing was changed.
    #[error("this node does not lead{}", leader_hint(leader))]
    NotLeader {
        /// The leader, as far as this node knows.
        leader: Option<NodeId>,
    },
    /// The elector has stopped. This node leads nothing.
    #[error("the elector has stopped")]
    Stopped,
    /// The leader's own work made this call, which would wait for that work to end. The request was
    /// accepted: leadership ends when the work returns.
    #[error("request accepted: leadership ends when the calling work returns")]
    AfterThisWork,
}

codes! {
    impl ResignError {
        NotLeader => "not_leader",
        Stopped => "stopped",
        AfterThisWork => "after_this_work",
    }
}

/// The error of setting a member's status text or fitness to lead. Nothing was changed.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StatusError {
    /// The status is too long.
    #[error("a status of {len} bytes is longer than {max}")]
    TooLong {
        /// Its length, in bytes.
        len: usize,
        /// The limit, in bytes.
        max: usize,
    },
    /// The elector has stopped.
    #[error("the elector has stopped")]
    Stopped,
}

codes! {
    impl StatusError {
        TooLong => "too_long",
        Stopped => "stopped",
    }
}

/// Why leadership was not handed over.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TransferError {
    /// This node does not lead, or has not committed an entry in its term yet. Nothing was changed.
    #[error("this node does not lead{}", leader_hint(leader))]
    NotLeader {
        /// The leader, as far as this node knows.
        leader: Option<NodeId>,
    },
    /// Leadership is being given up already. Nothing was changed.
    #[error("a handover is already in progress")]
    InProgress,
    /// The successor is not a voter, or is this node. Nothing was changed.
    #[error("the successor leads already, or is not a voter")]
    NotAVoter,
    /// No successor is in contact that can run the work. The log names each member's obstacle.
    /// Nothing was changed.
    #[error(
        "no successor is in contact that can run the work: start, undrain or repair one. The leader's log names each member's obstacle"
    )]
    NoSuccessor,
    /// The successor still runs work of an earlier term, so it cannot start new work. Nothing was
    /// changed.
    #[error("the successor still runs work from an earlier term")]
    WorkRunning,
    /// The successor could not be brought up to date in time, or has restarted too recently to
    /// vote. This node still leads.
    #[error(
        "the successor was not ready in time: it is behind, or has just restarted. Try again once it is ready"
    )]
    CalledOff,
    /// The successor did not take over. This node has resigned, and an election follows.
    #[error("the successor did not take over: an election follows")]
    Failed,
    /// The elector has stopped. This node leads nothing.
    #[error("the elector has stopped")]
    Stopped,
    /// The leader's own work made this call, which would wait for that work to end. The request was
    /// accepted: leadership ends when the work returns.
    #[error("request accepted: leadership ends when the calling work returns")]
    AfterThisWork,
    /// The successor cannot run the work: it is drained, a witness, idle or unfit, or its work has
    /// failed in the last ten minutes. The log says which. Nothing was changed.
    #[error(
        "the successor is drained, a witness, idle or unfit, or its work has failed recently: choose another member, or see the leader's log for the cause and its remedy"
    )]
    RunsNoWork,
    /// A job's run is in progress. Only a transfer by an admin command, such as `hustings transfer`,
    /// waits for the runs and can end this way. Nothing was changed.
    #[error("a run is in progress")]
    RunInProgress,
}

codes! {
    impl TransferError {
        NotLeader => "not_leader",
        InProgress => "in_progress",
        NotAVoter => "not_a_voter",
        NoSuccessor => "no_successor",
        WorkRunning => "work_running",
        RunsNoWork => "runs_no_work",
        CalledOff => "called_off",
        Failed => "failed",
        Stopped => "stopped",
        AfterThisWork => "after_this_work",
        RunInProgress => "run_in_progress",
    }
}

impl TransferError {
    pub(super) fn refused(refused: TransferRefused, leader: Option<NodeId>) -> TransferError {
        match refused {
            TransferRefused::NotLeader => TransferError::NotLeader { leader },
            TransferRefused::InProgress => TransferError::InProgress,
            TransferRefused::NotAVoter => TransferError::NotAVoter,
            TransferRefused::NoSuccessor => TransferError::NoSuccessor,
            TransferRefused::WorkRunning => TransferError::WorkRunning,
        }
    }
}

/// The error of proclaiming: setting the small value that the leader replicates to all members.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProclaimError {
    /// This node does not lead. Nothing was changed.
    #[error("this node does not lead{}", leader_hint(leader))]
    NotLeader {
        /// The leader, as far as this node knows.
        leader: Option<NodeId>,
    },
    /// The value is longer than 64 KiB. Nothing was changed.
    #[error("a value of {len} bytes is longer than the {max} that can be proclaimed")]
    TooLong {
        /// Its length, in bytes.
        len: usize,
        /// The limit, in bytes.
        max: usize,
    },
    /// Leadership was lost before a quorum had the value. It may still be committed by a later
    /// leader.
    #[error("leadership was lost before the value was committed: {0}")]
    Lost(LossCause),
    /// The elector has stopped. The value may still be committed by a later leader.
    #[error("the elector has stopped")]
    Stopped,
    /// No quorum has stored the value within a minute. This node still leads, and the value may
    /// still be committed.
    #[error("no quorum has stored the value within a minute: check the members' disks")]
    TimedOut,
    /// The value holds the state of the group's [jobs](crate::guide::schedules#the-job-table).
    /// Nothing was changed.
    #[error(
        "the proclaimed value holds this group's job table: use another group, or proclaim an empty \
         value to discard the table"
    )]
    InUse,
}

codes! {
    impl ProclaimError {
        NotLeader => "not_leader",
        TooLong => "too_long",
        Lost => "lost",
        Stopped => "stopped",
        TimedOut => "timed_out",
        InUse => "in_use",
    }
}

/// The error of adding, moving or removing a member. Each variant says if it may still take effect.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MembershipError {
    /// The change cannot begin. Nothing was changed.
    #[error(transparent)]
    Refused(#[from] MembershipRefused),
    /// The address cannot be used. Nothing was changed.
    #[error("the address cannot be used: {0}")]
    Address(String),
    /// The new member did not answer, or did not catch up, within ten election timeouts. It may now
    /// be a member without a vote, which does no harm: add it again to continue, or remove it.
    /// Holds the address that was tried, and the outcome.
    #[error("the new member did not catch up in time: {0}")]
    TimedOut(PeerState),
    /// This node does not lead. Nothing was changed.
    #[error("this node does not lead{}", leader_hint(leader))]
    NotLeader {
        /// The leader, as far as this node knows.
        leader: Option<NodeId>,
    },
    /// Leadership ended. A later leader may still commit the change: ask it for its members.
    #[error(
        "leadership ended before the change was committed, so its outcome is unknown: ask the next leader for its members"
    )]
    LeadershipEnded,
    /// The elector has stopped. The change may still be committed by a later leader.
    #[error(
        "the elector has stopped, so the outcome is unknown: ask the next leader for its members"
    )]
    Stopped,
}

codes! {
    impl MembershipError {
        Refused(refused) => refused.code(),
        Address => "address",
        TimedOut => "timed_out",
        NotLeader => "not_leader",
        LeadershipEnded => "leadership_ended",
        Stopped => "stopped",
    }
}

impl MembershipError {
    pub(super) fn refused(refused: MembershipRefused, leader: Option<NodeId>) -> MembershipError {
        match refused {
            MembershipRefused::NotLeader => MembershipError::NotLeader { leader },
            refused => MembershipError::Refused(refused),
        }
    }
}
