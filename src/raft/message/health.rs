//! What a member reports of itself in its replies. None of it affects a vote or a lease.

use serde::{Deserialize, Serialize};

use crate::raft::codes::codes;
use crate::raft::types::{NodeId, Term};

/// The problems that a follower reports to its leader, which may be the only member that an operator
/// can reach.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberHealth {
    /// The fault of the application on the socket of `hustings run`.
    pub fault: Option<Fault>,
    /// The jobs that the member declares and its leader lacks, as a phrase such as `job backup`.
    pub undeclared_jobs: Option<String>,
    /// The other followers that the member has long been unable to reach.
    pub unreached: Vec<Unreached>,
    /// Whether its restart quarantine outlasts the present lease, and would delay a failover.
    pub has_long_quarantine: bool,
}

/// A fault of a member's application.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Fault {
    /// The kind of fault.
    pub kind: FaultKind,
    /// The details, such as `exit status 1`: at most [`STATUS_LEN_MAX`](super::STATUS_LEN_MAX) bytes.
    pub detail: String,
}

codes! {
    /// The kinds of faults of an application.
    #[non_exhaustive]
    FaultKind {
        /// The command or its workers keep crashing.
        CommandFailing "command_failing",
        /// Nothing asks for leadership.
        WorkAbsent "work_absent",
        /// A worker was killed for a hang, and has not been replaced yet.
        WorkerKilled "worker_killed",
    }
}

/// A follower that the reporting member does not reach.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Unreached {
    /// The follower.
    pub node: NodeId,
    /// The [code](crate::observer::PeerCause::code) of the error. `None` if a process answers at the
    /// follower's address, but on a disk that the record does not list.
    pub error: Option<String>,
}

/// A member's answer to a member with stuck work, which must decide whether it may restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Standing {
    /// Whether a quorum can rely on its vote.
    pub is_ready: bool,
    /// Whether it can run the work.
    pub work: Ability,
}

/// Whether a member can run the work, and if not, why.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Ability {
    /// It can.
    Able,
    /// It has just started, or its application does not ask for leadership.
    Starting,
    /// Its application is up, but the member is drained or its disk hangs.
    Barred,
    /// It is a witness.
    Witness,
    /// Its own work is stuck.
    Stuck {
        /// The term of that work.
        term: Term,
        /// Whether its turn fails the liveness probe.
        restarts: bool,
    },
}
