//! What a member tells whoever asks: who leads and since when, how each member is, what is wrong, and
//! what to do about it.
//!
//! An application has it from [`Elector::status`](crate::Elector::status). With the gRPC transport
//! the members' port answers the same as JSON, and `hustings status ADDRESS` shows it as a
//! table:
//!
//! ```sh
//! curl http://127.0.0.1:7300/status
//! ```
//!
//! The same port takes an [`Order`] as an HTTP/2 `POST` to `/order`: on a loopback listener, and with TLS
//! from whoever has the certificate of an operator
//! ([`Tls::operators`](crate::transport::grpc::Tls::operators)). With
//! [`insecure`](crate::ElectorBuilder::insecure) anyone may ask, and admin commands need
//! [`local_admin`](crate::ElectorBuilder::local_admin).
//!
//! Releases add fields, and take none away. A reader ignores those that it does not know.

use serde::{Deserialize, Serialize};

use crate::types::{ClusterId, GroupId, NodeId};

/// What a member tells of itself and of its group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Status {
    /// The release of this library.
    pub version: String,
    /// The cluster.
    pub cluster: ClusterId,
    /// The group.
    pub group: GroupId,
    /// The groups of that member: [`Elector::status`](crate::Elector::status) names its own, the
    /// members' port names all. `GET /status?group=NAME` asks about another one than the first.
    #[serde(default)]
    pub groups: Vec<GroupId>,
    /// The member that tells it.
    pub node: NodeId,
    /// Its role: `follower`, `pre_candidate`, `candidate`, `leader`, `stopped`.
    pub role: String,
    /// Its term.
    pub term: u64,
    /// The leader that it knows.
    pub leader: Option<NodeId>,
    /// For how many milliseconds it has known it.
    pub leader_ms: Option<u64>,
    /// Whether this member leads, and the leases of all former leaders have ended. `None` if its
    /// driver does not answer, and from releases up to b7a8ccd.
    pub exclusive: Option<bool>,
    /// What that leader advertises: [`ElectorBuilder::advertise`](crate::ElectorBuilder::advertise).
    pub advertised: Option<String>,
    /// The interval between heartbeats that is in force, in milliseconds:
    /// [`ElectorBuilder::fastest_heartbeat`](crate::ElectorBuilder::fastest_heartbeat). `None` if its
    /// driver does not answer.
    pub heartbeat_ms: Option<u64>,
    /// The promise that goes with it: the longest that work waits after a crash of the leader.
    pub promise_ms: Option<u64>,
    /// Its [`Health::code`](crate::Health::code).
    pub health: String,
    /// Whether it is ready: [`Readiness`](crate::Readiness).
    pub ready: bool,
    /// Why it is not, as a sentence.
    pub unready: Option<String>,
    /// Whether work runs under its leadership: `no`, `yes`, `stalled`.
    pub working: String,
    /// The state of its work; `None` from a release that does not say.
    #[serde(default)]
    pub work: Option<WorkStatus>,
    /// How many log lines its process has dropped, because the log was blocked or closed.
    #[serde(default)]
    pub log_lines_dropped: u64,
    /// Whether it is drained: [`Elector::drain`](crate::Elector::drain).
    #[serde(default)]
    pub drained: bool,
    /// Whether it is a witness: [`ElectorBuilder::witness`](crate::ElectorBuilder::witness).
    #[serde(default)]
    pub witness: bool,
    /// In how many milliseconds the first certificate of its chain expires; `None` without TLS.
    pub certificate_remaining_ms: Option<u64>,
    /// Whether its elections are exported as traces; `None` from a release that does not say.
    #[serde(default)]
    pub telemetry: Option<TelemetryStatus>,
    /// The members as it has seen them last. Empty if its driver does not answer.
    pub members: Vec<MemberStatus>,
    /// What lasts and should not.
    pub conditions: Vec<ConditionStatus>,
    /// The addresses of nodes that belong to another cluster with the same name.
    #[serde(default)]
    pub other_clusters: Vec<String>,
    /// The last elections that it has seen, the oldest first.
    pub elections: Vec<ElectionStatus>,
}

/// One member, as another one or itself has seen it last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberStatus {
    /// Its name.
    pub node: NodeId,
    /// Where members reach it; `None` if that is not known.
    pub address: Option<String>,
    /// Whether it votes.
    pub voter: bool,
    /// Its role; `None` if it was never heard.
    pub role: Option<String>,
    /// How many milliseconds ago it was heard; `None` if never.
    pub heard_ms: Option<u64>,
    /// Its disk: `unknown`, `good`, `amnesiac`, `failed`.
    pub disk: String,
    /// By how many records its disk is behind; `None` if that is not known.
    pub lag: Option<u64>,
    /// Whether it is willing to lead, or why not:
    /// [`Willingness::code`](crate::message::Willingness::code).
    pub willingness: Option<String>,
    /// What the application says of itself ([`Elector::set_status`](crate::Elector::set_status));
    /// known of the member that is asked, and to the leader of all. It begins with `[drained]` or
    /// `[witness]` for such a member.
    pub says: Option<String>,
}

/// The state of a member's work, and its failures since the member started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct WorkStatus {
    /// Its [`WorkState::code`](crate::observer::WorkState::code).
    pub state: String,
    /// The number of failures.
    pub failures: u64,
    /// The newest failure.
    pub last_failure: Option<FailureStatus>,
    /// How many milliseconds ago work was last killed at the drain limit or the end of its lease.
    pub killed_ago_ms: Option<u64>,
}

/// A failure of a member's work.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FailureStatus {
    /// Its [`WorkFailure::code`](crate::observer::WorkFailure::code).
    pub kind: String,
    /// The error, exit status or signal as text.
    pub message: String,
    /// The command's exit status, if it exited.
    pub exit_status: Option<i32>,
    /// The number of the signal that ended the command, if one did.
    pub signal: Option<i32>,
    /// The term under which the work ran.
    pub term: u64,
    /// How many milliseconds ago it failed.
    pub ago_ms: u64,
}

/// Whether a member's elections are exported as traces, and if not, why.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TelemetryStatus {
    /// Whether they are exported; `None` if the member cannot tell.
    pub exported: Option<bool>,
    /// `exported`, `unknown`, or why not: `off`, `no_provider`, `not_sampled`, `exporter`.
    pub state: String,
    /// The same as a sentence, with the remedy.
    pub message: String,
}

/// A condition, as long as it lasts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ConditionStatus {
    /// Its [`ConditionKind::code`](crate::observer::ConditionKind::code).
    pub kind: String,
    /// For how many milliseconds it has lasted.
    pub for_ms: u64,
    /// What is wrong, with what is known of each node concerned.
    pub message: String,
    /// What to do about it.
    pub advice: String,
}

/// An election, as one member saw it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ElectionStatus {
    /// The candidate.
    pub candidate: NodeId,
    /// The term.
    pub term: u64,
    /// How many milliseconds ago it began.
    pub ago_ms: u64,
    /// How it ended in one sentence, and below it each request and each answer with its reason.
    pub told: String,
}

impl Status {
    /// What it says of that member.
    #[must_use]
    pub fn member(&self, node: &NodeId) -> Option<&MemberStatus> {
        self.members.iter().find(|member| member.node == *node)
    }

    /// One line of JSON.
    #[must_use]
    pub fn to_json(&self) -> String {
        // Names, numbers and texts: nothing in it can fail to be JSON.
        serde_json::to_string(self).unwrap_or_default()
    }
}

impl TelemetryStatus {
    #[cfg(feature = "telemetry")]
    pub(crate) fn exported(message: &str) -> TelemetryStatus {
        TelemetryStatus { exported: Some(true), ..Self::not_exported("exported", message) }
    }

    pub(crate) fn unknown(message: &str) -> TelemetryStatus {
        TelemetryStatus { exported: None, ..Self::not_exported("unknown", message) }
    }

    pub(crate) fn not_exported(state: &str, message: impl Into<String>) -> TelemetryStatus {
        TelemetryStatus { exported: Some(false), state: state.to_owned(), message: message.into() }
    }
}

/// What an operator may have a member do.
///
/// Where a member runs several groups and the order names none, it goes to the first group. A change
/// of members goes to all groups instead, and is refused unless that member leads them all.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Order {
    /// Hand leadership over: [`Elector::transfer_to`](crate::Elector::transfer_to).
    Transfer {
        /// To whom; `None` is the best successor.
        to: Option<NodeId>,
    },
    /// Give leadership up: [`Elector::resign`](crate::Elector::resign).
    Resign,
    /// Campaign at once: [`Elector::campaign_now`](crate::Elector::campaign_now).
    Campaign,
    /// Add a member, or change its address: [`Elector::add_member`](crate::Elector::add_member).
    AddMember {
        /// Its name.
        node: NodeId,
        /// Where it is reached.
        address: String,
    },
    /// Remove a member: [`Elector::remove_member`](crate::Elector::remove_member).
    RemoveMember {
        /// Its name.
        node: NodeId,
    },
    /// Keep work off the member that receives this, in all groups:
    /// [`Elector::drain`](crate::Elector::drain).
    Drain {
        /// The name that it must have, as a guard against a wrong address.
        member: Option<NodeId>,
        /// Drain it even if no other member can run work.
        #[serde(default)]
        force: bool,
    },
    /// End the drain of the member that receives this: [`Elector::undrain`](crate::Elector::undrain).
    Undrain {
        /// The name that it must have.
        member: Option<NodeId>,
    },
    /// Like a transfer to the best successor, and recorded as the first step of the leader's removal.
    HandOverForRemoval,
}

impl Order {
    /// Whether only the leader can carry it out.
    #[must_use]
    pub fn is_for_leader(&self) -> bool {
        !matches!(self, Order::Campaign | Order::Drain { .. } | Order::Undrain { .. })
    }
}
